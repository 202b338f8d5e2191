package locks

import (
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
