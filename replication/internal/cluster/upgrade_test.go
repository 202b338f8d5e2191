package cluster_test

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
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/steward"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// openUpgrade is a cluster of the previous release whose nodes all run this build.
func openUpgrade(t *testing.T, count int) []*Node {
	t.Helper()
	nodes := ReleasedCluster(t, formats.PreviousProtocol, count)
	for i, n := range nodes {
		nodes[i] = SwitchTo(t, n, formats.Protocol)
	}
	awaitUpgrade(t, nodes[0], replication.UpgradePending)
	return nodes
}

func awaitUpgrade(t *testing.T, n *Node, want replication.UpgradeState) (status *replication.UpgradeStatus) {
	t.Helper()
	WaitFor(t, "the upgrade to be "+string(want), func() bool {
		var err error
		status, err = n.Upgrade(t.Context())
		return err == nil && status.State == want && n.Parts.Upgrade.LocalState(t.Context()) == want
	})
	return status
}

func wantRefusal(t *testing.T, err error, kind object.Kind, words string) {
	t.Helper()
	if !object.IsKind(err, kind) || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v, want a %s error with %q", err, kind, words)
	}
}

func TestNewClusterStartsAtTheNewestFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := Members(t, 2, nil)
		WantFormat(t, formats.Protocol, nodes...)
		if status := awaitUpgrade(t, nodes[1], replication.UpgradeFinished); status.ReturnTo != "" || status.Nodes[0].CanReturn {
			t.Errorf("a return seems possible: %+v", status)
		}
		Must(t, nodes[1].FinishUpgrade(t.Context()))
		wantRefusal(t, nodes[1].HoldUpgrade(t.Context(), true), object.KindConflict, "no upgrade to hold")
	})
}

// A first start that was meant to found a cluster must not bind one that the node joins instead.
func TestNodeThatJoinsAnOpenUpgradeCanReturn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 1)
		cfg := MemberConfig(t, "n2")
		Must(t, cfg.Dir().Claim())
		cfg.Join = []string{nodes[0].Config.Peer}
		WantFormat(t, formats.PreviousProtocol, nodes[0], OpenMember(t, cfg))
	})
}

func TestStoreThatFailedToJoinFoundsAtTheNewestFormat(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := MemberConfig(t, "n1")
		cfg.Join = []string{FreeAddress(t)}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := Open(ctx, cfg); err == nil {
			t.Fatal("it joined a cluster that does not exist")
		}
		cfg.Join = nil
		WantFormat(t, formats.Protocol, OpenMember(t, cfg))
	})
}

// A single node that has lost these files founds its cluster again, on the data that it has.
func TestRestoringLostRecordsLeavesAnUpgradeOpen(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		Must(t, n.Close())
		for _, name := range []string{steward.RecordsName, steward.IdentityName} {
			Must(t, os.Remove(filepath.Join(n.Config.MetadataPath, name)))
		}
		n = SwitchTo(t, n, formats.Protocol)
		awaitUpgrade(t, n, replication.UpgradePending)
		WantFormat(t, formats.PreviousProtocol, n)
	})
}

func TestUpgradeIsHeldOnAFullDisk(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		n.Config.MetadataReserve = 1 << 50
		n = SwitchTo(t, n, formats.Protocol)
		assert.Kind(t, PutResent(t, n, "box", "k", []byte("new")), object.KindNoSpace)
		Must(t, n.HoldUpgrade(t.Context(), true))
		awaitUpgrade(t, n, replication.UpgradeHeld)
	})
}

func TestBriefRunKeepsTheRunningTime(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		time.Sleep(UpgradeAfter / 2)
		for range 3 {
			n = SwitchTo(t, n, formats.Protocol)
		}
		if ran := n.Parts.Upgrade.Describe().Ran; ran < UpgradeAfter/2 {
			t.Errorf("it has run for %s", ran)
		}
	})
}

