package content

import (
	"cmp"
	"context"
	"math"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// copyLimit bounds one copy. Programs loop on short copies.
const copyLimit = 1 << 30

// Allocation is a call of fallocate(2).
type Allocation struct {
	Off, Length int64
	Zero        bool // the range becomes a hole
	KeepSize    bool
}

// Allocate punches holes and extends files. It refuses what cannot fit but reserves nothing: chunks
// are immutable, so every write needs new space anyway. isCurrent is Reader.IsCurrent.
func (w *Writer) Allocate(caller context.Context, who op.Caller, h *Handle, a Allocation, isCurrent func(context.Context, *File, *object.Inode) bool) error {
	fl, off, length := h.File, a.Off, a.Length
	err := w.checkWrite(h)
	switch {
	case err != nil:
	case off+length > object.MaxFileSize || off+length < 0:
		err = syscall.EFBIG
	case !a.Zero:
		err = w.checkAllocation(caller, fl, length)
		off, length = off+length, 0 // only the size changes
	case fl.State().Stored.Size > off:
		err = w.awaitSuccess(caller, fl)
	}
	if err != nil {
		return err
	}
	w.killSuidUnlessRoot(fl, who)
	zeroesNothing := func(base *object.Inode) bool {
		ctx, done := w.Ops.Begin(caller)
		defer done()
		if length == 0 {
			return isCurrent(ctx, fl, base)
		}
		// A hole past the end is never sent, so attributes whose event may be on its way will not do.
		n, err := w.Pipeline.GetAttr(ctx, fl.ID)
		return err == nil && n.Size <= off
	}
	if w.allocateLocally(fl, off, length, !a.KeepSize, zeroesNothing) || w.punchLocally(fl, off, length) {
		return nil
	}
	if err := w.Await(caller, fl); err != nil || !a.Zero && a.KeepSize {
		return err
	}
	return w.changeFlushed(caller, who, fl, func(ctx context.Context) (*object.Inode, error) { return w.punch(ctx, fl.ID, off, length, !a.KeepSize) })
}

// Copy shares up to length bytes of chunks between files, without moving data.
func (w *Writer) Copy(caller context.Context, who op.Caller, src *Handle, srcOff int64, dst *Handle, off, length int64) (copied int64, err error) {
	if err := cmp.Or(w.CheckRead(src), w.checkWrite(dst)); err != nil {
		return 0, err
	}
	ctx, stop := w.Ops.Wait(caller)
	defer stop()
	w.killSuidUnlessRoot(dst.File, who)
	if err := w.Flush(ctx, src.File); err != nil {
		return 0, err
	}
	if length = min(length, copyLimit, src.File.View().Size-srcOff); length <= 0 {
		return 0, nil
	}
	if length = min(length, object.MaxFileSize-off); length <= 0 {
		return 0, syscall.EFBIG
	}
	c := draftCopy{src: src.File.ID, srcOff: srcOff, off: off, length: length}
	if copied, err := w.copyIntoDraft(ctx, dst.File, &c); copied > 0 || err != nil {
		return copied, err
	}
	if err := w.Flush(ctx, dst.File); err != nil {
		return 0, err
	}
	if off < dst.File.View().Size && w.MayRefuseDestruction() {
		if err := w.awaitSuccess(caller, dst.File); err != nil {
			return 0, err
		}
	}
	if queued, err := w.queueCopy(caller, dst.File, c); err != nil {
		return 0, err
	} else if queued {
		return length, nil
	}
	err = w.changeFlushed(caller, who, dst.File, func(ctx context.Context) (n *object.Inode, err error) {
		if n, copied, err = w.copyRange(ctx, pipeline.Op{Inode: dst.File.ID, Destroys: off < dst.File.View().Size}, c); copied == 0 {
			n = nil
		}
		return n, err
	})
	return copied, err
}

// changeFlushed sends a hole or a copy to a file that was just flushed. send returns nil if nothing
// has changed. The frontend drops the pages in its range by itself.
func (w *Writer) changeFlushed(caller context.Context, who op.Caller, fl *File, send func(context.Context) (*object.Inode, error)) error {
	ctx, done := w.Ops.Begin(caller)
	defer done()
	defer w.Events.BeginWrite(fl.ID)()
	n, err := send(ctx)
	if err == nil && n != nil {
		w.Events.NoteWritten(n, 0)
		fl.Update(n)
		w.killSuidUnlessRoot(fl, who) // another client may have set the bits meanwhile
	}
	return err
}

func (w *Writer) punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	return w.Pipeline.Do(ctx, pipeline.Op{Inode: ino}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) {
		return b.Punch(ctx, ino, off, length, grow)
	})
}

