package content

import (
	"context"
	"io"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/pins"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ChunkOf is the chunk that an extent names, for those who keep it.
func ChunkOf(e *object.Extent) copies.Chunk {
	return copies.Chunk{ID: e.Chunk, SHA256: e.SHA256, Length: e.ChunkLength, Scheme: copies.SchemeOf(e.Scheme)}
}

// Stream is a reader's whole content as a body; stop ends it, whoever reads on.
func Stream(ctx context.Context, r *Reader) (body io.Reader, stop func()) {
	pr, pw := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		pw.CloseWithError(r.WriteRange(ctx, pw, 0, r.Inode().Size))
	}()
	return pr, func() { pr.Close(); <-done }
}

// Reader reads one pinned version of a file: what it returns is of that
// version from first byte to last. It is safe for concurrent use; Close it.
type Reader struct {
	store  *Store
	part   *coord.Partition
	inode  *object.Inode
	Inline []byte
	leased bool // pin keeps its content where it stands; else inline is all of it
	pin    pins.Pin
	once   sync.Once
	key    *sse.Key // that the client keeps and gave; see Unlock
	ahead  struct { // extents that came with the record, of [from, to)
		from, to int64
		list     []object.Extent
	}
}

// Inode is the pinned version's record; do not modify it.
func (r *Reader) Inode() *object.Inode { return r.inode }

// Close ends the lease.
func (r *Reader) Close() {
	if !r.leased {
		return
	}
	r.once.Do(func() {
		r.pin.Release()
		r.part.WakeGC()
	})
}

// OpenInode pins the current version of a regular file for reading. A symlink
// reads as its target; of other types only the record is there.
func (store *Store) OpenInode(ctx context.Context, ino object.InodeID) (*Reader, error) {
	return store.OpenInodeAt(ctx, ino, 0, 0)
}

// OpenInodeAt is OpenInode for who will read [from, to) first: where those bytes are
// is learned from the same view of the partition, which may lie with another node.
func (store *Store) OpenInodeAt(ctx context.Context, ino object.InodeID, from, to int64) (*Reader, error) {
	p, err := store.Coord.Partition(ino.Partition())
	if err != nil {
		return nil, err
	}
	r := &Reader{store: store, part: p, leased: true}
	// The pin is there before the state is looked at: nothing can be reclaimed between.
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
		if r.inode.Type == object.TypeSymlink {
			r.Inline = []byte(r.inode.Target)
		}
		if r.inode.Inline {
			r.Inline, err = v.Inline(ino)
			return err
		}
		if to = min(to, r.inode.Size); from < to && !r.inode.Content.IsZero() {
			return r.lookAhead(v, from, to)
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

// pinned runs fn on a linearizable view that still has the whole pinned version,
// and is the error if its lease was lost meanwhile.
func (r *Reader) pinned(ctx context.Context, fn func(v *namespace.View) error) error {
	err := r.store.Coord.InView(ctx, r.part.ID, func(v *namespace.View) error {
		if err := v.Pinned(r.inode.ID, r.inode.Change); err != nil {
			return err // never answer with what is left
		}
		return fn(v)
	})
	if err == nil && r.leased {
		err = r.pin.Err()
	}
	return err
}

// lookAhead keeps the first extents of a range, from the view that told the record.
func (r *Reader) lookAhead(v *namespace.View, from, to int64) error {
	list, next, err := v.Extents(r.inode.Content, r.inode.Change, from, to, aheadExtents)
	if next >= 0 {
		to = next
	}
	r.ahead.from, r.ahead.to, r.ahead.list = from, to, list
	return err
}

const (
	pageExtents  = 256 // how many a reader asks for at a time
	aheadExtents = 16  // how many come with the record: 64 MiB of chunks of the usual size
)

// where is the extents that touch [off, end), or those up to next, if that is not negative.
func (r *Reader) where(ctx context.Context, off, end int64) (list []object.Extent, next int64, err error) {
	if a := &r.ahead; off >= a.from && off < a.to {
		next = -1
		if a.to < end {
			next = a.to
		}
		for _, e := range a.list {
			if e.End() > off && e.Offset < min(end, a.to) {
				list = append(list, e)
			}
		}
		if r.leased {
			err = r.pin.Err()
		}
		return list, next, err
	}
	err = r.pinned(ctx, func(v *namespace.View) (err error) {
		list, next, err = v.Extents(r.inode.Content, r.inode.Change, off, end, pageExtents)
		return err
	})
	return list, next, err
}

// EachExtent calls fn for the extents of the pinned version that touch [off,
// end), cut to it, in order.
func EachExtent(ctx context.Context, r *Reader, off, end int64, fn func(e object.Extent) error) error {
	for off < end {
		list, next, err := r.where(ctx, off, end)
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

// clip is the piece of an extent inside [from, to).
func clip(e object.Extent, from, to int64) object.Extent {
	return e.Piece(max(e.Offset, from), min(e.End(), to))
}

// WriteRange streams verified bytes [off, off+length) to w; holes are zeros. A
// range that the file does not have is cut to what it has. An error after the
// first byte leaves w short, never wrong.
func (r *Reader) WriteRange(ctx context.Context, w io.Writer, off, length int64) error {
	end := min(off+length, r.inode.Size)
	if off < 0 || off >= end {
		return nil
	}
	if r.inode.Content.IsZero() {
		return r.writeInline(w, off, end)
	}
	pos := off
	pipe := newReadPipe(ctx, r, w)
	err := EachExtent(ctx, r, off, end, func(e object.Extent) error {
		if e.Offset < pos {
			return object.Errorf(object.KindCorrupt, "extents of inode %s overlap at %d: run the checker", r.inode.ID, e.Offset)
		}
		if err := pipe.zeros(e.Offset - pos); err != nil {
			return err
		}
		pos = e.End()
		return pipe.extent(e)
	})
	if err == nil {
		err = pipe.zeros(end - pos)
	}
	return r.lost(pipe.close(err))
}

// lost tells a chunk that is missing from one that was dropped because the lease
// was lost, or came too late: the inode, opened by number, had lost its last name.
func (r *Reader) lost(err error) error {
	if !object.IsKind(err, object.KindCorrupt) {
		return err
	}
	gone := r.pinned(r.store.Background.Context(), func(*namespace.View) error { return nil })
	if object.IsKind(gone, object.KindStale) || object.IsKind(gone, object.KindUnavailable) {
		return gone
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

// InlineReader returns a reader of a file whose whole content is at hand. It needs no pin.
func (store *Store) InlineReader(inode *object.Inode, data []byte) *Reader {
	return &Reader{store: store, part: store.Coord.Partitions[inode.ID.Partition()], inode: inode, Inline: data}
}

// ExtentPage is a bounded number of the pinned version's extents from off on, and
// how far they (and the holes between them) reach.
func ExtentPage(ctx context.Context, r *Reader, off, end int64) (list []object.Extent, reach int64, err error) {
	if r.Inode().Content.IsZero() {
		if have := min(end, int64(len(r.Inline))); off < have {
			list = []object.Extent{{Offset: off, Length: have - off, Data: r.Inline[off:have]}}
		}
		return list, end, nil
	}
	next := int64(-1)
	err = r.pinned(ctx, func(v *namespace.View) (err error) {
		list, next, err = v.Extents(r.Inode().Content, r.Inode().Change, off, end, namespace.MaxExtents/2)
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
		// Bytes that travel in the entry are bounded too.
		if bytes += len(list[i].Data); bytes > 256<<10 {
			return list[:i], list[i].Offset, nil
		}
	}
	return list, end, nil
}
