package group_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stallApply starts a proposal whose Apply waits for the returned function.
func stallApply(t *testing.T, r *replica, running *sync.WaitGroup) (resume func()) {
	resumed := make(chan struct{})
	r.m.onApply.Store(new(func() { <-resumed }))
	running.Go(func() { mustCommit(t, r, "stalled") })
	poll(t, "the entry's Apply", func() bool { return r.m.onApply.Load() == nil })
	return func() { close(resumed) }
}

func mustCommit(t *testing.T, r *replica, key string) {
	if _, err := r.Propose(within(t, time.Minute), []byte(key)); err != nil {
		t.Errorf("%s: %v", key, err)
	}
}

func TestOnlyASoleVoterHoldsProposalsForItsNextBatch(t *testing.T) {
	const proposals = 150 // more than one batch
	for voters, logged := range map[int]uint64{1: 0, 3: proposals} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				c := newCluster(t, voters)
				lead := c.leader()
				c.put(lead, "first")
				var running sync.WaitGroup
				resume := stallApply(t, lead, &running)
				before := lead.Stats().LastIndex
				for range proposals {
					running.Go(func() { mustCommit(t, lead, "waiting") })
				}
				time.Sleep(200 * time.Millisecond)
				if got := lead.Stats().LastIndex - before; got != logged {
					t.Errorf("the log has got %d entries during an Apply, want %d", got, logged)
				}
				resume()
				running.Wait()
				synctest.Wait()
				if got, inflight := lead.m.count("waiting"), lead.Stats().Inflight; got != proposals || inflight != 0 {
					t.Errorf("%d of %d proposals were applied, and %d slots are taken", got, proposals, inflight)
				}
			})
		})
	}
}

func TestWithdrawnProposalIsNeverApplied(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 1)
		lead := c.leader()
		c.put(lead, "first")
		var running sync.WaitGroup
		resume, finals := stallApply(t, lead, &running), 0
		_, err := lead.ProposeThen(within(t, 100*time.Millisecond), []byte("withdrawn"), func() { finals++ })
		resume()
		running.Wait()
		wantKind(t, "a proposal that has only waited", err, object.KindUnavailable)
		c.put(lead, "last")
		synctest.Wait()
		if got, inflight := lead.m.count("withdrawn"), lead.Stats().Inflight; got != 0 || finals != 1 || inflight != 0 {
			t.Errorf("it was applied %d times and final %d times, and %d slots are taken", got, finals, inflight)
		}
	})
}
