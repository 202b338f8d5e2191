package group_test

import (
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestTransferToAHungReplica: while the leadership is being handed to a replica that
// hangs, raft takes neither proposals nor barriers; a leader that stays one goes on
// soon, and became ready all the same if it was new.
func TestTransferToAHungReplica(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, to := c.all[0], c.all[1]
		c.put(lead, "k")
		c.same(c.all...)
		handed := func() int {
			lead.wire.mu.Lock()
			defer lead.wire.mu.Unlock()
			return lead.wire.handed
		}
		before, term := handed(), lead.Stats().Term
		c.net.pause(to.addr)
		transferred := make(chan error, 1)
		go func() { transferred <- lead.TransferLeadership(t.Context(), to.id) }()
		poll(t, "the word to be on its way", func() bool { return handed() > before })
		_, err := lead.Propose(within(t, time.Second), []byte("k"))
		wantKind(t, "a proposal during the transfer", err, object.KindUnavailable)
		barrier := make(chan uint64, 1)
		go func() { barrier <- lead.Barrier() }()
		select {
		case got := <-barrier:
			if got != term {
				t.Errorf("it leads in term %d and its barrier gave %d", term, got)
			}
		case <-time.After(30 * time.Second):
			t.Error("the barrier waits for the replica that hangs")
		}
		poll(t, "proposals to be taken again", func() bool {
			_, err := lead.Propose(within(t, time.Second), []byte("k"))
			return err == nil
		})
		if now := lead.Stats().Term; now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
		c.net.resume(to.addr)
		<-transferred
	})
}

// TestReadIndexOfADeposedLeader: one that is deposed after it was confirmed, and whose
// state is replaced, must not tell how far that is.
func TestReadIndexOfADeposedLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.all[0]
		c.put(lead, "k")
		deposed := false
		depose := func() {
			poll(t, "another leader", func() bool {
				_ = lead.TransferLeadership(within(t, 2*time.Second), "")
				return !lead.BelievesItLeads()
			})
			deposed = true
		}
		lead.m.onApplied.Store(&depose)
		index, err := lead.ReadIndex(within(t, 30*time.Second))
		if !deposed {
			t.Fatal("the read did not ask the machine:", err)
		}
		if err == nil {
			t.Errorf("it says %d", index)
		}
		wantKind(t, "a deposed leader", err, object.KindUnavailable)
	})
}

// TestTransferToAMissingReplica: a replica that is gone is not handed the leadership again
// and again: raft would take no proposals while its word to it has no end.
func TestTransferToAMissingReplica(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader()
		c.put(lead, "k")
		c.same(c.all...)
		lead = c.leader()
		to := c.all[0]
		if to == lead {
			to = c.all[1]
		}
		c.net.pause(to.addr)
		defer c.net.resume(to.addr)
		refused := 0
		poll(t, "transfers to be refused at once", func() bool {
			start := time.Now()
			err := lead.TransferLeadership(within(t, 5*time.Second), to.id)
			if !object.IsKind(err, object.KindUnavailable) {
				t.Errorf("%v", err)
			}
			if time.Since(start) < 500*time.Millisecond {
				refused++
			}
			return refused >= 3
		})
		poll(t, "proposals to be taken", func() bool {
			_, err := lead.Propose(within(t, time.Second), []byte("k"))
			return err == nil
		})
		if err := lead.TransferLeadership(within(t, 5*time.Second), ""); err != nil {
			t.Errorf("the third replica answers, and is not handed the leadership: %v", err)
		}
	})
}

// TestLateProbeCommitsNothing: a request for a read that is late, and leaves after its
// sender was deposed, does not tell what the next leader committed: a follower that
// still is in the old term may have other entries there.
func TestLateProbeCommitsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader()
		c.put(lead, "k")
		lead = c.leader()
		term, other := lead.Stats().Term, c.all[0]
		if other == lead {
			other = c.all[1]
		}
		said, err := lead.ProbeIn(term, other.id, string(other.addr))
		if now := lead.Stats(); now.Term == term && (err != nil || said == 0 || said > now.Committed) {
			t.Fatalf("the leader says that %d is committed (%v), of %d", said, err, now.Committed)
		}
		poll(t, "another leader", func() bool {
			_ = lead.TransferLeadership(within(t, 2*time.Second), "")
			return c.leader() != lead
		})
		c.put(c.leader(), "k")
		c.same(c.all...)
		if said, _ := lead.ProbeIn(term, other.id, string(other.addr)); said != 0 {
			t.Errorf("a request of term %d says in term %d that %d is committed", term, lead.Stats().Term, said)
		}
	})
}

// stickTransfer makes two transfers to a replica whose replication is blocked. The first fills a
// queue inside raft, and the second waits for room in it.
func stickTransfer(t *testing.T, c *cluster) (lead, hung, third *replica) {
	lead = c.leader()
	c.put(lead, "k")
	c.same(c.all...)
	others := slices.DeleteFunc(slices.Clone(c.all), func(r *replica) bool { return r == lead })
	hung, third = others[0], others[1]
	c.net.pause(hung.addr)
	for range 8 { // more than the pipeline holds
		c.put(lead, "k")
	}
	for range 2 {
		err := lead.TransferLeadership(t.Context(), hung.id)
		wantKind(t, "a transfer to a hung replica", err, object.KindUnavailable)
		<-time.After(time.Millisecond) // raft ends a transfer just after it reports the timeout
	}
	if _, err := lead.Propose(t.Context(), []byte("k")); err == nil {
		t.Fatal("the second transfer is not stuck")
	}
	return lead, hung, third
}

func TestStuckTransferEndsWhileItsTargetHangs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead, hung, _ := stickTransfer(t, c)
		poll(t, "the stuck leader to step down", func() bool { return !lead.BelievesItLeads() })
		c.net.resume(hung.addr)
		c.put(c.leader(), "k")
		c.same(c.all...)
	})
}

// If the leader steps down meanwhile, raft may never empty the queue. It then refuses proposals in
// every later term in which that replica leads.
func TestStuckTransferDoesNotBlockLaterTerms(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for range 60 { // raft chooses at random whether to empty the queue
			lead, hung, third := stickTransfer(t, c)
			stuck := lead.Raft()
			c.net.pause(third.addr)
			poll(t, "the leader to step down", func() bool { return !lead.BelievesItLeads() })
			c.net.resume(hung.addr)
			c.net.resume(third.addr)
			poll(t, "the replica to lead again", func() bool {
				next := c.leader()
				if next != lead {
					_ = next.TransferLeadership(t.Context(), lead.id)
				}
				return next == lead
			})
			c.put(lead, "k")
			if lead.Raft() != stuck {
				return
			}
		}
		t.Fatal("no transfer stayed stuck")
	})
}
