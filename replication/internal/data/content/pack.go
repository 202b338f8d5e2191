package content

import (
	"bytes"
	"context"
	"reflect"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Packing copies a run of extents into a new chunk, and replaces them in one log entry.

const (
	// maxRunInlineBytes and maxRunExtents bound what one log entry replaces.
	maxRunInlineBytes = 768 << 10
	maxRunExtents     = 2048
	// maxRebases is how often a copy is offered again after concurrent writes.
	maxRebases = 8
	// maxRebasedInline bounds the inline bytes of those writes that the entry repeats.
	maxRebasedInline = 256 << 10
)

// extentRun is a sequence of small extents, possibly separated by holes.
type extentRun struct {
	list   []object.Extent
	bytes  int64
	inline int
	pieces int
}

func (p *extentRun) fits(e object.Extent, chunk int64) bool {
	return p.bytes+e.Length <= chunk && p.inline+len(e.Data) <= maxRunInlineBytes && len(p.list) < maxRunExtents &&
		p.pieces < namespace.MaxExtents
}

func (p *extentRun) add(e object.Extent) {
	if n := len(p.list); n == 0 || p.list[n-1].End() != e.Offset {
		p.pieces++
	}
	p.list = append(p.list, e)
	p.bytes += e.Length
	p.inline += len(e.Data)
}

func runOf(list []object.Extent) (run extentRun) {
	for _, e := range list {
		run.add(e)
	}
	return run
}

// pack replaces a run of r's extents with one chunk that stores its pieces back to back. It is
// encrypted if any of them is.
func (store *Store) pack(ctx context.Context, r *Reader, run []object.Extent) (err error) {
	var c *Cipher
	if slices.ContainsFunc(run, func(e object.Extent) bool { return e.Cipher != nil }) {
		if c, err = store.ClusterCipher(); err != nil {
			return err
		}
	}
	return store.packUnder(ctx, r, run, c)
}

// packUnder is pack with a given cipher, or nil for none.
func (store *Store) packUnder(ctx context.Context, r *Reader, run []object.Extent, c *Cipher) error {
	pieces, size := namespace.Covered(run, 0), runOf(run).bytes
	var b bytes.Buffer
	b.Grow(int(size)) // up to a chunk
	for _, p := range pieces {
		if err := r.WriteRange(ctx, &b, p.From, p.To-p.From); err != nil {
			return err
		}
	}
	if int64(b.Len()) != size {
		return object.Errorf(object.KindCorrupt, "compaction expected %d bytes but read %d", size, b.Len())
	}
	// Pieces of a large file would pile up in the metadata.
	toChunk := size >= minChunkBytes && r.inode.Size > store.ChunkSize
	simhook.Reach(simhook.ExtentsConsolidated)
	rc, err := store.receive(ctx, r.part.ID, r.inode.ID, Unhashed(&b), size, size, c, toChunk)
	if err != nil {
		return err
	}
	return store.replaceExtents(ctx, r, run, rc, packedExtents(pieces, &rc.Body))
}

// packedExtents returns the extents of pieces stored back to back in a body that is inline or has
// one chunk. A body of several chunks must consist of a single piece.
func packedExtents(pieces []namespace.Piece, body *namespace.Body) (list []object.Extent) {
	if len(body.Extents) > 1 {
		return shifted(body.Extents, pieces[0].From)
	}
	at := int64(0)
	for _, p := range pieces {
		whole := object.Extent{Length: body.Size, Data: body.Inline}
		if len(body.Extents) == 1 {
			whole = body.Extents[0]
		}
		e := whole.Piece(at, at+p.To-p.From)
		e.Offset = p.From
		at += e.Length
		list = append(list, e)
	}
	return list
}

func shifted(list []object.Extent, by int64) []object.Extent {
	list = slices.Clone(list)
	for i := range list {
		list[i].Offset += by
	}
	return list
}

// replaceExtents replaces old, a run of r's extents, with copied, which has the same bytes in rc.
// What was written since r was opened stays. It returns KindPrecondition if that is everything, if
// the run keeps changing, or if a part of old had to stay.
func (store *Store) replaceExtents(ctx context.Context, r *Reader, old []object.Extent, rc *Received, copied []object.Extent) error {
	res, err := store.commitExtents(ctx, r, copied)
	whole := true
	for range maxRebases {
		if !object.IsKind(err, object.KindPrecondition) {
			break
		}
		res, whole, err = store.commitRebased(ctx, r.inode.ID, old, copied)
	}
	if store.FinishUpload(rc, res, err); err == nil && !whole {
		return object.Errorf(object.KindPrecondition, "concurrent writes left room for only a part of the copy")
	}
	return err
}

// commitExtents replaces r's extents in the hull of list, unless they changed after r was opened.
func (store *Store) commitExtents(ctx context.Context, r *Reader, list []object.Extent) (*namespace.Result, error) {
	from, to := list[0].Offset, list[len(list)-1].End()
	return store.Coord.Apply(ctx, r.part.ID,
		&namespace.Command{Compact: &namespace.CompactExtents{Inode: r.inode.ID, Content: r.inode.Content,
			Pin: r.inode.Change, Offset: from, Length: to - from, Extents: shifted(list, -from)}})
}

// commitRebased is commitExtents for the file's current version. whole reports that nothing of old stays.
func (store *Store) commitRebased(
	ctx context.Context, ino object.InodeID, old, copied []object.Extent,
) (_ *namespace.Result, whole bool, _ error) {
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return nil, false, err
	}
	defer r.Close()
	var current []object.Extent
	err = EachExtent(ctx, r, old[0].Offset, old[len(old)-1].End(), func(e object.Extent) error {
		if current = append(current, e); len(current) == 2*maxRunExtents {
			return errRunComplete
		}
		return nil
	})
	if err != nil && err != errRunComplete {
		return nil, false, err
	}
	list, whole := rebase(current, old, copied)
	if whole = whole && err == nil; len(list) == 0 {
		return nil, false, object.Errorf(object.KindPrecondition, "the content was changed concurrently")
	}
	res, err := store.commitExtents(ctx, r, list)
	return res, whole, err
}

