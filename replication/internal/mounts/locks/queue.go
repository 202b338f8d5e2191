package locks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// pollGrace is how long a waiter keeps its position after its poll has ended.
const pollGrace = 2 * time.Second

// queueTable holds the waiters for inodes in partitions that this node leads. It decides nothing: a
// lock is granted only when its entry is applied.
type queueTable struct {
	mgr    *Manager
	joined wait.Signal // a waiter has joined

	mu      sync.Mutex // guards byInode, and every queue and waiter
	byInode map[object.InodeID]*queue
}

// queue holds the waiters for one inode, in arrival order.
type queue struct {
	waiters []*waiter
	// running means that a pass is in progress, and again that another must follow it.
	running, again bool
}

// waiter is a lock request in a queue.
type waiter struct {
	req   *lockRequest // req and since never change
	since time.Time

	polls     int       // polls in progress
	idleSince time.Time // when the last poll ended

	conflict *object.Lock // the most recent blocking lock
	done     chan struct{}
	decided  bool // done is closed, and answer and err are set
	answer   Answer
	err      error

	// nextCheck is the time of the next deadlock check, and checks counts the earlier ones.
	nextCheck time.Time
	checks    int
}

func newQueueTable(mgr *Manager) *queueTable {
	return &queueTable{mgr: mgr, joined: wait.NewSignal(), byInode: map[object.InodeID]*queue{}}
}

// poll waits until a lock is granted or refused, or wait has passed; in that case the request keeps
// its position for pollGrace. KindUnavailable means that this node is not the leader.
func (qt *queueTable) poll(ctx context.Context, req *lockRequest, wait time.Duration) (Answer, error) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	w := qt.join(req)
	select {
	case <-w.done:
	case <-timer.C:
	case <-ctx.Done():
	case <-qt.mgr.Background.Context().Done():
		return Answer{}, object.Errorf(object.KindUnavailable, "the node is stopping")
	}
	qt.mu.Lock()
	defer qt.mu.Unlock()
	if w.decided {
		return w.answer, w.err
	}
	if w.polls--; w.polls == 0 {
		w.idleSince = time.Now()
		time.AfterFunc(pollGrace, func() { qt.wakeInodes([]object.InodeID{req.Inode}) })
	}
	if err := ctx.Err(); err != nil {
		return Answer{}, err
	}
	return Answer{Conflict: w.conflict}, nil
}

// join returns the waiter for a request's token, appending one if there is none.
func (qt *queueTable) join(req *lockRequest) *waiter {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	q := qt.byInode[req.Inode]
	if q == nil {
		q = &queue{}
		qt.byInode[req.Inode] = q
	}
	i := slices.IndexFunc(q.waiters, func(w *waiter) bool {
		return w.req.Token.Session == req.Token.Session && w.req.Token.Seq == req.Token.Seq
	})
	if i < 0 {
		i = len(q.waiters)
		now := time.Now()
		q.waiters = append(q.waiters, &waiter{req: req, since: now, nextCheck: now.Add(deadlockAfter), done: make(chan struct{})})
	}
	w := q.waiters[i]
	w.polls++
	qt.schedule(req.Inode, q)
	qt.joined.Notify()
	return w
}

// length returns the number of waiters that are being polled.
func (qt *queueTable) length() (n int) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	for _, q := range qt.byInode {
		for _, w := range q.waiters {
			if w.polls > 0 && !w.decided {
				n++
			}
		}
	}
	return n
}

// nonEmpty reports whether any inode has a queue.
func (qt *queueTable) nonEmpty() bool {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	return len(qt.byInode) > 0
}

// wakeInodes schedules a pass over the inodes' queues. It never blocks.
func (qt *queueTable) wakeInodes(inos []object.InodeID) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	for _, ino := range inos {
		if q := qt.byInode[ino]; q != nil {
			qt.schedule(ino, q)
		}
	}
}

// wakePartition schedules a pass over all queues of a partition.
func (qt *queueTable) wakePartition(part object.PartitionID) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	for ino, q := range qt.byInode {
		if ino.Partition() == part {
			qt.schedule(ino, q)
		}
	}
}

// schedule starts a pass over a queue, or requests another after the current one. The caller holds
// mu.
func (qt *queueTable) schedule(ino object.InodeID, q *queue) {
	if q.running {
		q.again = true
		return
	}
	if qt.mgr.Background.Context().Err() != nil {
		return
	}
	q.running = true
	qt.mgr.Background.Go(func() { qt.run(ino, q) })
}

