package history

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SetObjectLock changes the retention, the legal hold or both of a version, whichever inode has it when the
// change commits. It returns KindPermission if the version's lock forbids that. It ignores mut's token.
func (svc *Service) SetObjectLock(ctx context.Context, mut txn.Mutation, bucket, key, id string, retain *object.Retention, hold *bool) error {
	return svc.Coord.Retry(ctx, func() error {
		o, err := svc.Versions.StatVersion(ctx, txn.Mutation{}, bucket, key, id)
		if err != nil {
			return err
		}
		lock := &namespace.SetAttr{Inode: o.Inode.ID, Retain: retain, LegalHold: hold, Bypass: mut.BypassGovernance}
		lock.Cond.Btime = o.Inode.Btime
		s := pipeline.Step{Change: &pipeline.Change{Inode: lock.Inode, SetAttr: lock}}
		if s.Location, err = svc.locateVersion(ctx, o, id); err != nil {
			return err
		}
		_, err = svc.Pipeline.Attempt(ctx, txn.Mutation{Within: mut.Within}, s)
		switch object.KindOf(err) {
		case object.KindNotFound, object.KindConflict, object.KindPrecondition, object.KindStale:
			return txn.Again(err)
		}
		return err
	})
}

// locateVersion returns the name by which an object is the version with an ID.
func (svc *Service) locateVersion(ctx context.Context, o types.Object, id string) (*paths.Location, error) {
	l, err := svc.Paths.LocateForChange(ctx, o.Bucket, o.Key)
	if err != nil || l.IsDir {
		return &l, err
	}
	k, err := svc.Versions.Find(ctx, l.Bucket, o.Key, id)
	if k != nil && k.Inode == o.Inode.ID {
		l, err = svc.Versions.Locate(ctx, l.Bucket, o.Key, k.Name)
	}
	return &l, err
}
