package group

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The leader lease. DESIGN.md has the argument.
const (
	// promiseFor is how long a replica takes no part in elections after it has started or received
	// a leader's request. It is below heartbeatTimeout, so that it delays no ordinary election.
	promiseFor = 900 * time.Millisecond
	// leaseFor is how long a leader relies on those promises, from when it sent the request. The
	// difference allows a follower's clock to run an eighth faster than the leader's. See also peers.mountLease.
	leaseFor = 800 * time.Millisecond
)

var errPromised = errors.New("the replica takes no part in elections while a leader's lease may last")

func (g *Group) initLease() {
	opened := time.Now()
	g.promise.clock, g.lease.clock = func() time.Duration { return time.Since(opened) }, leaseClock
	if g.cfg.Clock != nil {
		g.promise.clock, g.lease.clock = g.cfg.Clock, g.cfg.Clock
	}
	g.lease.length = cmp.Or(g.cfg.leaseLength, leaseFor)
	g.promise.renew() // the last run may have made one
}

// promise is a replica's side of the lease.
type promise struct {
	clock func() time.Duration // may stop during a suspension, which only lengthens the promise
	until atomic.Int64
	// released is the term whose leader has given up its lease, and asked this replica to campaign.
	released atomic.Uint64
}

func (p *promise) renew()      { p.until.Store(int64(p.clock() + promiseFor)) }
func (p *promise) binds() bool { return int64(p.clock()) < p.until.Load() }

// screen applies the promise to a request, just before raft gets it.
func (g *Group) screen(command any) error {
	switch c := command.(type) {
	case *raft.AppendEntriesRequest:
		if c.Term >= g.now().CurrentTerm() { // raft accepts no other
			g.promise.renew()
		}
	case *raft.RequestVoteRequest:
		if !c.LeadershipTransfer && g.promise.binds() {
			return errPromised
		}
	case *raft.RequestPreVoteRequest: // or the candidate would raise its term and depose the leader
		if g.promise.binds() {
			return errPromised
		}
	case *raft.TimeoutNowRequest:
		term, ok := cutTerm(&c.RPCHeader)
		if !ok { // from a build without leases
			term = g.now().CurrentTerm()
		}
		g.promise.released.Store(term)
	}
	return nil
}

// screenCandidacy applies the promise to this replica's own request for votes. Raft marks any
// campaign that follows a TimeoutNow as a transfer, even if that request is terms late.
func (g *Group) screenCandidacy(c *raft.RequestVoteRequest) error {
	c.LeadershipTransfer = c.LeadershipTransfer && c.Term == g.promise.released.Load()+1
	if !c.LeadershipTransfer && g.promise.binds() {
		return errPromised
	}
	return nil
}

// termMark begins the term in the header of a TimeoutNow, which has no field for it.
const termMark = '\x01'

func withTerm(h raft.RPCHeader, term uint64) raft.RPCHeader {
	h.Addr = append(append(strconv.AppendUint([]byte{termMark}, term, 10), headerMark), h.Addr...)
	return h
}

// cutTerm removes what withTerm added.
func cutTerm(h *raft.RPCHeader) (term uint64, ok bool) {
	digits, rest, _ := bytes.Cut(h.Addr, []byte{headerMark})
	if digits, ok = bytes.CutPrefix(digits, []byte{termMark}); !ok {
		return 0, false
	}
	h.Addr = rest
	term, _ = strconv.ParseUint(string(digits), 10, 64) // 0 if malformed, which releases nothing
	return term, true
}

// lease is the leader's side.
type lease struct {
	clock   func() time.Duration // must go on during a suspension
	length  time.Duration
	granted atomic.Pointer[grant] // written with mu held
	// The lease is not lent while a transfer reclaims it, nor in the last term in which one did.
	reclaiming atomic.Int32
	reclaimed  atomic.Uint64

	mu       sync.Mutex
	term     uint64                          // of sent
	sent     map[raft.ServerID]time.Duration // the newest request that each replica acknowledged
	released uint64                          // no lease is taken in this term or before
}

