package content

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/space"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Responses to open, create and write say if a quota applies or the disks are low. From then on a
// file buffers data only against a reservation.

// largeAllocation is the size from which fallocate checks free space even if that is not low.
const largeAllocation = 1 << 30

// reserveWrite is space.Reserver.ReserveWrite, if the file needs that.
func (w *Writer) reserveWrite(caller context.Context, fl *File, off, length int64, appended bool) (_ space.Cover, taken func(), err error) {
	fl.mu.Lock()
	if fl.reserveIn == 0 {
		fl.mu.Unlock()
		return space.Full, func() {}, nil
	}
	file := &shortOfSpace{w: w, fl: fl, in: fl.reserveIn, at: dirty.Span{From: off, To: off + length}}
	write := space.Write{In: fl.reserveIn, Granted: fl.granted, Length: length, Growth: length, File: file}
	if now := fl.view(); !appended && off < now.Size {
		if file.holes = fl.base.Blocks < fl.base.Size || now.Blocks < now.Size || fl.hasUnsentHoles(); !file.holes {
			write.Growth -= min(off+length, now.Size) - off
		}
	}
	fl.mu.Unlock()
	cover, taken, err := w.Space.ReserveWrite(caller, write)
	if err == nil && cover != space.Full {
		fl.setUncovered(true)
	}
	if cover == space.Crowded {
		w.warnedOfCrowd.Do(func() {
			w.Log.Warn("too many mounts have reserved space in a bucket; this one sends each write at once until it gets a reservation", "inode", fl.ID)
		})
	}
	return cover, taken, err
}

// writeThrough sends a write that no reservation covers, so that it still reports a lack of space.
// It reports a lock too, if it is the file's only change. After other errors the data stays buffered,
// as usual.
func (w *Writer) writeThrough(caller context.Context, fl *File) error {
	err := w.Await(caller, fl)
	if undecided, ok := errors.AsType[undecidedError](err); ok {
		err = undecided.refusal
	}
	if cluster.IsNoSpace(err) || object.IsKind(err, object.KindPermission) && fl.hasAcceptedNothing() {
		return err
	}
	return nil
}

// shortOfSpace is the space.File of a write.
type shortOfSpace struct {
	w     *Writer
	fl    *File
	in    object.InodeID
	at    dirty.Span
	holes bool // it may overwrite holes
}

func (s *shortOfSpace) Settle(ctx context.Context) {
	for _, fl := range s.w.Files.All() {
		fl.mu.Lock()
		job, counts := fl.inFlight, fl.reserveIn == s.in
		if fl.mu.Unlock(); job != nil && counts && job.wait(ctx) != nil {
			return
		}
	}
	_ = s.w.Pipeline.Drain(ctx) // its unlinks free space; if it fails, its calls still count
}

func (s *shortOfSpace) Flush(caller context.Context) error { return s.w.Await(caller, s.fl) }

func (s *shortOfSpace) Growth(ctx context.Context, estimate int64, refine bool) int64 {
	s.w.spillGrowing(ctx, s.in)
	s.Settle(ctx)
	if s.holes && refine { // only the cluster knows where they are
		if first, err := s.w.Pipeline.Seek(ctx, s.fl.ID, s.at.From, 1, true); err == nil {
			return s.at.To - first
		}
	}
	return estimate
}

// Unsent sums the bytes that are buffered for the reservation at a directory, or for any if in is 0.
// With growth it leaves out the bytes that overwrite, whose files are then no longer covered.
func (t *Table) Unsent(in object.InodeID, growth bool) (sum int64) {
	for _, fl := range t.All() {
		fl.mu.Lock()
		if bytes := fl.bufferedBytes(); in == 0 || fl.reserveIn == in {
			if grown := max(0, fl.view().Blocks-fl.base.Blocks); growth && grown < bytes {
				bytes, fl.uncovered = grown, true
			}
			sum += bytes
		}
		fl.mu.Unlock()
	}
	return sum
}

