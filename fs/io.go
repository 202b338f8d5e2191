package fs

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// streamAt is how many dirty bytes of one file start a flush of its whole
	// pieces while the program goes on writing.
	streamAt = 2 * pieceSize
	// readTries is how often a read starts over because the content changed
	// under it, before it takes whatever version one request gets.
	readTries = 4
	// copyLimit is the most that one copy_file_range does; programs go on.
	copyLimit = 1 << 30
	// diskBlock is the unit in which holes and space are told, as by a disk: programs find it out by lseek, and count on it.
	diskBlock = 4096
)

// Read answers from the unflushed changes, then from what was prefetched, then
// from the cluster. One answer is of one version below the changes.
func (f *filesystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil {
		if s, ok := f.handles.get(in.Fh).(statsFile); ok {
			return s.read(in)
		}
		return nil, fuse.Status(syscall.EBADF)
	}
	var r *fetch
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 { // only what passes the pages by names its owner
		r = h.f.pages.fetching(span{int64(in.Offset), int64(in.Offset) + int64(in.Size)}, in.Pid)
	}
	data, st := f.readHandle(cancel, h, in, buf)
	if r != nil && r.answer(data) {
		return r, fuse.OK
	}
	if st != fuse.OK {
		return nil, st
	}
	return fuse.ReadResultData(data), fuse.OK
}

func (f *filesystem) readHandle(cancel <-chan struct{}, h *handle, in *fuse.ReadIn, buf []byte) ([]byte, fuse.Status) {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	if h.direct && !h.write && h.f.unplaced(int64(in.Offset)+int64(in.Size)) {
		_ = f.flush(ctx, h.f) // as the stat would that the kernel spares him: errors are the writer's
	}
	if h.direct {
		if n := h.f.now(); int64(in.Offset)+int64(in.Size) > n.Size && !f.isCurrent(ctx, h.f, n) {
			if err := f.catchUp(ctx, h.f, n.Version); err != nil {
				return nil, statusOfInode(err)
			}
		}
	}
	n, err := f.read(ctx, h, int64(in.Offset), buf[:min(len(buf), int(in.Size))])
	if err == nil {
		err = f.intact(h) // now: the lock was in force while it was read
	}
	if err != nil {
		return nil, statusOfInode(err)
	}
	if n < int(in.Size) {
		f.nodes.ends(h.f.ino, int64(in.Offset)+int64(n))
	}
	f.metrics.read.Add(float64(n))
	if in.NodeId < firstPast && in.Flags&syscall.O_NOATIME == 0 { // versions stay as they are
		f.atimes.read(h.f.now())
	}
	return buf[:n], fuse.OK
}

// now is look for who does not have the lock.
func (fl *file) now() *object.Inode {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.look()
}

// unplaced reports whether there are appended bytes before an offset that the cluster has not placed yet.
func (fl *file) unplaced(to int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return !fl.mayChange(to, false)
}

// overtaken reports whether a read up to an offset reaches appended bytes that have no place yet, and
// that would cover a part of what others have appended.
func (fl *file) overtaken(to int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	size := fl.base.Size
	if fl.draft != nil {
		size = fl.draft.shape.size(size)
	}
	for _, l := range []*layer{fl.flushing, fl.dirty} {
		if l == nil {
			continue
		}
		if l.tailFrom() < to && l.end < min(size, l.cutAt()) {
			return true
		}
		size = l.size(size)
	}
	return false
}

func (f *filesystem) read(ctx context.Context, h *handle, off int64, buf []byte) (int, error) {
	for try := 1; ; try++ {
		if h.f.overtaken(off + int64(len(buf))) {
			if err := f.flush(ctx, h.f); err != nil {
				return 0, err
			}
		}
		got, rest := h.f.fill(off, buf)
		if len(rest.drafted) > 0 {
			if over, err := f.readDraft(ctx, h.f, rest.draft, off, buf, rest.drafted); over {
				continue
			} else if err != nil {
				return 0, err
			}
		}
		base, missing := rest.base, rest.missing
		if len(missing) == 0 {
			return got, nil
		}
		if try > readTries || base.Version == 0 {
			return f.readAny(ctx, h.f, off, buf[:got], missing)
		}
		var err error
		for _, s := range missing {
			if err = h.ahead.read(ctx, s.from, buf[s.from-off:s.to-off], base); err != nil {
				break
			}
		}
		if !object.IsKind(err, object.KindPrecondition) {
			return got, err
		}
		if err := f.catchUp(ctx, h.f, base.Version); err != nil {
			return 0, err
		}
	}
}