// run makes passes over a queue until nothing changes.
func (qt *queueTable) run(ino object.InodeID, q *queue) {
	for {
		qt.mu.Lock()
		q.again = false
		q.waiters = slices.DeleteFunc(q.waiters, func(w *waiter) bool {
			return w.decided || w.polls == 0 && time.Since(w.idleSince) >= pollGrace
		})
		waiters := slices.Clone(q.waiters)
		if len(waiters) == 0 {
			delete(qt.byInode, ino)
		}
		qt.mu.Unlock()
		if len(waiters) == 0 {
			return
		}
		if err := qt.pass(ino, waiters); err != nil {
			for _, w := range waiters {
				qt.decide(w, Answer{}, err)
			}
		}
		qt.mu.Lock()
		if !q.again && !slices.ContainsFunc(waiters, func(w *waiter) bool { return w.decided }) {
			q.running = false
			qt.mu.Unlock()
			return
		}
		qt.mu.Unlock()
	}
}

// pass proposes, in order, the requests that conflict with no held lock. An error applies to all
// remaining waiters.
func (qt *queueTable) pass(ino object.InodeID, waiters []*waiter) error {
	list, err := qt.heldLocks(ino)
	if err != nil {
		return err
	}
	var reserved []object.Lock // for waiters that are between polls
	for _, w := range waiters {
		req := w.req
		qt.mu.Lock()
		polled := w.polls > 0
		qt.mu.Unlock()
		if namespace.Excluder(list, &req.Lock) != nil { // it was granted during the wait
			qt.cancel(qt.mgr.Background.Context(), w, object.KindNoLocks)
			continue
		}
		if i := slices.IndexFunc(list, func(o object.Lock) bool { return o.Conflicts(&req.Lock) }); i >= 0 {
			qt.blocked(w, &list[i])
			qt.mgr.startRecalls(ino, list, &req.Lock)
			continue
		}
		if slices.ContainsFunc(reserved, func(o object.Lock) bool { return o.Conflicts(&req.Lock) }) {
			continue
		}
		if !polled {
			reserved = append(reserved, req.Lock)
			continue
		}
		r, err := qt.mgr.Coord.Propose(qt.mgr.Background.Context(), ino.Partition(), req.command())
		switch {
		case err != nil:
			qt.decide(w, Answer{}, err)
		case r.Waits:
			qt.blocked(w, r.Conflict)
		default:
			qt.decide(w, answerOf(r), r.Err())
		}
		if list, err = qt.heldLocks(ino); err != nil {
			return err
		}
	}
	return nil
}

// heldLocks returns an inode's locks from the leader's local state. That may lag, but each later
// unlock triggers another pass.
func (qt *queueTable) heldLocks(ino object.InodeID) ([]object.Lock, error) {
	part, err := qt.mgr.Coord.Partition(ino.Partition())
	if err != nil {
		return nil, err
	}
	r := part.LeaderReplica()
	if r == nil {
		return nil, object.Errorf(object.KindUnavailable, "node %s does not lead partition %d: try again",
			qt.mgr.Cluster.NodeID, part.ID)
	}
	v, err := r.Machine.Local()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return v.Locks(ino)
}

func (qt *queueTable) blocked(w *waiter, by *object.Lock) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	conflict := *by
	w.conflict = &conflict
}

// decide ends a wait. The first call wins.
func (qt *queueTable) decide(w *waiter, a Answer, err error) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	if !w.decided {
		w.decided, w.answer, w.err = true, a, err
		close(w.done)
	}
}

// waiting returns the POSIX waiters that are being polled, by inode.
func (qt *queueTable) waiting() map[object.InodeID][]*waiter {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	out := map[object.InodeID][]*waiter{}
	for ino, q := range qt.byInode {
		for _, w := range q.waiters {
			if !w.decided && w.polls > 0 && w.req.Lock.Class == object.LockPOSIX {
				out[ino] = append(out[ino], w)
			}
		}
	}
	return out
}

// wanted returns the locks that the polled waiters ask for, by inode.
func (qt *queueTable) wanted() map[object.InodeID][]object.Lock {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	out := map[object.InodeID][]object.Lock{}
	for ino, q := range qt.byInode {
		for _, w := range q.waiters {
			if !w.decided && w.polls > 0 {
				out[ino] = append(out[ino], w.req.Lock)
			}
		}
	}
	return out
}

// cancel fails a wait with the given kind, unless the lock was already granted.
func (qt *queueTable) cancel(ctx context.Context, w *waiter, kind object.Kind) {
	t := w.req.Token
	r, err := qt.mgr.Coord.Propose(ctx, w.req.Inode.Partition(),
		&namespace.Command{Token: &t, CancelLock: &namespace.CancelLock{Kind: kind}})
	if err != nil {
		qt.decide(w, Answer{}, err)
		return
	}
	qt.decide(w, answerOf(r), r.Err())
}
