package files

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckWritable returns the refusal that every change of a file's content would get, if there is one.
// It is for a client that is about to buffer writes. Only their entries decide.
func (svc *Service) CheckWritable(file *object.Inode) error {
	state := svc.Cluster.State()
	switch {
	case file.Type != object.TypeRegular:
	case state != nil && slices.ContainsFunc(file.Labels(), state.IsReadOnly):
		return object.Errorf(object.KindReadOnly, "the bucket is the read-only side of a mirror: \"bucketdb mirror promote\" makes it writable")
	case file.Retain.Holds(svc.Cluster.Earliest().UnixNano(), false):
		return object.Errorf(object.KindPermission, "the object is locked: it cannot be opened for writing until its retention and legal hold have ended")
	case file.SSE.Customer():
		return content.ErrCustomerKeyRequired()
	}
	return nil
}

// SnapshotLocked saves a locked file as a noncurrent version with its lock, and makes the file a new version
// without one. It does nothing if the file is not locked, or the name no longer refers to ino.
func (svc *Service) SnapshotLocked(ctx context.Context, ino, dir object.InodeID, name string) error {
	if err := svc.Coord.Require(ctx, formats.Rules25); err != nil {
		return err
	}
	name, err := svc.Paths.RealName(ctx, dir, name)
	if err != nil {
		return err
	}
	return svc.Coord.Retry(ctx, func() error {
		l, err := svc.Paths.LocateVersioned(ctx, dir, name)
		if l != nil && err == nil {
			_, err = svc.Pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Revise: &pipeline.Revise{Inode: ino, Succeeds: true}, Location: l})
		}
		return err
	})
}
