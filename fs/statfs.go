package fs

import (
	"context"
	"errors"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rootTimeout is how long df, and stat of the mount point, wait before using the last known values.
// Otherwise listing the parent directory would hang with the cluster.
const rootTimeout = time.Second

// lastKnown sends a request, and falls back to last if no response arrives in time.
func lastKnown[T any](ctx context.Context, last *T, request func(context.Context) (*T, error)) (result *T, fresh bool, err error) {
	short, done := context.WithTimeout(ctx, rootTimeout)
	defer done()
	if result, err = request(short); err == nil {
		return result, true, nil
	}
	unreachable := ctx.Err() == nil && errors.Is(short.Err(), context.DeadlineExceeded) || object.IsKind(err, object.KindUnavailable)
	if last == nil || !unreachable {
		return nil, false, err
	}
	return last, false, nil
}

// rootAttr is getattr for the mount's root.
func (am *attrManager) rootAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	n, fresh, err := lastKnown(ctx, am.lastRoot.Load(), func(ctx context.Context) (*object.Inode, error) { return am.getattr(ctx, ino) })
	if fresh {
		am.lastRoot.Store(n)
	}
	return n, err
}

// StatFs reports the cluster's capacity, or the bucket's quota.
func (f *filesystem) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ino := f.inodeID(in.NodeId)
	if in.NodeId == statsNode { // the cluster does not know it
		ino = f.root
	}
	u, fresh, err := lastKnown(ctx, f.lastUsage.Load(), func(ctx context.Context) (*api.Usage, error) {
		u, err := f.backend.StatFS(ctx, ino)
		return &u, err
	})
	if err != nil {
		return status(err)
	}
	if fresh {
		f.lastUsage.Store(u)
	}
	*out = fuse.StatfsOut{
		Blocks: u.TotalBytes / diskBlock, Bfree: u.FreeBytes / diskBlock, Bavail: u.FreeBytes / diskBlock,
		Files: u.TotalInodes, Ffree: u.FreeInodes,
		Bsize: diskBlock, Frsize: diskBlock, NameLen: object.MaxName,
	}
	return fuse.OK
}
