package history

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Stored reads a bucket's noncurrent versions. Those of a mirror's target come from its last complete point.
type Stored interface {
	// FindNoncurrent returns the version of a key with an ID, or nil, and its inode if that exists.
	FindNoncurrent(ctx context.Context, key, id string) (*versions.Noncurrent, *object.Inode, error)
	// ListNoncurrent lists versions by their hidden keys.
	ListNoncurrent(ctx context.Context, o types.ListOptions) (types.ListPage, error)
}

// storedIn returns the noncurrent versions that readers of a bucket get.
func (svc *Service) storedIn(ctx context.Context, bucket string, root object.InodeID) (Stored, error) {
	if shown, err := svc.Shown(ctx, bucket); shown != nil || err != nil {
		return shown, err
	}
	return live{svc, bucket, root}, nil
}

// live is a bucket as it is.
type live struct {
	*Service
	bucket string
	root   object.InodeID
}

func (l live) FindNoncurrent(ctx context.Context, key, id string) (*versions.Noncurrent, *object.Inode, error) {
	k, err := l.Versions.Find(ctx, l.root, key, id)
	if k == nil || k.IsMarker() {
		return k, nil, err
	}
	n, err := l.Coord.GetAttrForClient(ctx, k.Inode)
	return k, n, types.IgnoreStale(err)
}

func (l live) ListNoncurrent(ctx context.Context, o types.ListOptions) (types.ListPage, error) {
	return l.Listing.WithVersions().List(ctx, l.bucket, o)
}
