package check

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// findLostCuts reports the listed snapshots that lack their cut in a partition, as after a recovery.
func (svc *Service) findLostCuts(ctx context.Context, c *checker) error {
	var buckets []object.Dentry
	err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		catalogs, err := v.Catalogs()
		if err != nil {
			return err
		}
		hasSnapshots := map[object.InodeID]bool{}
		for _, cat := range catalogs {
			hasSnapshots[cat.Bucket] = cat.Count > 0
		}
		buckets = nil
		return v.ReadDir(object.RootInode, "", false, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
			if hasSnapshots[e.Inode] {
				buckets = append(buckets, e.Dentry)
			}
			return true
		})
	})
	for i := 0; i < len(buckets) && err == nil; i++ {
		err = svc.findLostCutsOf(ctx, c, buckets[i])
	}
	return err
}

// findLostCutsOf allows for partitions that were added after a snapshot. A partition is known to be the
// older if it has an earlier snapshot's cut, or if it or a later one has the bucket's root or this cut.
func (svc *Service) findLostCutsOf(ctx context.Context, c *checker, bucket object.Dentry) error {
	before, err := svc.snapshotsOf(ctx, bucket.Inode)
	if err != nil {
		return err
	}
	cuts := map[object.PartitionID][]uint64{} // ascending
	lastWith := map[uint64]object.PartitionID{}
	for id := range svc.Coord.PartitionIDs(txn.FirstData) {
		var list []namespace.CutInfo
		err := svc.Coord.InView(ctx, id, func(v *namespace.View) (err error) {
			list, err = v.Cuts(bucket.Inode)
			return err
		})
		if err != nil {
			return err
		}
		for _, cut := range list {
			cuts[id], lastWith[cut.ID] = append(cuts[id], cut.ID), id
		}
	}
	after, err := svc.snapshotsOf(ctx, bucket.Inode) // one that is in both lists had its cuts throughout
	for _, rec := range after {
		if !slices.ContainsFunc(before, func(r namespace.SnapshotRec) bool { return r.ID == rec.ID }) {
			continue
		}
		for id := range svc.Coord.PartitionIDs(txn.FirstData) {
			earlier, found := slices.BinarySearch(cuts[id], rec.ID)
			if !found && (earlier > 0 || id <= max(bucket.Inode.Partition(), lastWith[rec.ID])) {
				c.addProblem(ProblemSnapshots, "snapshot %s of bucket %s has lost its part in partition %d: "+
					"copy what you need from the rest, and delete it", rec.Name, bucket.Name, id)
			}
		}
	}
	return err
}

func (svc *Service) snapshotsOf(ctx context.Context, bucket object.InodeID) (list []namespace.SnapshotRec, err error) {
	err = svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
		list, err = v.Snapshots(bucket)
		return err
	})
	return list, err
}
