package fs

import (
	"context"
	"errors"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rootPatience is how long df, and whoever looks at the mounted directory itself, waits for a cluster that does
// not answer. They get what was known last: every `ls /` and every path that leads through a mount asks that.
const rootPatience = time.Second

// lastKnown asks the cluster, and falls back to the last answer where none comes in time.
func lastKnown[T any](ctx context.Context, last *T, ask func(context.Context) (*T, error)) (answer *T, fresh bool, err error) {
	short, done := context.WithTimeout(ctx, rootPatience)
	defer done()
	if answer, err = ask(short); err == nil {
		return answer, true, nil
	}
	silent := ctx.Err() == nil && errors.Is(short.Err(), context.DeadlineExceeded) || object.IsKind(err, object.KindUnavailable)
	if last == nil || !silent {
		return nil, false, err
	}
	return last, false, nil
}

// rootAttr is getattr of the mounted directory.
func (f *filesystem) rootAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	n, fresh, err := lastKnown(ctx, f.lastRoot.Load(), func(ctx context.Context) (*object.Inode, error) { return f.getattr(ctx, ino) })
	if fresh {
		f.lastRoot.Store(n)
	}
	return n, err
}

// StatFs reports the cluster's capacity, in a bucket with a quota that of the bucket.
func (f *filesystem) StatFs(cancel <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	u, fresh, err := lastKnown(ctx, f.lastUsage.Load(), func(ctx context.Context) (*api.Usage, error) {
		u, err := f.b.StatFS(ctx, f.inode(in.NodeId))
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
