package group_test

import (
	"cmp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/group"
)

// leaseCluster is three replicas with leases, of which the first leads. rates has the clocks that
// run at a wrong rate. A length of 0 is the real one.
func leaseCluster(t *testing.T, rates map[raft.ServerAddress]float64, length time.Duration) *cluster {
	t.Helper()
	c := newClusterWith(t, 3, func(r *replica, cfg *group.Config) {
		host := sim.Net(t).NewHost()
		host.SetClockRate(cmp.Or(rates[r.addr], 1))
		cfg.Leases = func() bool { return true }
		cfg.SetLeaseTiming(host.BootClock, length)
	})
	c.put(c.all[0], "k")
	poll(t, "a lease", c.all[0].HasLease)
	return c
}

func TestLeaderWithALeaseReadsWithoutAMajority(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := leaseCluster(t, nil, 0)
		lead := c.all[0]
		c.net.pause(lead.addr)
		defer c.net.resume(lead.addr)
		must(t, lead.Read(within(t, time.Millisecond)))
		<-time.After(800 * time.Millisecond)
		if lead.Read(within(t, 50*time.Millisecond)) == nil {
			t.Error("a read was served after the lease")
		}
	})
}

func TestLeasesWaitUntilTheyAreAllowed(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var allowed atomic.Bool
		c := newClusterWith(t, 3, func(_ *replica, cfg *group.Config) {
			cfg.Leases = allowed.Load
			cfg.SetLeaseTiming(sim.Net(t).NewHost().BootClock, 0)
		})
		lead := c.all[0]
		must(t, lead.Read(t.Context()))
		if lead.HasLease() {
			t.Error("a lease was taken without permission")
		}
		allowed.Store(true)
		poll(t, "a lease", lead.HasLease)
	})
}

// A coup cuts the leader off just after one follower, the insider, has renewed its lease. The third
// replica has promised nothing, so only the insider's promise stands in the way of an election.
type coup struct {
	insiderRate float64       // of its clock
	length      time.Duration // of the lease; 0 is the real one
	after       time.Duration // when the campaign begins
	// byOutsider has the insider restart, which makes raft forget the leader, and be asked for its
	// vote. Otherwise the insider campaigns.
	byOutsider bool
}

// run reports whether the campaign won, and whether the old leader then served a stale read.
func (k coup) run(t *testing.T) (won, stale bool) {
	c := leaseCluster(t, map[raft.ServerAddress]float64{"b": k.insiderRate, "c": 1000}, k.length)
	old, insider, outsider := c.all[0], c.all[1], c.all[2]
	c.same(c.all...)
	outsider.stop(t)
	<-time.After(time.Second)
	must(t, old.Raft().VerifyLeader().Error()) // a heartbeat, after which raft stays leader for 1 s
	c.net.pause(old.addr)
	defer c.net.resume(old.addr)
	<-time.After(5 * time.Millisecond) // for requests in flight
	c.start(outsider, group.Config{})
	candidate, voter := insider, outsider
	if k.byOutsider {
		insider.stop(t)
		candidate, voter = outsider, c.start(insider, group.Config{})
	}
	<-time.After(k.after)
	// A TimeoutNow of a past term makes raft campaign at once, and as if for a transfer.
	must(t, voter.SendTimeoutNow(0, candidate.id, string(candidate.addr)))
	if <-time.After(30 * time.Millisecond); !candidate.IsLeader() {
		return false, false
	}
	want := c.put(candidate, "k")
	return true, old.Read(within(t, time.Millisecond)) == nil && old.m.count("k") < want
}

func TestNoSuccessorIsElectedWithinALease(t *testing.T) {
	t.Parallel()
	const early, late = 700 * time.Millisecond, 820 * time.Millisecond
	for name, test := range map[string]struct {
		coup
		won, stale bool
	}{
		"the insider does not campaign":      {coup: coup{insiderRate: 1.12, after: early}},
		"a restarted insider does not vote":  {coup: coup{insiderRate: 1.12, after: early, byOutsider: true}},
		"the lease ends before the promise":  {coup: coup{insiderRate: 1.12, after: late}, won: true},
		"also after a restart":               {coup: coup{insiderRate: 1.12, after: late, byOutsider: true}, won: true},
		"planted: a clock beyond the margin": {coup{insiderRate: 2, after: early}, true, true},
		"planted: a lease that is too long":  {coup{insiderRate: 1.12, after: late, length: time.Second}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				if won, stale := test.run(t); won != test.won || stale != test.stale {
					t.Errorf("won: %v, stale read: %v; want %v and %v", won, stale, test.won, test.stale)
				}
			})
		})
	}
}

func TestTransferEndsTheLeaseFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := leaseCluster(t, nil, 0)
		old, next := c.all[0], c.all[1]
		began := time.Now()
		must(t, old.TransferLeadership(t.Context(), next.id))
		poll(t, "the successor's lease", next.HasLease)
		if old.HasLease() {
			t.Error("two replicas have a lease")
		}
		if took := time.Since(began); took > 500*time.Millisecond { // simulated time
			t.Errorf("the transfer waited for promises: %v", took)
		}
	})
}

// The request of a transfer that failed may arrive at any time, and is exempt from promises.
func TestFailedTransferEndsLeasesForItsTerm(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := leaseCluster(t, nil, 0)
		lead, target := c.all[0], c.all[1]
		c.put(lead, "k")
		c.same(c.all...)
		c.net.pause(target.addr)
		defer c.net.resume(target.addr)
		if lead.TransferLeadership(within(t, 5*time.Second), target.id) == nil {
			t.Fatal("the transfer succeeded")
		}
		must(t, lead.Read(t.Context())) // through the third replica
		if lead.HasLease() {
			t.Error("the leader took a lease again")
		}
	})
}

// A pre-vote that is granted and then not honoured would let the candidate depose a healthy leader.
func TestRestartedReplicaRefusesPreVotesUntilItsPromiseEnds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		c := leaseCluster(t, nil, 0)
		for _, r := range c.all {
			r.stop(t)
		}
		restarted := c.start(c.all[1], group.Config{})
		if !restarted.RefusesPreVotes() {
			t.Error("a pre-vote is accepted during the promise")
		}
		if <-time.After(time.Second); restarted.RefusesPreVotes() {
			t.Error("a pre-vote is refused after the promise")
		}
	})
}
