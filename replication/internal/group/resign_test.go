package group_test

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLeaderResignsWhenTheTransferFails(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newClusterWith(t, 3, func(r *replica, cfg *group.Config) { cfg.Faulty = func() bool { return r.id == "b/1" } })
		a, b := c.all[0], c.all[1]
		c.put(a, "k")
		term := a.Stats().Term
		a.Resign(b.id) // which refuses
		if leader, known := a.Leader(); known || a.IsLeader() || a.Stats().Term != term {
			t.Fatalf("after its resignation in term %d: %+v, and the leader %q", term, a.Stats(), leader)
		}
		_, err := a.Propose(t.Context(), []byte("k"))
		wantKind(t, "a proposal", err, object.KindUnavailable)
		poll(t, "OnLeader", func() bool { return a.leads.Load() != term })
		if next := c.leader(); next.Stats().Term == term || c.put(next, "k") != 2 {
			t.Errorf("%s leads in the same term, or has other entries", next.id)
		}
	})
}

func TestShunnedLeaderIsReplacedAndNotElected(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, others := c.all[0], c.all[1:]
		c.put(a, "k")
		for _, r := range others {
			r.Shun([]string{a.id})
		}
		next := c.leader(others...)
		c.put(next, "k")
		c.same(c.all...) // it still follows
		c.net.setCut(next.addr, true)
		for range 100 {
			if time.Sleep(100 * time.Millisecond); a.IsLeader() {
				t.Fatal("the shunned replica was elected")
			}
		}
		c.net.setCut(next.addr, false)
	})
}

func TestReplicaWithABacklogCampaignsLast(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		a, replaying, behind := c.all[0], c.all[1], c.all[2]
		c.net.setCut(behind.addr, true)
		resume := make(chan struct{})
		defer close(resume)
		stall := func() { <-resume }
		replaying.m.onApply.Store(&stall)
		c.putMany(a, "k", 1100)
		c.net.setCut(a.addr, true)
		c.net.setCut(behind.addr, false) // its log is too short to win
		began := time.Now()
		poll(t, "the only possible leader", func() bool { leader, _ := replaying.Leader(); return leader == replaying.id })
		if took := time.Since(began); took < 3500*time.Millisecond {
			t.Errorf("it was elected after %v, before the others have had their chance", took)
		}
	})
}
