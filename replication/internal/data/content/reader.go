package content

import (
	"context"
	"io"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	pageExtents       = 256 // extents per request
	prefetchedExtents = 16  // extents fetched with the inode: 64 MiB at the default chunk size
)

// Reader reads one pinned version of a file, unaffected by later writes. It is safe for concurrent
// use and must be closed.
type Reader struct {
	store       *Store
	part        *txn.Partition
	inode       *object.Inode
	Inline      []byte
	hasPin      bool // false if Inline is the whole content
	pin         pins.Pin
	once        sync.Once
	snapshot    *namespace.SnapshotRef // nil for a live file
	key         *sse.Key               // the SSE-C key; see Unlock
	undecrypted bool                   // see Ciphertext
	prefetched  struct {               // the extents of [from, to), fetched with the inode
		from, to int64
		list     []object.Extent
	}
}

// Inode returns the inode of the pinned version. The caller must not modify it.
func (r *Reader) Inode() *object.Inode { return r.inode }

// Close releases the pin.
func (r *Reader) Close() {
	if !r.hasPin {
		return
	}
	r.once.Do(func() {
		r.pin.Release()
		r.part.WakeGC()
	})
}

// OpenInode pins the current version of a file for reading. A symlink reads as its target; other
// non-regular types have no content.
func (store *Store) OpenInode(ctx context.Context, ino object.InodeID) (*Reader, error) {
	return store.OpenInodeAt(ctx, ino, 0, 0)
}

// OpenInodeAt is like OpenInode, but also fetches the extents of [from, to) from the same view,
// which saves a round trip if the partition is remote.
func (store *Store) OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*Reader, error) {
	return store.OpenNoting(ctx, nil, ino, from, to)
}

// OpenForClient is OpenInodeAt after the end of another client's claim over the file.
func (store *Store) OpenForClient(ctx context.Context, ino object.InodeID, from, to int64) (*Reader, error) {
	var claims txn.Claims
	for {
		r, err := store.OpenNoting(ctx, &claims, ino, from, to)
		if err != nil {
			return nil, err
		}
		again, err := store.Coord.EndClaims(ctx, &claims)
		if !again {
			return r, nil
		}
		if r.Close(); err != nil {
			return nil, err
		}
	}
}

