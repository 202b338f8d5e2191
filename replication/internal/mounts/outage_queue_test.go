package mounts_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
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
				cfg := NewConfig(t)
				n, q := OpenMember(t, cfg), &Log{Holder: &Holder{}}
				_, err := n.CreateBucket(t.Context(), "box", "me")
				if Must(t, err); c.mounted {
					q = NewLogIn(t, n, DirApartFrom(t, n, "dir"))
					q.Acquire(q.IDs["."])
				}
				Must(t, n.Close())
				q.Node = OpenMember(t, cfg)
				root := BoxRoot(t, q.Node)
				announceReadOnly(t, q.Node, root)

				start, took := time.Now(), make(chan time.Duration, 1)
				go func() {
					if err := q.Node.Parts.Snapshots.Recall(t.Context(), root); err != nil {
						t.Error(err)
					}
					took <- time.Since(start)
				}()
				time.Sleep(5 * time.Second)
				for i := range c.sends {
					q.Send(q.File(strconv.Itoa(i), "text"))
					time.Sleep(time.Second)
				}
				if got := <-took; got < c.least || got > c.most {
					t.Errorf("the recall took %v of simulated time, want %v to %v", got, c.least, c.most)
				}
			})
		})
	}
}

// No delegation covers the holder's queue, which reaches leaders that have led for long. It passes through three
// partitions, and stays in each for longer than a recall waits for a silent holder.
func TestDemotionWaitsForALateQueue(t *testing.T) {
	for name, c := range map[string]struct {
		quota        replication.Quota // of which the holder takes no grants
		delegated    bool              // it has another directory in each partition, which no recall concerns
		calls        int
		every, waits time.Duration
	}{
		"plain": {calls: 45, every: time.Second, waits: 54 * time.Second},
		"quota": {quota: replication.Quota{Bytes: 1 << 30}, calls: 45, every: time.Second, waits: 54 * time.Second},
		"quota beside a delegation": {quota: replication.Quota{Bytes: 1 << 30}, delegated: true,
			calls: 45, every: time.Second, waits: 54 * time.Second},
		"no end": {calls: 66, every: 5 * time.Second, waits: 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := NewNode(t)
				var dirs []object.InodeID
				var queues []*Log
				for i := range 3 {
					dirs = append(dirs, DirApartFrom(t, n, strconv.Itoa(i), dirs...))
					queues = append(queues, NewLogIn(t, n, dirs[i]))
					if c.delegated {
						queues[i].Acquire(DirIn(t, n, BoxRoot(t, n), "other"+strconv.Itoa(i), dirs[i].Partition()))
					}
				}
				_, err := n.SetQuota(t.Context(), "box", c.quota)
				Must(t, err)
				time.Sleep(15 * time.Second)
				root := BoxRoot(t, n)
				announceReadOnly(t, n, root)

				start, took := time.Now(), make(chan time.Duration, 1)
				for i := range c.calls {
					q := queues[3*i/c.calls]
					if q.Send(q.File(strconv.Itoa(i), "text")); i == 0 {
						go func() {
							if err := n.Parts.Snapshots.Drain(t.Context(), root); err != nil {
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

// An unlink in a versioned bucket, and a holder's rmdir, are batches of one step, which no delegation covers.
func TestDemotionDoesNotWaitForUnqueuedRemovals(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		demoted, err := n.CreateBucket(ctx, "other", "me")
		Must(t, err)
		Must(t, n.SetVersioning(ctx, "box", true))
		MustPut(t, n, "plain", []byte("text"))
		MustPut(t, n, "held", []byte("text"))
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		q.Send(q.Mkdir("sub"))
		time.Sleep(15 * time.Second)
		announceReadOnly(t, n, demoted.Root)
		Must(t, n.Rmdir(q.Own(), q.IDs["."], "sub"))
		Must(t, n.Unlink(ctx, BoxRoot(t, n), "plain"))
		Must(t, n.Unlink(NewHolder(t, n).Own(), BoxRoot(t, n), "held"))
		start := time.Now()
		if Must(t, n.Parts.Snapshots.Drain(ctx, demoted.Root)); time.Since(start) > time.Second {
			t.Errorf("the demotion waited for %v of simulated time", time.Since(start))
		}
	})
}

// The node has led for hours when its clock is set, as after its virtual machine was paused for days.
func TestClockStepKeepsReservedIDs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		const grace = 10 * time.Second
		host, cfg := sim.Net(t).NewHost(), NewConfig(t)
		cfg.Env = host.Env()
		n := OpenMember(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		dir := DirApartFrom(t, n, "dir")
		active, idle := NewLogIn(t, n, dir), NewLogIn(t, n, dir)
		time.Sleep(2 * grace)

		host.SetWallClockAhead(48 * time.Hour)
		Must(t, n.Parts.GC.ExpireSessions(t.Context(), grace))
		active.Send(active.File("first", "text"))
		time.Sleep(grace)
		Must(t, n.Parts.GC.ExpireSessions(t.Context(), grace))
		active.Send(active.File("second", "text"))
		if _, err := idle.Try(false, idle.File("late", "text")); err == nil {
			t.Error("the IDs of an idle holder are still reserved")
		}
	})
}

// The cluster is down for two days, and the mount reaches it a few minutes after its start.
func TestLongOutageKeepsReservedIDsAndStoredResults(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		host, cfg := sim.Net(t).NewHost(), NewConfig(t)
		cfg.Env = host.Env()
		n := OpenMember(t, cfg)
		_, err := n.CreateBucket(t.Context(), "box", "me")
		Must(t, err)
		q := NewLogIn(t, n, DirApartFrom(t, n, "dir"))
		unanswered := q.File("unanswered", "text")
		q.Send(unanswered)
		Must(t, n.Close())

		host.SetWallClockAhead(48 * time.Hour)
		q.Node = OpenMember(t, cfg)
		time.Sleep(3 * time.Minute)
		if _, err := q.Try(true, unanswered); err != nil {
			t.Errorf("the retry of a step that was applied: %v", err)
		}
		q.Send(q.File("queued", "text"))
	})
}
