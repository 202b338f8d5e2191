package snapshots

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file creates and ends undo snapshots, which keep what a restore replaces.

const (
	undoPrefix   = "undo-"
	undoLifetime = 7 * 24 * time.Hour
)

// expiryOf returns when an undo snapshot or that of a backup expires, or the zero time for any other.
func expiryOf(rec namespace.SnapshotRec) time.Time {
	lifetime := undoLifetime
	if rec.Backup {
		lifetime = backupLifetime
	} else if !rec.IsUndo() {
		return time.Time{}
	}
	return time.Unix(0, max(rec.Created+int64(lifetime), rec.Restored+int64(restoreGrace)))
}

// createUndo takes the undo snapshot for a restore from another.
func (svc *Service) createUndo(ctx context.Context, from *Tree) (*Tree, error) {
	c := &creation{Service: svc, bucket: from.info.Bucket, root: from.info.Root, undoOf: from.info.ID}
	rec, err := c.run(ctx, txn.Mutation{})
	if err != nil {
		return nil, object.Errorf(object.KindOf(err),
			"nothing was changed, because the undo snapshot failed (--no-undo restores without one): %w", err)
	}
	return &Tree{svc: svc, info: describe(c.bucket, c.root, rec)}, nil
}

func (svc *Service) expireUndo(ctx context.Context, root object.InodeID) error {
	list, _, err := svc.records(ctx, root)
	date := svc.Cluster.Clock.Read()
	for _, rec := range list {
		if err == nil && rec.Expires() && date.Doubt == "" && date.Earliest.After(expiryOf(rec)) {
			err = svc.deleteUnchanged(ctx, root, rec)
		}
	}
	return err
}

// displaceExpiring frees a slot in a bucket that is at its limit, and reports whether it could. It takes
// that of a backup's snapshot, or else of an undo snapshot.
func (c *creation) displaceExpiring(ctx context.Context) bool {
	return c.displace(ctx, c.displacesBackup) ||
		!c.forBackup && c.displace(ctx, func(rec namespace.SnapshotRec) bool { return rec.IsUndo() && rec.ID != c.undoOf })
}

// displace deletes the oldest snapshot that may go, and reports whether there was one.
func (c *creation) displace(ctx context.Context, mayGo func(namespace.SnapshotRec) bool) bool {
	list, _, err := c.records(ctx, c.root)
	i := slices.IndexFunc(list, mayGo)
	return err == nil && i >= 0 && c.deleteUnchanged(ctx, c.root, list[i]) == nil
}

// ReleaseBucket precedes the deletion of a bucket. It deletes the snapshots that expire if nothing else is
// in the way, so a deletion that is refused keeps them.
func (svc *Service) ReleaseBucket(ctx context.Context, bucket string) error {
	_, root, err := svc.Paths.Root(ctx, bucket)
	if err != nil {
		return nil // the deletion reports it, or replays its result
	}
	var list []namespace.SnapshotRec
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		if list, err = v.Snapshots(root); err != nil {
			return err
		}
		m, err := v.Mirror(root)
		list = slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Mirror && m.EndsWithBucket() })
		return err
	})
	if len(list) == 0 || slices.ContainsFunc(list, func(rec namespace.SnapshotRec) bool { return !rec.Expires() }) {
		return err
	}
	empty, err := svc.Buckets.IsEmpty(ctx, bucket, root)
	for _, rec := range list {
		if empty && err == nil {
			err = svc.deleteUnchanged(ctx, root, rec)
		}
	}
	return err
}
