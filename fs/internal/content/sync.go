package content

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the calls that ask for durability, and decides which of them reports a loss.

var errLostEarlier = object.Errorf(object.KindIncomplete, "changes by this user could not be stored and are lost; the mount's log lists them")

// Check fails if a lock taken through the handle, or data written through it, was lost.
func (w *Writer) Check(h *Handle) error {
	if h.lost.Load() {
		return session.ErrLocksLost
	}
	return nil
}

// CheckRead is Check for a use of the file's content or size. It also fails if the file is reverted.
func (w *Writer) CheckRead(h *Handle) error {
	return cmp.Or(w.Check(h), w.Files.Reverted.Check(h.File.ID))
}

// checkWrite is CheckChange for a change that builds on the file's content.
func (w *Writer) checkWrite(h *Handle) error {
	return cmp.Or(w.CheckChange(h), w.Files.Reverted.Check(h.File.ID))
}

// CheckChange is Check for a change of the file. It also fails once the file has lost unsent data
// while the handle was open, or was locked.
func (w *Writer) CheckChange(h *Handle) error { return cmp.Or(w.checkIntact(h), h.checkUnlocked()) }

// checkIntact is CheckChange without the object lock.
func (w *Writer) checkIntact(h *Handle) error {
	if err := w.Check(h); err != nil || !h.lostData.Load() {
		return err
	}
	return errLostData
}

// Close flushes a file when a descriptor of the handle is closed. With the pipeline's Writeback its
// data may only be queued. It need not be the last descriptor, but no further close can be expected.
func (w *Writer) Close(caller context.Context, who op.Caller, h *Handle) error {
	seen, changes := h.noteClose()
	if err := w.Check(h); err != nil {
		h.File.noteReported(who, byClose)
		return err
	}
	if !h.Writable {
		return nil
	}
	// A child that inherited the descriptor also flushes when it exits, and ignores the result. So
	// this works on a copy of lossesSeen.
	err := w.commit(caller, who, h.File, &seen, byClose)
	if err != nil {
		h.File.noteFailedClose(changes, err)
	}
	return err
}

// noteFailedClose records the error of a close that began after so many changes.
func (fl *File) noteFailedClose(changes uint64, err error) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.closeRefused = !cluster.LacksVerdict(err) && fl.changes == changes
}

func (h *Handle) noteClose() (lossesSeen, changes uint64) {
	h.File.mu.Lock()
	defer h.File.mu.Unlock()
	if h.unclosed {
		h.unclosed = false
		h.File.unclosed--
		h.save()
	}
	return h.lossesSeen, h.File.changes
}

// Sync makes a file's content and attributes durable.
func (w *Writer) Sync(caller context.Context, who op.Caller, h *Handle) error {
	if err := w.Check(h); err != nil {
		h.File.noteReported(who, byFsync)
		return err
	}
	// A database discards its log once the fsync of a table succeeds, on whichever descriptor.
	return cmp.Or(w.commit(caller, who, h.File, &h.lossesSeen, byFsync), w.Files.Reverted.Check(h.File.ID))
}

// commit flushes a file, and for an fsync also waits for the queue.
func (w *Writer) commit(caller context.Context, who op.Caller, fl *File, seen *uint64, call reporter) error {
	ctx, stop := w.Ops.Wait(caller)
	defer stop()
	if call == byFsync {
		fl.syncs.Add(1)
		defer fl.syncs.Add(-1)
	}
	err := w.flushAndReport(ctx, fl, seen)
	if err == nil && call == byFsync {
		err = w.Pipeline.Drain(ctx)
		err = cmp.Or(w.takeLoss(ctx, fl, seen), err) // one of its steps may have failed meanwhile
	}
	if err != nil {
		fl.noteFailedSync()
	}
	if err != nil && ctx.Err() == nil {
		fl.noteReported(who, call)
	}
	return err
}

// flushAndReport is flush for callers that ask for durability. It also reports, once, a loss in an
// earlier flush that nobody may have waited for. seen is the caller's count of reported losses,
// guarded by fl.mu; as with the kernel's errseq_t, every handle sees every loss.
func (w *Writer) flushAndReport(ctx context.Context, fl *File, seen *uint64) error {
	err := w.Flush(ctx, fl)
	if lost := w.takeLoss(ctx, fl, seen); lost != nil {
		return lost
	}
	return err
}

