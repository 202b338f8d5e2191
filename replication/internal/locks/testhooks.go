package locks

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The cluster tests of package replication reach private state through these functions.

// Waiters returns how many clients wait at this node for a lock on an inode.
func Waiters(mgr *Manager, ino object.InodeID) (count int) {
	mgr.waiters.mu.Lock()
	defer mgr.waiters.mu.Unlock()
	if q := mgr.waiters.at[ino]; q != nil {
		for _, p := range q.places {
			if p.polls > 0 && !p.decided {
				count++
			}
		}
	}
	return count
}

// HasQueues reports whether any inode has a queue.
func HasQueues(mgr *Manager) bool { return mgr.waiters.some() }

// StallQueue gives an inode a queue whose pass never ends.
func StallQueue(mgr *Manager, ino object.InodeID) {
	mgr.waiters.mu.Lock()
	defer mgr.waiters.mu.Unlock()
	mgr.waiters.at[ino] = &lockQueue{running: true}
}

// Silence makes a session's lease overdue, and reports whether this node has seen it renewed.
func Silence(mgr *Manager, s object.ClientID) bool {
	mgr.leases.mu.Lock()
	defer mgr.leases.mu.Unlock()
	_, ok := mgr.leases.heard[s]
	if ok {
		mgr.leases.heard[s] = time.Now().Add(-2 * mgr.LeasePeriod)
	}
	return ok
}

// AgeRegistration makes this node's knowledge that a session is registered older by d.
func AgeRegistration(mgr *Manager, s object.ClientID, d time.Duration) {
	if at, ok := mgr.registered.Get(s); ok {
		mgr.registered.Add(s, at.Add(-d))
	}
}

// ResetBackoff lets the next round of ending sessions begin at once.
func ResetBackoff(mgr *Manager) { mgr.leases.succeeded() }
