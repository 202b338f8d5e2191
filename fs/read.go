package fs

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/diskcache"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileReader serves reads from buffered changes, prefetched data, the disk cache and the cluster.
type fileReader struct {
	*core
	budget *readahead.Budget
	disk   *diskcache.Cache // nil if disabled
}

// readDraft fills spans of buf, which starts at file offset off, from a draft. over reports that
// the draft was published meanwhile.
func (rd *fileReader) readDraft(ctx context.Context, fl *file, d *dirty.Draft, off int64, buf []byte, spans []dirty.Span) (over bool, err error) {
	reach, err := rd.readSpans(rd.writeback.draftContext(ctx, fl), d.ID, off, buf, spans)
	if err == nil && reach < spans[len(spans)-1].To { // a draft never shrinks
		err = object.Errorf(object.KindIncomplete, "the draft of inode %s ends early, at offset %d; retry, and check the cluster if this persists", fl.ino, reach)
	}
	ended := func() bool {
		now := fl.currentDraft()
		return now == nil || now.ID != d.ID
	}
	if isGone(err) && !ended() { // the response to its publication is in flight or was lost
		fl.mu.Lock()
		job := fl.inFlight
		if job == nil && fl.unresolved != nil {
			job = rd.writeback.launchAll(fl)
		}
		fl.mu.Unlock()
		if job != nil {
			select {
			case <-job.done:
			case <-ctx.Done():
			}
		}
	}
	return err != nil && ended(), err
}

// Read serves unflushed changes first, then prefetched data, then the cluster. Beneath the changes,
// one reply comes from one version.
func (f *filesystem) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	h := f.handles.file(in.Fh)
	if h == nil {
		if s, ok := f.handles.get(in.Fh).(statsFile); ok {
			return s.read(in)
		}
		return nil, fuse.Status(syscall.EBADF)
	}
	var r *pageRead
	if in.ReadFlags&fuse.READ_LOCKOWNER == 0 { // only direct reads carry a lock owner
		r = h.file.pages.beginRead(dirty.Span{From: int64(in.Offset), To: int64(in.Offset) + int64(in.Size)}, in.Pid)
	}
	data, st := f.reader.readHandle(cancel, h, in, buf)
	if r != nil && r.setData(data) {
		return r, fuse.OK
	}
	if st != fuse.OK {
		return nil, st
	}
	return fuse.ReadResultData(data), fuse.OK
}

func (rd *fileReader) readHandle(cancel <-chan struct{}, h *handle, in *fuse.ReadIn, buf []byte) ([]byte, fuse.Status) {
	ctx, done := rd.begin(caller{cancel, in.Pid})
	defer done()
	if h.direct && !h.write && h.file.hasAppendsBefore(int64(in.Offset)+int64(in.Size)) {
		// In place of the GETATTR that direct I/O skips; errors belong to the writer.
		_ = rd.writeback.flush(ctx, h.file)
	}
	if err := rd.catchUp(ctx, h.file); err != nil {
		return nil, statusOfInode(err)
	}
	if h.direct {
		if n := h.file.lockedView(); int64(in.Offset)+int64(in.Size) > n.Size && !rd.isCurrent(ctx, h.file, n) {
			if err := rd.refresh(ctx, h.file, n.Version); err != nil {
				return nil, statusOfInode(err)
			}
		}
	}
	n, err := rd.read(ctx, h, int64(in.Offset), buf[:min(len(buf), int(in.Size))])
	if err == nil {
		// Checked afterwards, to prove that the lock was valid during the read.
		err = rd.locks.checkHandle(h)
	}
	if err != nil {
		return nil, statusOfInode(err)
	}
	if n < int(in.Size) {
		rd.nodes.NoteShortRead(h.file.ino, int64(in.Offset)+int64(n))
	}
	rd.metrics.read.Add(float64(n))
	// Noncurrent versions are immutable.
	if in.NodeId < firstVersionNode && in.Flags&syscall.O_NOATIME == 0 {
		rd.atimes.noteRead(h.file.lockedView())
	}
	return buf[:n], fuse.OK
}

