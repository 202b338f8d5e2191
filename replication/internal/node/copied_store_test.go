package node_test

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// copiesOf copies the directories of stopped nodes, and gives each copy a new address and those of
// all copies as its seeds.
func copiesOf(t *testing.T, originals []Config) (list []Config) {
	t.Helper()
	var seeds []string
	for _, from := range originals {
		cfg, dir := from, t.TempDir()
		cfg.MetadataPath, cfg.StoragePaths = filepath.Join(dir, "meta"), []string{filepath.Join(dir, "data")}
		copyTree(t, from.MetadataPath, cfg.MetadataPath)
		copyTree(t, from.StoragePaths[0], cfg.StoragePaths[0])
		cfg.Peer = FreeAddress(t)
		list, seeds = append(list, cfg), append(seeds, cfg.Peer)
	}
	for i := range list {
		list[i].Join = seeds
	}
	return list
}

// openTogether opens nodes that need each other for a majority.
func openTogether(t *testing.T, cfgs ...Config) []*Node {
	t.Helper()
	nodes := make([]*Node, len(cfgs))
	var g errgroup.Group
	for i, cfg := range cfgs {
		g.Go(func() (err error) {
			if nodes[i], err = Open(t.Context(), cfg); err == nil {
				t.Cleanup(func() { _ = nodes[i].Close() })
			}
			return err
		})
	}
	Must(t, g.Wait())
	return nodes
}

// stoppedCluster returns three stopped nodes that store box/k.
func stoppedCluster(t *testing.T) []Config {
	t.Helper()
	nodes := ThreeNodes(t)
	AwaitThreeReplicas(t, nodes[0])
	MustChange(t, nodes[0], func(ctx context.Context) error {
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		return err
	})
	Must(t, PutResent(t, nodes[0], "box", "k", []byte("original")))
	CloseAll(t, nodes...)
	return []Config{nodes[0].Config, nodes[1].Config, nodes[2].Config}
}

// wantCluster checks the addresses and the content of box/k that a node sees.
func wantCluster(t *testing.T, n *Node, cfgs []Config, content string) {
	t.Helper()
	Eventually(t, "the control state", func() error {
		s, err := n.Control(t.Context())
		for i := 0; err == nil && i < len(cfgs); i++ {
			if got := s.Nodes[i].Peer; got != cfgs[i].Peer {
				t.Fatalf("node %s is at %s, not %s", cfgs[i].NodeID, got, cfgs[i].Peer)
			}
		}
		return err
	})
	if got := string(MustGet(t, n, "k")); got != content {
		t.Fatalf("box/k has %q, not %q", got, content)
	}
}

func TestCopiesLeaveTheRunningClusterAlone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfgs := stoppedCluster(t)
		copied := copiesOf(t, cfgs)
		nodes := openTogether(t, cfgs...)
		refused := func(cfg Config, words string) {
			t.Helper()
			n, err := Open(t.Context(), cfg)
			if err == nil {
				_ = n.Close()
			}
			if !object.IsKind(err, object.KindConflict) || !strings.Contains(err.Error(), words) {
				t.Fatalf("the copy of %s: %v; want %q", cfg.NodeID, err, words)
			}
		}
		refused(copied[0], "copy") // both running and outdated
		sameName := copied[1]
		sameName.Advertise, sameName.Join = cfgs[1].Peer, cfgs[1].Join
		refused(sameName, "already running")

		AwaitApplied(t, nodes...)
		CloseAll(t, nodes[2])
		refused(copied[2], "outdated copy")

		// A current copy of the stopped node waits, unless its seeds lead to the cluster.
		moved := copiesOf(t, cfgs[2:])[0]
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		waiting := moved
		waiting.Waiting = func(what string) {
			if strings.Contains(what, "add that address to --join") {
				cancel()
			}
		}
		if _, err := Open(ctx, waiting); err == nil {
			t.Fatal("a copy joined a cluster that its seeds do not name")
		}
		wantCluster(t, nodes[0], cfgs, "original")
		moved.Join = []string{cfgs[0].Peer}
		nodes[2] = OpenMember(t, moved)
		wantCluster(t, nodes[2], []Config{cfgs[0], cfgs[1], moved}, "original")
		AwaitApplied(t, nodes...)
		refused(cfgs[2], "at "+moved.Peer)
	})
}

func TestDetachedCopiesRunBesideTheOriginal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfgs := stoppedCluster(t)
		copied := copiesOf(t, cfgs)
		nodes := openTogether(t, cfgs...)
		assert.Kind(t, replication.Detach(cfgs[0].Config, "drill"), object.KindBusy)
		assert.Kind(t, replication.Detach(copied[0].Config, "a/b"), object.KindInvalid)
		for i := range copied {
			Must(t, replication.Detach(copied[i].Config, "drill"))
			copied[i].Join = append([]string{cfgs[0].Peer}, copied[i].Join...) // a slip
		}
		drill := openTogether(t, copied...)
		wantCluster(t, drill[0], copied, "original")
		Must(t, PutResent(t, drill[0], "box", "k", []byte("drill")))
		wantCluster(t, JoinNode(t, drill[0], "n4"), copied, "drill")
		wantCluster(t, nodes[0], cfgs, "original")
	})
}

// Two nodes start at new addresses while the whole cluster is down. They may be copies, so they
// contact the third only once it is pointed at them.
func TestMovedMajorityDoesNotDialTheOldAddresses(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfgs := stoppedCluster(t)
		moved := copiesOf(t, cfgs[:2])
		nodes := openTogether(t, moved...)
		Must(t, PutResent(t, nodes[0], "box", "k", []byte("moved")))
		CloseAll(t, nodes...)
		nodes = openTogether(t, moved...)
		for _, n := range nodes {
			if addr, err := n.Parts.Book.Resolve("n3"); err == nil {
				t.Fatalf("%s dials n3 at %s", n.Config.NodeID, addr)
			}
		}
		third := cfgs[2]
		third.Join = moved[0].Join[:1]
		wantCluster(t, OpenMember(t, third), append(moved, third), "moved")
		for _, n := range nodes {
			Eventually(t, "contact with n3", func() error {
				_, err := n.Parts.Peers.InfoOf(t.Context(), "n3")
				return err
			})
		}
	})
}
