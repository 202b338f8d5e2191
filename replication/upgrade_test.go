package replication

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// trial replaces the seven days after which an upgrade finishes by itself.
const trial = time.Minute

// releasedCluster is a cluster of the release with the given protocol, with one object.
func releasedCluster(t *testing.T, protocol uint64, count int) []*Node {
	t.Helper()
	nodes := members(t, count, func(_ int, cfg *Config) {
		cfg.Env.Protocol, cfg.Env.UpgradeAfter, cfg.Partitions = protocol, trial, 1
		cfg.FS = vfs.NewFaulty(cfg.FS)
	})
	inForce(t, nodes[0], count, count)
	_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
	must(t, errors.Join(err, putAgain(t, nodes[0], "box", "k", []byte("old"))))
	return nodes
}

// switchTo restarts a node as the build whose newest protocol is the given one.
func switchTo(t *testing.T, n *Node, protocol uint64) *Node {
	t.Helper()
	must(t, n.Close())
	cfg := n.cfg
	cfg.Env.Protocol, cfg.versions = protocol, [2]uint64{}
	return openMember(t, cfg)
}

// openUpgrade is a cluster of the previous release whose nodes all run this build.
func openUpgrade(t *testing.T, count int) []*Node {
	t.Helper()
	nodes := releasedCluster(t, formats.PreviousProtocol, count)
	for i, n := range nodes {
		nodes[i] = switchTo(t, n, formats.Protocol)
	}
	awaitUpgrade(t, nodes[0], UpgradePending)
	return nodes
}

func awaitUpgrade(t *testing.T, n *Node, want UpgradeState) (status *UpgradeStatus) {
	t.Helper()
	waitFor(t, "the upgrade to be "+string(want), func() bool {
		var err error
		status, err = n.Upgrade(t.Context())
		return err == nil && status.State == want && n.upgrade.LocalState(t.Context()) == want
	})
	return status
}

// wantFormat checks the directory format of nodes, and the floor of those that run.
func wantFormat(t *testing.T, protocol uint64, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		ident, err := datadir.ReadIdentity(vfs.OS(), n.cfg.MetadataPath)
		must(t, err)
		if ident.Version != formats.DirectoryOf(protocol) || ident.Revision != formats.RevisionOf(protocol) {
			t.Fatalf("node %s has %+v, want the format of protocol %d", n.cfg.NodeID, ident, protocol)
		}
		if floor := n.cluster.State().Floor.Version; !n.closing.Load() && floor != protocol {
			t.Fatalf("node %s has the floor %d, want %d", n.cfg.NodeID, floor, protocol)
		}
	}
}

func wantRefusal(t *testing.T, err error, kind object.Kind, words string) {
	t.Helper()
	if !object.IsKind(err, kind) || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v, want a %s error with %q", err, kind, words)
	}
}

func TestNewClusterStartsAtTheNewestFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := members(t, 2, nil)
		wantFormat(t, formats.Protocol, nodes...)
		if status := awaitUpgrade(t, nodes[1], UpgradeFinished); status.ReturnTo != "" || status.Nodes[0].CanReturn {
			t.Errorf("a return seems possible: %+v", status)
		}
		must(t, nodes[1].FinishUpgrade(t.Context()))
		wantRefusal(t, nodes[1].HoldUpgrade(t.Context(), true), object.KindConflict, "no upgrade to hold")
	})
}

// A first start that was meant to found a cluster must not bind one that the node joins instead.
func TestNodeThatJoinsAnOpenUpgradeCanReturn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 1)
		cfg := memberConfig(t, "n2")
		must(t, cfg.complete())
		must(t, cfg.dir().Claim())
		cfg.Join = []string{nodes[0].cfg.Peer}
		wantFormat(t, formats.PreviousProtocol, nodes[0], openMember(t, cfg))
	})
}

func TestStoreThatFailedToJoinFoundsAtTheNewestFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := memberConfig(t, "n1")
		cfg.Join = []string{freeAddress(t)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := Open(ctx, cfg); err == nil {
			t.Fatal("it joined a cluster that does not exist")
		}
		cfg.Join = nil
		wantFormat(t, formats.Protocol, openMember(t, cfg))
	})
}

// A single node that has lost these files founds its cluster again, on the data that it has.
func TestRestoringLostRecordsLeavesAnUpgradeOpen(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		must(t, n.Close())
		for _, name := range []string{steward.RecordsName, steward.IdentityName} {
			must(t, os.Remove(filepath.Join(n.cfg.MetadataPath, name)))
		}
		n = switchTo(t, n, formats.Protocol)
		awaitUpgrade(t, n, UpgradePending)
		wantFormat(t, formats.PreviousProtocol, n)
	})
}

func TestUpgradeIsHeldOnAFullDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		n.cfg.MetadataReserve = 1 << 50
		n = switchTo(t, n, formats.Protocol)
		assert.Kind(t, putAgain(t, n, "box", "k", []byte("new")), object.KindNoSpace)
		must(t, n.HoldUpgrade(t.Context(), true))
		awaitUpgrade(t, n, UpgradeHeld)
	})
}

