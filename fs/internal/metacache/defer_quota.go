package metacache

import (
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Under a quota, a create is queued only if the client's grant covers it, so that the queue never
// fails for lack of space.

// reserveFile takes one file of the grant for a create that is likely to be queued in a directory,
// releasing mu meanwhile. It returns the grant's bucket, or 0 if it has taken nothing. The caller
// must call done once the create is queued, or never will be.
func (c *Cache) reserveFile(ctx context.Context, id object.InodeID, inSeries bool) (bucket object.InodeID, done func()) {
	d := c.dirs[id]
	if d == nil || d.quotaIn == 0 || !c.mayClaim() || d.claim.refused || !d.claim.held && !inSeries {
		return 0, func() {}
	}
	bucket = d.quotaIn
	c.mu.Unlock()
	defer c.mu.Lock()
	ok, done := c.ReserveFile(ctx, bucket)
	if !ok {
		return 0, done
	}
	return bucket, done
}

// Queued returns what the queued calls will add to the usage of a bucket with a quota, at most.
func (c *Cache) Queued(bucket object.InodeID) (bytes, files int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k := range c.queue.All() {
		if k.QuotaIn != bucket {
			continue
		}
		if bytes += int64(len(k.Content)); k.Op == api.BatchCreate {
			files++
		}
	}
	return bytes, files
}
