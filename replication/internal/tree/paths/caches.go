package paths

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// caches holds a node's caches of the tree. It is safe for concurrent use.
type caches struct {
	moveTimes epochCache[moveTime]       // Inode.Moved of directories
	owners    epochCache[object.InodeID] // the owning bucket of each directory
	// dirKeys and dirRoots hold under a settled epoch; see keyOfDir.
	dirKeys  epochCache[*dirKey]
	dirRoots epochCache[object.InodeID]
	// names maps directories to their names. Entries are hints, verified on each use.
	names cache.LRU[object.InodeID, string]
	// charged maps inodes to the buckets they are charged to. Entries expire after chargedTTL.
	charged cache.LRU[object.InodeID, chargedBucket]
	// dirs maps the paths of directories to their inodes. Entries are verified on each use.
	dirs    cache.LRU[dirPath, cachedDir]
	settled atomic.Uint64 // the last result of settledEpoch
	// chains is dirs for changes, which the directory's partition verifies.
	chains cache.LRU[dirPath, cachedDir]
	// guards are by the last directory of their path. dependents has the periods for which they are
	// recorded, and misses counts the reads that lacked them.
	guards     cache.LRU[dirIn, guard]
	dependents cache.LRU[dirIn, uint64]
	misses     cache.LRU[dirIn, int]
	guarding   chan struct{} // a semaphore; see maxGuarding
	searching  sync.Map      // the partitions whose leaders findLeader is looking for
	// fragments serves ChangedDir.
	fragments cache.LRU[object.InodeID, recentInode]
}

type chargedBucket struct {
	roots   []object.InodeID
	expires time.Time
	epoch   uint64 // the rename epoch in which it was read, or 0 if the inode never moves
}

// holdsAt reports whether no directory has moved since, as far as a replica of the control group knows.
func (c chargedBucket) holdsAt(control *txn.Replica) bool {
	if c.epoch == 0 || control == nil {
		return c.epoch == 0
	}
	epoch, _ := control.Machine.Epoch()
	return epoch == c.epoch
}

// neverMoves reports whether an inode stays in its bucket: it is the root of one, or a draft.
func neverMoves(ino *object.Inode) bool { return ino.Home() == ino.ID || ino.DraftOf != 0 }

// chargedTTL bounds how long a node misses that another has moved or linked an inode into a bucket.
func chargedTTL(ino *object.Inode) time.Duration {
	switch {
	case neverMoves(ino):
		return time.Minute
	case ino.IsDir():
		return 10 * time.Second
	}
	return time.Second
}

func newCaches() *caches {
	c := &caches{
		names:   cache.NewLRU[object.InodeID, string](simhook.Size(simhook.CachedDirectories, 4096)),
		charged: cache.NewLRU[object.InodeID, chargedBucket](4096),
		dirs:    cache.NewLRU[dirPath, cachedDir](simhook.Size(simhook.CachedDirectories, 4096)),
		chains:  cache.NewLRU[dirPath, cachedDir](simhook.Size(simhook.CachedDirectories, 4096)),

		guards:     cache.NewLRU[dirIn, guard](1 << 14),
		dependents: cache.NewLRU[dirIn, uint64](1 << 16),
		misses:     cache.NewLRU[dirIn, int](4096),
		guarding:   make(chan struct{}, maxGuarding),
		fragments:  cache.NewLRU[object.InodeID, recentInode](4096),
	}
	c.moveTimes.entries = cache.NewLRU[object.InodeID, inEpoch[moveTime]](1 << 16)
	c.owners.entries = cache.NewLRU[object.InodeID, inEpoch[object.InodeID]](1 << 16)
	c.dirKeys.entries = cache.NewLRU[object.InodeID, inEpoch[*dirKey]](4096)
	c.dirRoots.entries = cache.NewLRU[object.InodeID, inEpoch[object.InodeID]](4096)
	return c
}

// epochCache holds values that are valid only in the rename epoch in which they were read.
type epochCache[V any] struct {
	entries cache.LRU[object.InodeID, inEpoch[V]]
}

type inEpoch[V any] struct {
	epoch uint64
	value V
}

func (c epochCache[V]) get(epoch uint64, dir object.InodeID) (value V, ok bool) {
	if e, ok := c.entries.Get(dir); ok && e.epoch == epoch {
		return e.value, true
	}
	return value, false
}

func (c epochCache[V]) set(epoch uint64, dir object.InodeID, value V) {
	c.entries.Add(dir, inEpoch[V]{epoch, value})
}