func TestBriefRunKeepsTheRunningTime(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		time.Sleep(trial / 2)
		for range 3 {
			n = switchTo(t, n, formats.Protocol)
		}
		if ran := n.upgrade.Describe().Ran; ran < trial/2 {
			t.Errorf("it has run for %s", ran)
		}
	})
}

func TestFinishNeedsEveryMemberOnThisBuild(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := releasedCluster(t, formats.PreviousProtocol, 3), t.Context()
		nodes[0], nodes[1] = switchTo(t, nodes[0], formats.Protocol), switchTo(t, nodes[1], formats.Protocol)
		status := awaitUpgrade(t, nodes[0], UpgradeMixed)
		if status.ReturnTo != formats.PreviousRelease || status.Nodes[1].Release != formats.Release ||
			status.Nodes[2].Release != formats.PreviousRelease || !status.Nodes[1].CanReturn {
			t.Errorf("with one old node: %+v", status)
		}
		wantRefusal(t, nodes[0].FinishUpgrade(ctx), object.KindVersion, "node n3 runs "+formats.PreviousRelease)

		nodes[2] = switchTo(t, nodes[2], formats.Protocol)
		must(t, nodes[2].Close())
		must(t, putAgain(t, nodes[0], "box", "k", []byte("new")))
		wantRefusal(t, nodes[0].FinishUpgrade(ctx), object.KindUnavailable, "node n3 does not respond")
		time.Sleep(2 * trial) // nor does it finish by itself
		wantRefusal(t, nodes[1].coord.Require(ctx, formats.Newest), object.KindVersion, "upgrade finish")
		wantFormat(t, formats.PreviousProtocol, nodes...)

		nodes[2] = switchTo(t, nodes[2], formats.Protocol)
		mustChange(t, nodes[1], nodes[1].FinishUpgrade)
		wantFormat(t, formats.Protocol, nodes...)
		must(t, nodes[0].coord.Require(ctx, formats.Newest))
		waitFor(t, "the running time to be removed", func() bool {
			_, err := os.Stat(filepath.Join(nodes[0].cfg.MetadataPath, "UPGRADE.json"))
			return errors.Is(err, fs.ErrNotExist)
		})
		checkWholeAtRest(t, nodes[0])
	})
}

func TestUpgradeFinishesAfterEveryNodeHasRunThePeriod(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 3)
		time.Sleep(trial * 2 / 3)
		nodes[0] = switchTo(t, nodes[0], formats.Protocol) // keeps its count
		nodes[1] = switchTo(t, switchTo(t, nodes[1], formats.PreviousProtocol), formats.Protocol)
		returned := time.Now()
		status := awaitUpgrade(t, nodes[2], UpgradePending)
		if status.Nodes[0].Ran < trial/2 || status.Nodes[1].Ran > trial/2 || status.FinishesIn != trial-status.Nodes[1].Ran {
			t.Errorf("after n1 restarted and n2 returned: %+v", status)
		}
		for _, n := range nodes {
			awaitUpgrade(t, n, UpgradeFinished)
		}
		if took := time.Since(returned); took < trial {
			t.Errorf("it finished %s after n2 came back", took)
		}
		wantFormat(t, formats.Protocol, nodes...)
	})
}

func TestStoppedTimeAndWrongClocksDoNotFinishAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		must(t, n.Close())
		time.Sleep(10 * trial)
		n.cfg.Env.WallClock = func() time.Time { return time.Now().AddDate(1, 0, 0) }
		n = switchTo(t, n, formats.Protocol)
		time.Sleep(trial / 2)
		wantFormat(t, formats.PreviousProtocol, n)
		awaitUpgrade(t, n, UpgradeFinished)
	})
}

func TestHoldOutlastsAReturnOfAllNodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openUpgrade(t, 1)[0], t.Context()
		must(t, errors.Join(n.HoldUpgrade(ctx, true), n.HoldUpgrade(ctx, true)))
		root, err := n.coord.GetAttr(ctx, object.RootInode)
		if must(t, err); len(root.Xattrs) != 1 {
			t.Fatalf("the root has the attributes %q", root.Xattrs)
		}
		for name := range root.Xattrs {
			assert.Kind(t, n.RemoveXattr(ctx, object.RootInode, name), object.KindInvalid) // as in the previous release
		}
		n = switchTo(t, switchTo(t, n, formats.PreviousProtocol), formats.Protocol)
		time.Sleep(2 * trial)
		awaitUpgrade(t, n, UpgradeHeld)
		wantFormat(t, formats.PreviousProtocol, n)

		must(t, errors.Join(n.HoldUpgrade(ctx, false), n.HoldUpgrade(ctx, false)))
		awaitUpgrade(t, n, UpgradeFinished)
	})
}

func TestConfiguredHoldOfAFollowerBindsTheLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 2)
		nodes[1].cfg.HoldUpgrade = true
		nodes[1] = switchTo(t, nodes[1], formats.Protocol)
		mustChange(t, nodes[0], func(ctx context.Context) error {
			_, err := nodes[0].TransferLeadership(ctx, object.Control, "n1", MaxKeepLead)
			return err
		})
		time.Sleep(2 * trial)
		wantFormat(t, formats.PreviousProtocol, nodes...)
		if status, err := nodes[0].Upgrade(t.Context()); err != nil || status.State != UpgradeHeld || !status.Nodes[1].Held {
			t.Errorf("the status is %+v, %v", status, err)
		}
		must(t, nodes[0].FinishUpgrade(t.Context()))
		wantFormat(t, formats.Protocol, nodes...)
	})
}