// readAny fills the missing spans of buf, whose first byte is offset off, from
// one answer of the cluster, which is of one version, whatever that is. It
// returns how much of buf there is in the file then.
func (f *filesystem) readAny(ctx context.Context, fl *file, off int64, buf []byte, missing []span) (int, error) {
	reach, err := f.readSpans(ctx, fl.ino, off, buf, missing)
	if err != nil {
		return 0, err
	}
	if last := missing[len(missing)-1]; last.to == off+int64(len(buf)) { // no change of our own is behind it
		return int(max(reach, last.from) - off), nil
	}
	return len(buf), nil
}

// readSpans fills spans of buf by one request, and returns the offset at which its
// answer ended: behind that they are zero.
func (f *filesystem) readSpans(ctx context.Context, ino object.InodeID, off int64, buf []byte, spans []span) (reach int64, err error) {
	from := spans[0].from
	whole := make([]byte, spans[len(spans)-1].to-from)
	n, err := f.b.ReadRange(ctx, ino, from, whole, 0)
	for _, s := range spans {
		copy(buf[s.from-off:s.to-off], whole[s.from-from:])
	}
	return from + int64(n), err
}

// unread is what a read needs of the cluster: drafted of the draft, missing of the
// version that base is of.
type unread struct {
	draft            *draft
	base             *object.Inode
	drafted, missing []span
}

// fill puts what the layers know of [off, off+len(buf)) into buf. It returns
// how many bytes there are before the end of the file, and which of them it lacks.
func (fl *file) fill(off int64, buf []byte) (n int, rest unread) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	n = int(min(int64(len(buf)), max(0, fl.look().Size-off)))
	if n == 0 {
		return 0, rest
	}
	missing := fl.dirty.fill(off, buf[:n], []span{{off, off + int64(n)}})
	if fl.flushing != nil {
		missing = fl.flushing.fill(off, buf[:n], missing)
	}
	if fl.draft != nil {
		rest.drafted, missing = fl.draft.split(off, buf[:n], missing)
	}
	rest.draft, rest.base, rest.missing = fl.draft, fl.base, clip(missing, fl.base.Size, off, buf)
	return n, rest
}

// clip zeroes what lies behind size, and leaves it out.
func clip(spans []span, size, off int64, buf []byte) []span {
	var in []span
	for _, s := range spans {
		to := max(s.from, min(s.to, size))
		clear(buf[to-off : s.to-off])
		if s.from < to {
			in = append(in, span{s.from, to})
		}
	}
	return in
}

// catchUp learns the file's record after its content was found not to be of
// version any more, and has the kernel drop pages when that was not our doing.
func (f *filesystem) catchUp(ctx context.Context, fl *file, version uint64) error {
	fl.mu.Lock()
	moved := fl.base.Version != version
	fl.mu.Unlock()
	if moved {
		return nil // our own flush
	}
	n, err := f.b.GetAttr(ctx, fl.ino)
	if err != nil {
		return err
	}
	fl.mu.Lock()
	fl.learn(n)
	fl.mu.Unlock()
	f.nodes.cacheMoved(fl.ino, 0, 0)
	f.notes.pages(fl.ino)
	return nil
}

