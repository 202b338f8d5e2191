package locks

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The cluster tests of package replication reach private state through these functions.

// Waiters returns how many clients wait at this node for a lock on an inode.
func Waiters(mgr *Manager, ino object.InodeID) (count int) {
	mgr.queues.mu.Lock()
	defer mgr.queues.mu.Unlock()
	if q := mgr.queues.byInode[ino]; q != nil {
		for _, w := range q.waiters {
			if w.polls > 0 && !w.decided {
				count++
			}
		}
	}
	return count
}

// HasQueues reports whether any inode has a queue.
func HasQueues(mgr *Manager) bool { return mgr.queues.nonEmpty() }

// StallQueue gives an inode a queue whose pass never ends.
func StallQueue(mgr *Manager, ino object.InodeID) {
	mgr.queues.mu.Lock()
	defer mgr.queues.mu.Unlock()
	mgr.queues.byInode[ino] = &queue{running: true}
}

// MakeLeaseOverdue makes a session's lease overdue, and reports whether this node has seen it renewed.
func MakeLeaseOverdue(mgr *Manager, s object.ClientID) bool {
	mgr.leases.mu.Lock()
	defer mgr.leases.mu.Unlock()
	_, ok := mgr.leases.lastSeen[s]
	if ok {
		mgr.leases.lastSeen[s] = time.Now().Add(-2 * mgr.LeasePeriod)
	}
	return ok
}

// AgeRegistration makes this node's knowledge that a session is registered older by d.
func AgeRegistration(mgr *Manager, s object.ClientID, d time.Duration) {
	if seen, ok := mgr.registered.Get(s); ok {
		mgr.registered.Add(s, seen.Add(-d))
	}
}

// ResetBackoff lets the next round of ending sessions begin at once.
func ResetBackoff(mgr *Manager) { mgr.leases.succeeded() }
