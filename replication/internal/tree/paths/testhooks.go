package paths

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The cluster tests of package replication reach private state through these functions.

// CachedBucket returns the cached bucket of a directory in a rename epoch, or 0.
func CachedBucket(res *Resolver, epoch uint64, dir object.InodeID) object.InodeID {
	root, _ := res.owners.get(epoch, dir)
	return root
}
