package content

import (
	"cmp"
	"context"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/fs/internal/space"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// spillAt is the dirty size at which a file's whole pieces are spilled while the program keeps
// writing.
const spillAt = 2 * dirty.PieceSize

// Write is data for a file.
type Write struct {
	Off  int64 // ignored for an append
	Data []byte
	// Append puts it at the end of the file. Mapped says that it is a page of a shared mapping.
	Append, Mapped bool
	// Sync says that SyncWrite follows, so that the program gets the cluster's verdict.
	Sync bool
	// Call is the call that an append decides, or 0.
	Call calls.ID
	// KillSuid is the writer if that may not keep the file's setuid and setgid bits, or nil.
	KillSuid op.Caller
	// User is the writer. If that is unknown, it is taken to be the user who has opened the handle.
	User op.User
	// Admit, if not nil, is called in one step with the write, so that no read or write of the file
	// comes between them. It gets the file's size, and returns a part of the write to skip.
	Admit func(size int64) (skip dirty.Span)
}

// Written is the result of a Write.
type Written struct {
	Off         int64 // where the data is, until another client appends too
	ModeChanged bool
	// AfterClose says that a mapping has outlived its descriptors, so that no Close will follow.
	AfterClose bool

	sole uint64 // File.changes after it, if the file had nothing else to send; otherwise 0
	call calls.ID
}

// Write buffers data in the dirty layer. It waits for memory, for space at the cluster, and for
// appends that are in its way.
func (w *Writer) Write(caller context.Context, h *Handle, in Write) (Written, error) {
	out, err := w.write(caller, h, in)
	if err != nil && in.Mapped { // programs have seen the page, and the frontend does not send it again
		w.dropPage(h.File, err)
	}
	return out, err
}

func (w *Writer) write(caller context.Context, h *Handle, in Write) (out Written, err error) {
	fl, length, check := h.File, int64(len(in.Data)), w.checkWrite
	if in.Mapped { // one refused page need not cost the others
		check = w.checkIntact
	}
	if err := check(h); err != nil {
		return out, err
	}
	if in.Off < 0 || in.Off > object.MaxFileSize-length {
		return out, syscall.EFBIG
	}
	var through bool
	defer func() { // once the file's lock and the reservation are released
		if err == nil && through {
			err = w.writeThrough(caller, fl)
			if err != nil || !in.Sync {
				w.conclude(fl, out, err)
			}
		}
	}()
	w.awaitRelief(caller)
	fl.mu.Lock()
	held := fl.dirty.Cost(in.Off, len(in.Data), in.Append)
	fl.mu.Unlock()
	if w.queued.Load() > 0 || !w.Files.memory.TryAcquire(held) {
		if err := w.waitForMemory(caller, held); err != nil {
			return out, err
		}
	}
	defer func() { w.Files.memory.Release(held) }()
	cover, taken, err := w.reserveWrite(caller, fl, in.Off, length, in.Append)
	defer taken()
	if err == nil {
		err = w.admit(caller, fl, in.Off+length, in.Append)
	}
	if err != nil {
		return out, err
	}
	defer fl.mu.Unlock()
	through = (cover.NeedsVerdict() || fl.unbuffered) && !in.Mapped
	size := fl.view().Size
	if out.Off = in.Off; in.Append {
		out.Off = size
	}
	switch err := check(h); {
	case err != nil: // lost while waiting: do not add to changes that were discarded
		return out, err
	case in.Mapped && fl.staleMappings > 0:
		fl.recordLoss(session.ErrLocksLost)
		return out, errLostData
	case out.Off > object.MaxFileSize-length:
		return out, syscall.EFBIG
	}
	user := cmp.Or(in.User, h.user)
	if !in.Append && !in.Mapped {
		if err := w.checkOverwrite(fl, in.Off, user); err != nil {
			return out, err
		}
	}
	clean := !fl.isDirty()
	fl.noteUser(user)
	out.ModeChanged = in.KillSuid != nil && w.killSuid(fl, in.KillSuid)
	fl.mapped, fl.reported = fl.mapped || in.Mapped, byNoCall
	out.AfterClose = in.Mapped && fl.unclosed == 0
	parts := [2]dirty.Span{{From: out.Off, To: out.Off + length}}
	if in.Admit != nil {
		if skip := in.Admit(size).Intersect(parts[0]); !skip.Empty() {
			parts = [2]dirty.Span{{From: out.Off, To: skip.From}, {From: skip.To, To: out.Off + length}}
		}
	}
	for _, s := range parts {
		if !s.Empty() {
			held -= w.put(fl, s.From, in.Data[s.From-out.Off:s.To-out.Off], in.Append)
		}
	}
	if clean && !in.Mapped {
		out.sole = fl.changes
	}
	if in.Sync || through {
		fl.dirty.Awaited = out.sole
	}
	if in.Append {
		out.call = in.Call
		w.Files.calls.Done(&fl.store.Tx, in.Call, uint64(out.Off))
	}
	return out, nil
}

// Appended is Write for an append that an earlier worker has buffered at an offset.
func (w *Writer) Appended(fl *File, in Write, off int64) Written {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if in.Admit != nil {
		in.Admit(off)
	}
	return Written{Off: off, ModeChanged: in.KillSuid != nil}
}

// SyncWrite is Sync for a write that returns its result.
func (w *Writer) SyncWrite(caller context.Context, who op.Caller, h *Handle, write Written) error {
	err := w.Sync(caller, who, h)
	w.conclude(h.File, write, err)
	return err
}

// conclude follows a write that has waited for the cluster, and is about to return err.
func (w *Writer) conclude(fl *File, write Written, err error) {
	if write.sole == 0 {
		return
	}
	if err == nil || cluster.LacksVerdict(err) { // what is unsent counts as accepted
		fl.mu.Lock()
		defer fl.mu.Unlock()
		if l := fl.oldestLayer(); l.Awaited == write.sole {
			l.Awaited = 0
		}
		return
	}
	if w.withdraw(fl, write); object.IsKind(err, object.KindQuota) { // readmit has left that out
		ctx, done := w.Ops.Background()
		defer done()
		_ = w.learnOfQuota(ctx, fl) // the next refusal asks again
	}
}

// withdraw discards a write that is about to return the cluster's refusal, if it is the file's only
// unsent change. It would otherwise show in reads, fail every flush, and be stored much later.
func (w *Writer) withdraw(fl *File, write Written) {
	fl.mu.Lock()
	if fl.changes != write.sole || fl.flushing != nil || fl.draft != nil {
		fl.mu.Unlock()
		return
	}
	w.Files.memory.Release(fl.dropDirty())
	w.Files.calls.Undo(&fl.store.Tx, write.call)
	fl.mu.Unlock()
	w.Events.DistrustPages(fl.ID)
}

// changeLocked applies a change that allocates no memory to the dirty layer. It returns the
// resulting inode, or nil if the file was closed meanwhile and would never be flushed. The caller
// holds fl.mu.
func (w *Writer) changeLocked(fl *File, do func(l *dirty.Layer, now int64)) *object.Inode {
	if len(fl.handles) == 0 {
		return nil
	}
	if len(fl.users) == 0 {
		fl.noteOpeners()
	}
	w.Files.memory.Release(-fl.change(do))
	return fl.view()
}

// change applies a change to the dirty layer, and returns the memory added. It raises the ctime even
// if the stored one is from a node whose clock is ahead. The caller holds fl.mu.
func (fl *File) change(do func(l *dirty.Layer, now int64)) (grown int64) {
	l, now := fl.dirty, time.Now()
	if l.Empty() {
		fl.dirtyAt, fl.seen = now, fl.committedChange()
	}
	fl.changes++
	fl.closeRefused = false
	memory, ctime := l.Memory, fl.ctime()
	if do(l, now.UnixNano()); l.Ctime == now.UnixNano() {
		l.Ctime = max(l.Ctime, ctime+1)
	}
	return l.Memory - memory
}

// mayChange reports whether an append, or a positional change that ends at offset to, can enter the
// dirty layer now. A change at or past unsent appends cannot, because their offset is not known
// yet. The caller holds fl.mu.
func (fl *File) mayChange(to int64, appended bool) bool {
	if appended {
		return fl.draining == nil
	}
	return to <= fl.appendOffset()
}

// appendOffset is dirty.Layer.AppendOffset for all unsent appends. The caller holds fl.mu.
func (fl *File) appendOffset() int64 {
	if fl.flushing != nil {
		return min(fl.flushing.AppendOffset(), fl.dirty.AppendOffset())
	}
	return fl.dirty.AppendOffset()
}

// admit waits until mayChange holds, and returns with fl.mu held. It flushes the appends in the
// way, and blocks new ones meanwhile so that it makes progress. If they fail or are lost, in any
// flush, or if caller ends, it returns an error without the lock. So it does if checkMoved fails.
func (w *Writer) admit(caller context.Context, fl *File, to int64, appended bool) error {
	if err := w.awaitAppends(caller, fl, to, appended); err != nil || appended {
		return err
	}
	err := fl.checkMoved(to)
	if err != nil {
		fl.mu.Unlock()
	}
	return err
}

// awaitAppends is admit without checkMoved.
func (w *Writer) awaitAppends(caller context.Context, fl *File, to int64, appended bool) error {
	if fl.mu.Lock(); fl.mayChange(to, appended) {
		return nil
	}
	ctx, stop := w.Ops.Wait(caller)
	defer stop()
	losses := fl.losses
	for !fl.mayChange(to, appended) {
		if others := fl.draining; others != nil {
			fl.mu.Unlock()
			select {
			case <-others:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			fl.mu.Lock()
			continue
		}
		fl.draining = make(chan struct{})
		fl.mu.Unlock()
		err := w.Flush(ctx, fl)
		fl.mu.Lock()
		close(fl.draining)
		fl.draining = nil
		if err == nil && fl.losses != losses && !appended {
			err = fl.lost // lost by a flush that was already running
		}
		if err != nil {
			fl.mu.Unlock()
			return err
		}
	}
	return nil
}

// put writes to the dirty layer, spills if enough has accumulated, and returns the memory added.
// The caller holds fl.mu.
func (w *Writer) put(fl *File, off int64, data []byte, appended bool) int64 {
	grown := fl.change(func(l *dirty.Layer, now int64) { l.Write(off, data, appended, now) })
	if (fl.dirty.Bytes >= simhook.Size(simhook.SpillBytes, int64(spillAt)) || len(fl.dirty.Extents) >= maxDraftSpans) && fl.inFlight == nil && fl.flushWaiters.Load() == 0 {
		w.spill(fl, false)
	}
	return grown
}

// waitForMemory spills all files and acquires n bytes of memory. It waits beyond OpTimeout only
// while the cluster accepts data and no flush fails, or while the user's rate refuses requests.
// Writers are served in order, so that small writes cannot starve a large one.
func (w *Writer) waitForMemory(by context.Context, n int64) error {
	ctx, done := w.Ops.Wait(by)
	defer done()
	since, failures := time.Now(), w.failures.Load()
	w.queued.Add(1)
	defer w.queued.Add(-1)
	select {
	case w.turn <- struct{}{}: // writers ahead have waited longer, so they time out sooner
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for !w.Files.memory.TryAcquire(n) {
		since = w.Ops.Credit.SinceRefusal(since)
		waited := w.Stalled(since)
		if w.failures.Load() != failures {
			waited = time.Since(since)
		}
		if waited >= w.Ops.Timeout {
			return context.DeadlineExceeded
		}
		w.spillAll()
		while, stop := context.WithTimeout(ctx, space.Retry) // a job may fail or free too little
		err := w.Files.memory.Acquire(while, n)
		if stop(); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Empty truncates a file for O_TRUNC. It discards unsent appends too, so that a full disk can be
// emptied. killSuid is as in Write.
func (w *Writer) Empty(fl *File, killSuid op.Caller) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	w.changeLocked(fl, func(l *dirty.Layer, now int64) { fl.truncate(l, 0, now) })
	if killSuid != nil {
		w.killSuid(fl, killSuid)
	}
}

// spillAll moves the dirty bytes of all files out of memory, and returns the jobs that are running.
func (w *Writer) spillAll() (jobs []*flushJob) {
	for _, fl := range w.Files.All() {
		if job, _ := w.spillIf(fl, func(*File) bool { return true }); job != nil {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// spillIf spills a file if selects, which is called under fl.mu, says so. It returns the file's running job or nil,
// and the bytes that were dirty.
func (w *Writer) spillIf(fl *File, selects func(*File) bool) (_ *flushJob, bytes int64) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if bytes = fl.dirty.Bytes; fl.inFlight == nil && (bytes > 0 || fl.unresolved != nil) && selects(fl) {
		w.spill(fl, true)
	}
	return fl.inFlight, bytes
}
