package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rootTimeout is how long df, and stat of the mount point, wait before using the last known values.
// Otherwise listing the parent directory would hang with the cluster.
const rootTimeout = time.Second

// lastKnown sends a request, and falls back to the last response if none arrives in time.
func lastKnown[T any](ctx context.Context, last *atomic.Pointer[T], request func(context.Context) (*T, error)) (*T, error) {
	short, done := context.WithTimeout(ctx, rootTimeout)
	defer done()
	result, err := request(short)
	if err == nil {
		last.Store(result)
		return result, nil
	}
	unreachable := ctx.Err() == nil && errors.Is(short.Err(), context.DeadlineExceeded) || object.IsKind(err, object.KindUnavailable)
	if result = last.Load(); result == nil || !unreachable {
		return nil, err
	}
	return result, nil
}

// rootOr gets an inode, and for the root falls back to its last known attributes. It does so in every
// outage, also with a revoked key, because an unmount opens the root to learn whether data is unsent.
func (c *Client) rootOr(ctx context.Context, ino object.InodeID, get attrFunc) (*object.Inode, error) {
	if ino != c.Root.ID {
		return get(ctx, ino)
	}
	root, err := lastKnown(ctx, &c.lastRoot, func(ctx context.Context) (*object.Inode, error) { return get(ctx, ino) })
	if cluster.IsOutage(err) {
		return c.lastRoot.Load(), nil
	}
	return root, err
}

// StatFS reports the cluster's capacity, or the quota of an inode's bucket.
func (c *Client) StatFS(caller context.Context, ino object.InodeID) (*api.Usage, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	defer c.saveLastKnown()
	return lastKnown(ctx, &c.lastUsage, func(ctx context.Context) (*api.Usage, error) {
		u, err := c.Pipeline.StatFS(ctx, ino)
		return &u, err
	})
}
