package bucket_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The expirers here read ten keys a second, so a pass over longPass keys takes 30 s. One that is
// stopped after a tenure has stored its cursor once.
const (
	longPass = 300
	tenure   = 15 * time.Second

	expireNonEmpty = "<Filter><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan></Filter><Expiration><Days>1</Days></Expiration>"
	expireAll      = "<Filter></Filter><Expiration><Days>1</Days></Expiration>"
)

// newExpirer returns the expirer of a node that has just started, ten days from now.
func newExpirer(n *Node) *expirer.Expirer {
	e := expirer.New(n.Node, slog.New(slog.DiscardHandler))
	e.PageSize, e.Now = 2, func() time.Time { return time.Now().Add(10 * 24 * time.Hour) }
	return e
}

func setRule(t *testing.T, n *Node, bucket, rule string) {
	t.Helper()
	b, err := n.Bucket(t.Context(), bucket)
	Must(t, err)
	rules := "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + rule + "</Rule></LifecycleConfiguration>"
	Must(t, n.SetXattr(t.Context(), b.Root, lifecycle.Attribute, []byte(rules), false, false))
}

// putNumbered stores empty objects.
func putNumbered(t *testing.T, n *Node, count int) {
	t.Helper()
	for i := range count {
		MustPut(t, n, fmt.Sprintf("k%04d", i), nil)
	}
}

func roundFor(t *testing.T, e *expirer.Expirer, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	return e.Round(ctx)
}

func hasKey(t *testing.T, n *Node, bucket, key string) bool {
	t.Helper()
	_, err := n.Stat(t.Context(), bucket, key)
	if !object.IsKind(err, object.KindNotFound) {
		Must(t, err)
	}
	return err == nil
}

func TestLifecycleReachesTheEndDespiteChangesOfLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := NodesOf(t, 3, 3, 2)
		n := nodes[0]
		if _, err := n.CreateBucket(t.Context(), "box", ""); !object.IsKind(err, object.KindExists) {
			Must(t, err)
		}
		for i := range longPass { // a mount's names need not be UTF-8
			NewFile(t, n, BoxRoot(t, n), fmt.Sprintf("k%04d\xff", i), "")
		}
		MustPut(t, n, "last", []byte("x"))
		setRule(t, n, "box", expireNonEmpty)
		id := BoxRoot(t, n).Partition()
		var err error
		for _, leader := range nodes {
			Eventually(t, "the transfer", func() error {
				_, err := n.TransferLeadership(t.Context(), id, leader.NodeID(), time.Hour)
				return err
			})
			AwaitLeader(t, leader, id)
			err = roundFor(t, newExpirer(leader), tenure)
		}
		if err != nil || hasKey(t, n, "box", "last") {
			t.Errorf("three leaders have not reached the end: %v", err)
		}
		for name := range AttrOf(t, n, object.RootInode).Xattrs {
			if strings.Contains(name, "cursors") {
				t.Error("the cursor has outlasted its pass")
			}
		}
	})
}

func TestLifecycleFinishesItsPassAndMakesAnotherAfterAChangeOfRules(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		MustPut(t, n, "first", []byte("x"))
		putNumbered(t, n, longPass)
		MustPut(t, n, "last", []byte("x"))
		for days := range 3 { // no rule that expires "first" is in force when the pass begins
			setRule(t, n, "box", strings.Replace(expireNonEmpty, "<Days>1", fmt.Sprint("<Days>", []int{100, 1, 2}[days]), 1))
			_ = roundFor(t, newExpirer(n), tenure)
		}
		if hasKey(t, n, "box", "last") || hasKey(t, n, "box", "first") {
			t.Errorf("first: %v, last: %v", hasKey(t, n, "box", "first"), hasKey(t, n, "box", "last"))
		}
	})
}

func TestLifecycleOfARecreatedBucketStartsAtItsFirstKey(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		putNumbered(t, n, longPass)
		setRule(t, n, "box", expireNonEmpty)
		_ = roundFor(t, newExpirer(n), tenure)
		for _, key := range ListKeys(t, n, replication.ListOptions{}) {
			Must(t, n.Delete(ctx, "box", key, replication.Conditions{}))
		}
		Must(t, n.DeleteBucket(ctx, "box"))
		_, err := n.CreateBucket(ctx, "box", "")
		Must(t, err)
		MustPut(t, n, "first", []byte("x"))
		setRule(t, n, "box", expireNonEmpty)
		Must(t, newExpirer(n).Round(ctx))
		WantKeys(t, n, "")
	})
}

