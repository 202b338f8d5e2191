package mirror

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rejoinVersions ends a rollback. A restored file is another inode, and the version before it would be charged
// for the bytes that the two share.
func (svc *Service) rejoinVersions(ctx context.Context, m *record) error {
	return svc.eachChangedKey(ctx, svc.base(m), nil, func(key snapshots.ChangedKey) error {
		if key.New == nil || key.New.Previous != 0 {
			return nil
		}
		for p, err := range key.Stored(ctx) {
			if err != nil {
				return err
			}
			if n := inodeOf(p.New); n != nil && n.Blocks > 0 {
				return svc.rejoin(ctx, n, key.New)
			}
		}
		return nil
	})
}

// rejoin has a version charged only for the bytes that a file does not have.
func (svc *Service) rejoin(ctx context.Context, version, file *object.Inode) error {
	if !canPrecede(version, file) || version.ID.Partition() != file.ID.Partition() {
		return nil
	}
	next, err := svc.compareExtents(ctx, version.ID, file.ID)
	switch {
	case object.IsKind(err, object.KindCorrupt): // a damaged version must not keep a site from serving
		return nil
	case err != nil, next.Lacking() >= version.Blocks:
		return err
	}
	set := &namespace.SetAttr{Inode: version.ID, Precedes: next}
	_, err = svc.Coord.Idempotent(ctx, txn.Mutation{}, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, version.ID.Partition(), &namespace.Command{SetAttr: set})
	})
	return err
}

// compareExtents returns a file as the successor of a version.
func (svc *Service) compareExtents(ctx context.Context, version, file object.InodeID) (*namespace.Successor, error) {
	older, err := svc.Content.OpenInode(ctx, version)
	if err != nil {
		return nil, err
	}
	defer older.Close()
	newer, err := svc.Content.OpenInode(ctx, file)
	if err != nil {
		return nil, err
	}
	defer newer.Close()
	next := namespace.NewSuccessor(newer.Inode())
	return next, content.EachDifference(ctx, newer, older, 0, func(d content.Difference) error {
		if !d.Hole {
			next.Lacks(d.Offset, d.Offset+d.Length)
		}
		return nil
	})
}
