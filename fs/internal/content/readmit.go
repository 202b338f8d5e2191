package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A quota or an object lock can be set while a file is open. The client learns of it when a flush is
// refused. See "A quota or a lock that is set on an open file" in fs/DESIGN.md.

var errLocked = object.Errorf(object.KindPermission, "the file was locked while it was open")

// readmit follows a job's failure, while that is still in flight. It keeps further writes from meeting the
// same refusal, and reports whether it has removed the cause.
func (w *Writer) readmit(fl *File, failure error) bool {
	quota, forbidden := object.IsKind(failure, object.KindQuota), object.IsKind(failure, object.KindPermission)
	if !quota && !forbidden {
		return false
	}
	ctx, done := w.Ops.Background()
	defer done()
	if quota {
		w.learnOfQuota(ctx, fl) // reserveAgain can count the unsent data only after the job
		return false
	}
	// If the user may ask for this, the refusal was not for its role.
	err := w.SaveLocked(ctx, fl.ID)
	if object.IsKind(err, object.KindPermission) || cluster.IsOutage(err) {
		return false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	for _, h := range fl.handles {
		h.locked.Store(true)
	}
	return err == nil
}

// learnOfQuota makes the open files of a file's bucket reserve their space. One that did not would spend
// the grant of the others.
func (w *Writer) learnOfQuota(ctx context.Context, fl *File) {
	in, granted, bucket := fl.reservation()
	if in == 0 {
		if n, err := w.Pipeline.GetRoom(ctx, fl.ID); err == nil {
			fl.noteSpace(n)
		}
		if in, granted, bucket = fl.reservation(); in == 0 {
			return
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