func TestFinishNeedsEveryMemberOnThisBuild(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := ReleasedCluster(t, formats.PreviousProtocol, 3), t.Context()
		nodes[0], nodes[1] = SwitchTo(t, nodes[0], formats.Protocol), SwitchTo(t, nodes[1], formats.Protocol)
		status := awaitUpgrade(t, nodes[0], replication.UpgradeMixed)
		if status.ReturnTo != formats.PreviousRelease || status.Nodes[1].Release != formats.Release ||
			status.Nodes[2].Release != formats.PreviousRelease || !status.Nodes[1].CanReturn {
			t.Errorf("with one old node: %+v", status)
		}
		wantRefusal(t, nodes[0].FinishUpgrade(ctx), object.KindVersion, "node n3 runs "+formats.PreviousRelease)

		nodes[2] = SwitchTo(t, nodes[2], formats.Protocol)
		Must(t, nodes[2].Close())
		Must(t, PutResent(t, nodes[0], "box", "k", []byte("new")))
		wantRefusal(t, nodes[0].FinishUpgrade(ctx), object.KindUnavailable, "node n3 does not respond")
		time.Sleep(2 * UpgradeAfter) // nor does it finish by itself
		wantRefusal(t, nodes[1].Parts.Coord.Require(ctx, formats.Newest), object.KindVersion, "upgrade finish")
		WantFormat(t, formats.PreviousProtocol, nodes...)

		nodes[2] = SwitchTo(t, nodes[2], formats.Protocol)
		MustChange(t, nodes[1], nodes[1].FinishUpgrade)
		WantFormat(t, formats.Protocol, nodes...)
		Must(t, nodes[0].Parts.Coord.Require(ctx, formats.Newest))
		WaitFor(t, "the running time to be removed", func() bool {
			_, err := os.Stat(filepath.Join(nodes[0].Config.MetadataPath, "UPGRADE.json"))
			return errors.Is(err, fs.ErrNotExist)
		})
		CheckWholeAtRest(t, nodes[0])
	})
}

func TestUpgradeFinishesAfterEveryNodeHasRunThePeriod(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 3)
		time.Sleep(UpgradeAfter * 2 / 3)
		nodes[0] = SwitchTo(t, nodes[0], formats.Protocol) // keeps its count
		nodes[1] = SwitchTo(t, SwitchTo(t, nodes[1], formats.PreviousProtocol), formats.Protocol)
		returned := time.Now()
		status := awaitUpgrade(t, nodes[2], replication.UpgradePending)
		if status.Nodes[0].Ran < UpgradeAfter/2 || status.Nodes[1].Ran > UpgradeAfter/2 || status.FinishesIn != UpgradeAfter-status.Nodes[1].Ran {
			t.Errorf("after n1 restarted and n2 returned: %+v", status)
		}
		for _, n := range nodes {
			awaitUpgrade(t, n, replication.UpgradeFinished)
		}
		if took := time.Since(returned); took < UpgradeAfter {
			t.Errorf("it finished %s after n2 came back", took)
		}
		WantFormat(t, formats.Protocol, nodes...)
	})
}

func TestStoppedTimeAndWrongClocksDoNotFinishAnUpgrade(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openUpgrade(t, 1)[0]
		Must(t, n.Close())
		time.Sleep(10 * UpgradeAfter)
		n.Config.Env.WallClock = func() time.Time { return time.Now().AddDate(1, 0, 0) }
		n = SwitchTo(t, n, formats.Protocol)
		time.Sleep(UpgradeAfter / 2)
		WantFormat(t, formats.PreviousProtocol, n)
		awaitUpgrade(t, n, replication.UpgradeFinished)
	})
}

func TestHoldOutlastsAReturnOfAllNodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := openUpgrade(t, 1)[0], t.Context()
		Must(t, errors.Join(n.HoldUpgrade(ctx, true), n.HoldUpgrade(ctx, true)))
		root, err := n.Parts.Coord.GetAttr(ctx, object.RootInode)
		if Must(t, err); len(root.Xattrs) != 1 {
			t.Fatalf("the root has the attributes %q", root.Xattrs)
		}
		for name := range root.Xattrs {
			assert.Kind(t, n.RemoveXattr(ctx, object.RootInode, name), object.KindInvalid) // as in the previous release
		}
		n = SwitchTo(t, SwitchTo(t, n, formats.PreviousProtocol), formats.Protocol)
		time.Sleep(2 * UpgradeAfter)
		awaitUpgrade(t, n, replication.UpgradeHeld)
		WantFormat(t, formats.PreviousProtocol, n)

		Must(t, errors.Join(n.HoldUpgrade(ctx, false), n.HoldUpgrade(ctx, false)))
		awaitUpgrade(t, n, replication.UpgradeFinished)
	})
}

