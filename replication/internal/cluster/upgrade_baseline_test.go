package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// These clusters have no data, because this build cannot write any below the baseline. Package
// integration opens the stores of the releases.

const outdated = formats.PreviousProtocol - 1

func outdatedCluster(t *testing.T, count int) []*Node {
	t.Helper()
	nodes := Members(t, count, func(_ int, cfg *Config) {
		cfg.Env.Protocol, cfg.Env.UpgradeAfter, cfg.Partitions = outdated, UpgradeAfter, 1
		cfg.FS = vfs.NewFaulty(cfg.FS)
	})
	AwaitReplicas(t, nodes[0], count, min(count, 3))
	return nodes
}

func storeIntent(t *testing.T, n *Node, protocol uint64, intent string) {
	t.Helper()
	op := &namespace.SetXattr{Inode: object.RootInode, Name: types.ReservedAttr(fmt.Sprint("bucketdb.upgrade-", protocol)), Value: []byte(intent)}
	_, err := n.Parts.Coord.Apply(t.Context(), object.Control, &namespace.Command{SetXattr: op})
	Must(t, err)
}

// start is an Open of this build that runs in the background.
type start struct {
	cancel  context.CancelFunc
	done    chan struct{}
	node    *Node
	err     error
	waiting atomic.Pointer[string]
	admin   atomic.Pointer[replication.Node]
}

// upgradeAll stops nodes, and then starts them with this build.
func upgradeAll(t *testing.T, nodes ...*Node) (starts []*start) {
	t.Helper()
	for _, n := range nodes {
		Must(t, n.Close())
	}
	for _, n := range nodes {
		s, cfg := &start{done: make(chan struct{})}, n.Config
		cfg.Env.Protocol, cfg.Versions = formats.Protocol, [2]uint64{}
		cfg.Waiting = func(what string) { s.waiting.Store(&what) }
		s.waiting.Store(new(""))
		var ctx context.Context
		ctx, s.cancel = context.WithCancel(replication.WithAdministration(t.Context(), s.admin.Store))
		go func() {
			defer close(s.done)
			s.node, s.err = Open(ctx, cfg)
		}()
		t.Cleanup(s.stop)
		starts = append(starts, s)
	}
	return starts
}

func (s *start) stop() {
	s.cancel()
	if <-s.done; s.err == nil {
		_ = s.node.Close()
	}
}

// wantWaiting checks that the start does not end, and that its reason has all the words.
func (s *start) wantWaiting(t *testing.T, words ...string) {
	t.Helper()
	select {
	case <-s.done:
		t.Fatalf("the start has ended: %v", s.err)
	case <-time.After(2 * UpgradeAfter):
	}
	for _, word := range words {
		if what := *s.waiting.Load(); !strings.Contains(what, word) {
			t.Fatalf("the start waits for %q, want %q in that", what, word)
		}
	}
}

// wantServing checks that the starts end at a protocol, and that the cluster then stores an object.
func wantServing(t *testing.T, protocol uint64, starts ...*start) (nodes []*Node) {
	t.Helper()
	for _, s := range starts {
		select {
		case <-s.done:
		case <-time.After(10 * time.Minute):
			t.Fatalf("the start waits for %q", *s.waiting.Load())
		}
		Must(t, s.err)
		nodes = append(nodes, s.node)
	}
	WantFormat(t, protocol, nodes...)
	MustChange(t, nodes[0], func(ctx context.Context) error {
		_, err := nodes[0].CreateBucket(ctx, "box", "me")
		return err
	})
	Must(t, PutResent(t, nodes[0], "box", "k", RandomBytes(1, 100_000)))
	return nodes
}

func TestOutdatedStoreOfEveryFloorReachesTheBaseline(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, floor := range []uint64{0, 7, 12, 22, outdated} {
			cfg := NewConfig(t)
			cfg.Env.Protocol, cfg.Partitions = max(floor, 7), 1
			old := OpenMember(t, cfg)
			Must(t, old.Parts.Coord.RaiseFloor(t.Context(), floor))
			n := wantServing(t, formats.PreviousProtocol, upgradeAll(t, old)...)[0]
			if status := awaitUpgrade(t, n, replication.UpgradePending); status.ReturnTo != formats.PreviousRelease {
				t.Errorf("from floor %d: %+v", floor, status)
			}
			Must(t, SwitchTo(t, n, formats.PreviousProtocol).Close())
		}
	})
}

func TestNodeRolledIntoAnOutdatedClusterCanGoBack(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := outdatedCluster(t, 3)
		for i, n := range nodes { // as 0.5.0 with an open upgrade, which shares a protocol with this build
			Must(t, n.Close())
			n.Config.Versions = [2]uint64{outdated, formats.PreviousProtocol}
			nodes[i] = OpenMember(t, n.Config)
		}
		first := upgradeAll(t, nodes[0])[0]
		first.wantWaiting(t, "start all nodes with "+formats.Release, "its earlier release")
		if _, err := nodes[1].Parts.Peers.InfoOf(t.Context(), "n1"); err == nil || !strings.Contains(err.Error(), "start all nodes") {
			t.Errorf("an old node's call to the new one: %v", err)
		}
		MustChange(t, nodes[1], func(ctx context.Context) error { return nodes[1].SetZone(ctx, "n2", "a") })

		second := upgradeAll(t, nodes[1])[0]
		second.wantWaiting(t, "node n3 last ran "+formats.PreviousRelease, "its earlier release")
		_, err := second.admin.Load().CreateBucket(t.Context(), "box", "me")
		assert.Kind(t, err, object.KindVersion)
		first.stop()
		second.stop()
		nodes[0], nodes[1] = OpenMember(t, nodes[0].Config), OpenMember(t, nodes[1].Config)
		WantFormat(t, outdated, nodes...)

		nodes = wantServing(t, formats.PreviousProtocol, upgradeAll(t, nodes...)...)
		nodes[2] = SwitchTo(t, nodes[2], formats.PreviousProtocol)
		Must(t, PutResent(t, nodes[2], "box", "k", []byte("returned")))
	})
}