// checkAllocation refuses an allocation larger than the file's blocks plus the free space, since
// programs allocate in order to fail early. If the cluster does not respond, the writes will report
// it.
func (w *Writer) checkAllocation(by context.Context, fl *File, length int64) error {
	fl.mu.Lock()
	// Truncated blocks may still count at the cluster.
	need, scarce := length-max(fl.view().Blocks, fl.base.Blocks), fl.reserveIn != 0
	fl.mu.Unlock()
	if need <= 0 || need < largeAllocation && !scarce {
		return nil
	}
	ctx, done := w.Ops.Begin(by)
	defer done()
	for since := time.Now(); ; {
		switch u, err := w.Pipeline.StatFS(ctx, fl.ID); {
		case err != nil || uint64(need) <= u.FreeBytes:
			return nil
		case u.Quota:
			return syscall.EDQUOT
		case !w.Space.AwaitReclaim(ctx, since): // a restricted user's total grows with the free space
			return syscall.ENOSPC
		}
	}
}

// reserveAgain renews the reservation after a quota refused a file's data, which the reservation
// may not have covered. It fails unless that covers at least what enlarges files.
func (w *Writer) reserveAgain(ctx context.Context, fl *File) (all bool, _ error) {
	in, granted, _ := fl.reservation()
	if in == 0 {
		return false, syscall.EDQUOT
	}
	all, growth, err := w.Space.ReserveAgain(ctx, in, granted)
	if all {
		fl.setUncovered(false)
	}
	if !growth && err == nil {
		err = syscall.EDQUOT
	}
	return all, err
}

func (fl *File) setUncovered(uncovered bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.uncovered = uncovered
}

// stagingContext returns the context of a request that stores data before it frees what that
// overwrites. It must not spend the grant if that was meant for other data.
func (fl *File) stagingContext(ctx context.Context) context.Context {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.uncovered {
		return api.WithGrant(ctx, "")
	}
	return ctx
}

// spillGrowing spills the bucket's growing files to their drafts, where the cluster counts their
// size exactly. It also sends the holes that free space.
func (w *Writer) spillGrowing(ctx context.Context, in object.InodeID) {
	for range 2 { // a job in flight lacks the latest writes
		var jobs []*flushJob
		for _, fl := range w.Files.All() {
			fl.mu.Lock()
			needs := fl.reserveIn == in && (fl.view().Blocks > fl.base.Blocks || fl.hasUnsentHoles())
			if needs && fl.inFlight == nil && fl.dirty.Bytes > 0 {
				w.spill(fl, true)
			} else if needs && fl.inFlight == nil && fl.hasUnsentHoles() {
				w.launchAll(fl)
			}
			if needs && fl.inFlight != nil {
				jobs = append(jobs, fl.inFlight)
			}
			fl.mu.Unlock()
		}
		for _, job := range jobs {
			select {
			case <-job.done:
			case <-ctx.Done():
				return
			}
		}
	}
}

// hasUnsentHoles reports whether a punched hole is buffered. The caller holds fl.mu.
func (fl *File) hasUnsentHoles() bool {
	return len(fl.dirty.Holes) > 0 || fl.flushing != nil && len(fl.flushing.Holes) > 0
}

// noteSpace records where a response says to reserve space.
func (fl *File) noteSpace(n *object.Inode) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.noteSpaceLocked(n)
}

func (fl *File) noteSpaceLocked(n *object.Inode) {
	if n.RoomIn != 0 { // not every response says
		fl.reserveAt(n.RoomIn, n.Room == nil)
	}
	if n.ID == fl.ID { // not its draft
		fl.unbuffered = n.WriteThrough || fl.unbuffered && n.Nlink > 1
	}
}

// reserveAt sets the file's reservation. Bytes that were accepted without one must not be queued, because
// the log would lose them to a refusal. The caller holds fl.mu.
func (fl *File) reserveAt(in object.InodeID, granted bool) {
	if fl.reserveIn == 0 && fl.bufferedBytes() > 0 {
		fl.uncovered = true
	}
	fl.reserveIn, fl.granted = in, granted
}
