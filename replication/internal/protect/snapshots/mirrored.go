package snapshots

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what package mirror needs of snapshots.

// CreateForMirror takes a snapshot of a mirror's bucket. Without a prefix it is the mirror's own, which
// the mirror deletes; with one, a user's, whose name begins so. At a target, a user's is another name
// for the base.
func (svc *Service) CreateForMirror(ctx context.Context, m *namespace.Mirror, prefix string) (namespace.SnapshotRec, error) {
	c := &creation{Service: svc, bucket: m.Name, root: m.Bucket, prefix: prefix, forMirror: true}
	return c.run(ctx, txn.Mutation{})
}

// OpenPoint returns the snapshot of a mirror's point. It asks nobody.
func (svc *Service) OpenPoint(m *namespace.Mirror, p namespace.MirrorPoint) *Tree {
	return &Tree{svc: svc, info: types.Snapshot{Bucket: m.Name, Name: p.Snapshot, ID: p.SnapshotID, Root: m.Bucket, Mirror: true}}
}

// RollBack makes a read-only bucket equal to a snapshot, whatever its quota. ctx must have the mirror's
// generation.
func (svc *Service) RollBack(ctx context.Context, to *Tree) error {
	r := &restorer{Service: svc, from: to, o: types.RestoreOptions{NoUndo: true}, rollsBack: true}
	_, err := r.run(ctx)
	return err
}

// PruneMirrored deletes the snapshots that a mirror took before its Base, but for the newest few whose
// successor is younger than grace, and for those that it needs. Without a Base it deletes all.
func (svc *Service) PruneMirrored(ctx context.Context, m *namespace.Mirror, few int, grace time.Duration) error {
	list, _, err := svc.records(ctx, m.Bucket)
	now, needed := svc.Cluster.Earliest(), m.Points()
	if now.UnixNano() < m.VerifyUntil {
		needed = append(needed, m.Verifying)
	}
	var successor time.Time
	for _, rec := range slices.Backward(slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return !rec.Mirror })) {
		switch {
		case m.State != 0 && rec.ID >= m.Base.SnapshotID: // it may be about to become a point
		case slices.ContainsFunc(needed, func(p namespace.MirrorPoint) bool { return p.SnapshotID == rec.ID }):
		case few > 0 && now.Sub(successor) < grace:
			few--
		case err == nil:
			err = svc.deleteUnchanged(ctx, m.Bucket, rec)
		}
		successor = time.Unix(0, rec.Created)
	}
	return err
}

// DeleteMirrored deletes the snapshot of a point that a mirror no longer needs.
func (svc *Service) DeleteMirrored(ctx context.Context, root object.InodeID, p namespace.MirrorPoint) error {
	list, _, err := svc.records(ctx, root)
	if i := slices.IndexFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Mirror && rec.ID == p.SnapshotID }); i >= 0 {
		return svc.deleteUnchanged(ctx, root, list[i])
	}
	return err
}

// awaitsFirstPoint reports whether a bucket is a target that shows nothing yet.
func (svc *Service) awaitsFirstPoint(ctx context.Context, root object.InodeID) (waits bool, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		m, err := v.Mirror(root)
		waits = m.State.ShowsBase() && m.Base.ID.IsZero()
		return err
	})
	return waits, err
}

// mirrorSlots is how many of its snapshots a bucket in a mirror leaves to that.
const mirrorSlots = 16

// checkMirror refuses a snapshot that would take a slot of the bucket's mirror. It reports whether the
// bucket is a target, whose snapshots are names for the last complete point.
func (c *creation) checkMirror(ctx context.Context) (showsBase bool, _ error) {
	users := 0
	err := c.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		m, err := v.Mirror(c.root)
		if showsBase = m.State.ShowsBase(); err != nil || m.State == 0 || c.forMirror {
			return err
		}
		list, err := v.Snapshots(c.root)
		users = len(slices.DeleteFunc(list, func(rec namespace.SnapshotRec) bool { return rec.Mirror }))
		return err
	})
	if err == nil && users >= namespace.MaxSnapshots-mirrorSlots && !c.displaceExpiring(ctx) {
		err = object.Errorf(object.KindQuota, "%w, of which its mirror needs %d: delete one first", ErrLimit, mirrorSlots)
	}
	return showsBase, err
}

func (c *creation) alias(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
	earlier, _, err := c.records(ctx, c.root)
	if err != nil {
		return nil, err
	}
	rec := c.record(earlier, c.Cluster.Now())
	r, err := c.Coord.Commit(ctx, mut, object.Control, &namespace.Command{Catalog: &namespace.CatalogOp{Bucket: c.root, Alias: &rec}})
	if object.IsKind(err, object.KindQuota) {
		err = errLimit()
	}
	return r, err
}

// ChangedSince returns the buckets that may have changed since some snapshots, which are sorted by bucket.
// Unchanged must have held for each of them, with the partitions that the cluster has after this call.
func (svc *Service) ChangedSince(ctx context.Context, since []namespace.SnapshotRef) (map[object.InodeID]bool, error) {
	var mu sync.Mutex // guards changed
	changed := map[object.InodeID]bool{}
	err := svc.eachPartition(func(id object.PartitionID) error {
		v, err := svc.Coord.ScanView(ctx, id)
		if err != nil {
			return err
		}
		defer v.Close()
		buckets, err := v.ChangedSince(since)
		mu.Lock()
		defer mu.Unlock()
		for _, bucket := range buckets {
			changed[bucket] = true
		}
		return err
	})
	return changed, err
}