func TestLargeBucketDoesNotDelayTheLifecycleOfOthers(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		putNumbered(t, n, longPass)
		_, err := n.CreateBucket(ctx, "small", "")
		Must(t, err)
		Must(t, PutSize(n, ctx, "small", "old", 1))
		setRule(t, n, "box", expireNonEmpty)
		setRule(t, n, "small", expireNonEmpty)
		if _ = roundFor(t, newExpirer(n), tenure); hasKey(t, n, "small", "old") {
			t.Error("the small bucket has not had its turn")
		}
	})
}

func TestLifecycleOfSmallBucketsCommitsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		putNumbered(t, n, 30)
		setRule(t, n, "box", expireNonEmpty)
		e := newExpirer(n)
		InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.SetXattr != nil {
				t.Errorf("it has committed %+v", cmd.SetXattr)
			}
			return nil
		})
		for day := range 5 {
			e.Now = func() time.Time { return time.Now().AddDate(0, 0, day) }
			Must(t, e.Round(ctx))
		}
	})
}

// A pass that resumed among a key's versions would not know how many newer ones there are.
func TestResumedLifecycleSparesTheNewestVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := VersionedNode(t)
		const keys, each = 60, 7
		for range each {
			putNumbered(t, n, keys)
		}
		setRule(t, n, "box", "<Filter></Filter><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>"+
			"<NewerNoncurrentVersions>5</NewerNoncurrentVersions></NoncurrentVersionExpiration>")
		for restarts := 0; roundFor(t, newExpirer(n), tenure) != nil; restarts++ {
			if restarts == 5 {
				t.Fatal("the pass does not end")
			}
		}
		page, err := n.Versions(t.Context(), "box", replication.VersionOptions{})
		Must(t, err)
		left := map[string]int{}
		for _, v := range page.Versions {
			left[v.Key]++
		}
		if counts := slices.Compact(slices.Collect(maps.Values(left))); len(left) != keys || !slices.Equal(counts, []int{6}) {
			t.Errorf("these versions are left: %v", left)
		}
	})
}

func TestLifecycleGetsPastObjectsThatItCannotDelete(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		putNumbered(t, n, 150)
		MustPut(t, n, "last", nil)
		setRule(t, n, "box", expireAll)
		stop := InterceptEntries(t, n, func(_ object.PartitionID, cmd *namespace.Command) error {
			if cmd.Batch != nil || cmd.Unlink != nil && cmd.Unlink.Name != "last" {
				return object.Errorf(object.KindCorrupt, "injected")
			}
			return nil
		})
		e := newExpirer(n)
		for round := range 2 {
			if e.Round(ctx) == nil {
				t.Errorf("round %d reports no failure", round)
			}
		}
		if hasKey(t, n, "box", "last") {
			t.Error("two rounds have not reached the end")
		}
		MustPut(t, n, "last", nil)
		if e.PageSize = 200; e.Round(ctx) == nil || hasKey(t, n, "box", "last") {
			t.Error("the failures have ended their page")
		}
		stop()
		Must(t, e.Round(ctx))
		WantKeys(t, n, "")
	})
}

// A full disk refuses the cursor's entries, and that is when expiry is needed most.
func TestLifecycleWorksWhileItsCursorCannotChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		putNumbered(t, n, longPass)
		setRule(t, n, "box", expireNonEmpty)
		_ = roundFor(t, newExpirer(n), tenure)
		setRule(t, n, "box", expireAll)
		var refused atomic.Int64
		InterceptEntries(t, n, func(id object.PartitionID, cmd *namespace.Command) error {
			if cmd.SetXattr != nil {
				refused.Add(1)
				return object.Errorf(object.KindNoSpace, "injected")
			}
			return nil
		})
		Must(t, roundFor(t, newExpirer(n), 10*time.Minute))
		if WantKeys(t, n, ""); refused.Load() == 0 {
			t.Error("no entry was refused")
		}
	})
}