type grant struct {
	term  uint64
	until time.Duration
}

// sendTime returns the time for a request that is about to be sent, if it counts towards the lease.
func (g *Group) sendTime() (sent time.Duration, counts bool) {
	if !hasLeaseClock || g.cfg.Leases == nil || !g.cfg.Leases() {
		return 0, false
	}
	return g.lease.clock(), true
}

// extendLease notes that a replica acknowledged a request of a term that was sent at a time.
func (g *Group) extendLease(from raft.ServerID, term uint64, sent time.Duration) {
	l := &g.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if term < l.term || term <= l.released {
		return
	}
	if term > l.term {
		l.term, l.sent = term, map[raft.ServerID]time.Duration{}
	}
	l.sent[from] = max(l.sent[from], sent)

	// The voters are read with mu held, so that none from before the last dropLease count.
	others, need := g.quorum()
	var times []time.Duration
	for _, s := range others {
		if at, ok := l.sent[s.ID]; ok {
			times = append(times, at)
		}
	}
	if need > 0 && len(times) >= need {
		slices.Sort(times)
		l.granted.Store(&grant{term, times[len(times)-need] + l.length})
	}
}

// dropLease ends the lease until the next acknowledgement, which counts among the voters of then.
func (g *Group) dropLease() { g.releaseLease(0) }

// releaseLease ends the lease, for good in a term and those before it.
func (g *Group) releaseLease(term uint64) {
	l := &g.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	l.released = max(l.released, term)
	l.granted.Store(nil)
}

// releaseForTransfer ends the lease for the term in which this replica leads, and returns that
// term. The lease stays off even if the transfer fails, because its request may still arrive.
func (g *Group) releaseForTransfer() (term uint64, ok bool) {
	i := g.now()
	term = i.CurrentTerm()
	g.releaseLease(term)
	if term > g.lease.reclaimed.Load() {
		return term, false // the transfer began in an earlier term, and this one's lease may be lent
	}
	// The leader of any other term may be another replica, whose lease this one cannot release.
	return term, i.State() == raft.Leader && i.CurrentTerm() == term
}

// hasLease reports whether no other replica can have been elected by the time of the call.
func (g *Group) hasLease() bool {
	l := g.lease.granted.Load()
	return l != nil && g.lease.clock() < l.until && g.leadsIn(l.term)
}

// LendLease returns the term in which this replica leads, and a time for which no other replica
// will lead, even if this one steps down or crashes. left is 0 if there is no such time.
func (g *Group) LendLease() (term uint64, left time.Duration) {
	if !hasLeaseClock || g.cfg.Leases == nil || !g.cfg.Leases() {
		return 0, 0
	}
	g.rhythm.stir(time.Now()) // borrowers get what is left of the lease
	term = g.ready.Load()
	if l := g.lease.granted.Load(); g.alone() {
		left = g.lease.length
	} else if l != nil && l.term == term {
		left = l.until - g.lease.clock()
	}
	if left <= 0 || g.lease.reclaiming.Load() > 0 || term <= g.lease.reclaimed.Load() || !g.leadsIn(term) {
		return 0, 0
	}
	g.promise.renew() // this replica is part of the lease's majority
	if !g.leadsIn(term) {
		return 0, 0 // it may have voted before the promise
	}
	return term, left
}

// reclaimLease waits for the borrowers of the lease. Unless that fails, lending stays off for the
// rest of the term.
func (g *Group) reclaimLease(ctx context.Context) error {
	g.lease.reclaiming.Add(1)
	defer g.lease.reclaiming.Add(-1)
	term := g.now().CurrentTerm()
	if g.cfg.BeforeTransfer != nil {
		if err := g.cfg.BeforeTransfer(ctx); err != nil {
			return err
		}
	}
	g.lease.mu.Lock()
	defer g.lease.mu.Unlock()
	g.lease.reclaimed.Store(max(term, g.lease.reclaimed.Load()))
	return nil
}
