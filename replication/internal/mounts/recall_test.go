package mounts_test

import (
	"path"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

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
		"only steps":       {demotes: true, sends: calls, least: calls * time.Second, most: (calls + 20) * time.Second},
		"dead":             {demotes: true, most: 13 * time.Second},
		"dead, snapshot":   {least: 7 * time.Second, most: 9 * time.Second}, // its worker may be restarting
		"never finishes":   {demotes: true, renews: true, least: time.Minute, most: longest},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := NewNode(t)
				time.Sleep(10 * time.Second) // a new leader's grace period
				q, root := NewLogIn(t, n, DirApartFrom(t, n, "dir")), BoxRoot(t, n)
				page := q.Acquire(q.IDs["."])
				if c.demotes {
					announceReadOnly(t, n, root)
				}
				start, took := time.Now(), make(chan time.Duration, 1)
				go func() {
					var err error
					if c.demotes {
						err = n.Parts.Snapshots.Recall(ctx, root)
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
						q.Send(q.File(path.Join(dir, strconv.Itoa(i)), "text"))
					}
					if i == 0 && c.sends > 0 { // the rest of the queue is under a claim that is newer than the recall
						dir = "sub"
						q.Send(q.Mkdir(dir))
						Must(t, n.Unclaim(q.Own(), []replication.DelegationClaim{{Dir: q.IDs["."], Index: page.Grant.Claim}}))
					}
					if i == 12 && c.listed {
						_, _, err := n.ReadDir(ctx, q.IDs[dir], "", 100, false)
						Must(t, err)
					}
					if i >= c.sends && c.acknowledges {
						q.Recalls(page)
					} else if c.renews {
						_, err := n.RenewDelegations(ctx, page.Grant.Node, replication.DelegationRenewal{Holder: q.ID, Epoch: page.Grant.Epoch})
						Must(t, err)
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
		n, ctx := NewNode(t)
		time.Sleep(10 * time.Second) // a new leader's grace period
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		WatchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			r, err := propose()
			if c.Cut != nil && c.Cut.Recall {
				return nil, object.Errorf(object.KindNoSpace, "the disk is full")
			}
			return r, err
		})
		_, err := n.CreateSnapshot(ctx, "box", "failed")
		assert.Kind(t, err, object.KindNoSpace)
		start := time.Now()
		if g := q.Acquire(q.IDs["."]).Grant; g.Claim == 0 || time.Since(start) > 2*time.Second {
			t.Errorf("the grant of a claimed directory is %+v, after %v of simulated time", g, time.Since(start))
		}
	})
}

func TestSnapshotsDoNotPauseADelegation(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		time.Sleep(10 * time.Second) // a new leader's grace period
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		page := q.Acquire(q.IDs["."])
		for i := range 3 {
			created := make(chan error, 1)
			go func() {
				_, err := n.CreateSnapshot(ctx, "box", strconv.Itoa(i))
				created <- err
			}()
			WaitFor(t, "the recall", func() bool { return slices.Contains(q.Recalls(page), q.IDs["."]) })
			Must(t, <-created)
			start := time.Now()
			if page = q.Acquire(q.IDs["."]); time.Since(start) > time.Second {
				t.Errorf("after snapshot %d, the grant took %v of simulated time", i, time.Since(start))
			}
		}
	})
}

// A queue that goes call by call keeps a demotion waiting.
func TestQueueIsCommittedInOneRunBeforeADemotion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := OpenMember(t, NewConfig(t))
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		q, root := NewLogIn(t, n, DirApartFrom(t, n, "dir")), BoxRoot(t, n)
		announceReadOnly(t, n, root)

		q.WantRuns(1, q.File("f", "text"), q.Rename("f", "g"), q.Mkdir("sub"), q.File("sub/f", "text"))
		if granted, err := n.Claim(q.Own(), []replication.WantedClaim{{Dir: q.IDs["."]}}); err != nil || granted[0].Held {
			t.Errorf("a further claim returns %+v, %v", granted, err)
		}
	})
}

// The holder could go on queueing calls in that directory, which the fence would refuse.
func TestRecallBeforeADemotionCoversADirectoryThatIsMadeMeanwhile(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		q, root := NewLogIn(t, n, DirApartFrom(t, n, "dir")), BoxRoot(t, n)
		page := q.Acquire(q.IDs["."])
		renewal := replication.DelegationRenewal{Holder: q.ID, Epoch: page.Grant.Epoch}
		renew := func() []object.InodeID {
			resp, err := n.RenewDelegations(t.Context(), page.Grant.Node, renewal)
			Must(t, err)
			renewal.Acked = resp.Last
			return resp.Recalls
		}
		renew()
		announceReadOnly(t, n, root)

		ended := make(chan error, 1)
		go func() { ended <- n.Parts.Snapshots.Recall(t.Context(), root) }()
		WaitFor(t, "the first recall", func() bool { return slices.Contains(renew(), q.IDs["."]) })
		q.Send(q.Mkdir("sub"))
		var recalled []object.InodeID
		WaitFor(t, "the end of the recall", func() bool { recalled = append(recalled, renew()...); return len(ended) > 0 })
		if Must(t, <-ended); !slices.Contains(recalled, q.IDs["sub"]) {
			t.Errorf("%v were recalled, but not %s", recalled, q.IDs["sub"])
		}
	})
}

// announceReadOnly takes the first step of a demotion of "box", which sets no fence yet.
func announceReadOnly(t *testing.T, n *Node, root object.InodeID) {
	r, err := n.Parts.Coord.ProposeControl(t.Context(), &control.Command{SetReadOnly: &control.SetReadOnly{Root: root, Name: "box"}})
	Must(t, err)
	Must(t, r.Err())
	WaitFor(t, "the announcement", func() bool { return n.IsReadOnly(root) })
}
