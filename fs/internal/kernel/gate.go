package kernel

import (
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Gate keeps notifications from waiting in the kernel for an inode lock that a thread of this
// process holds. If the process were killed, that wait would keep /dev/fuse open, and so the other
// thread's request would never end. A nil Gate lets all notifications pass.
type Gate struct{ stripes [gateStripes]sync.RWMutex }

const (
	gateStripes = 251
	// gateRetry is the delay of a queued invalidation that has found the gate closed.
	gateRetry = time.Millisecond
)

// Exclude returns once no notification needs the locks of these inodes, and holds back new ones.
func (g *Gate) Exclude(inos ...object.InodeID) (end func()) {
	return g.lock(inos, (*sync.RWMutex).Lock, (*sync.RWMutex).Unlock)
}

// pass precedes a notification that takes the locks of these inodes.
func (g *Gate) pass(inos ...object.InodeID) (end func()) {
	if g == nil {
		return func() {}
	}
	return g.lock(inos, (*sync.RWMutex).RLock, (*sync.RWMutex).RUnlock)
}

// isClosed reports whether pass would wait.
func (g *Gate) isClosed(inos ...object.InodeID) bool {
	return g != nil && slices.ContainsFunc(inos, func(ino object.InodeID) bool {
		stripe := &g.stripes[ino%gateStripes]
		if !stripe.TryRLock() {
			return true
		}
		stripe.RUnlock()
		return false
	})
}

// lock takes the stripes of some inodes in ascending order.
func (g *Gate) lock(inos []object.InodeID, lock, unlock func(*sync.RWMutex)) (end func()) {
	stripes := make([]int, len(inos))
	for i, ino := range inos {
		stripes[i] = int(ino % gateStripes)
	}
	slices.Sort(stripes)
	stripes = slices.Compact(stripes)
	for _, i := range stripes {
		lock(&g.stripes[i])
	}
	return func() {
		for _, i := range stripes {
			unlock(&g.stripes[i])
		}
	}
}
