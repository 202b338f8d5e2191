package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/blocks"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readTries is how often a read restarts because the version changed, before it accepts whatever
// version one request returns.
const readTries = 4

// ReaderOptions configure a Reader.
type ReaderOptions struct {
	Pipeline *pipeline.Pipeline
	Ops      *op.Runner
	Events   *events.Follower
	Inodes   *inodes.Table
	Cache    *metacache.Cache
	Budget   *readahead.Budget
	Disk     *diskcache.Cache // nil if there is none
}

// Reader serves reads from buffered changes, prefetched data, the disk cache and the cluster. It is
// safe for concurrent use.
type Reader struct {
	ReaderOptions
	writer *Writer
	blocks *blocks.Map
}

// NewReader returns a Reader of w's files.
func NewReader(w *Writer, o ReaderOptions) *Reader {
	return &Reader{o, w, blocks.New(blocks.Options{Fetch: o.Pipeline.Fingerprints, Ops: o.Ops, Disk: o.Disk})}
}

// Open returns a new handle of a file, whose whole content may have arrived with n.
func (r *Reader) Open(n *object.Inode, whole []byte, write bool) *Handle {
	h := r.writer.Files.open(n, write, func(fl *File) *readahead.Reader { return readahead.NewReader(r.Budget, fileSource{r, fl}) })
	if lost := r.Pipeline.Losses.Count(); lost > 0 {
		h.CallsSeen.Store(lost)
		h.Save()
	}
	if write && n.Queued && n.Size > 0 {
		h.File.noteQueuedAppend(r.Pipeline.AppendOffset(n.ID))
	}
	h.prefetch.Seed(whole, n.Version, r.Cache.TTL())
	return h
}

// DropIdle drops the handle's prefetched data if nobody has read it for a while.
func (h *Handle) DropIdle() { h.prefetch.DropIdle() }

// Read says what Reader.Read reads.
type Read struct {
	Off int64
	// Direct says that the frontend has not checked the file's size.
	Direct bool
	// Cached says that the frontend caches the result.
	Cached bool
	// Provisional allows unsent appends in the result. Their offset is not final, since another client
	// may append first, so only their writer should get them.
	Provisional bool
	Loan        *readahead.Loan // as for readahead.Reader.Read
}

// Read serves unflushed changes first, then prefetched data, then the cluster. Beneath the changes,
// one call sees one version. It first sends the appends in its range, and fails if they do.
func (r *Reader) Read(ctx context.Context, h *Handle, in Read, buf []byte) (int, error) {
	end := in.Off + int64(len(buf))
	if !in.Provisional && !in.Cached && h.File.hasAppendsBefore(end) { // unlike readBuffered, this lets appenders go on
		if err := r.writer.Flush(ctx, h.File); err != nil && h.File.hasAppendsBefore(in.Off+1) {
			return 0, err
		}
	}
	if err := r.catchUp(ctx, h.File); err != nil {
		return 0, err
	}
	if in.Direct {
		if n := h.File.View(); end > n.Size && !r.IsCurrent(ctx, h.File, n) {
			if err := r.refresh(ctx, h.File, n.Version); err != nil {
				return 0, err
			}
		}
	}
	return r.read(ctx, h, in, buf)
}

