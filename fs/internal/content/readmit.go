package content

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A quota or an object lock can be set while a file is open. The client learns of it when a flush is
// refused. See "A quota or a lock that is set on an open file" in fs/DESIGN.md.

var errLocked = object.Errorf(object.KindPermission, "the file was locked while it was open")

// undecidedError is an outage that has kept the client from having refused data admitted. It is no verdict, so
// the data stays, even after the last close.
type undecidedError struct {
	error
	refusal error
}

func (e undecidedError) Unwrap() error { return e.error }

// readmit follows a job that is still in flight. If that was refused, it keeps further writes from meeting the
// same refusal, and tries to remove the cause.
func (w *Writer) readmit(fl *File, job *flushJob) {
	quota, forbidden := object.IsKind(job.err, object.KindQuota), object.IsKind(job.err, object.KindPermission)
	if !quota && !forbidden || fl.hasAcceptedNothing() {
		return
	}
	ctx, done := w.Ops.Background()
	defer done()
	var err error
	if quota {
		err = w.learnOfQuota(ctx, fl) // reserveAgain can count the unsent data only after the job
	}
	if forbidden || object.IsKind(err, object.KindPermission) { // a quota's refusal can hide that of a lock
		err = w.leaveLock(ctx, fl)
		job.readmitted = err == nil
	}
	if quota && job.readmitted {
		err = w.learnOfQuota(ctx, fl)
	}
	if cluster.LacksVerdict(err) {
		job.err, job.readmitted = undecidedError{err, job.err}, false
	}
}

// hasAcceptedNothing reports whether the file's only unsent change is a write that waits for the cluster's
// verdict. That write reports a refusal itself.
func (fl *File) hasAcceptedNothing() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	awaited := fl.oldestLayer().Awaited
	return awaited != 0 && awaited == fl.changes
}

// oldestLayer returns the layer with the first unsent change. The caller holds fl.mu.
func (fl *File) oldestLayer() *dirty.Layer { return cmp.Or(fl.flushing, fl.dirty) }

// leaveLock leaves a file's object lock to a version, and fails the later writes of its handles.
func (w *Writer) leaveLock(ctx context.Context, fl *File) error {
	// If the user may ask for this, the refusal was not for its role.
	err := w.SaveLocked(ctx, fl.ID)
	if object.IsKind(err, object.KindPermission) || cluster.LacksVerdict(err) {
		return err
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	for _, h := range fl.handles {
		h.locked.Store(true)
	}
	return err
}

// renewGrant follows a job that a quota has refused. It returns nil if the data is worth sending again.
func (w *Writer) renewGrant(ctx context.Context, fl *File, refusal error) error {
	_, err := w.reserveAgain(ctx, fl)
	switch {
	case err == nil:
		return nil
	case !cluster.LacksVerdict(err) || fl.hasAcceptedNothing():
		return refusal
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.refusal = nil
	fl.markLate()
	return undecidedError{err, refusal}
}

// learnOfQuota makes the open files of a file's bucket reserve their space. One that did not would spend
// the grant of the others. It fails with KindPermission if the file is locked.
func (w *Writer) learnOfQuota(ctx context.Context, fl *File) error {
	in, granted, bucket := fl.reservation()
	if in == 0 {
		n, err := w.Pipeline.GetRoom(ctx, fl.ID)
		if err != nil {
			return err
		}
		fl.noteSpace(n)
		if in, granted, bucket = fl.reservation(); in == 0 {
			return nil
		}
	}
	for _, other := range w.Files.All() {
		other.mu.Lock()
		if other.reserveIn == 0 && bucket != 0 && other.base.Bucket == bucket {
			other.reserveAt(in, granted)
		}
		other.mu.Unlock()
	}
	w.Space.Resume(in, granted)
	return nil
}

// reservation returns the file's reserveIn and granted, and its bucket if that is known.
func (fl *File) reservation() (in object.InodeID, granted bool, bucket object.InodeID) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.reserveIn, fl.granted, fl.base.Bucket
}

// checkUnlocked fails if the handle's file was locked while the handle was open.
func (h *Handle) checkUnlocked() error {
	if h.locked.Load() {
		return errLocked
	}
	return nil
}
