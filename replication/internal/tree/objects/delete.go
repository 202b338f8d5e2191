package objects

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Delete removes a key, or returns KindNotFound. For a key that ends in "/", it removes an empty
// directory and makes any other implicit, as deleting a directory marker does in S3.
func (svc *Service) Delete(ctx context.Context, mut coord.Mutation, bucket, key string, c types.Conditions) error {
	if err := paths.CheckPath(key); err != nil {
		return object.WithOp(err, "delete", bucket, key)
	}
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		return svc.Paths.ChangeAt(ctx, bucket, key, func(p *paths.Location) (*namespace.Result, error) {
			if !p.Found() {
				return nil, types.ErrNoObject()
			}
			if p.IsDir {
				return svc.deleteDirKey(ctx, mut, p, c)
			}
			return svc.deleteFile(ctx, mut, p, types.LogConditions(c))
		})
	})
	return object.WithOp(err, "delete", bucket, key)
}

func (svc *Service) deleteFile(
	ctx context.Context, mut coord.Mutation, p *paths.Location, c namespace.Cond,
) (*namespace.Result, error) {
	mut = svc.Notices.ForRemoval(mut, p.Bucket, p.Key)
	if v := svc.versioningFor(ctx, p.Bucket); v != nil {
		return svc.Versions.Delete(ctx, mut, p, c, v)
	}
	return svc.Dentries.Unlink(ctx, mut, p, c)
}

func (svc *Service) deleteDirKey(
	ctx context.Context, mut coord.Mutation, p *paths.Location, c types.Conditions,
) (*namespace.Result, error) {
	in := *p
	in.Missing = []string{p.Name}
	if exists, err := svc.Paths.Enter(ctx, &in); !exists {
		return nil, cmp.Or(err, types.ErrNoObject())
	}
	dir := in.Parent
	if cc := types.LogConditions(c); !cc.Empty() {
		return nil, object.Errorf(object.KindNotSupported, "a directory cannot be deleted conditionally")
	}
	mut = svc.Notices.ForRemoval(mut, p.Bucket, p.Key)
	r, err := svc.Dentries.RemoveDir(ctx, mut, p.Dir, p.Name, dir, p.Via, p.Ancestors, false)
	if !object.IsKind(err, object.KindNotEmpty) {
		return r, err
	}
	return svc.Coord.Commit(ctx, mut.Via(in.Via), dir.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir, Unmark: true}})
}