func TestOutdatedStoreObeysAHold(t *testing.T) {
	for protocol := uint64(formats.FirstSealed); protocol <= formats.Protocol; protocol++ {
		for end, want := range map[string]uint64{"undo": formats.PreviousProtocol, "finish": formats.Protocol} {
			t.Run(fmt.Sprint(protocol, " ", end), func(t *testing.T) {
				sim.Run(t, func(t *testing.T) {
					cfg := NewConfig(t)
					cfg.Env.Protocol, cfg.Env.UpgradeAfter, cfg.Partitions = 22, UpgradeAfter, 1
					old := OpenMember(t, cfg)
					Must(t, old.Parts.Coord.RaiseFloor(t.Context(), 22))
					storeIntent(t, old, protocol, "held")
					s := upgradeAll(t, old)[0]
					s.wantWaiting(t, "hold --undo", "earlier release")
					WantFormat(t, 22, old)
					admin := s.admin.Load()
					if status, err := admin.Upgrade(t.Context()); err != nil || status.State != replication.UpgradeHeld || status.Protocol != 22 {
						t.Errorf("the status is %+v, %v", status, err)
					}
					if end == "undo" {
						Must(t, admin.HoldUpgrade(t.Context(), false))
					} else {
						Must(t, admin.FinishUpgrade(t.Context()))
					}
					n := wantServing(t, want, s)[0]
					wantEntriesOf(t, 22, n)
					if ran := n.Parts.Upgrade.Describe().Ran; ran > UpgradeAfter/2 {
						t.Errorf("the wait counts as %s of running time", ran)
					}
				})
			})
		}
	}
}

// 0.5.0 leaves the hold of an earlier upgrade when it finishes its own.
func TestInterruptedFinishOfAnEarlierReleaseOverridesHolds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		old := outdatedCluster(t, 1)[0]
		storeIntent(t, old, outdated, "held")
		storeIntent(t, old, formats.PreviousProtocol, "finishing")
		storeIntent(t, old, formats.Protocol, "held")
		awaitUpgrade(t, wantServing(t, formats.PreviousProtocol, upgradeAll(t, old)...)[0], replication.UpgradeHeld)
	})
}

func TestBaselineWaitsUntilEveryStoreIsSealed(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := outdatedCluster(t, 3)
		storeIntent(t, nodes[0], formats.PreviousProtocol, "held")
		starts := upgradeAll(t, nodes...)
		starts[2].wantWaiting(t, "hold --undo")
		disk := nodes[2].Config.FS.(*vfs.Faulty)
		disk.Fail("layout.write", syscall.ENOSPC)
		Must(t, starts[0].admin.Load().HoldUpgrade(t.Context(), false))
		starts[0].wantWaiting(t, "node n3 cannot record")
		WantFormat(t, outdated, nodes[2])
		for _, s := range starts {
			s.stop()
		}
		disk.Clear()
		wantServing(t, formats.PreviousProtocol, upgradeAll(t, nodes...)...)
	})
}

func TestDeadNodeIsRemovedBelowTheBaseline(t *testing.T) {
	need.Long(t)
	for _, count := range []int{3, 4} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				nodes := outdatedCluster(t, count)
				dead := nodes[count-1]
				Must(t, dead.Close())
				starts := upgradeAll(t, nodes[:count-1]...)
				starts[0].wantWaiting(t, "node "+dead.Config.NodeID+" last ran", "remove it")
				WaitFor(t, "the removal", func() bool { return starts[0].admin.Load().Remove(t.Context(), dead.Config.NodeID) == nil })
				wantEntriesOf(t, outdated, wantServing(t, formats.PreviousProtocol, starts...)[0])
			})
		})
	}
}

// wantEntriesOf checks that no entry from before the finish has a field that an older protocol lacks.
func wantEntriesOf(t *testing.T, protocol uint64, n *Node) {
	t.Helper()
	schema, checked := SchemaOf(t, protocol), 0
	logs, _ := logsOf(t, n)
	for _, p := range logs {
		for _, e := range p.Entries {
			if cmd, err := namespace.DecodeCommand(e.Data); err == nil && formats.Baseline.In(cmd.Protocol) {
				break
			}
			if unknown := schema.UnknownIn(t, protocol, e.Data); len(unknown) > 0 {
				t.Errorf("entry %d of partition %d has %q", e.Index, p.Partition, unknown)
			}
			checked++
		}
	}
	if checked == 0 {
		t.Error("the logs have no entry from before the finish")
	}
}

func TestOutdatedClusterIsRecoveredFromALostMajority(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := outdatedCluster(t, 3)
		storeIntent(t, nodes[0], formats.PreviousProtocol, "held")
		AwaitApplied(t, nodes...)
		CloseAll(t, nodes...)
		cfg := nodes[0].Config
		cfg.Env.Protocol = formats.Protocol
		Must(t, replication.Recover(t.Context(), cfg.Config, PlanOf(t, []control.NodeID{"n2", "n3"}, ReportOf(t, cfg))))
		s := upgradeAll(t, nodes[0])[0]
		s.wantWaiting(t, "hold --undo")
		Must(t, s.admin.Load().HoldUpgrade(t.Context(), false))
		n := wantServing(t, formats.PreviousProtocol, s)[0]
		WaitFor(t, "the recount", n.Parts.Cluster.Recounted)
	})
}
