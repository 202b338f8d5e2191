package cluster_test

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/transport"
)

func TestLeaseProtocolStartsWithTheFirstWriteAfterAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		old, err := OpenSpeaking(t, cfg, transport.MinVersion, formats.LeaderLeases.Protocol()-1)
		Must(t, err)
		_, err = old.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		if !old.Parts.Cluster.Uses(formats.UnifiedRules) || old.Parts.UsesLeases() {
			t.Errorf("a cluster of the earlier protocol has the floor %v", old.Parts.Cluster.State().Floor)
		}
		Must(t, old.Close())

		n := OpenNode(t, cfg)
		WaitFor(t, "the node's versions to be on record", func() bool { return n.Parts.Cluster.State().AllSpeak(formats.LeaderLeases.Protocol()) })
		if n.Parts.UsesLeases() {
			t.Error("leases are allowed before the floor has risen")
		}
		MustPut(t, n, "k", []byte("v"))
		WaitFor(t, "leases to be allowed", n.Parts.UsesLeases)
		Must(t, n.Close())

		cfg.NoLeaderLeases = true
		if n = OpenNode(t, cfg); n.Parts.UsesLeases() || !n.Parts.Cluster.Uses(formats.LeaderLeases) {
			t.Error("leases are allowed although they are turned off")
		}
	})
}

func TestKeysResolveInOneRoundAndAreNeverStale(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		AwaitThreeReplicas(t, nodes[0])
		const below = "/b/c/d/e/f/g/h/key"
		Must(t, PutResent(t, nodes[0], "box", "0"+below, []byte("x")))

		for _, n := range nodes {
			// Background work makes calls too, so any one quiet attempt counts.
			Eventually(t, "one call to each other node at most", func() error {
				before := n.Parts.Coord.Access.Calls()
				_, err := n.Stat(t.Context(), "box", "0"+below)
				if calls := n.Parts.Coord.Access.Calls() - before; err == nil && calls > 2 {
					err = fmt.Errorf("%s made %d calls", n.Config.NodeID, calls)
				}
				return err
			})
		}

		// Followers learn of a commit after the writer does, and have the old names cached.
		size := func(n *Node, key string) (size int64) {
			Eventually(t, "a read", func() error {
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
			Must(t, PutResent(t, writer, "box", from+below, make([]byte, round+2)))
			for _, n := range nodes {
				if got := size(n, from+below); got != int64(round+2) {
					t.Fatalf("%s shows %d bytes after a write of %d", n.Config.NodeID, got, round+2)
				}
			}
			token := NewToken()
			Eventually(t, "the rename", func() error {
				defer func() { token.Retry = true }()
				return writer.RenameObject(replication.WithToken(t.Context(), token), "box", from+"/", "box", to+"/", replication.RenameFlags{})
			})
			for _, n := range nodes {
				if old, now := size(n, from+below), size(n, to+below); old != -1 || now != int64(round+2) {
					t.Fatalf("after a rename %s shows %d bytes under the old key and %d under the new", n.Config.NodeID, old, now)
				}
			}
		}
	})
}
