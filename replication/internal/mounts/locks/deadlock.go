package locks

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Only POSIX locks are checked for deadlocks. See DESIGN.md, "Deadlock detection".

const (
	// deadlockAfter is how long a request waits before its first check. The interval doubles with
	// each check, up to maxDeadlockInterval.
	deadlockAfter       = time.Second
	maxDeadlockInterval = 10 * time.Second
	deadlockTick        = 250 * time.Millisecond
	// collectTimeout bounds one collection of wait edges.
	collectTimeout = 2 * time.Second
	// maxHolders bounds the lock holders in one response.
	maxHolders = 16 << 10
)

// DetectDeadlocks periodically checks this node's waiters until the node closes. It sleeps while
// there are none.
func (mgr *Manager) DetectDeadlocks() {
	for {
		select {
		case <-mgr.Background.Context().Done():
			return
		case <-mgr.queues.joined:
		}
		for mgr.queues.nonEmpty() {
			if wait.Sleep(mgr.Background.Context(), deadlockTick) != nil {
				return
			}
			if due := mgr.dueForCheck(time.Now()); len(due) > 0 {
				mgr.breakDeadlocks(due)
			}
		}
	}
}

// dueForCheck returns the waiters that are due for a check, and schedules their next one.
func (mgr *Manager) dueForCheck(now time.Time) (due []*waiter) {
	for _, waiters := range mgr.queues.waiting() {
		for _, w := range waiters {
			mgr.queues.mu.Lock()
			if !now.Before(w.nextCheck) {
				w.checks++
				w.nextCheck = now.Add(min(deadlockAfter<<min(w.checks, 10), maxDeadlockInterval))
				due = append(due, w)
			}
			mgr.queues.mu.Unlock()
		}
	}
	return due
}

// breakDeadlocks cancels each due waiter that is the youngest of a cycle found in two collections.
func (mgr *Manager) breakDeadlocks(due []*waiter) {
	first := mgr.collectEdges()
	if !slices.ContainsFunc(due, func(w *waiter) bool { return mgr.isVictim(w, first) }) {
		return
	}
	confirmed := commonEdges(first, mgr.collectEdges())
	for _, w := range due {
		if mgr.isVictim(w, confirmed) {
			mgr.Log.Info("refusing a lock to break a deadlock", "inode", w.req.Inode, "owner", w.req.Lock.Owner)
			mgr.queues.cancel(mgr.Background.Context(), w, object.KindDeadlock)
			mgr.counts.deadlocks.Add(1)
			// Its edge may have been part of other cycles too.
			confirmed = slices.DeleteFunc(confirmed, func(e waitEdge) bool {
				return e.Waiter.Session == w.req.Lock.Session && e.Seq == w.req.Token.Seq
			})
		}
	}
}

// isVictim reports whether a local waiter is the youngest of a cycle.
func (mgr *Manager) isVictim(w *waiter, edges []waitEdge) bool {
	i := slices.IndexFunc(edges, func(e waitEdge) bool {
		return e.Waiter.Session == w.req.Lock.Session && e.Seq == w.req.Token.Seq
	})
	if i < 0 {
		return false
	}
	path := findCycle(edges, &edges[i])
	return path != nil && slices.MaxFunc(path, compareAge) == &edges[i]
}

// collectEdges returns the wait edges of all nodes that respond.
func (mgr *Manager) collectEdges() []waitEdge {
	edges := mgr.edgesOf(mgr.queues.waiting())
	s := mgr.Cluster.State()
	if s == nil || mgr.Cluster.Standalone {
		return edges
	}
	ctx, cancel := context.WithTimeout(mgr.Background.Context(), collectTimeout)
	defer cancel()
	var mu sync.Mutex // guards edges
	var all sync.WaitGroup
	for i := range s.Nodes {
		if id := string(s.Nodes[i].ID); id != mgr.Cluster.NodeID && s.Nodes[i].Life != control.NodeRemoved {
			all.Go(func() {
				more, err := member.Call[[]waitEdge](ctx, mgr.Cluster, id, member.MethodLockQueues, nil)
				if err != nil {
					return // a later check may find the cycle
				}
				mu.Lock()
				defer mu.Unlock()
				edges = append(edges, more...)
			})
		}
	}
	all.Wait()
	return edges
}

