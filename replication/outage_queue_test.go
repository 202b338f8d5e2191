package replication

import (
	"strconv"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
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
		demoted     string
		least, most time.Duration
	}{
		"its bucket":     {"box", 45 * time.Second, 56 * time.Second},
		"another bucket": {"other", 0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, _ := newNode(t)
				_, err := n.CreateBucket(t.Context(), "other", "me")
				must(t, err)
				var dirs []object.InodeID
				var queues []*queue
				for i := range 3 {
					dirs = append(dirs, dirApartFrom(t, n, strconv.Itoa(i), dirs...))
					queues = append(queues, newQueue(t, n, dirs[i]))
				}
				time.Sleep(15 * time.Second)
				root, err := n.Lookup(t.Context(), object.RootInode, c.demoted)
				must(t, err)
				announceReadOnly(t, n, root.ID)

				start, took := time.Now(), make(chan time.Duration, 1)
				for i := range 45 {
					q := queues[i/15]
					if q.send(q.file(strconv.Itoa(i), "text")); i == 0 {
						go func() {
							if err := n.snapshots.Drain(t.Context(), root.ID); err != nil {
								t.Error(err)
							}
							took <- time.Since(start)
						}()
					}
					time.Sleep(time.Second)
				}
				if got := <-took; got < c.least || got > c.most {
					t.Errorf("the demotion waited for %v of simulated time, want %v to %v", got, c.least, c.most)
				}
			})
		})
	}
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
