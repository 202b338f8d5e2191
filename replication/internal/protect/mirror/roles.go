package mirror

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the work of the states in which a bucket becomes a target, or stops being one.

// refuseClients makes a bucket read-only, after the mounts have committed what they had queued.
func (svc *Service) refuseClients(ctx context.Context, m *record) error {
	if err := svc.announce(ctx, m); err != nil {
		return err
	}
	if err := svc.Snapshots.Drain(ctx, m.Bucket); err != nil {
		return err
	}
	if err := svc.updateFenced(ctx, m, whileIn(m, func(*record) {})); err != nil {
		return err
	}
	// The fence goes by labels, which a directory that has just moved into the bucket may lack.
	for {
		var marks namespace.Marks
		err := svc.Coord.InView(ctx, object.Control, func(v *namespace.View) (err error) {
			marks, err = v.Marks()
			return err
		})
		if err != nil || marks.Started && !marks.Covers(m.Bucket) {
			return err
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// becomeTarget makes an empty bucket a target, or gives up if a file or an unfit setting has arrived
// before the fence.
func (svc *Service) becomeTarget(ctx context.Context, m *record) error {
	if err := svc.refuseClients(ctx, m); err != nil {
		return err
	}
	unfit := svc.checkTargetSettings(ctx, m, !m.AllowUnencrypted)
	if unfit != nil && !object.IsKind(unfit, object.KindInvalid) {
		return unfit
	}
	if empty, err := svc.Buckets.IsEmpty(ctx, m.Name, m.Bucket); err != nil {
		return err
	} else if !empty || unfit != nil {
		return svc.update(ctx, m, whileIn(m, func(m *record) { m.State, m.Then = namespace.MirrorOpening, 0 }))
	}
	return svc.rebase(ctx, m, namespace.MirrorReceiving)
}

// rebase takes the snapshot of a bucket that is as its base says, and moves on to a state.
func (svc *Service) rebase(ctx context.Context, m *record, next namespace.MirrorState) error {
	rec, err := svc.Snapshots.CreateForMirror(ctx, m, "")
	if err != nil {
		return err
	}
	return svc.update(ctx, m, whileIn(m, func(m *record) {
		m.State, m.Next, m.Failing = next, nil, false
		m.Base.Snapshot, m.Base.SnapshotID = rec.Name, rec.ID
	}))
}

// rollBack undoes an incomplete transfer. The restored files are other inodes, so the base is taken again.
func (svc *Service) rollBack(ctx context.Context, m *record) error {
	next := namespace.MirrorReceiving
	if m.State == namespace.MirrorPromoting {
		next = namespace.MirrorOpening
	}
	if m.Next == nil {
		return svc.update(ctx, m, whileIn(m, func(m *record) { m.State = next }))
	}
	if err := svc.updateFenced(ctx, m, whileIn(m, func(*record) {})); err != nil {
		return err
	}
	ctx = txn.WithGeneration(ctx, m.Generation)
	simhook.Reach(simhook.PointRolledBack)
	var err error
	if next == namespace.MirrorReceiving || !m.Base.ID.IsZero() { // a mirror that is removed leaves a part of its first copy
		err = svc.Snapshots.RollBack(ctx, svc.base(m))
	}
	if err == nil {
		err = svc.newLockKeeper(m).rollBackHistory(ctx, m.Next.ID.IsZero())
	}
	if err == nil {
		err = svc.rejoinVersions(ctx, m)
	}
	if err == nil {
		err = svc.markRestored(ctx, m)
	}
	if err == nil {
		err = svc.rebase(ctx, m, next)
	}
	svc.freeSpace(ctx, m, err)
	return err
}

// admitClients makes a bucket writable, and ends the last generation of its mirror.
func (svc *Service) admitClients(ctx context.Context, m *record) error {
	if err := svc.updateFenced(ctx, m, whileIn(m, func(*record) {})); err != nil {
		return err
	}
	if m.HasTerms() {
		if err := svc.Snapshots.Reprieve(ctx, m.Bucket); err != nil {
			return err
		}
	}
	ctx, cancel := svc.Background.Detached() // the next state ends the worker
	defer cancel()
	err := svc.update(ctx, m, whileIn(m, func(m *record) {
		m.State, m.Then, m.Source, m.SourceDemoted, m.Failing = m.Then, 0, "", false, false
		m.Target.Deleted = false
		if m.State == namespace.MirrorSending {
			m.Since = svc.now() // a round is due, because the target may take its point for the last
		} else {
			forgetTarget(m)
		}
	}))
	if err == nil && m.State == 0 {
		svc.Background.LogFailure("deleting the snapshots of a mirror", svc.deleteSnapshots(ctx, m))
	}
	return err
}
