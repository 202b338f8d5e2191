package paths

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// caches are what a node remembers of the tree, by inode ID. They are safe for concurrent use.
type caches struct {
	moveTimes epochCache[int64]          // Inode.Moved of directories
	homes     epochCache[object.InodeID] // the buckets that directories are in
	// names are those of directories in their parents. They are hints, verified on each use.
	names *lru.Cache[object.InodeID, string]
	// charged are the buckets whose quota inodes count towards, good for chargedTTL.
	charged *lru.Cache[object.InodeID, chargedBucket]
}

type chargedBucket struct {
	root object.InodeID
	read time.Time
}

const chargedTTL = time.Minute

func newCaches() *caches {
	c := &caches{
		names:   types.NewCache[object.InodeID, string](4096),
		charged: types.NewCache[object.InodeID, chargedBucket](4096),
	}
	c.moveTimes.entries = types.NewCache[object.InodeID, inEpoch[int64]](1 << 16)
	c.homes.entries = types.NewCache[object.InodeID, inEpoch[object.InodeID]](1 << 16)
	return c
}

// epochCache holds values that are valid only in the rename epoch in which they were read.
type epochCache[V any] struct {
	entries *lru.Cache[object.InodeID, inEpoch[V]]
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