// Write takes bytes into the dirty layer. When memory is short it waits until
// flushes have freed some.
func (f *filesystem) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil || !h.write {
		return 0, fuse.Status(syscall.EBADF)
	}
	if err := f.intact(h); err != nil {
		return 0, status(err)
	}
	if in.Offset+uint64(len(data)) > object.MaxFileSize {
		return 0, fuse.Status(syscall.EFBIG)
	}
	// Pages of a mapping know where they belong, whatever flags their file has.
	// The flags of now: fcntl(F_SETFL) changes O_APPEND after the open. A write of
	// the page cache is at the place that the kernel chose.
	mapped := in.WriteFlags&fuse.WRITE_CACHE != 0
	tail := in.Flags&syscall.O_APPEND != 0 && !mapped
	off := int64(in.Offset)
	h.f.mu.Lock()
	held := h.f.dirty.cost(off, len(data), tail)
	h.f.mu.Unlock()
	if f.queued.Load() > 0 || !f.wmem.try(held) {
		if err := f.makeRoom(caller{cancel, in.Pid}, held); err != nil {
			return 0, status(err)
		}
	}
	taken, err := f.fits(caller{cancel, in.Pid}, h.f, off, int64(len(data)), tail)
	defer taken()
	if err != nil {
		f.wmem.put(held)
		return 0, status(err)
	}
	if err := f.admitWrite(caller{cancel, in.Pid}, h.f, off+int64(len(data)), tail); err != nil {
		f.wmem.put(held)
		return 0, statusOfInode(err)
	}
	if h.locks.lost.Load() { // meanwhile: what was dropped then does not begin anew
		h.f.mu.Unlock()
		f.wmem.put(held)
		return 0, status(errLocksLost)
	}
	if tail {
		off = h.f.look().Size
		if off+int64(len(data)) > object.MaxFileSize {
			h.f.mu.Unlock()
			f.wmem.put(held)
			return 0, fuse.Status(syscall.EFBIG)
		}
	}
	if in.WriteFlags&fuse.WRITE_KILL_SUIDGID != 0 && f.killPriv(h.f, in.Caller) {
		defer f.notes.privGone(h.f)
	}
	h.f.mapped, h.f.reported = h.f.mapped || mapped, false
	afterClose := mapped && h.f.unclosed == 0
	grown, late := f.putWrite(h.f, in, off, data, tail)
	h.f.mu.Unlock()
	taken()
	f.wmem.put(held - grown)
	if late != nil {
		ctx, done := f.begin(caller{cancel, in.Pid})
		defer done()
		if err := f.notes.mend(ctx, h.f, late, data, in.WriteFlags&fuse.WRITE_LOCKOWNER != 0); err != nil {
			f.notes.pages(h.f.ino)
			if !errors.Is(err, errInterrupted) { // the bytes are in the file: after EINTR they would be written again
				return 0, fuse.EIO
			}
		}
	}
	f.nodes.reaches(h.f.ino, int64(in.Offset)+int64(len(data)))
	f.metrics.written.Add(float64(len(data)))
	if off != int64(in.Offset) {
		// The kernel took the end of the file to be elsewhere. The next open starts
		// afresh even if the queue of notes is full.
		f.nodes.cacheMoved(h.f.ino, 0, 0)
		f.notes.pages(h.f.ino)
	}
	if afterClose {
		return uint32(len(data)), f.flushAfterClose(h.f)
	}
	if h.direct && in.Flags&syscall.O_DSYNC != 0 { // O_SYNC has that bit, too
		return uint32(len(data)), f.flushFor(caller{cancel, in.Pid}, h.f, &h.told)
	}
	return uint32(len(data)), fuse.OK
}

// putWrite puts what a WRITE brings at off. It returns how much more memory the layer takes, and what the kernel's pages
// may lack of it. The lock is held.
func (f *filesystem) putWrite(fl *file, in *fuse.WriteIn, off int64, data []byte, tail bool) (grown int64, late *arrival) {
	at := span{int64(in.Offset), int64(in.Offset) + int64(len(data))}
	if in.WriteFlags&fuse.WRITE_CACHE != 0 {
		for _, s := range fl.pages.beside(at) {
			grown += f.put(fl, s.from, data[s.from-off:s.to-off], false)
		}
		return grown, nil
	}
	size := fl.look().Size
	if tail {
		size = at.from // as the kernel has it
	}
	grown += f.put(fl, off, data, tail)
	if late = fl.pages.arrive(at, size); late != nil && !late.behind.empty() && in.WriteFlags&fuse.WRITE_LOCKOWNER != 0 {
		fl.outgrown.Store(fl.look().Size) // a stat may tell the size before this answer does
	}
	return grown, late
}

