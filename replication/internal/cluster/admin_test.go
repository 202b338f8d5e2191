package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestSteerAlone: what can be asked of a cluster of one, and what it refuses.
func TestSteerAlone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		ctx := t.Context()
		o := AwaitOverview(t, n, "everything in place", func(o *replication.Overview) bool { return !o.Old && o.Progress.Done() && o.Progress.Leaderless == 0 })
		me := NodeIn(o, n.Config.NodeID)
		if o.Old || !me.Reachable || !me.Ready || me.Usage.TotalBytes == 0 || me.Leads != len(o.Partitions) || me.Replicas != len(o.Partitions) || me.Empty || me.Note != "" {
			t.Errorf("%+v of %d partitions", me, len(o.Partitions))
		}
		if p := o.Partitions[1]; p.Leader != n.Config.NodeID || p.Good != 1 || p.Wanted != 1 || len(p.Replicas) != 1 || p.Replicas[0].State != "in force" {
			t.Errorf("%+v", p)
		}
		for what, try := range map[string]struct {
			err  error
			kind object.Kind
			says string
		}{
			"drain of the last":   {n.Drain(ctx, n.Config.NodeID, false), object.KindInvalid, "-join"},
			"drain of nobody":     {n.Drain(ctx, "nobody", false), object.KindNotFound, "nobody"},
			"removal":             {n.Remove(ctx, n.Config.NodeID), object.KindBusy, "drain it"},
			"weight of nobody":    {n.SetWeight(ctx, "nobody", 1), object.KindNotFound, "nobody"},
			"too much weight":     {n.SetWeight(ctx, n.Config.NodeID, replication.MaxWeight+1), object.KindInvalid, "0 to"},
			"zone without an end": {n.SetZone(ctx, n.Config.NodeID, strings.Repeat("z", 10_000)), object.KindInvalid, "the limit is"},
		} {
			if !object.IsKind(try.err, try.kind) || !strings.Contains(try.err.Error(), try.says) {
				t.Errorf("%s: %v", what, try.err)
			}
		}
		if err := n.SetWeight(ctx, n.Config.NodeID, 7); err != nil {
			t.Fatal(err)
		}
		if err := n.SetZone(ctx, n.Config.NodeID, "cellar"); err != nil {
			t.Fatal(err)
		}
		o = AwaitOverview(t, n, "the plan for that", func(o *replication.Overview) bool { return !o.Old && o.Progress.Planned })
		if me := NodeIn(o, n.Config.NodeID); me.Weight != 7 || me.Zone != "cellar" {
			t.Errorf("%+v", me)
		}
	})
}

// TestRates: rates that are set hold at every node without a restart, and after one; 0 gives
// each node its own back.
func TestRates(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		first := JoinNode(t, nil, "n1")
		cfg := MemberConfig(t, "n2")
		cfg.Join, cfg.RepairRate = []string{first.Config.Peer}, 3<<20
		second := OpenMember(t, cfg)
		hold := func(n *Node, repair, rewrite, snapshots int64) {
			t.Helper()
			Eventually(t, "the rates at "+n.Config.NodeID, func() error {
				m := &n.Parts.Repair.Moves
				if m.Fetch.Rate() != repair || m.Repair.Rate() != repair || m.Read.Rate() != chunks.ReadFactor*repair || m.Scrub.Rate() != repair/chunks.ScrubRateDivisor || n.Parts.Content.RewritePacer.Rate() != rewrite {
					return fmt.Errorf("fetch %d, repair %d, read %d, scrub %d, rewrite %d; want %d and %d", m.Fetch.Rate(), m.Repair.Rate(), m.Read.Rate(), m.Scrub.Rate(), n.Parts.Content.RewritePacer.Rate(), repair, rewrite)
				}
				if rate := n.Parts.Cluster.Net.SnapshotRate(); rate != snapshots {
					return fmt.Errorf("snapshots are sent at %d, not %d", rate, snapshots)
				}
				return nil
			})
		}
		hold(first, replication.DefaultRepairRate, content.DefaultRewriteRate, transport.DefaultSnapshotRate)
		hold(second, 3<<20, content.DefaultRewriteRate, transport.DefaultSnapshotRate)
		set := func(repair, rewrite int64) {
			t.Helper()
			if _, err := first.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate, s.RewriteRate = repair, rewrite }); err != nil {
				t.Fatal(err)
			}
		}
		set(24<<20, 5<<20)
		hold(first, 24<<20, 5<<20, 24<<20)
		hold(second, 24<<20, 5<<20, 24<<20)
		if err := second.Close(); err != nil {
			t.Fatal(err)
		}
		cfg.Join = nil
		second = OpenMember(t, cfg)
		hold(second, 24<<20, 5<<20, 24<<20)
		set(64<<10, 5<<20)
		hold(first, 64<<10, 5<<20, 16<<20)
		set(0, 0)
		hold(first, replication.DefaultRepairRate, content.DefaultRewriteRate, transport.DefaultSnapshotRate)
		hold(second, 3<<20, content.DefaultRewriteRate, transport.DefaultSnapshotRate)
		if _, err := first.Configure(t.Context(), func(s *replication.Settings) { s.RepairRate = 1 }); !object.IsKind(err, object.KindInvalid) {
			t.Fatal(err)
		}
	})
}

