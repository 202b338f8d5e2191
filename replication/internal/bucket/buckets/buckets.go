// Package buckets creates and deletes buckets, and changes their settings.
package buckets

import (
	"context"
	"maps"

	"github.com/skshohagmiah/bucketdb/internal/bucketname"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/labels"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/peers"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Peers      *peers.Tracker
	Content    *content.Store
	Paths      *paths.Resolver
	Listing    *listing.Service
	Encryption *encryption.Policy
	Dentries   *dentries.Editor
	Labels     *labels.Service
	Quota      *quota.Enforcer
	Keys       *sse.File
	// PrepareRenames is rename.Service.Prepare.
	PrepareRenames func(context.Context)
	// Rmdir is pipeline.Pipeline.Rmdir.
	Rmdir func(ctx context.Context, mut txn.Mutation, dir object.InodeID, name string) error
	// RecallBriefly is snapshots.Service.RecallBriefly.
	RecallBriefly func(ctx context.Context, root object.InodeID) error
	// AbortUploads is multipart.Service.AbortAllOf.
	AbortUploads func(bucket object.InodeID) error
}

// CreateBucket is MakeBucket with default settings.
func (svc *Service) CreateBucket(ctx context.Context, mut txn.Mutation, name, owner string) (types.Bucket, error) {
	return svc.MakeBucket(ctx, mut, name, types.BucketOptions{Owner: owner})
}

// MakeBucket creates an empty bucket. It returns KindBucketExists if the name is taken, and
// KindInvalid if the name is invalid or the cluster has too few nodes for the scheme.
func (svc *Service) MakeBucket(ctx context.Context, mut txn.Mutation, name string, o types.BucketOptions) (types.Bucket, error) {
	ino, err := svc.CreateRoot(ctx, mut, name, o, types.NewNode{Mode: 0o755})
	if err != nil {
		return types.Bucket{}, object.WithOp(err, "create bucket", name, "")
	}
	b := paths.AsBucket(name, ino)
	b.Quota = svc.Cluster.Quota(b.Root)
	return b, nil
}

// CreateRoot creates a bucket whose root directory has the attributes of node, and returns that
// inode.
func (svc *Service) CreateRoot(
	ctx context.Context, mut txn.Mutation, name string, o types.BucketOptions, node types.NewNode,
) (*object.Inode, error) {
	if err := bucketname.Check(name); err != nil {
		return nil, err
	}
	compression, err := content.CompressionAttr(o.Compression)
	if err != nil {
		return nil, err
	}
	scheme, err := svc.placeNewBucket(ctx, o)
	if err != nil {
		return nil, err
	}
	svc.Labels.PrepareFirstBucket(ctx)
	svc.PrepareRenames(ctx)
	var ino *object.Inode
	rec := dentries.NewInode(object.TypeDirectory, node, svc.Cluster.Now())
	rec.Parent, rec.Scheme = object.RootInode, scheme
	rec.Meta = map[string]string{paths.MetaOwner: o.Owner}
	if creator := o.Allowance.Creator; creator != "" && creator != o.Owner {
		rec.Meta[paths.MetaCreator] = creator
	}
	if compression != nil {
		rec.Xattrs = map[string][]byte{content.AttrCompression: compression}
		maps.Copy(rec.Xattrs, node.Xattrs)
	}
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (r *namespace.Result, err error) {
		if mut.Admit, err = svc.Admit(ctx, name, o.Allowance); err != nil {
			return nil, err
		}
		ino, err = svc.Dentries.MakeDir(ctx, mut, object.RootInode, name, rec, svc.Coord.RandomPartition(), txn.Resolution{}, true)
		return nil, err
	})
	if object.IsKind(err, object.KindExists) {
		return nil, object.Errorf(object.KindBucketExists, "the bucket %s exists", name)
	}
	if err == nil && ino == nil { // an earlier attempt's result
		ino, err = svc.Dentries.ReplayedDir(ctx, r, rec)
	}
	if err == nil && o.Allowance.Quota != (types.Quota{}) {
		if err = svc.Coord.AwaitAdoption(ctx); err == nil {
			err = svc.awaitSettings(ctx)
		}
	}
	return ino, err
}

// DeleteBucket deletes an empty bucket. It returns KindNotEmpty if the bucket has entries.
func (svc *Service) DeleteBucket(ctx context.Context, mut txn.Mutation, name string) error {
	err := svc.RemoveRoot(ctx, mut, name)
	if object.IsKind(err, object.KindNotEmpty) && svc.clearImplicit(ctx, name) {
		err = svc.RemoveRoot(ctx, mut, name)
	}
	if object.IsKind(err, object.KindNotFound) {
		err = object.Errorf(object.KindBucketNotFound, "there is no bucket %s", name)
	}
	return object.WithOp(err, "delete bucket", name, "")
}

// RemoveRoot removes a bucket's root directory as rmdir does, and then the bucket's settings.
func (svc *Service) RemoveRoot(ctx context.Context, mut txn.Mutation, name string) error {
	root := object.InodeID(0)
	if s := svc.Cluster.State(); s != nil && len(s.Quotas)+len(s.Versioned)+len(s.Encrypted)+len(s.Webhooks) > 0 {
		if b, err := svc.Paths.Bucket(ctx, name); err == nil {
			root = b.Root
		}
	}
	err := svc.Rmdir(ctx, mut, object.RootInode, name)
	if err == nil && root != 0 && svc.isDeleted(ctx, name, root) {
		svc.endQuota(ctx, root)
		svc.Background.LogFailure("removing a deleted bucket's settings", svc.endSettings(ctx, root))
	}
	return err
}

// isDeleted reports whether a bucket is certainly gone. A successful rmdir does not prove that: it
// may be the stored result of a request that deleted an earlier bucket of the same name.
func (svc *Service) isDeleted(ctx context.Context, name string, root object.InodeID) bool {
	b, err := svc.Paths.Bucket(ctx, name)
	return object.IsKind(err, object.KindBucketNotFound) || err == nil && b.Root != root
}

// IsEmpty reports whether a bucket has neither entries nor noncurrent versions.
func (svc *Service) IsEmpty(ctx context.Context, name string, root object.InodeID) (bool, error) {
	svc.clearImplicit(ctx, name)
	_, entries, _, err := svc.Paths.WithVersions().ReadEntries(ctx, nil, root, paths.Names{Limit: 1}, false, false)
	return len(entries) == 0 && err == nil, err
}

// clearImplicit removes empty implicit directories, which a crash during a put can leave and no
// listing shows. It reports whether the bucket may now be empty.
func (svc *Service) clearImplicit(ctx context.Context, name string) bool {
	page, err := svc.Listing.List(ctx, name, types.ListOptions{Limit: 1})
	if err != nil || len(page.Objects) > 0 {
		return false
	}
	b, err := svc.Paths.Bucket(ctx, name)
	return err == nil && svc.clearBelow(ctx, b.Root, nil) == nil
}

func (svc *Service) clearBelow(ctx context.Context, dir object.InodeID, chain *namespace.Cascade) error {
	_, entries, _, err := svc.Paths.WithVersions().ReadEntries(ctx, nil, dir, paths.Names{Limit: types.MaxListLimit}, true, false)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Attr == nil || !e.Attr.IsDir() || !e.Attr.Implicit {
			continue
		}
		below := &namespace.Cascade{Parent: dir, Name: e.Name, Up: chain}
		if err := svc.clearBelow(ctx, e.Inode, below); err != nil {
			return err
		}
		svc.Dentries.PruneImplicit(&paths.Location{Parent: e.Inode, Ancestors: below})
	}
	return nil
}
