package replication

import (
	"path"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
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

// sendTwice returns the response to the retry of a batch whose first response was lost.
func (q *queue) sendTwice(b DelegatedBatch) DelegatedApplied {
	q.t.Helper()
	ctx := q.own()
	_, err := q.n.ApplyBatch(ctx, b)
	must(q.t, err)
	applied, err := q.n.ApplyBatch(WithToken(ctx, Token{Session: q.session, Seq: q.seq, Retry: true}), b)
	must(q.t, err)
	return applied
}

func TestRetriedCallReportsOnlyIDsThatItReserved(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openMember(t, testConfig(t))
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		retry := func(c DelegatedCall) (reserved bool) {
			applied := q.sendTwice(DelegatedBatch{Calls: []DelegatedCall{c}, Reserve: true})
			if applied.Index != 0 {
				q.next = object.NewInodeID(c.Dir.Partition(), applied.Index, 1)
			}
			q.send(q.file("after-"+c.Name, "text"))
			return applied.Index != 0
		}
		if !retry(q.mkdir("batched")) {
			t.Error("the retry of a batch reports no IDs")
		}
		_, err = n.SetQuota(t.Context(), "box", Quota{Bytes: 1 << 30})
		must(t, err)
		link := q.call(DelegatedCreate, "link")
		link.Node = NewNode{Type: object.TypeSymlink, Target: "there"}
		retry(link)
		retry(q.mkdir("alone"))
	})
}

// The stored result of a write counts bytes where that of a batch counts calls.
func TestRetriedFillReportsOnlyCallsThatWereApplied(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := openMember(t, testConfig(t))
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		q.send(q.file("early", ""), q.file("late", ""))
		retry := func(name string, want int) {
			fill := q.call(DelegatedFill, name)
			fill.Content = []byte("text")
			applied := q.sendTwice(DelegatedBatch{Calls: []DelegatedCall{fill, q.file("after-"+name, "text")}})
			if applied.Calls != want {
				t.Errorf("the retry that fills %s reports %d calls, want %d", name, applied.Calls, want)
			}
		}
		retry("early", 2)
		splitApart(t, n, q.ids["."])
		retry("late", 1)
	})
}

// The holder commits a call a second, so its lease ends long before its queue does.
func TestRecallOfABucketWaitsForASlowQueue(t *testing.T) {
	const calls, longest = 25, 5*time.Minute + 10*time.Second
	for name, c := range map[string]struct {
		demotes      bool
		renews       bool
		sends        int
		acknowledges bool
		listed       bool // by another client, which ends the claim
		least, most  time.Duration
	}{
		"snapshot":         {renews: true, sends: calls, acknowledges: true, least: calls * time.Second, most: (calls + 3) * time.Second},
		"demotion":         {demotes: true, renews: true, sends: calls, acknowledges: true, least: calls * time.Second, most: (calls + 3) * time.Second},
		"listed, snapshot": {listed: true, renews: true, sends: calls, acknowledges: true, least: calls * time.Second, most: (calls + 3) * time.Second},
		"listed, demotion": {listed: true, demotes: true, renews: true, sends: calls, acknowledges: true, least: calls * time.Second, most: (calls + 3) * time.Second},
		"only batches":     {demotes: true, sends: calls, least: calls * time.Second, most: (calls + 20) * time.Second},
		"dead":             {demotes: true, most: 13 * time.Second},
		"dead, snapshot":   {most: 3 * time.Second},
		"never finishes":   {demotes: true, renews: true, least: time.Minute, most: longest},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := newNode(t)
				time.Sleep(10 * time.Second) // a new leader's grace period
				q, root := newQueue(t, n, dirApartFrom(t, n, "dir")), boxRoot(t, n)
				page := q.acquire(q.ids["."])
				if c.demotes {
					announceReadOnly(t, n, root)
				}
				start, took := time.Now(), make(chan time.Duration, 1)
				go func() {
					var err error
					if c.demotes {
						err = n.snapshots.Recall(ctx, root)
					} else {
						_, err = n.CreateSnapshot(ctx, "box", "slow")
					}
					if took <- time.Since(start); err != nil {
						t.Error(err)
					}
				}()
				dir := "."
				for i := 0; len(took) == 0 && time.Since(start) < longest; i++ {
					if i < c.sends {
						time.Sleep(100 * time.Millisecond)
						q.send(q.file(path.Join(dir, strconv.Itoa(i)), "text"))
					}
					if i == 0 && c.sends > 0 { // the rest of the queue is under a claim that is newer than the recall
						dir = "sub"
						q.send(q.mkdir(dir))
						must(t, n.Unclaim(q.own(), []DelegationClaim{{Dir: q.ids["."], Index: page.Grant.Claim}}))
					}
					if i == 12 && c.listed {
						_, _, err := n.ReadDir(ctx, q.ids[dir], "", 100, false)
						must(t, err)
					}
					if i >= c.sends && c.acknowledges {
						q.recalls(page)
					} else if c.renews {
						_, err := n.RenewDelegations(ctx, page.Grant.Node, DelegationRenewal{Holder: q.id, Epoch: page.Grant.Epoch})
						must(t, err)
					}
					time.Sleep(900 * time.Millisecond)
				}
				if got := <-took; got < c.least || got > c.most {
					t.Errorf("the recall took %v of simulated time, want %v to %v", got, c.least, c.most)
				}
			})
		})
	}
}

func TestFailedSnapshotLetsMountsQueueAgain(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		time.Sleep(10 * time.Second) // a new leader's grace period
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := propose()
			if c.Cut != nil && c.Cut.Recall {
				return nil, object.Errorf(object.KindNoSpace, "the disk is full")
			}
			return r, err
		})
		_, err := n.CreateSnapshot(ctx, "box", "failed")
		assert.Kind(t, err, object.KindNoSpace)
		start := time.Now()
		if g := q.acquire(q.ids["."]).Grant; g.Claim == 0 || time.Since(start) > 2*time.Second {
			t.Errorf("the grant of a claimed directory is %+v, after %v of simulated time", g, time.Since(start))
		}
	})
}

func TestSnapshotsDoNotPauseADelegation(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		time.Sleep(10 * time.Second) // a new leader's grace period
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		page := q.acquire(q.ids["."])
		for i := range 3 {
			created := make(chan error, 1)
			go func() {
				_, err := n.CreateSnapshot(ctx, "box", strconv.Itoa(i))
				created <- err
			}()
			waitFor(t, "the recall", func() bool { return slices.Contains(q.recalls(page), q.ids["."]) })
			must(t, <-created)
			start := time.Now()
			if page = q.acquire(q.ids["."]); time.Since(start) > time.Second {
				t.Errorf("after snapshot %d, the grant took %v of simulated time", i, time.Since(start))
			}
		}
	})
}

// A queue that goes call by call keeps a demotion waiting.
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