func TestConfiguredHoldOfAFollowerBindsTheLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := openUpgrade(t, 2)
		nodes[1].Config.HoldUpgrade = true
		nodes[1] = SwitchTo(t, nodes[1], formats.Protocol)
		MustChange(t, nodes[0], func(ctx context.Context) error {
			_, err := nodes[0].TransferLeadership(ctx, object.Control, "n1", replication.MaxKeepLead)
			return err
		})
		time.Sleep(2 * UpgradeAfter)
		WantFormat(t, formats.PreviousProtocol, nodes...)
		if status, err := nodes[0].Upgrade(t.Context()); err != nil || status.State != replication.UpgradeHeld || !status.Nodes[1].Held {
			t.Errorf("the status is %+v, %v", status, err)
		}
		Must(t, nodes[0].FinishUpgrade(t.Context()))
		WantFormat(t, formats.Protocol, nodes...)
	})
}

// The floor stays until every store is sealed, and the finish continues without its coordinator.
func TestInterruptedFinishContinuesByItself(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := openUpgrade(t, 3), t.Context()
		Must(t, nodes[0].HoldUpgrade(ctx, true))
		disk := nodes[2].Config.FS.(*vfs.Faulty)
		disk.Fail("layout.write", syscall.ENOSPC)
		if err := nodes[0].FinishUpgrade(ctx); err == nil || !strings.Contains(err.Error(), "node n3 cannot record") {
			t.Fatalf("with a full disk on n3: %v", err)
		}
		if status := awaitUpgrade(t, nodes[2], replication.UpgradeFinishing); status.ReturnTo != "" || status.Protocol != formats.PreviousProtocol {
			t.Errorf("with two nodes sealed: %+v", status)
		}
		wantRefusal(t, nodes[2].HoldUpgrade(ctx, true), object.KindConflict, "already finishing")
		Must(t, nodes[2].HoldUpgrade(ctx, false))

		disk.Clear()
		nodes[2] = SwitchTo(t, nodes[2], formats.PreviousProtocol) // it was not sealed
		time.Sleep(UpgradeAfter)
		Must(t, PutResent(t, nodes[2], "box", "k", []byte("new")))
		WantFormat(t, formats.PreviousProtocol, nodes[2])
		nodes[0] = SwitchTo(t, nodes[0], formats.Protocol)
		nodes[2] = SwitchTo(t, nodes[2], formats.Protocol)
		for _, n := range nodes {
			awaitUpgrade(t, n, replication.UpgradeFinished)
		}
		WantFormat(t, formats.Protocol, nodes...)
	})
}

// Holds come and go on two nodes while the upgrade is due, and the third node restarts. A hold that
// was acknowledged keeps it open; one that is refused has lost against the finish.
func TestHoldCompetesWithTheAutomaticFinish(t *testing.T) {
	need.Long(t)
	sim.Run(t, func(t *testing.T) {
		nodes, ctx := openUpgrade(t, 3), t.Context()
		Must(t, nodes[0].HoldUpgrade(ctx, true))
		time.Sleep(UpgradeAfter)
		for pause := time.Millisecond; ; pause *= 8 {
			MustChange(t, nodes[0], func(ctx context.Context) error { return nodes[0].HoldUpgrade(ctx, false) })
			var holds sync.WaitGroup
			var errs [2]error
			for i := range errs {
				holds.Go(func() {
					time.Sleep(pause)
					errs[i] = Resend(ctx, NewToken(), func(ctx context.Context) error { return nodes[i].HoldUpgrade(ctx, true) })
				})
			}
			nodes[2] = SwitchTo(t, nodes[2], formats.Protocol)
			holds.Wait()
			if errs[0] != nil || errs[1] != nil {
				assert.Kind(t, errs[0], object.KindConflict)
				assert.Kind(t, errs[1], object.KindConflict)
				break
			}
			time.Sleep(UpgradeAfter / 4)
			WantFormat(t, formats.PreviousProtocol, nodes...)
		}
		awaitUpgrade(t, nodes[2], replication.UpgradeFinished)
	})
}

func TestStoreOfAnotherRevisionIsRefused(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		Must(t, n.Close())
		for _, format := range [][2]int{{formats.Directory, formats.Revision - 1}, {formats.Directory, formats.Revision + 1}, {21, 12}, {21, 14}, {22, 22}, {22, 24}} {
			ident := n.Parts.Dir.Identity
			ident.Version, ident.Revision = format[0], uint64(format[1])
			Must(t, datadir.WriteIdentity(vfs.OS(), n.Config.MetadataPath, &ident))
			_, err := Open(t.Context(), n.Config)
			wantRefusal(t, err, object.KindVersion, "revision")
		}
	})
}
