package cluster_test

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

func TestLeaderLeasesCanBeTurnedOff(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, off := range []bool{false, true} {
			cfg := NewConfig(t)
			cfg.NoLeaderLeases = off
			if OpenNode(t, cfg).Parts.UsesLeases() == off {
				t.Errorf("with NoLeaderLeases %t, leases are allowed: %[1]t", off)
			}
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
