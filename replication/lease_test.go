package replication

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func TestLeaseProtocolStartsWithTheFirstWriteAfterAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		old, err := speaking(t, cfg, transport.MinVersion, formats.LeaderLeases.Protocol()-1)
		must(t, err)
		_, err = old.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		if !old.cluster.Uses(formats.UnifiedRules) || old.usesLeases() {
			t.Errorf("a cluster of the earlier protocol has the floor %v", old.cluster.State().Floor)
		}
		must(t, old.Close())

		n := openNode(t, cfg)
		waitFor(t, "the node's versions to be on record", func() bool { return n.cluster.State().AllSpeak(formats.LeaderLeases.Protocol()) })
		if n.usesLeases() {
			t.Error("leases are allowed before the floor has risen")
		}
		mustPut(t, n, "k", []byte("v"))
		waitFor(t, "leases to be allowed", n.usesLeases)
		must(t, n.Close())

		cfg.NoLeaderLeases = true
		if n = openNode(t, cfg); n.usesLeases() || !n.cluster.Uses(formats.LeaderLeases) {
			t.Error("leases are allowed although they are turned off")
		}
	})
}

func TestKeysResolveInOneRoundAndAreNeverStale(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := threeNodes(t)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		must(t, err)
		settled(t, nodes[0])
		const below = "/b/c/d/e/f/g/h/key"
		must(t, putAgain(t, nodes[0], "box", "0"+below, []byte("x")))

		for _, n := range nodes {
			// Background work makes calls too, so any one quiet attempt counts.
			eventually(t, "one call to each other node at most", func() error {
				before := n.coord.Access.Calls()
				_, err := n.Stat(t.Context(), "box", "0"+below)
				if calls := n.coord.Access.Calls() - before; err == nil && calls > 2 {
					err = fmt.Errorf("%s made %d calls", n.cfg.NodeID, calls)
				}
				return err
			})
		}

		// Followers learn of a commit after the writer does, and have the old names cached.
		size := func(n *Node, key string) (size int64) {
			eventually(t, "a read", func() error {
				o, err := n.Stat(t.Context(), "box", key)
				if size = -1; err == nil {
					size = o.Inode.Size
				}
				return types.IgnoreNotFound(err)
			})
			return size
		}
		for round := range 9 {
			writer, from, to := nodes[round%3], fmt.Sprint(round), fmt.Sprint(round+1)
			must(t, putAgain(t, writer, "box", from+below, make([]byte, round+2)))
			for _, n := range nodes {
				if got := size(n, from+below); got != int64(round+2) {
					t.Fatalf("%s shows %d bytes after a write of %d", n.cfg.NodeID, got, round+2)
				}
			}
			token := newToken()
			eventually(t, "the rename", func() error {
				defer func() { token.Retry = true }()
				return writer.RenameObject(WithToken(t.Context(), token), "box", from+"/", "box", to+"/", RenameFlags{})
			})
			for _, n := range nodes {
				if old, now := size(n, from+below), size(n, to+below); old != -1 || now != int64(round+2) {
					t.Fatalf("after a rename %s shows %d bytes under the old key and %d under the new", n.cfg.NodeID, old, now)
				}
			}
		}
	})
}
