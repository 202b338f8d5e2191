package history

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetXattr sets an extended attribute of a version, or removes it if value is nil. It ignores mut's token.
//
// A version passes to another inode when its file is saved as a copy or is detached from it, which this
// very change may cause. So the change is repeated until the version still has the inode that got it.
// A copy that the version hides gets the change too: no listing shows it, but its ID can be read.
func (svc *Service) SetXattr(ctx context.Context, mut txn.Mutation, bucket, key, id, name string, value []byte) error {
	switch name {
	case object.XattrTags, namespace.XattrS3ACL, object.XattrOrigin:
	default:
		return object.Errorf(object.KindInvalid, "only the tags, the S3 ACL and the origin of a version can be changed, not %q", name)
	}
	set := func(ino object.InodeID) error {
		op := &namespace.SetXattr{Inode: ino, Name: name, Value: value, Remove: value == nil}
		_, err := svc.Pipeline.Do(ctx, txn.Mutation{Within: mut.Within}, pipeline.Step{Change: &pipeline.Change{Inode: ino, SetXattr: op}})
		switch object.KindOf(err) {
		case object.KindNoAttr:
			return nil
		case object.KindStale:
			return txn.Again(err)
		}
		return err
	}
	return svc.Coord.Retry(ctx, func() error {
		before, err := svc.Versions.StatVersion(ctx, txn.Mutation{}, bucket, key, id)
		if err != nil {
			return err
		}
		if err := set(before.Inode.ID); err != nil {
			return err
		}
		after, err := svc.Versions.StatVersion(ctx, txn.Mutation{}, bucket, key, id)
		if err != nil {
			return err
		}
		if after.Inode.ID != before.Inode.ID {
			return versions.ErrChanged()
		}
		hidden, err := svc.hiddenCopy(ctx, after, id)
		if hidden == 0 {
			return err
		}
		return set(hidden)
	})
}

// hiddenCopy returns the inode of the provisional copy that a version hides, or 0.
func (svc *Service) hiddenCopy(ctx context.Context, o types.Object, id string) (object.InodeID, error) {
	_, root, err := svc.Paths.Root(ctx, o.Bucket)
	if err != nil {
		return 0, err
	}
	own, err := svc.Versions.Find(ctx, root, o.Key, id)
	if err != nil {
		return 0, err
	}
	from := ""
	if own != nil && own.Inode == o.Inode.ID {
		from = own.Name + "\x00"
	}
	older, err := svc.Versions.ListFrom(ctx, root, o.Key, from, 1)
	if err != nil || len(older) == 0 {
		return 0, err
	}
	copied, err := svc.Coord.GetAttr(ctx, older[0].Inode)
	if err != nil || !versions.Hides(o.Inode, copied) {
		return 0, types.IgnoreStale(err)
	}
	return copied.ID, nil
}