func TestNewRulesApplyDuringAnotherBucketsPass(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := NewNode(t)
		ctx, cancel := context.WithCancel(t.Context())
		putNumbered(t, n, longPass)
		MustPut(t, n, "last", []byte("x"))
		setRule(t, n, "box", expireNonEmpty)
		_, err := n.CreateBucket(ctx, "small", "")
		Must(t, err)
		Must(t, PutSize(n, ctx, "small", "old", 1))
		e := newExpirer(n)
		now, ended := e.Now, make(chan struct{})
		var readings atomic.Int64
		e.Now = func() time.Time {
			readings.Add(1)
			time.Sleep(time.Second) // so a key takes a simulated second
			return now()
		}
		go func() { defer close(ended); e.Run(ctx) }()
		defer func() { cancel(); <-ended }()

		WaitFor(t, "the large bucket's pass to begin", func() bool { return readings.Load() > 10 })
		setRule(t, n, "small", expireNonEmpty)
		WaitFor(t, "the small bucket's pass", func() bool { return !hasKey(t, n, "small", "old") })
		if !hasKey(t, n, "box", "last") {
			t.Error("the small bucket must be done before the large one")
		}
		WaitFor(t, "the middle of the large bucket's pass", func() bool { return readings.Load() > longPass/2 })
		WaitFor(t, "its end", func() bool { return !hasKey(t, n, "box", "last") })
	})
}

func TestLifecycleSharesItsCommits(t *testing.T) {
	const keys = 480
	for _, c := range []struct {
		versioned bool
		most      int64
	}{{false, 6}, {true, 50}} {
		SimulateCase(t, fmt.Sprint("versioned ", c.versioned), func(t *testing.T) {
			n, ctx := NewNode(t)
			if c.versioned {
				Must(t, n.SetVersioning(ctx, "box", true))
			}
			putNumbered(t, n, keys)
			setRule(t, n, "box", expireAll+"<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>")
			commits := CountChanges(t, n)
			e := newExpirer(n)
			e.PageSize = 240
			Must(t, e.Round(ctx))
			if t.Log(commits.Load(), "commits"); commits.Load() > c.most {
				t.Errorf("%d keys took %d commits, want at most %d", keys, commits.Load(), c.most)
			}
			WantVersions(t, n)
		})
	}
}

func TestLifecycleSparesObjectsThatChangeAfterTheirEvaluation(t *testing.T) {
	const expireTagged = "<Filter><Tag><Key>old</Key><Value>yes</Value></Tag></Filter><Expiration><Days>1</Days></Expiration>"
	changes := map[string]func(*testing.T, *Node, object.InodeID){
		"replaced": func(t *testing.T, n *Node, _ object.InodeID) { MustPut(t, n, "b", nil) },
		"written":  func(t *testing.T, n *Node, file object.InodeID) { WriteAt(t, n, file, 0, []byte("new")) },
		"untagged": func(t *testing.T, n *Node, file object.InodeID) {
			Must(t, n.RemoveXattr(t.Context(), file, object.XattrTags))
		},
	}
	for name, change := range changes {
		for _, when := range []string{"before the bulk's reads", "before its entry"} {
			SimulateCase(t, name+" "+when, func(t *testing.T) {
				n, ctx := NewNode(t)
				files := map[string]object.InodeID{}
				for _, key := range []string{"a", "b", "c"} {
					files[key] = MustPut(t, n, key, []byte("old")).Inode.ID
					Must(t, n.SetXattr(ctx, files[key], object.XattrTags, []byte("old=yes"), false, false))
				}
				setRule(t, n, "box", expireTagged)
				e := newExpirer(n)
				e.PageSize = 10
				if now := e.Now; when == "before its entry" {
					BeforeEntry(n, func(c *namespace.Command) bool { return c.Batch != nil }, func() { change(t, n, files["b"]) })
				} else {
					var readings atomic.Int64
					e.Now = func() time.Time {
						if readings.Add(1) == 1+2*3 { // the round reads it once, and twice for each object
							change(t, n, files["b"])
						}
						return now()
					}
				}
				Must(t, e.Round(ctx))
				WantKeys(t, n, "b")
			})
		}
	}
}

func TestRuleWithdrawnWhileAPageWaitsDeletesNothingMore(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		putNumbered(t, n, 250)
		setRule(t, n, "box", expireAll)
		count := func() int {
			page, err := n.List(ctx, "box", replication.ListOptions{Limit: 1000})
			Must(t, err)
			return len(page.Objects)
		}
		e := newExpirer(n)
		e.PageSize = 250
		var readings atomic.Int64
		now, ended := e.Now, make(chan struct{})
		e.Now = func() time.Time { readings.Add(1); return now() }
		go func() { defer close(ended); _ = e.Round(ctx) }()
		WaitFor(t, "the evaluation of the page, which then waits for its rate", func() bool { return readings.Load() >= 250 })
		Must(t, n.RemoveXattr(ctx, BoxRoot(t, n), lifecycle.Attribute))
		before := count()
		<-ended
		if after := count(); after != before || before == 0 {
			t.Errorf("%d objects when the rule was withdrawn, %d afterwards", before, after)
		}
	})
}
