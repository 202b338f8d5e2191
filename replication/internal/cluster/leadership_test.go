package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/admin"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// transferAgain is TransferLeadership, repeated while a node that runs answers too late.
func transferAgain(t *testing.T, by *Node, p object.PartitionID, to string, keep time.Duration) (leader string, err error) {
	t.Helper()
	Eventually(t, "a transfer of the leadership", func() error {
		if leader, err = by.TransferLeadership(t.Context(), p, to, keep); types.IsTransient(err) || object.IsKind(err, object.KindBusy) {
			return err
		}
		return nil
	})
	return leader, err
}

// TestTransferLeadership: a person moves the leadership of partitions, the control group's
// too, through any node. It stays where it was moved for as long as was asked, then goes
// back to the preferred replica; a silent node gets none.
func TestTransferLeadership(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := ThreeNodes(t)
		AwaitThreeReplicas(t, nodes[0])
		ctx := t.Context()
		byName := map[string]*Node{}
		for _, n := range nodes {
			byName[n.Config.NodeID] = n
		}
		s, err := nodes[0].Control(ctx)
		if err != nil {
			t.Fatal(err)
		}
		preferred := func(p object.PartitionID) *Node { return byName[string(s.Target.Of(p)[0])] }
		AwaitPlannedLeaders(t, nodes)

		// Two partitions go to the same node, one for long and one for a moment, so that the
		// same rounds of that node decide about both.
		to := byName["n3"]
		var two []object.PartitionID
		for p := range object.PartitionID(len(s.Partitions)) {
			if preferred(p) != to {
				two = append(two, p)
			}
		}
		if len(two) < 2 || two[0] != object.Control {
			t.Fatalf("n3 is not preferred in %v alone", two)
		}
		for _, keep := range []time.Duration{time.Hour, time.Millisecond} {
			p := two[0]
			if keep == time.Millisecond {
				p = two[1]
			}
			for i, by := range nodes { // a repeat through any node is harmless
				if keep == time.Millisecond && i > 0 {
					break // it may be on its way back
				}
				if leader, err := transferAgain(t, by, p, "n3", keep); err != nil || leader != "n3" {
					t.Fatalf("partition %d through %s: %q, %v", p, by.Config.NodeID, leader, err)
				}
				if keep == time.Hour && to.Parts.Coord.Partitions()[p].LeaderReplica() == nil {
					t.Fatalf("n3 does not lead partition %d, though it was said to", p)
				}
			}
		}
		AwaitLeader(t, preferred(two[1]), two[1])
		if to.Parts.Coord.Partitions()[two[0]].LeaderReplica() == nil {
			t.Fatal("the leadership that was to stay for an hour went back with the other")
		}

		was := preferred(two[1])
		back := func() {
			t.Helper()
			if leader, err := transferAgain(t, to, two[1], was.Config.NodeID, 0); err != nil || leader != was.Config.NodeID {
				t.Fatalf("%q, %v", leader, err)
			}
		}

		// Transfer it without naming a target, then back by name.
		leader, err := transferAgain(t, to, two[1], "", 0)
		if err != nil || byName[leader] == nil || byName[leader] == was {
			t.Fatalf("%q, %v", leader, err)
		}
		back()

		// An attempt whose answer was lost has moved it: the next one does not carry it back.
		asked := "n9"
		WaitFor(t, "n3 to know the new leader", func() bool {
			leader, err = to.Parts.Admin.TryTransfer(ctx, admin.Transfer{Partition: two[1], To: "", Keep: time.Hour}, &asked)
			return !types.IsTransient(err)
		})
		if err != nil || leader != was.Config.NodeID || was.Parts.Coord.Partitions()[two[1]].LeaderReplica() == nil {
			t.Fatalf("moved on to %q, %v", leader, err)
		}

		if err := nodes[1].Close(); err != nil {
			t.Fatal(err)
		}
		for p := range object.PartitionID(len(s.Partitions)) { // n2 led some
			WaitFor(t, "another leader", func() bool {
				return nodes[0].Parts.Coord.Partitions()[p].LeaderReplica() != nil || to.Parts.Coord.Partitions()[p].LeaderReplica() != nil
			})
		}
		for what, try := range map[string]struct {
			p    object.PartitionID
			to   string
			keep time.Duration
			kind object.Kind
			says string
		}{
			"a silent node":      {two[0], "n2", 0, object.KindBusy, "cluster nodes"},
			"nobody":             {two[0], "n9", 0, object.KindNotFound, "n9"},
			"no such partition":  {999, "n1", 0, object.KindNotFound, "no partition 999"},
			"far too long":       {two[0], "n1", 25 * time.Hour, object.KindInvalid, "24h"},
			"less than no time":  {two[0], "n1", -time.Second, object.KindInvalid, "give a duration"},
			"the one that leads": {two[0], "n3", 0, object.KindInternal, ""},
		} {
			if try.kind == object.KindInternal {
				if leader, err := transferAgain(t, to, try.p, try.to, try.keep); err != nil || leader != try.to {
					t.Errorf("%s: %q, %v", what, leader, err)
				}
				continue
			}
			_, err := to.TransferLeadership(ctx, try.p, try.to, try.keep)
			if !object.IsKind(err, try.kind) || !strings.Contains(err.Error(), try.says) {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}