// admitWrite is admit, without the price of a context where there is nothing to
// wait for, as nearly always.
func (f *filesystem) admitWrite(by caller, fl *file, to int64, tail bool) error {
	fl.mu.Lock()
	if fl.mayChange(to, tail) {
		return nil
	}
	fl.mu.Unlock()
	ctx, stop := f.waiting(by)
	defer stop()
	return f.admit(ctx, fl, to, tail)
}

// put writes into the dirty layer, starts a flush when enough has come
// together, and returns how much more memory the layer takes. The lock is held.
func (f *filesystem) put(fl *file, off int64, data []byte, tail bool) int64 {
	now := time.Now()
	if fl.dirty.empty() {
		fl.dirtyAt = now
	}
	fl.dirty.pieces = &f.pieces
	before := fl.dirty.memory
	fl.dirty.write(off, data, tail, now.UnixNano())
	grown := fl.dirty.memory - before
	if (fl.dirty.bytes >= streamAt || len(fl.dirty.extents) >= maxDrafted) && fl.inFlight == nil && fl.wanted.Load() == 0 {
		f.spill(fl, false)
	}
	return grown
}

// makeRoom sends all dirty bytes and waits for n bytes of memory, beyond OpTimeout only while the cluster takes some, and
// refuses none. Writers get theirs in turn: else small writes would keep a large one waiting for ever.
func (f *filesystem) makeRoom(by caller, n int64) error {
	ctx, done := f.waiting(by)
	defer done()
	since, failures := time.Now(), f.failures.Load()
	f.queued.Add(1)
	defer f.queued.Add(-1)
	select {
	case f.turn <- struct{}{}: // who is ahead has waited longer, and so gives up sooner
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for !f.wmem.try(n) {
		waited := f.stalled(since)
		if f.failures.Load() != failures {
			waited = time.Since(since)
		}
		if waited >= f.o.OpTimeout {
			return context.DeadlineExceeded
		}
		for _, fl := range f.nodes.files() {
			fl.mu.Lock()
			if fl.inFlight == nil && (fl.dirty.bytes > 0 || fl.unsure != nil) {
				f.spill(fl, true)
			}
			fl.mu.Unlock()
		}
		while, stop := context.WithTimeout(ctx, roomAgain) // a job may fail, or be in the way and free little
		err := f.wmem.wait(while, n)
		if stop(); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Fallocate punches holes, zeroes ranges (which are holes then) and makes files
// longer. It reserves no space: chunks are never written in place, so that every
// write needs room of its own anyhow. But it refuses what cannot fit.
func (f *filesystem) Fallocate(cancel <-chan struct{}, in *fuse.FallocateIn) (st fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil || !h.write {
		return fuse.Status(syscall.EBADF)
	}
	if err := f.intact(h); err != nil {
		return status(err)
	}
	const keep = unix.FALLOC_FL_KEEP_SIZE
	off, length := int64(in.Offset), int64(in.Length)
	if off+length > object.MaxFileSize || off+length < 0 {
		return fuse.Status(syscall.EFBIG)
	}
	switch in.Mode {
	case unix.FALLOC_FL_PUNCH_HOLE | keep, unix.FALLOC_FL_ZERO_RANGE, unix.FALLOC_FL_ZERO_RANGE | keep:
	case 0, keep:
		if err := f.mightFit(caller{cancel, in.Pid}, h.f, length); err != nil {
			return status(err)
		}
		off, length = off+length, 0 // nothing changes but the size
	default:
		return fuse.ENOTSUP
	}
	defer func() {
		if st == fuse.OK && in.Mode&keep == 0 {
			f.nodes.reaches(h.f.ino, off+length)
		}
	}()
	f.dropPriv(h.f, in.Caller)
	if f.allocateHere(h.f, off, length, in.Mode&keep == 0) {
		return fuse.OK
	}
	if err := f.flushInode(caller{cancel, in.Pid}, h.f.ino); err != nil {
		return statusOfInode(err)
	}
	if in.Mode == keep {
		return fuse.OK
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	n, err := f.b.Punch(ctx, h.f.ino, off, length, in.Mode&keep == 0)
	if err != nil {
		return statusOfInode(err)
	}
	f.settled(h.f, n)
	f.dropPriv(h.f, in.Caller) // that others have set meanwhile
	return fuse.OK
}

// allocateHere is Punch of what has no bytes, in a file whose size the next flush
// sets anyhow: who writes one anew reserves room first, or skips its holes so.
func (f *filesystem) allocateHere(fl *file, off, length int64, grow bool) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	size := fl.look().Size
	if _, cut := fl.unpublished(); cut > size || length > 0 && off < size {
		return false
	}
	if grow && off+length > size {
		f.changeLocked(fl, func(l *layer, now int64) { l.truncate(off+length, now) })
	}
	return true
}

// CopyFileRange shares the chunks of one file with another; no data moves.
func (f *filesystem) CopyFileRange(cancel <-chan struct{}, in *fuse.CopyFileRangeIn) (count uint32, st fuse.Status) {
	src, dst := f.handles.file(in.FhIn), f.handles.file(in.FhOut)
	if src == nil || dst == nil || !dst.write {
		return 0, fuse.Status(syscall.EBADF)
	}
	if err := errors.Join(f.intact(src), f.intact(dst)); err != nil {
		return 0, status(errLocksLost)
	}
	ctx, stop := f.waiting(caller{cancel, in.Pid})
	defer stop()
	defer func() {
		if st == fuse.OK && count > 0 {
			f.notes.beforeCopy(dst.f, int64(in.OffOut)+int64(count))
		}
	}()
	f.dropPriv(dst.f, in.Caller)
	if err := f.flush(ctx, src.f); err != nil {
		return 0, statusOfInode(err)
	}
	src.f.mu.Lock()
	length := min(int64(min(in.Len, copyLimit)), src.f.look().Size-int64(in.OffIn))
	src.f.mu.Unlock()
	if length <= 0 {
		return 0, fuse.OK
	}
	if length = min(length, object.MaxFileSize-int64(in.OffOut)); length <= 0 {
		return 0, fuse.Status(syscall.EFBIG)
	}
	if in.NodeId < firstPast && !src.noAtime {
		f.atimes.read(src.f.now())
	}
	c := &share{src: src.f.ino, srcOff: int64(in.OffIn), off: int64(in.OffOut), length: length}
	if copied, err := f.copyBehindCut(ctx, dst.f, c); copied > 0 || err != nil {
		return uint32(copied), statusOfInode(err)
	}
	if err := f.flush(ctx, dst.f); err != nil {
		return 0, statusOfInode(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	n, copied, err := f.b.CopyRange(ctx, src.f.ino, int64(in.OffIn), dst.f.ino, int64(in.OffOut), length)
	if err != nil {
		return 0, statusOfInode(err)
	}
	f.settled(dst.f, n)
	f.dropPriv(dst.f, in.Caller) // that others have set meanwhile
	return uint32(copied), fuse.OK
}

// settled takes in the record after a change that the cluster made for us. The
// kernel's pages may be older than it, so the next open starts afresh.
func (f *filesystem) settled(fl *file, n *object.Inode) {
	f.notes.own(n)
	f.nodes.cacheMoved(n.ID, 0, 0)
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.learn(n)
}

// Lseek is SEEK_DATA and SEEK_HOLE, which are the cluster's to answer: what is not
// flushed is flushed first.
func (f *filesystem) Lseek(cancel <-chan struct{}, in *fuse.LseekIn, out *fuse.LseekOut) fuse.Status {
	h := f.handles.file(in.Fh)
	switch {
	case h == nil:
		return fuse.Status(syscall.EBADF)
	case in.Whence != unix.SEEK_DATA && in.Whence != unix.SEEK_HOLE:
		return fuse.EINVAL
	case in.Offset > object.MaxFileSize:
		return fuse.Status(syscall.ENXIO)
	}
	if err := f.flushInode(caller{cancel, in.Pid}, h.f.ino); err != nil {
		return statusOfInode(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	at, err := f.b.Seek(ctx, h.f.ino, int64(in.Offset), diskBlock, in.Whence == unix.SEEK_HOLE)
	if object.IsKind(err, object.KindRange) {
		return fuse.Status(syscall.ENXIO)
	}
	out.Offset = uint64(at)
	return statusOfInode(err)
}