// TestConfigureTogether: of people who change different settings at once nobody's
// change is lost.
func TestConfigureTogether(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenNode(t, NewConfig(t))
		var g errgroup.Group
		for _, change := range []func(*replication.Settings){
			func(s *replication.Settings) { s.RF = 2 }, func(s *replication.Settings) { s.Moves = 3 }, func(s *replication.Settings) { s.GroupMoves = 5 }, func(s *replication.Settings) { s.GoneAfter = time.Hour },
		} {
			g.Go(func() error {
				_, err := n.Configure(t.Context(), change)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		s, err := n.Settings(t.Context())
		if err != nil || s.RF != 2 || s.Moves != 3 || s.GroupMoves != 5 || s.GoneAfter != time.Hour {
			t.Errorf("%+v, %v", s, err)
		}
		if _, err := n.Configure(t.Context(), func(s *replication.Settings) { s.RF = 99 }); !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), "choose 1 to") {
			t.Errorf("%v", err)
		}
	})
}

// TestDrainNeedsRoom: a drain that nobody has room for is told as such, and can be taken
// back; without a majority the overview shows what the node last heard, soon.
func TestDrainNeedsRoom(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitOverview(t, nodes[0], "three replicas of everything", func(o *replication.Overview) bool {
			return o.Progress.Done() && o.Progress.UnderReplicated == 0 && len(o.Partitions[1].Replicas) == 3
		})
		ctx := t.Context()
		if err := nodes[1].Remove(ctx, "n3"); !object.IsKind(err, object.KindBusy) {
			t.Errorf("removal of a node in use: %v", err)
		}
		if err := nodes[1].Drain(ctx, "n3", false); err != nil {
			t.Fatal(err)
		}
		// Nobody can take what three nodes have three times; the overview says so, and what helps.
		AwaitOverview(t, nodes[0], "a note that the drain cannot end", func(o *replication.Overview) bool {
			return strings.Contains(NodeIn(o, "n3").Note, "add a node") && NodeIn(o, "n3").State == "draining"
		})
		if err := nodes[2].Remove(ctx, "n3"); !object.IsKind(err, object.KindBusy) { // asked of the node itself
			t.Errorf("removal of a node that is not empty: %v", err)
		}
		if err := nodes[0].Drain(ctx, "n3", true); err != nil {
			t.Fatal(err)
		}
		AwaitOverview(t, nodes[2], "a drain taken back", func(o *replication.Overview) bool {
			n := NodeIn(o, "n3")
			return n.State == "up" && n.Note == "" && o.Progress.Planned && n.PlannedReplicas == len(o.Partitions)
		})
		for _, n := range nodes[1:] {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second) // until its leader lease has ended, n1 knows that its state is current
		began := time.Now()
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		o, err := nodes[0].View(ctx)
		if err != nil || !o.Old || NodeIn(o, "n2").Reachable || NodeIn(o, "n2").Error == "" || o.Progress.UnderReplicated == 0 {
			t.Errorf("without a majority: %+v, %v", o, err)
		}
		if took := time.Since(began); took > 10*(admin.ControlTimeout+peers.InfoTimeout) {
			t.Errorf("it took %v", took)
		}
	})
}

// TestSteeringHappensOnce: a second copy of a command of the control group, or the first attempt
// of one that was retried, comes when somebody has taken the command back: it does nothing.
func TestSteeringHappensOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		zone := func() string {
			t.Helper()
			s, err := n.Control(ctx)
			if err != nil {
				t.Fatal(err)
			}
			return s.Nodes[0].Zone
		}
		for _, answered := range []bool{true, false} {
			var late atomic.Pointer[namespace.Command]
			lift := Intercept(t, n, func(cmd *namespace.Command, send func() (*namespace.Result, error)) (*namespace.Result, error) {
				if cmd.Token != nil && cmd.Fence == nil && cmd.Control != nil && late.CompareAndSwap(nil, cmd) && !answered {
					return nil, object.Errorf(object.KindTimeout, "no answer")
				}
				return send()
			})
			first, second := Attempts(ctx)
			err := n.SetZone(first, n.Config.NodeID, "wrong")
			if !answered {
				assert.Kind(t, err, object.KindTimeout)
				err = n.SetZone(second, n.Config.NodeID, "wrong")
			}
			if err != nil || zone() != "wrong" {
				t.Fatal(err, zone())
			}
			lift()
			if err := n.SetZone(ctx, n.Config.NodeID, ""); err != nil {
				t.Fatal(err)
			}
			cmd := late.Load()
			if cmd == nil {
				t.Fatal("the command has no token")
			}
			if _, err := n.Parts.Coord.Propose(ctx, object.Control, cmd); err != nil {
				t.Fatal(err)
			}
			if z := zone(); z != "" {
				t.Errorf("answered %v: the late entry made the zone %q", answered, z)
			}
		}
		// Without a client's token, each call has its own.
		for _, z := range []string{"a", "b", "a"} {
			if err := n.SetZone(ctx, n.Config.NodeID, z); err != nil || zone() != z {
				t.Fatal(z, zone(), err)
			}
		}
		// A change of settings takes several attempts: each its own entry.
		session, _ := Attempts(ctx)
		other := 0
		now, err := n.Configure(session, func(s *replication.Settings) {
			if other++; other == 1 { // somebody changes something between the look and the entry
				if _, err := n.Configure(ctx, func(s *replication.Settings) { s.Moves = 7 }); err != nil {
					t.Error(err)
				}
			}
			s.GroupMoves = 9
		})
		if err != nil || now.Moves != 7 || now.GroupMoves != 9 {
			t.Errorf("%+v, %v", now, err)
		}
	})
}
