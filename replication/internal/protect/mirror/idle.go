package mirror

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A bucket that has not changed costs no request and no entry of its own. A site round confirms all such
// buckets together, and they have no workers.

// trackedCuts remembers which bases list all later changes, in how many partitions.
type trackedCuts struct {
	last      object.PartitionID
	snapshots map[uint64]bool
}

// isSettled reports whether a source has nothing to do until its bucket changes.
func (svc *Service) isSettled(m *record) bool {
	return m.OfSite && m.State == namespace.MirrorSending && m.Base.Snapshot != "" && m.Next == nil && m.Abandoned.Snapshot == "" &&
		!m.Failing && m.Succeeded > m.Since && svc.since(m.VerifyUntil) > 2*upkeepEvery
}

// isIdle reports whether the site rounds look after a source. If they have stopped, its worker does.
func (svc *Service) isIdle(site *namespace.Site, m *record) bool {
	out := site.Outbound
	return out != nil && !out.Demoted && svc.isSettled(m) && out.Confirmed[m.Base.SnapshotID].Idle && svc.since(out.Checked) < 3*upkeepEvery
}

// confirmedAt returns when a site round last found a source as a record's base has it, or 0.
func confirmedAt(site *namespace.Site, m *record) (at int64) {
	if site.Outbound != nil {
		at = site.Outbound.Confirmed[m.Base.SnapshotID].At
	}
	if site.Inbound != nil {
		at = max(at, site.Inbound.Confirmed[m.Base.SnapshotID].At)
	}
	return at
}

// findUnchanged returns the base of each source that still is as that has it, and zero for the others.
func (r *siteRound) findUnchanged(ctx context.Context, tracked *trackedCuts) (map[object.InodeID]object.TxID, error) {
	var cuts []namespace.SnapshotRef
	for _, m := range r.records {
		if r.isSettled(&m) {
			cuts = append(cuts, namespace.SnapshotRef{Bucket: m.Bucket, ID: m.Base.SnapshotID})
		}
	}
	changed, err := r.Snapshots.ChangedSince(ctx, cuts)
	bases, now := map[object.InodeID]object.TxID{}, trackedCuts{r.Coord.LastAnnounced(), map[uint64]bool{}}
	for i := 0; i < len(r.records) && err == nil; i++ {
		m := &r.records[i]
		if !m.OfSite || m.State == 0 || m.Remote != r.out.Remote {
			continue
		}
		unchanged := r.isSettled(m) && !changed[m.Bucket]
		if unchanged && (tracked.last != now.last || !tracked.snapshots[m.Base.SnapshotID]) {
			unchanged, err = r.Snapshots.Unchanged(ctx, r.base(m))
		}
		if bases[m.Bucket] = (object.TxID{}); unchanged {
			bases[m.Bucket], now.snapshots[m.Base.SnapshotID] = m.Base.ID, true
		}
	}
	if err == nil {
		*tracked = now
	}
	return bases, err
}

// findUnsent returns the names of the buckets that are not among the sent ones. The target takes all that
// are in neither for deleted.
func (r *siteRound) findUnsent(ctx context.Context, sent map[object.InodeID]object.TxID) (map[object.InodeID]string, error) {
	unsent := map[object.InodeID]string{}
	return unsent, r.Coord.InView(ctx, object.Control, func(v *namespace.View) error {
		return v.ReadDir(object.RootInode, "", false, false, func(_ string, e object.DirEntry, _ *namespace.TxRef) bool {
			if _, isSent := sent[e.Inode]; !isSent {
				unsent[e.Inode] = e.Name
			}
			return true
		})
	})
}

// confirm tells the target which buckets have not changed. Its entry wakes the workers of the others, also
// if the target is away.
func (r *siteRound) confirm(ctx context.Context, tracked *trackedCuts) error {
	at := r.now()
	bases, err := r.findUnchanged(ctx, tracked)
	if err != nil {
		return err
	}
	unsent, err := r.findUnsent(ctx, bases)
	if err != nil {
		return err
	}
	r.target, err = r.callSite(ctx, r.peer, siteRequest{Confirm: &confirmRequest{bases, r.since(at), unsent, true}})
	confirmed := namespace.Confirmations{}
	for _, m := range r.records {
		c := r.out.Confirmed[m.Base.SnapshotID]
		if c.Idle = !bases[m.Bucket].IsZero(); c.Idle && err == nil {
			if _, differs := r.target.Unconfirmed[m.Bucket]; differs || owesHistory(&m) {
				c.Idle = false
			} else {
				c.At = at
			}
		}
		if c != (namespace.Confirmation{}) {
			confirmed[m.Base.SnapshotID] = c
		}
	}
	return cmp.Or(err, r.updateOutbound(ctx, func(out *namespace.Outbound) {
		out.Checked, out.Confirmed, out.Unreachable = at, confirmed, errorText(err)
	}))
}
