package content

import (
	"bytes"
	"context"
	"math"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Difference is a range of a file that is all data, or all hole.
type Difference struct {
	types.Range
	Hole bool
}

// EachDifference calls fn, in order, for the ranges of a file from off on that may differ from base. A nil
// base is one hole. It reads only extents, so bytes that were stored again count as different.
func EachDifference(ctx context.Context, base, file *Reader, off int64, fn func(Difference) error) error {
	old, now := extentCursor{r: base}, extentCursor{r: file}
	var run Difference
	for size := file.inode.Size; off < size; {
		a, aEnd, err := old.at(ctx, off)
		if err != nil {
			return err
		}
		b, bEnd, err := now.at(ctx, off)
		if err != nil {
			return err
		}
		end := min(aEnd, bEnd, size)
		switch next := (Difference{types.Range{Offset: off, Length: end - off}, b == nil}); {
		case a == nil && b == nil, a != nil && b != nil && sameBytes(a.Piece(off, end), b.Piece(off, end)):
		case run.Length == 0:
			run = next
		case run.Hole == next.Hole && run.Offset+run.Length == off:
			run.Length += next.Length
		default:
			if err := fn(run); err != nil {
				return err
			}
			run = next
		}
		off = end
	}
	if run.Length == 0 {
		return nil
	}
	return fn(run)
}

// sameBytes reports whether two extents of one length are known to have the same bytes.
func sameBytes(a, b object.Extent) bool {
	sameCipher := a.Cipher == b.Cipher || a.Cipher != nil && b.Cipher != nil && *a.Cipher == *b.Cipher
	return sameCipher && a.Chunk == b.Chunk && a.ChunkOffset == b.ChunkOffset && bytes.Equal(a.Data, b.Data)
}

// extentCursor reads a file's extents at rising offsets.
type extentCursor struct {
	r       *Reader
	page    []object.Extent
	covered int64
}

// at returns the extent at an offset, or nil for a hole, and an offset up to which that reaches.
func (c *extentCursor) at(ctx context.Context, off int64) (_ *object.Extent, end int64, err error) {
	for c.r != nil && off < c.r.inode.Size && err == nil {
		switch {
		case len(c.page) == 0 && off < c.covered:
			return nil, c.covered, nil
		case len(c.page) == 0:
			c.page, c.covered, err = ExtentPage(ctx, c.r, off, c.r.inode.Size)
		case c.page[0].End() <= off:
			c.page = c.page[1:]
		case c.page[0].Offset > off:
			return nil, c.page[0].Offset, nil
		default:
			return &c.page[0], c.page[0].End(), nil
		}
	}
	return nil, math.MaxInt64, err
}

// EachDataRange calls fn, in order, for the parts of [off, end) that are no holes.
func EachDataRange(ctx context.Context, r *Reader, off, end int64, fn func(off, length int64) error) error {
	for off < end {
		list, covered, err := ExtentPage(ctx, r, off, end)
		if err != nil {
			return err
		}
		for _, p := range namespace.Covered(list, 0) {
			if err := fn(p.From, p.To-p.From); err != nil {
				return err
			}
		}
		off = covered
	}
	return nil
}