// serveLockQueues serves MethodLockQueues with this node's wait edges.
func (mgr *Manager) serveLockQueues(context.Context, transport.Peer, []byte) ([]byte, error) {
	return cbor.Marshal(mgr.edgesOf(mgr.queues.waiting()))
}

// edgesOf returns the edges of local waiters.
func (mgr *Manager) edgesOf(waiting map[object.InodeID][]*waiter) (edges []waitEdge) {
	left := maxHolders
	for ino, waiters := range waiting {
		list, err := mgr.queues.heldLocks(ino)
		if err != nil {
			continue // no longer the leader: the waiters are moving to the new one
		}
		for _, w := range waiters {
			if e := edgeOf(w, list); left > len(e.Holders) {
				left -= len(e.Holders) + 1
				edges = append(edges, e)
			}
		}
	}
	return edges
}

func edgeOf(w *waiter, list []object.Lock) waitEdge {
	req := w.req
	e := waitEdge{Seq: req.Token.Seq, Since: w.since.UnixNano(), Waiter: lockOwner{req.Lock.Session, req.Lock.Owner}}
	for i := range list {
		holder := lockOwner{list[i].Session, list[i].Owner}
		// The program may have released a lock whose owner has a marker. That is being recalled.
		if list[i].Conflicts(&req.Lock) && markerOf(list, &list[i]) == nil && !slices.Contains(e.Holders, holder) {
			e.Holders = append(e.Holders, holder)
		}
	}
	return e
}

// lockOwner identifies a holder of locks, or a waiter.
type lockOwner struct {
	Session object.ClientID `cbor:"1,keyasint"`
	Owner   uint64          `cbor:"2,keyasint"`
}

// waitEdge links a waiting request to the owners that block it.
type waitEdge struct {
	Seq     uint64      `cbor:"1,keyasint"` // with Waiter.Session, the request's token
	Since   int64       `cbor:"2,keyasint"` // Unix nanoseconds, on its leader's clock
	Waiter  lockOwner   `cbor:"3,keyasint"`
	Holders []lockOwner `cbor:"4,keyasint"`
}

func (e *waitEdge) sameWait(o *waitEdge) bool {
	return e.Seq == o.Seq && e.Since == o.Since && e.Waiter == o.Waiter
}

// compareAge orders waiters from oldest to youngest. Any total order works, as long as all nodes
// agree on it.
func compareAge(a, b *waitEdge) int {
	return cmp.Or(cmp.Compare(a.Since, b.Since), bytes.Compare(a.Waiter.Session[:], b.Waiter.Session[:]), cmp.Compare(a.Seq, b.Seq))
}

// commonEdges returns the edges, and their holders, that appear in both collections.
func commonEdges(first, second []waitEdge) (out []waitEdge) {
	for _, e := range second {
		i := slices.IndexFunc(first, func(o waitEdge) bool { return o.sameWait(&e) })
		if i < 0 {
			continue
		}
		was := first[i].Holders
		e.Holders = slices.DeleteFunc(slices.Clone(e.Holders), func(holder lockOwner) bool { return !slices.Contains(was, holder) })
		out = append(out, e)
	}
	return out
}

// findCycle returns the edges of a shortest cycle through from, in reverse order, or nil.
func findCycle(edges []waitEdge, from *waitEdge) []*waitEdge {
	waits := map[lockOwner][]*waitEdge{} // an owner with several threads may wait more than once
	for i := range edges {
		waits[edges[i].Waiter] = append(waits[edges[i].Waiter], &edges[i])
	}
	reachedBy := map[lockOwner]*waitEdge{} // the edge by which each owner was reached
	prev := map[*waitEdge]*waitEdge{}
	for todo := []*waitEdge{from}; len(todo) > 0; todo = todo[1:] {
		e := todo[0]
		for _, holder := range e.Holders {
			if holder == from.Waiter {
				var path []*waitEdge
				for ; e != nil; e = prev[e] {
					path = append(path, e)
				}
				return path
			}
			if reachedBy[holder] == nil {
				reachedBy[holder] = e
				for _, next := range waits[holder] {
					prev[next] = e
					todo = append(todo, next)
				}
			}
		}
	}
	return nil
}