// The floor stays until every store is sealed, and the finish continues without its coordinator.
func TestInterruptedFinishContinuesByItself(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := openUpgrade(t, 3), t.Context()
		must(t, nodes[0].HoldUpgrade(ctx, true))
		disk := nodes[2].cfg.FS.(*vfs.Faulty)
		disk.Fail("layout.write", syscall.ENOSPC)
		if err := nodes[0].FinishUpgrade(ctx); err == nil || !strings.Contains(err.Error(), "node n3 cannot record") {
			t.Fatalf("with a full disk on n3: %v", err)
		}
		if status := awaitUpgrade(t, nodes[2], UpgradeFinishing); status.ReturnTo != "" || status.Protocol != formats.PreviousProtocol {
			t.Errorf("with two nodes sealed: %+v", status)
		}
		wantRefusal(t, nodes[2].HoldUpgrade(ctx, true), object.KindConflict, "already finishing")
		must(t, nodes[2].HoldUpgrade(ctx, false))

		disk.Clear()
		nodes[2] = switchTo(t, nodes[2], formats.PreviousProtocol) // it was not sealed
		time.Sleep(trial)
		must(t, putAgain(t, nodes[2], "box", "k", []byte("new")))
		wantFormat(t, formats.PreviousProtocol, nodes[2])
		nodes[0] = switchTo(t, nodes[0], formats.Protocol)
		nodes[2] = switchTo(t, nodes[2], formats.Protocol)
		for _, n := range nodes {
			awaitUpgrade(t, n, UpgradeFinished)
		}
		wantFormat(t, formats.Protocol, nodes...)
	})
}

// Holds come and go on two nodes while the upgrade is due, and the third node restarts. A hold that
// was acknowledged keeps it open; one that is refused has lost against the finish.
func TestHoldCompetesWithTheAutomaticFinish(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := openUpgrade(t, 3), t.Context()
		must(t, nodes[0].HoldUpgrade(ctx, true))
		time.Sleep(trial)
		for pause := time.Millisecond; ; pause *= 8 {
			mustChange(t, nodes[0], func(ctx context.Context) error { return nodes[0].HoldUpgrade(ctx, false) })
			var holds sync.WaitGroup
			var errs [2]error
			for i := range errs {
				holds.Go(func() {
					time.Sleep(pause)
					errs[i] = resend(ctx, newToken(), func(ctx context.Context) error { return nodes[i].HoldUpgrade(ctx, true) })
				})
			}
			nodes[2] = switchTo(t, nodes[2], formats.Protocol)
			holds.Wait()
			if errs[0] != nil || errs[1] != nil {
				assert.Kind(t, errs[0], object.KindConflict)
				assert.Kind(t, errs[1], object.KindConflict)
				break
			}
			time.Sleep(trial / 4)
			wantFormat(t, formats.PreviousProtocol, nodes...)
		}
		awaitUpgrade(t, nodes[2], UpgradeFinished)
	})
}

// Released builds have left any floor up to 22. Each rises to 22 with the first write, and no further.
func TestEveryReleasedFloorRisesAsFarAsItMayByItself(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		for floor := formats.Drafts.Protocol(); floor <= formats.AutomaticProtocol; floor++ {
			cfg, ctx := testConfig(t), t.Context()
			cfg.Env.Protocol, cfg.Partitions = floor, 1
			n := openMember(t, cfg)
			_, err := n.CreateBucket(ctx, "box", "me")
			must(t, errors.Join(err, n.coord.RaiseFloor(ctx, floor)))
			wrote := objectSet{}
			wrote.put(t, n, "dir/old", 100_000)
			wantFormat(t, floor, n)

			n = switchTo(t, n, formats.Protocol)
			waitFor(t, "the floor to rise", func() bool {
				wrote.put(t, n, "dir/new", 100_000)
				return n.cluster.Uses(formats.Mirrors)
			})
			wantFormat(t, formats.AutomaticProtocol, n)
			must(t, n.FinishUpgrade(ctx))
			wantFormat(t, formats.Protocol, n)
			wrote.check(t, n)
			must(t, n.Close())
		}
	})
}

func TestStoreOfAnotherRevisionIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openNode(t, testConfig(t))
		must(t, n.Close())
		for _, format := range [][2]int{{formats.Directory, formats.Revision - 1}, {formats.Directory, formats.Revision + 1}, {21, 12}, {21, 14}} {
			ident := n.dir.Identity
			ident.Version, ident.Revision = format[0], uint64(format[1])
			must(t, datadir.WriteIdentity(vfs.OS(), n.cfg.MetadataPath, &ident))
			_, err := Open(t.Context(), n.cfg)
			wantRefusal(t, err, object.KindVersion, "revision")
		}
	})
}