// catchUp fetches a file's inode if its pages were dropped, so that they are not filled again from
// prefetched data of the old version. Unlike refresh it sends no invalidation, which would make the
// kernel ignore the size that a short read implies.
func (rd *fileReader) catchUp(ctx context.Context, fl *file) error {
	drops := fl.drops.Load()
	if !rd.inval.tracksPages || drops == fl.checked.Load() {
		return nil
	}
	n, err := rd.backend.GetAttr(ctx, fl.ino)
	if err != nil {
		return err
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.update(n)
	fl.checked.Store(max(drops, fl.checked.Load()))
	return nil
}

// hasAppendsBefore reports whether unsent appends start before the offset.
func (fl *file) hasAppendsBefore(to int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return !fl.mayChange(to, false)
}

// appendsOverlap reports whether a read up to the offset reaches unsent appends that would hide
// part of another client's appends.
func (fl *file) appendsOverlap(to int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	size := fl.base.Size
	if fl.draft != nil {
		size = fl.draft.Shape.Size(size)
	}
	for _, l := range []*dirty.Layer{fl.flushing, fl.dirty} {
		if l == nil {
			continue
		}
		if l.AppendOffset() < to && l.End < min(size, l.CutAt()) {
			return true
		}
		size = l.Size(size)
	}
	return false
}

func (rd *fileReader) read(ctx context.Context, h *handle, off int64, buf []byte) (int, error) {
	for try := 1; ; try++ {
		if h.file.appendsOverlap(off + int64(len(buf))) {
			if err := rd.writeback.flush(ctx, h.file); err != nil {
				return 0, err
			}
		}
		got, rest := h.file.fill(off, buf)
		if len(rest.drafted) > 0 {
			if over, err := rd.readDraft(ctx, h.file, rest.draft, off, buf, rest.drafted); over {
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
			return rd.readAnyVersion(ctx, h.file, off, buf[:got], missing)
		}
		var err error
		for _, s := range missing {
			if err = h.prefetch.Read(ctx, s.From, buf[s.From-off:s.To-off], base); err != nil {
				break
			}
			if s.To == base.Size {
				rd.nodes.NoteEOF(h.file.ino, base.Version)
			}
		}
		if !object.IsKind(err, object.KindPrecondition) {
			return got, err
		}
		if err := rd.refresh(ctx, h.file, base.Version); err != nil {
			return 0, err
		}
	}
}

// readAnyVersion fills the missing spans of buf, which starts at file offset off, from one response
// and thus one version. It returns how much of buf lies within the file.
func (rd *fileReader) readAnyVersion(ctx context.Context, fl *file, off int64, buf []byte, missing []dirty.Span) (int, error) {
	reach, err := rd.readSpans(ctx, fl.ino, off, buf, missing)
	if err != nil {
		return 0, err
	}
	// No local change lies beyond it.
	if last := missing[len(missing)-1]; last.To == off+int64(len(buf)) {
		return int(max(reach, last.From) - off), nil
	}
	return len(buf), nil
}

// readSpans fills spans of buf with one request, and returns the offset at which the response
// ended. The spans are zeroed beyond that.
func (rd *fileReader) readSpans(ctx context.Context, ino object.InodeID, off int64, buf []byte, spans []dirty.Span) (reach int64, err error) {
	from := spans[0].From
	whole := make([]byte, spans[len(spans)-1].To-from)
	n, err := rd.backend.ReadRange(ctx, ino, from, whole, 0)
	for _, s := range spans {
		copy(buf[s.From-off:s.To-off], whole[s.From-from:])
	}
	return from + int64(n), err
}

// remoteRead is what a read needs from the cluster: drafted from the draft, and missing from base's
// version.
type remoteRead struct {
	draft            *dirty.Draft
	base             *object.Inode
	drafted, missing []dirty.Span
}

// fill copies the buffered bytes of [off, off+len(buf)) into buf. It returns how many bytes lie
// within the file, and which of them must be fetched.
func (fl *file) fill(off int64, buf []byte) (n int, rest remoteRead) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	n = int(min(int64(len(buf)), max(0, fl.view().Size-off)))
	if n == 0 {
		return 0, rest
	}
	missing := fl.dirty.Fill(off, buf[:n], []dirty.Span{{From: off, To: off + int64(n)}})
	if fl.flushing != nil {
		missing = fl.flushing.Fill(off, buf[:n], missing)
	}
	if fl.draft != nil {
		rest.drafted, missing = fl.draft.Split(off, buf[:n], missing)
	}
	rest.draft, rest.base, rest.missing = fl.draft, fl.base, dirty.Clip(missing, fl.base.Size, off, buf)
	return n, rest
}

// refresh updates the inode after the cluster refused version, and drops the page cache if another
// client made the change.
func (rd *fileReader) refresh(ctx context.Context, fl *file, version uint64) error {
	fl.mu.Lock()
	moved := fl.base.Version != version
	fl.mu.Unlock()
	if moved {
		return nil // this mount's own flush
	}
	n, err := rd.backend.GetAttr(ctx, fl.ino)
	if err != nil {
		return err
	}
	fl.mu.Lock()
	fl.update(n)
	fl.mu.Unlock()
	rd.inval.distrustPages(fl.ino)
	return nil
}

// Lseek implements SEEK_DATA and SEEK_HOLE. Only the cluster knows the holes, so it flushes first.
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
	if err := f.writeback.flushInode(caller{cancel, in.Pid}, h.file.ino); err != nil {
		return statusOfInode(err)
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	at, err := f.backend.Seek(ctx, h.file.ino, int64(in.Offset), diskBlock, in.Whence == unix.SEEK_HOLE)
	if object.IsKind(err, object.KindRange) {
		return fuse.Status(syscall.ENXIO)
	}
	out.Offset = uint64(at)
	return statusOfInode(err)
}

// Fetch reads a range within the version, from the disk cache as far as possible and then from the
// cluster. fresh is the suffix of dst that came from the cluster. A short response is an error,
// never padded with zeros.
func (s fileSource) Fetch(ctx context.Context, off int64, dst []byte, of *object.Inode) (fresh []byte, err error) {
	cached := s.reader.readDisk(ctx, s.fl, of, off, dst)
	off, fresh = off+int64(cached), dst[cached:]
	if len(fresh) == 0 {
		return nil, nil
	}
	n, err := s.backend.ReadRange(ctx, s.fl.ino, off, fresh, of.Version)
	if err == nil && n < len(fresh) {
		err = object.Errorf(object.KindIncomplete, "received %d of %d bytes at offset %d of inode %s, version %d; retry, and check the cluster if this persists",
			n, len(fresh), off, s.fl.ino, of.Version)
	}
	return fresh, err
}

// fileSource is the readahead.Source of one open file.
type fileSource struct {
	*core
	fl *file
}

func (s fileSource) BeginPrefetch() (context.Context, func()) { return s.begin(caller{}) }

func (s fileSource) Store(of *object.Inode, end int64, fresh []byte) {
	s.reader.writeDisk(of, end, fresh)
}

func (s fileSource) IsCurrent(ctx context.Context, of *object.Inode) bool {
	return s.reader.isCurrent(ctx, s.fl, of)
}