// OpenNoting is OpenInodeAt, and notes the claim over the file.
func (store *Store) OpenNoting(ctx context.Context, claims *txn.Claims, ino object.InodeID, from, to int64) (*Reader, error) {
	p, err := store.Coord.Partition(ino.Partition())
	if err != nil {
		return nil, err
	}
	r := &Reader{store: store, part: p, hasPin: true}
	// Pin before reading the inode, so that nothing is reclaimed in between.
	err = store.Coord.WithPinLease(ctx, p, func() error {
		r.pin, err = p.Pins.Pin(ctx, ino)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = store.Coord.InView(ctx, p.ID, func(v *namespace.View) (err error) {
		if r.inode, err = v.Inode(ino); err != nil {
			return err
		}
		if err := store.Coord.NoteClaims(ctx, claims, v); err != nil {
			return err
		}
		if r.inode.Type == object.TypeSymlink {
			r.Inline = []byte(r.inode.Target)
		}
		if r.inode.Inline {
			r.Inline, err = v.Inline(ino)
			return err
		}
		if to = min(to, r.inode.Size); from < to && !r.inode.Content.IsZero() {
			return r.prefetchExtents(v, from, to)
		}
		return nil
	})
	if err != nil {
		r.pin.Release()
		return nil, err
	}
	r.pin.Move(r.inode.Change)
	return r, nil
}

// InlineReader returns a reader for a file whose whole content is data. It needs no pin.
func (store *Store) InlineReader(inode *object.Inode, data []byte) *Reader {
	return &Reader{store: store, part: store.Coord.Partitions()[inode.ID.Partition()], inode: inode, Inline: data}
}

// inPinnedView runs fn on a linearizable view that still has the whole pinned version. It fails if
// the pin was lost meanwhile.
func (r *Reader) inPinnedView(ctx context.Context, fn func(v *namespace.View) error) error {
	err := r.store.Coord.InView(ctx, r.part.ID, func(v *namespace.View) error {
		if err := r.checkVersion(v); err != nil {
			return err // never serve a partly reclaimed version
		}
		return fn(v)
	})
	if err == nil && r.hasPin {
		err = r.pin.Err()
	}
	return err
}

// prefetchExtents caches the first extents of a range, from the view that supplied the inode.
func (r *Reader) prefetchExtents(v *namespace.View, from, to int64) error {
	if done, err := r.prefetchWindow(v, from, to); done || err != nil {
		return err
	}
	list, next, err := v.Extents(r.inode.Content, r.inode.Change, from, to, prefetchedExtents)
	if next >= 0 {
		to = next
	}
	r.prefetched.from, r.prefetched.to, r.prefetched.list = from, to, list
	return err
}

// extentsIn returns the extents that overlap [off, end). If next is not negative, the list is
// complete only up to next.
func (r *Reader) extentsIn(ctx context.Context, off, end int64, limit int) (list []object.Extent, next int64, err error) {
	if a := &r.prefetched; off >= a.from && off < a.to {
		next = -1
		if a.to < end {
			next = a.to
		}
		for _, e := range a.list {
			if e.End() > off && e.Offset < min(end, a.to) {
				list = append(list, e)
			}
		}
		if r.hasPin {
			err = r.pin.Err()
		}
		return list, next, err
	}
	err = r.inPinnedView(ctx, func(v *namespace.View) (err error) {
		list, next, err = r.extentsAt(v, off, end, min(limit, simhook.Size(simhook.ReadExtents, pageExtents)))
		return err
	})
	return list, next, err
}

// EachExtent calls fn, in order, for each extent of the pinned version that overlaps [off, end),
// clipped to that range.
func EachExtent(ctx context.Context, r *Reader, off, end int64, fn func(e object.Extent) error) error {
	return r.eachExtent(ctx, off, end, func() int { return pageExtents }, fn)
}

// eachExtent is EachExtent with pages of a length that can change.
func (r *Reader) eachExtent(ctx context.Context, off, end int64, perPage func() int, fn func(e object.Extent) error) error {
	for off < end {
		list, next, err := r.extentsIn(ctx, off, end, perPage())
		if err != nil {
			return err
		}
		stop := end
		if next >= 0 {
			stop = next
		}
		for _, e := range list {
			if err := fn(clip(e, off, stop)); err != nil {
				return err
			}
		}
		off = stop
	}
	return nil
}

// clip returns the part of e within [from, to).
func clip(e object.Extent, from, to int64) object.Extent {
	return e.Piece(max(e.Offset, from), min(e.End(), to))
}

// WriteRange writes the verified bytes [off, off+length) to w, with zeros for holes. The range is
// clipped to the file. After an error w may have too few bytes, but never wrong ones.
func (r *Reader) WriteRange(ctx context.Context, w io.Writer, off, length int64) error {
	end := min(off+length, r.inode.Size)
	if off < 0 || off >= end {
		return nil
	}
	if r.inode.Content.IsZero() {
		return r.writeInline(w, off, end)
	}
	pos := off
	pipe := newReadPipe(ctx, r, w, off, end)
	err := r.eachExtent(ctx, off, end, pipe.extentsPerPage, func(e object.Extent) error {
		if e.Offset < pos {
			return object.Errorf(object.KindCorrupt, "extents of inode %s overlap at %d: run bucketdb cluster check",
				r.inode.ID, e.Offset)
		}
		pos = e.End()
		return pipe.add(e, pos == end)
	})
	if err == nil {
		err = pipe.flush()
	}
	if err == nil {
		err = pipe.sendZeros(end - pos)
	}
	return r.explainMissing(pipe.close(err))
}

// explainMissing distinguishes a missing chunk from one that was reclaimed because the pin was lost
// or came too late, as when an inode is opened by ID after its last name was removed.
func (r *Reader) explainMissing(err error) error {
	if !object.IsKind(err, object.KindCorrupt) {
		return err
	}
	pinErr := r.inPinnedView(r.store.Background.Context(), func(*namespace.View) error { return nil })
	if object.IsKind(pinErr, object.KindStale) || object.IsKind(pinErr, object.KindUnavailable) {
		return pinErr
	}
	return err
}

func (r *Reader) writeInline(w io.Writer, off, end int64) error {
	if have := min(end, int64(len(r.Inline))); off < have {
		if _, err := w.Write(r.Inline[off:have]); err != nil {
			return err
		}
		off = have
	}
	return writeZeros(w, end-off)
}

// ExtentPage returns a bounded number of the pinned version's extents in [off, end), and the offset
// up to which they and the holes between them cover the file.
func ExtentPage(ctx context.Context, r *Reader, off, end int64) (list []object.Extent, covered int64, err error) {
	if r.Inode().Content.IsZero() {
		if have := min(end, int64(len(r.Inline))); off < have {
			list = []object.Extent{{Offset: off, Length: have - off, Data: r.Inline[off:have]}}
		}
		return list, end, nil
	}
	next := int64(-1)
	err = r.inPinnedView(ctx, func(v *namespace.View) (err error) {
		list, next, err = r.extentsAt(v, off, end, namespace.MaxExtents/2)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	if next >= 0 {
		end = next
	}
	var bytes int
	for i := range list {
		list[i] = clip(list[i], off, end)
		// Embedded data ends up in a log entry, so it is bounded too.
		if bytes += len(list[i].Data); bytes > 256<<10 {
			return list[:i], list[i].Offset, nil
		}
	}
	return list, end, nil
}

// ChunkOf returns the chunk that an extent refers to.
func ChunkOf(e *object.Extent) copies.Chunk {
	return copies.Chunk{ID: e.Chunk, SHA256: e.SHA256, Length: e.ChunkLength, Scheme: copies.SchemeOf(e.Scheme)}
}

// Stream returns r's whole content as an io.Reader. stop ends the stream even if it is being read.
func Stream(ctx context.Context, r *Reader) (body io.Reader, stop func()) {
	return stream(func(w io.Writer) error { return r.WriteRange(ctx, w, 0, r.Inode().Size) })
}

func stream(write func(io.Writer) error) (body io.Reader, stop func()) {
	pr, pw := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pw.CloseWithError(write(pw))
	}()
	return pr, func() { pr.Close(); <-done }
}
