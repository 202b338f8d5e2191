package replication

import (
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A new leader knows no delegations, so it cannot recall them. The holder needs 5 s to find it, and then
// commits a call a second.
func TestDemotionWaitsForAQueueOfAnEarlierTerm(t *testing.T) {
	for name, c := range map[string]struct {
		mounted     bool
		sends       int
		least, most time.Duration
	}{
		"slow":     {mounted: true, sends: 20, least: 24 * time.Second, most: 36 * time.Second},
		"dead":     {mounted: true, most: 11 * time.Second},
		"no mount": {most: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				cfg := testConfig(t)
				n, q := openMember(t, cfg), &queue{testHolder: &testHolder{}}
				_, err := n.CreateBucket(t.Context(), "box", "me")
				if must(t, err); c.mounted {
					q = newQueue(t, n, dirApartFrom(t, n, "dir"))
					q.acquire(q.ids["."])
				}
				must(t, n.Close())
				q.n = openMember(t, cfg)
				root := boxRoot(t, q.n)
				announceReadOnly(t, q.n, root)

				start, took := time.Now(), make(chan time.Duration, 1)
				go func() {
					if err := q.n.snapshots.Recall(t.Context(), root); err != nil {
						t.Error(err)
					}
					took <- time.Since(start)
				}()
				time.Sleep(5 * time.Second)
				for i := range c.sends {
					q.send(q.file(strconv.Itoa(i), "text"))
					time.Sleep(time.Second)
				}
				if got := <-took; got < c.least || got > c.most {
					t.Errorf("the recall took %v of simulated time, want %v to %v", got, c.least, c.most)
				}
			})
		})
	}
}

// The holder has no delegation, and reaches leaders that have led for long. Its queue passes through three
// partitions, and stays in each for longer than a recall waits for a silent holder.
func TestDemotionWaitsForALateQueue(t *testing.T) {
	for name, c := range map[string]struct {
		quota        Quota // has the node apply the calls one by one, since the holder takes no grants
		calls        int
		every, waits time.Duration
	}{
		"batches":      {calls: 45, every: time.Second, waits: 54 * time.Second},
		"single calls": {quota: Quota{Bytes: 1 << 30}, calls: 45, every: time.Second, waits: 54 * time.Second},
		"no end":       {calls: 66, every: 5 * time.Second, waits: 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := newNode(t)
				var dirs []object.InodeID
				var queues []*queue
				for i := range 3 {
					dirs = append(dirs, dirApartFrom(t, n, strconv.Itoa(i), dirs...))
					queues = append(queues, newQueue(t, n, dirs[i]))
				}
				_, err := n.SetQuota(t.Context(), "box", c.quota)
				must(t, err)
				time.Sleep(15 * time.Second)
				root := boxRoot(t, n)
				announceReadOnly(t, n, root)

				start, took := time.Now(), make(chan time.Duration, 1)
				for i := range c.calls {
					q := queues[3*i/c.calls]
					if q.send(q.file(strconv.Itoa(i), "text")); i == 0 {
						go func() {
							if err := n.snapshots.Drain(t.Context(), root); err != nil {
								t.Error(err)
							}
							took <- time.Since(start)
						}()
					}
					time.Sleep(c.every)
				}
				if got := <-took; got < c.waits || got > c.waits+4*time.Second {
					t.Errorf("the demotion waited for %v of simulated time, want %v", got, c.waits)
				}
			})
		})
	}
}

// Such an unlink is a batch of one step, which no delegation covers.
func TestDemotionDoesNotWaitForUnlinksInAVersionedBucket(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		demoted, err := n.CreateBucket(ctx, "other", "me")
		must(t, err)
		must(t, n.SetVersioning(ctx, "box", true))
		mustPut(t, n, "plain", []byte("text"))
		mustPut(t, n, "held", []byte("text"))
		time.Sleep(15 * time.Second)
		announceReadOnly(t, n, demoted.Root)
		must(t, n.Unlink(ctx, boxRoot(t, n), "plain"))
		must(t, n.Unlink(newHolder(t, n).own(), boxRoot(t, n), "held"))
		start := time.Now()
		if must(t, n.snapshots.Drain(ctx, demoted.Root)); time.Since(start) > time.Second {
			t.Errorf("the demotion waited for %v of simulated time", time.Since(start))
		}
	})
}

// The node has led for hours when its clock is set, as after its virtual machine was paused for days.
func TestClockStepKeepsReservedIDs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const grace = 10 * time.Second
		host, cfg := sim.Net(t).NewHost(), testConfig(t)
		cfg.Env = host.Env()
		n := openMember(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		dir := dirApartFrom(t, n, "dir")
		active, idle := newQueue(t, n, dir), newQueue(t, n, dir)
		time.Sleep(2 * grace)

		host.SetWallClockAhead(48 * time.Hour)
		must(t, n.gc.ExpireSessions(t.Context(), grace))
		active.send(active.file("first", "text"))
		time.Sleep(grace)
		must(t, n.gc.ExpireSessions(t.Context(), grace))
		active.send(active.file("second", "text"))
		if _, err := n.ApplyBatch(idle.own(), DelegatedBatch{Calls: []DelegatedCall{idle.file("late", "text")}}); err == nil {
			t.Error("the IDs of an idle holder are still reserved")
		}
	})
}

// The cluster is down for two days, and the mount reaches it a few minutes after its start.
func TestLongOutageKeepsReservedIDsAndStoredResults(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		host, cfg := sim.Net(t).NewHost(), testConfig(t)
		cfg.Env = host.Env()
		n := openMember(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		must(t, err)
		q := newQueue(t, n, dirApartFrom(t, n, "dir"))
		unanswered := q.file("unanswered", "text")
		q.send(unanswered)
		must(t, n.Close())

		host.SetWallClockAhead(48 * time.Hour)
		q.n = openMember(t, cfg)
		time.Sleep(3 * time.Minute)
		retry := WithToken(WithHolder(t.Context(), q.id), Token{Session: q.session, Seq: q.seq, Retry: true})
		if _, err := q.n.ApplyBatch(retry, DelegatedBatch{Calls: []DelegatedCall{unanswered}}); err != nil {
			t.Errorf("the retry of a batch that was applied: %v", err)
		}
		q.send(q.file("queued", "text"))
	})
}