// copyRange sends a copy to the inode of o.
func (w *Writer) copyRange(ctx context.Context, o pipeline.Op, c draftCopy) (n *object.Inode, copied int64, err error) {
	o.Content = c.src
	n, err = w.Pipeline.Do(ctx, o, func(ctx context.Context, b cluster.Backend) (n *object.Inode, err error) {
		n, copied, err = b.CopyRange(ctx, c.src, c.srcOff, o.Inode, c.off, c.length)
		return n, err
	})
	return n, copied, err
}

// punchLocally buffers a hole within the file's stored size, and reports whether it did. A draft
// cannot hold a hole, so nothing may be on its way to one. Holes are sent first, so none may
// follow a write, which could be the data's new copy, or a change of mode, which may clear setuid.
// Nor may a hole wait while the disks are low.
func (w *Writer) punchLocally(fl *File, off, length int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	l := fl.dirty
	if length == 0 || off+length > fl.base.Size || !w.Pipeline.WritesRanges() || fl.flushing != nil || fl.draft != nil ||
		l.Cut >= 0 || len(l.Extents) > 0 || l.Attr.Mode != nil || fl.reserveIn != 0 && !fl.granted || len(l.Holes) >= maxDraftSpans {
		return false
	}
	return w.changeLocked(fl, func(l *dirty.Layer, now int64) { l.Punch(dirty.Span{From: off, To: off + length}, now) }) != nil
}

// sizeBeneath returns how long the file is beneath its dirty layer, and where an unpublished change
// cuts it, or math.MaxInt64. It is not ok while there are appends, whose offsets are unknown. The
// caller holds fl.mu.
func (fl *File) sizeBeneath() (size, cut int64, ok bool) {
	size = fl.base.Size
	if fl.draft != nil {
		size = fl.draft.Shape.Size(size)
	}
	if fl.flushing != nil {
		size = fl.flushing.Size(size)
	}
	_, cut = fl.unpublished()
	return min(size, fl.dirty.CutAt()), cut, fl.mayChange(math.MaxInt64, false)
}

// allocateLocally buffers a fallocate that zeroes no stored byte, and reports whether it did.
// Programs do this to preallocate, to skip holes, and for each new cluster of a disk image.
// confirm reports whether that also holds with the changes of other clients.
func (w *Writer) allocateLocally(fl *File, off, length int64, grow bool, confirm func(*object.Inode) bool) bool {
	applies := func() (ok, cut bool) {
		size, cutAt, ok := fl.sizeBeneath()
		onlyResizes := length == 0 && cutAt < math.MaxInt64
		return ok && (off >= size || onlyResizes), off >= cutAt || onlyResizes
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	ok, cut := applies()
	if base := fl.base; ok && !cut { // another client may have written there
		fl.mu.Unlock()
		confirmed := confirm(base)
		fl.mu.Lock()
		ok, _ = applies()
		ok = ok && confirmed
	}
	if size := fl.view().Size; !ok || !(grow && off+length > size || length > 0 && off < size) {
		return ok
	}
	return w.changeLocked(fl, func(l *dirty.Layer, now int64) { l.Allocate(dirty.Span{From: off, To: off + length}, grow, now) }) != nil
}