// FlushVersion is Await before a removal that makes the file a noncurrent version. It fails only if the
// cluster has given no verdict, so that a full bucket can still be emptied. The file's close and fsync
// report a refusal, even if a later flush succeeds: that no longer reaches the version.
func (w *Writer) FlushVersion(caller context.Context, fl *File) error {
	err := w.Await(caller, fl)
	if err == nil || cluster.LacksVerdict(err) {
		return err
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.lost, fl.losses = err, fl.losses+1
	return nil
}

// takeLoss returns a loss that seen does not count yet, and counts it. It also returns one that an earlier
// worker has taken for the same call.
func (w *Writer) takeLoss(caller context.Context, fl *File, seen *uint64) error {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.losses > *seen {
		w.Files.calls.Fail(op.CallOf(caller), fl.lost)
		*seen, fl.lossesAtOpen = fl.losses, fl.losses
		return fl.lost
	}
	return w.Files.calls.Failure(op.CallOf(caller))
}

// reporter is the call that has returned a file's error. Many programs ignore the result of close, as
// shells do after a redirection, so only an fsync is the last report.
type reporter uint8

const (
	byNoCall reporter = iota
	byClose
	byFsync
)

// noteReported records that a call returns an error, if that is sure to reach the program. An error says
// nothing to the other processes that share a mapping.
func (fl *File) noteReported(who op.Caller, call reporter) {
	if !who.SeesErrors() {
		return
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.mapped {
		return
	}
	if fl.reported = max(fl.reported, call); call == byFsync {
		fl.lossesSeen = fl.losses
	}
}

// Release drops a handle. It flushes too, because pages of a shared mapping may arrive after the last
// Close, and then calls unlock. It lasts as long as an outage. Errors are logged, and reported by the
// next SyncAll.
func (w *Writer) Release(h *Handle, unlock func()) {
	h.prefetch.Drop()
	h.noteClose()
	h.File.mu.Lock()
	h.releasing = true
	h.File.mu.Unlock()
	var err error
	if h.Writable && h.File.needsReleaseFlush() {
		err = w.Deliver(h.File)
	}
	if unlock(); err != nil {
		w.lookBeforeDrop(h.File)
	}
	lost, closed := w.Files.close(h, err)
	for !closed {
		err = w.Deliver(h.File)
		lost, closed = w.Files.close(h, err)
	}
	if lost != nil {
		w.Log.Error("unflushed changes to a closed file were lost; write them again", "inode", h.File.ID, "path", w.PathOf(h.File.ID),
			"bytes", lost.Bytes, "attributes", !lost.Attr.IsZero(), "error", err)
	}
}

// needsReleaseFlush reports whether the file has changes that may belong to the writer being
// released. RELEASE arrives after close(2) has returned, so they may be the next writer's.
func (fl *File) needsReleaseFlush() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.isDirty() && (fl.writers == 1 || fl.mapped)
}

// FlushMapped stores pages of a mapping that has outlived its descriptors. The kernel waits for
// this reply in munmap, exit and umount, from Linux 6.16, but never for the RELEASE that follows.
//
// No signal ends that wait. So once the cluster has accepted no data for limit, this stops
// waiting, for the file's later pages too, and leaves them to the flush at RELEASE.
func (w *Writer) FlushMapped(fl *File, limit time.Duration) error {
	now := time.Now()
	fl.waitingSince.CompareAndSwap(nil, &now)
	since := &now
	if first := fl.waitingSince.Load(); first != nil {
		since = first
	}
	for {
		left := min(w.Ops.Timeout, limit) - w.Stalled(*since)
		if left <= 0 {
			return nil
		}
		ctx, cancel := context.WithTimeout(w.Ops.Context, left)
		err := w.Flush(ctx, fl)
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
		cancel()
		if err == nil {
			fl.waitingSince.Store(nil)
		}
		if err == nil || !timedOut {
			return err
		}
	}
}

// SyncFiles is SyncAll for a caller that may ignore the result. It reports a loss once, and SyncAll then
// does so again unless a close has too. If own is not nil, only the errors of those files are returned.
func (w *Writer) SyncFiles(ctx context.Context, own map[*File]bool) error {
	err := w.eachFile(func(fl *File) error {
		err := w.Flush(ctx, fl)
		if own != nil && !own[fl] && ctx.Err() == nil {
			return nil
		}
		fl.mu.Lock()
		defer fl.mu.Unlock()
		if fl.losses <= max(fl.lossesSeen, fl.lossesSynced) {
			return err
		}
		if ctx.Err() == nil {
			w.Files.calls.Fail(op.CallOf(ctx), fl.lost)
			fl.lossesSynced = fl.losses
		}
		if own == nil && fl.reported == byClose && ctx.Err() == nil {
			fl.lossesSeen = fl.losses
		}
		return fl.lost
	})
	if err = errors.Join(err, w.Pipeline.Drain(ctx)); own != nil || ctx.Err() != nil { // a flush may only queue its data
		return err
	}
	return errors.Join(err, w.reportDropped(ctx, false))
}

// reportDropped returns an error for all changes that were dropped, queued calls among them.
func (w *Writer) reportDropped(caller context.Context, last bool) error {
	calls, call, count, user := w.Files.calls, op.CallOf(caller), w.Pipeline.Losses.Count(), op.UserOf(caller)
	if last {
		user = 0
	}
	err := w.Files.dropped.report(last, func(err error) { calls.Fail(call, err) })
	w.Pipeline.Losses.ReportAll(user, count, func() {
		if err == nil { // another user's sync has had that report
			err = errLostEarlier
			calls.Fail(call, err)
		}
	})
	return cmp.Or(err, calls.Failure(call))
}

// SyncAll sends the changes of all files. It also reports, once, changes that were dropped
// without an fsync reporting that.
func (w *Writer) SyncAll(ctx context.Context) error {
	err := w.eachFile(func(fl *File) error { return w.flushAndReport(ctx, fl, &fl.lossesSeen) })
	if err = errors.Join(err, w.Pipeline.Drain(ctx)); ctx.Err() != nil {
		return err // the caller has left, so the next one gets the report
	}
	return errors.Join(err, w.reportDropped(ctx, true))
}

// FlushAll flushes every file, and reports no earlier loss.
func (w *Writer) FlushAll(ctx context.Context) error {
	return w.eachFile(func(fl *File) error { return w.Flush(ctx, fl) })
}

// eachFile flushes all open files, several at a time, and returns the first error.
func (w *Writer) eachFile(do func(*File) error) error {
	g := errgroup.Group{}
	g.SetLimit(maxSending)
	for _, fl := range w.Files.All() {
		g.Go(func() error { return object.WithOp(do(fl), "flush", "", fl.ID.String()) })
	}
	return g.Wait()
}