// rebase returns the current extents, with those that remain of old taken from copied instead. The
// result starts and ends with such a one, and fits a log entry. whole reports that it has all of them.
func rebase(current, old, copied []object.Extent) (list []object.Extent, whole bool) {
	end, inline := 0, 0 // end is the length of list after its last piece of copied
	for _, e := range current {
		now, found := enclosing(copied, e)
		if !found || !remainsOf(old, e) {
			if end > 0 {
				list, inline = append(list, e), inline+len(e.Data)
			}
			continue
		}
		if end > 0 && end == len(list) && list[end-1].End() == e.Offset && list[end-1].Offset >= now.Offset {
			list[end-1] = now.Piece(list[end-1].Offset, e.End())
			continue
		}
		if len(list) >= namespace.MaxExtents || inline > maxRebasedInline {
			return list[:end], false
		}
		list = append(list, now.Piece(e.Offset, e.End()))
		end = len(list)
	}
	return list[:end], true
}

// enclosing returns the extent of an ordered list whose range includes that of e.
func enclosing(list []object.Extent, e object.Extent) (object.Extent, bool) {
	i := sort.Search(len(list), func(i int) bool { return list[i].End() >= e.End() })
	if i == len(list) || list[i].Offset > e.Offset {
		return object.Extent{}, false
	}
	return list[i], true
}

// remainsOf reports whether e refers to the very bytes that one of old has at its offset.
func remainsOf(old []object.Extent, e object.Extent) bool {
	whole, found := enclosing(old, e)
	if !found {
		return false
	}
	piece := whole.Piece(e.Offset, e.End())
	piece.Born, piece.Written = e.Born, e.Written
	return reflect.DeepEqual(e, piece)
}
