package group

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// See "Giving way" in DESIGN.md.
const (
	// handoverTime is how long Resign tries a transfer, which is quicker than an election.
	handoverTime = 500 * time.Millisecond
	// deference is how long a replica with a backlog leaves an election to the others. It exceeds the
	// time in which they notice that their leader is gone.
	deference = 3 * heartbeatTimeout
	// maxBacklog is how many entries a candidate may have yet to apply.
	maxBacklog = 1024
)

var (
	errResigned = errors.New("the replica has given up its leadership")
	errShunned  = errors.New("the replica does not follow a faulty node")
	errUnfit    = errors.New("the replica is not fit to lead")
)

// resignation is the last term whose leadership this replica has given up.
type resignation struct {
	term atomic.Uint64
	next atomic.Pointer[chan struct{}] // closed at the next resignation
}

// covers reports whether this replica must not act as the leader of a term.
func (r *resignation) covers(term uint64) bool { return term <= r.term.Load() }

// await returns a channel that the next resignation closes.
func (r *resignation) await() <-chan struct{} { return *r.next.Load() }

// announce wakes the callers of await.
func (r *resignation) announce() {
	next := make(chan struct{})
	if last := r.next.Swap(&next); last != nil {
		close(*last)
	}
}

// Resign ends this replica's leadership within a second, whatever its disk and its links do. It
// tries a transfer to a voter, and otherwise falls silent for the term, so that the others elect a
// leader. Call it only if they are a majority without this replica.
func (g *Group) Resign(to string) {
	i := g.now()
	term := i.CurrentTerm()
	ctx, cancel := context.WithTimeout(g.ctx, handoverTime)
	defer cancel()
	_ = g.TransferLeadership(ctx, to) // the state below shows the outcome
	if i.State() != raft.Leader || i.CurrentTerm() != term || g.resigned.covers(term) {
		return
	}
	g.log.Warn("giving up the leadership, so that the other replicas elect a leader", "term", term)
	g.resigned.term.Store(term)
	g.resigned.announce()
	g.notify()
}

// Shun makes this replica neither follow nor elect some others, until the next call. Call it only if
// the remaining voters are a majority.
func (g *Group) Shun(replicas []string) {
	if len(replicas) == 0 {
		g.shunned.Store(nil)
		return
	}
	i := g.now()
	_, leader := i.LeaderWithID()
	isNew := !g.shuns(string(leader))
	if g.shunned.Store(&replicas); isNew && g.shuns(string(leader)) {
		// Raft may take three timeouts to notice. The jitter keeps the followers from splitting the vote.
		time.AfterFunc(heartbeatTimeout+rand.N(heartbeatTimeout/4), func() { g.now().checkLeader() })
	}
}

func (g *Group) shuns(replica string) bool {
	list := g.shunned.Load()
	return list != nil && slices.Contains(*list, replica)
}

// screenFaults refuses the requests that would make or keep a faulty node the leader.
func (g *Group) screenFaults(command raft.WithRPCHeader) error {
	if _, transfer := command.(*raft.TimeoutNowRequest); transfer {
		if g.cfg.Witness || g.cfg.Faulty != nil && g.cfg.Faulty() { // its campaign would depose the leader in vain
			return errUnfit
		}
	} else if g.shunned.Load() != nil && g.shuns(string(command.GetRPCHeader().ID)) {
		return errShunned
	}
	return nil
}

// vacancy measures for how long the other replicas have offered their votes. They do only while they
// have no leader, which a replica that hears nobody could not tell otherwise.
type vacancy struct {
	mu          sync.Mutex
	first, last time.Time // of the offers that have followed each other
}

// offered notes a granted pre-vote, and returns the length of the vacancy.
func (v *vacancy) offered(now time.Time) time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if now.Sub(v.last) > 2*deference {
		v.first = now
	}
	v.last = now
	return now.Sub(v.first)
}

// defers reports whether this replica ignores a granted pre-vote, because it has much to apply.
func (g *Group) defers() bool {
	i := g.now()
	backlog := i.LastIndex() > max(g.cfg.Machine.Applied(), i.fsm.through.Load())+maxBacklog
	return backlog && g.vacancy.offered(time.Now()) < deference
}
