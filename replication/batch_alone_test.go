package replication

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount's later calls are conditional on what its earlier ones have committed. It learns that from
// Entry, also when a quota or a demotion makes the node apply the calls one by one.
func TestCallAppliedAloneNamesItsEntry(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openMember(t, testConfig(t))
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		_, err = n.SetQuota(t.Context(), "box", Quota{Bytes: 1 << 30})
		must(t, err)
		mode := uint32(0o700)
		chmod := DelegatedCall{Op: DelegatedSetAttr, Dir: q.ids["."], Attr: SetAttr{Mode: &mode}}
		calls := []DelegatedCall{q.file("f", "text"), q.rename("f", "g"), q.mkdir("sub"), chmod, q.call(DelegatedUnlink, "g")}
		for i, c := range calls {
			applied, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: calls[i:]})
			if must(t, err); applied.Calls != 1 || applied.Index != 0 || len(applied.Inodes) == 0 {
				t.Fatalf("call %d: %+v", i, applied)
			}
			for _, changed := range applied.Inodes {
				if changed.Change != applied.Entry {
					t.Errorf("operation %d changed inode %s in entry %d, but reports %d", c.Op, changed.ID, changed.Change, applied.Entry)
				}
			}
		}
	})
}

// A demotion waits for a mount only until its lease ends, so the queue must not go call by call.
func TestQueueIsCommittedInBatchesBeforeADemotion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openMember(t, testConfig(t))
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		q, root := newQueue(t, n, dirApartFrom(t, n, "dir")), boxRoot(t, n)
		announceReadOnly(t, n, root)

		for _, calls := range [][]DelegatedCall{
			{q.file("f", "text"), q.rename("f", "g"), q.mkdir("sub"), q.file("sub/f", "text")},
			{{Op: DelegatedClaim, Dir: q.ids["."]}},
		} {
			applied, err := n.ApplyBatch(q.own(), DelegatedBatch{Calls: calls, Reserve: true})
			if must(t, err); applied.Calls != len(calls) || (applied.Index == 0) != (calls[0].Op == DelegatedClaim) {
				t.Errorf("%d of %d calls were applied, with claims from entry %d", applied.Calls, len(calls), applied.Index)
			}
		}
	})
}

// The holder could go on queueing calls in that directory, which the fence would refuse.
func TestRecallBeforeADemotionCoversADirectoryThatIsMadeMeanwhile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		q, root := newQueue(t, n, dirApartFrom(t, n, "dir")), boxRoot(t, n)
		page := q.acquire(q.ids["."])
		renewal := DelegationRenewal{Holder: q.id, Epoch: page.Grant.Epoch}
		renew := func() []object.InodeID {
			resp, err := n.RenewDelegations(t.Context(), page.Grant.Node, renewal)
			must(t, err)
			renewal.Acked = resp.Last
			return resp.Recalls
		}
		renew()
		announceReadOnly(t, n, root)

		ended := make(chan error, 1)
		go func() { ended <- n.snapshots.Recall(t.Context(), root) }()
		waitFor(t, "the first recall", func() bool { return slices.Contains(renew(), q.ids["."]) })
		q.send(q.mkdir("sub"))
		var recalled []object.InodeID
		waitFor(t, "the end of the recall", func() bool { recalled = append(recalled, renew()...); return len(ended) > 0 })
		if must(t, <-ended); !slices.Contains(recalled, q.ids["sub"]) {
			t.Errorf("%v were recalled, but not %s", recalled, q.ids["sub"])
		}
	})
}

// announceReadOnly takes the first step of a demotion of "box", which sets no fence yet.
func announceReadOnly(t *testing.T, n *Node, root object.InodeID) {
	r, err := n.coord.ProposeControl(t.Context(), &control.Command{SetReadOnly: &control.SetReadOnly{Root: root, Name: "box"}})
	must(t, err)
	must(t, r.Err())
	waitFor(t, "the announcement", func() bool { return n.IsReadOnly(root) })
}