// readDraft fills spans of buf, which starts at file offset off, from a draft. over reports that
// the draft was published meanwhile.
func (r *Reader) readDraft(ctx context.Context, fl *File, d *dirty.Draft, off int64, buf []byte, spans []dirty.Span) (over bool, err error) {
	reach, err := r.readSpans(r.writer.draftContext(ctx, fl), d.ID, off, buf, spans)
	if err == nil && reach < spans[len(spans)-1].To { // a draft never shrinks
		err = object.Errorf(object.KindIncomplete, "the draft of inode %s ends early, at offset %d; retry, and check the cluster if this persists", fl.ID, reach)
	}
	ended := func() bool {
		now := fl.currentDraft()
		return now == nil || now.ID != d.ID
	}
	if cluster.IsGone(err) && !ended() { // the response to its publication is in flight or was lost
		fl.mu.Lock()
		job := fl.inFlight
		if job == nil && fl.unresolved != nil {
			job = r.writer.launchAll(fl)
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

// catchUp fetches a file's inode if its pages were dropped, so that they are not filled again from
// prefetched data of the old version. Unlike refresh it sends no invalidation, which would make the
// kernel ignore the size that a short read implies.
func (r *Reader) catchUp(ctx context.Context, fl *File) error {
	drops := fl.drops.Load()
	if drops == fl.checked.Load() {
		return nil
	}
	n, err := r.Pipeline.GetAttr(ctx, fl.ID)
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
func (fl *File) hasAppendsBefore(to int64) bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return !fl.mayChange(to, false)
}

// appendsOverlap reports whether a read up to the offset reaches unsent appends that would hide
// part of another client's appends. The caller holds fl.mu.
func (fl *File) appendsOverlap(to int64) bool {
	size := fl.base.Size
	if fl.draft != nil {
		size = fl.draft.Shape.Size(size)
	}
	for _, l := range []*dirty.Layer{fl.flushing, fl.dirty} {
		if l == nil {
			continue
		}
		if l.AppendOffset() < min(to, size, l.CutAt()) {
			return true
		}
		size = l.Size(size)
	}
	return false
}

// readBuffered is File.fill without unsent appends, unless the read allows them. It ends before them, or
// sends them if that would hide stored bytes or show a cache a false end of the file.
func (r *Reader) readBuffered(ctx context.Context, fl *File, in Read, buf []byte) (int, remoteRead, error) {
	end := in.Off + int64(len(buf))
	if fl.mu.Lock(); fl.appendsOverlap(end) || in.Cached && !fl.mayChange(end, false) {
		fl.mu.Unlock()
		if err := r.writer.admit(ctx, fl, end, false); err != nil {
			return 0, remoteRead{}, err
		}
	}
	defer fl.mu.Unlock()
	if !in.Provisional {
		buf = buf[:max(0, min(end, fl.appendOffset())-in.Off)]
	}
	n, rest := fl.fill(in.Off, buf)
	return n, rest, nil
}

func (r *Reader) read(ctx context.Context, h *Handle, in Read, buf []byte) (int, error) {
	off, loan := in.Off, in.Loan
	for try := 1; ; try++ {
		got, rest, err := r.readBuffered(ctx, h.File, in, buf)
		if err != nil {
			return 0, err
		}
		if len(rest.drafted) > 0 {
			if over, err := r.readDraft(ctx, h.File, rest.draft, off, buf, rest.drafted); over {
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
			return r.readAnyVersion(ctx, h.File, off, buf[:got], missing)
		}
		if missing[0] != (dirty.Span{From: off, To: off + int64(got)}) {
			loan = nil // buf has some of the bytes
		}
		for _, s := range missing {
			if err = h.prefetch.Read(ctx, s.From, buf[s.From-off:s.To-off], base, loan); err != nil {
				break
			}
			if s.To == base.Size {
				r.Inodes.NoteEOF(h.File.ID, base.Version)
			}
		}
		if !object.IsKind(err, object.KindPrecondition) {
			return got, err
		}
		if err := r.refresh(ctx, h.File, base.Version); err != nil {
			return 0, err
		}
	}
}

// readAnyVersion fills the missing spans of buf, which starts at file offset off, from one response
// and thus one version. It returns how much of buf lies within the file.
func (r *Reader) readAnyVersion(ctx context.Context, fl *File, off int64, buf []byte, missing []dirty.Span) (int, error) {
	reach, err := r.readSpans(ctx, fl.ID, off, buf, missing)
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
func (r *Reader) readSpans(ctx context.Context, ino object.InodeID, off int64, buf []byte, spans []dirty.Span) (reach int64, err error) {
	from := spans[0].From
	whole := make([]byte, spans[len(spans)-1].To-from)
	n, err := r.Pipeline.ReadRange(ctx, ino, from, whole, 0)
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
// within the file, and which of them must be fetched. The caller holds fl.mu.
func (fl *File) fill(off int64, buf []byte) (n int, rest remoteRead) {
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
func (r *Reader) refresh(ctx context.Context, fl *File, version uint64) error {
	fl.mu.Lock()
	moved := fl.base.Version != version
	fl.mu.Unlock()
	if moved {
		return nil // this client's own flush
	}
	n, err := r.Pipeline.GetAttr(ctx, fl.ID)
	if err != nil {
		return err
	}
	fl.Update(n)
	r.Events.DistrustPages(fl.ID)
	return nil
}

// Fetch reads a range within the version, from the disk cache as far as possible and then from the
// cluster. fresh is the suffix of dst that came from the cluster. A short response is an error,
// never padded with zeros.
func (s fileSource) Fetch(ctx context.Context, off int64, dst []byte, of *object.Inode) (fresh []byte, err error) {
	for {
		cached := s.r.readDisk(ctx, s.fl, of, off, dst)
		if off, dst = off+int64(cached), dst[cached:]; len(dst) == 0 {
			return nil, nil
		}
		fresh = dst[:s.r.blocks.RunLength(of, off, int64(len(dst)))] // the blocks after a changed one may be cached
		n, err := s.r.Pipeline.ReadRange(ctx, s.fl.ID, off, fresh, of.Version)
		if err == nil && n < len(fresh) {
			err = object.Errorf(object.KindIncomplete, "received %d of %d bytes at offset %d of inode %s, version %d; retry, and check the cluster if this persists",
				n, len(fresh), off, s.fl.ID, of.Version)
		}
		if err != nil || n == len(dst) {
			return fresh, err
		}
		off, dst = off+int64(n), dst[n:]
		s.Store(of, off, fresh)
	}
}

// fileSource is the readahead.Source of one open file.
type fileSource struct {
	r  *Reader
	fl *File
}

func (s fileSource) BeginPrefetch() (context.Context, func()) { return s.r.Ops.Background() }

func (s fileSource) Store(of *object.Inode, end int64, fresh []byte) {
	if s.r.Disk != nil && len(fresh) > 0 && of.Version < inodes.Provisional {
		s.r.blocks.Write(of, end-int64(len(fresh)), fresh)
	}
}

func (s fileSource) IsCurrent(ctx context.Context, of *object.Inode) bool {
	return s.r.IsCurrent(ctx, s.fl, of)
}

func (s fileSource) Fingerprints(ctx context.Context, of *object.Inode, off, end int64) []fingerprint.Sum {
	return s.r.blocks.Fingerprints(ctx, of, off, end)
}
