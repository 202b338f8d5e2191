package mirror

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides whether a point fits into a target. See "Settling" and "Full disks" in DESIGN.md.

func isFull(err error) bool {
	return object.IsKind(err, object.KindQuota) || object.IsKind(err, object.KindNoSpace)
}

func (svc *Service) usage(ctx context.Context, m *record) (namespace.Usage, error) {
	return svc.Quota.BucketUsage(ctx, types.Bucket{Name: m.Name, Root: m.Bucket})
}

// excess returns the first part of a usage that is beyond both a quota and what is tolerated, with its
// unit and its limit. The unit is "" if there is none.
func excess(q types.Quota, u, tolerated namespace.Usage) (amount int64, unit string, limit int64) {
	switch {
	case q.Bytes > 0 && u.Bytes > max(q.Bytes, tolerated.Bytes):
		return u.Bytes, "bytes", q.Bytes
	case q.Inodes > 0 && u.Inodes > max(q.Inodes, tolerated.Inodes):
		return u.Inodes, "files and directories", q.Inodes
	}
	return 0, "", 0
}

// checkUsage fails if a target would have so much with a new point.
func checkUsage(m *record, q types.Quota, u, tolerated namespace.Usage) error {
	amount, unit, limit := excess(q, u, tolerated)
	if unit == "" {
		return nil
	}
	also := ""
	if m.Base.LeftOut != (namespace.MirrorLeftOut{}) {
		also = " with its own noncurrent versions and SSE-C objects"
	}
	return object.Errorf(object.KindQuota, "the target is full: bucket %s would have %d %s%s, and its quota is %d", m.Name, amount, unit, also, limit)
}

// admit fails if a bucket that is as its base has it cannot grow by so much.
func (svc *Service) admit(ctx context.Context, m *record, growth namespace.Usage) error {
	b, err := svc.Paths.Bucket(ctx, m.Name)
	if err == nil && growth.Bytes > 0 {
		if err = svc.Quota.CheckDisks(ctx, b.Scheme, growth.Bytes); err != nil {
			return object.Errorf(object.KindOf(err), "the target is full: %w", err)
		}
	}
	if err != nil {
		return err
	}
	q, err := svc.Snapshots.QuotaInForce(ctx, m.Bucket)
	if err != nil || !q.Limits() {
		return err
	}
	used, err := svc.usage(ctx, m)
	if err == nil {
		err = checkUsage(m, q, used.Plus(growth), used)
	}
	if err == nil && growth.Bytes > 0 {
		err = svc.checkBudget(ctx, m, used.Bytes+growth.Bytes)
	}
	if err != nil {
		return err
	}
	return svc.updateNote(ctx, m, func(n *note) {
		n.Bytes, n.Inodes = 0, 0
		if _, unit, _ := excess(q, used, namespace.Usage{}); unit != "" {
			n.Bytes, n.Inodes = used.Bytes, used.Inodes
		}
	})
}

// checkInTransit fails if a bucket has more than the old and the new data of any point that fits.
func (svc *Service) checkInTransit(ctx context.Context, m *record) error {
	q, err := svc.Snapshots.QuotaInForce(ctx, m.Bucket)
	if err != nil || !q.Limits() {
		return err
	}
	used, err := svc.Quota.RecentUsage(ctx, m.Bucket)
	if _, unit, _ := excess(q, used, namespace.Usage{}); err != nil || unit == "" {
		return err
	}
	n, err := svc.readNote(ctx, m)
	if err != nil {
		return err
	}
	const stash = 1
	most := namespace.Usage{Bytes: 2 * min(max(q.Bytes, n.Bytes), used.Bytes), Inodes: 2*min(max(q.Inodes, n.Inodes), used.Inodes) + stash}
	return checkUsage(m, q, used, most)
}

// checkArrived fails if a bucket with all of a new point is beyond its quota, and larger than its base.
func (svc *Service) checkArrived(ctx context.Context, m *record) error {
	q, err := svc.Snapshots.QuotaInForce(ctx, m.Bucket)
	if err != nil || !q.Limits() {
		return err
	}
	used, err := svc.usage(ctx, m)
	if err != nil {
		return err
	}
	n, err := svc.readNote(ctx, m)
	if err != nil {
		return err
	}
	if err := checkUsage(m, q, used, namespace.Usage{Bytes: n.Bytes, Inodes: n.Inodes}); err != nil {
		return err
	}
	return svc.checkBudget(ctx, m, used.Bytes)
}

// freeSpace deletes a target's earlier points if they may be the cause of a failure.
func (svc *Service) freeSpace(ctx context.Context, m *record, failure error) {
	if object.IsKind(failure, object.KindNoSpace) || errors.Is(failure, snapshots.ErrLimit) {
		svc.Background.LogFailure("deleting earlier points of a mirror", svc.Snapshots.PruneMirrored(ctx, m, 0, 0))
	}
}

// MayUseReserve reports whether the entries of a generation may use the reserve of the metadata disks.
// They may unless they bring a source's data.
func (svc *Service) MayUseReserve(ctx context.Context, generation uint64) bool {
	list, err := svc.records(ctx)
	return err == nil && slices.ContainsFunc(list, func(m record) bool {
		return m.Generation == generation &&
			(m.State != namespace.MirrorReceiving || m.Next != nil && (m.Next.Done.Phase == phaseRemove || m.Next.Done.Phase == phaseFinish))
	})
}
