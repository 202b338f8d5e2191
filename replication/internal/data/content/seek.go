package content

import (
	"context"
	"iter"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SeekIn returns the first offset at or after off that is data, or a hole if hole is set. The end of
// the file counts as a hole, and a block with any data counts as data. It returns KindRange if off
// is outside the file or no data follows.
func SeekIn(ctx context.Context, r *Reader, off, block int64, hole bool) (int64, error) {
	if block < 1 || block > object.MaxFileSize {
		return 0, object.Errorf(object.KindInvalid, "invalid block size %d: it must be from 1 to %d",
			block, int64(object.MaxFileSize))
	}
	size := r.inode.Size
	if off < 0 || off >= size {
		return 0, object.Errorf(object.KindRange, "offset %d is not in the file, which has %d bytes", off, size)
	}
	for at := off - off%block; at < size; {
		list, covered, err := ExtentPage(ctx, r, at, size)
		if err != nil {
			return 0, err
		}
		for from, to := range dataBlocks(list, block) {
			switch gap := from > off; {
			case to <= off:
			case gap == hole:
				return off, nil
			case gap:
				return from, nil
			default:
				off = to
			}
		}
		at = covered
	}
	if hole {
		return min(off, size), nil
	}
	return 0, object.Errorf(object.KindRange, "no data follows in the file")
}

// dataBlocks yields, in order, the block-aligned ranges that contain data; they may overlap. Inline
// content stores holes as zeros, so there a block of zeros counts as a hole, as lseek(2) allows.
func dataBlocks(list []object.Extent, block int64) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		for _, e := range list {
			from, to := e.Offset-e.Offset%block, (e.End()+block-1)/block*block
			if block == 1 || e.Data == nil || e.Cipher != nil || e.End() > object.MaxInline {
				if !yield(from, to) {
					return
				}
				continue
			}
			for ; from < to; from += block {
				part := e.Data[max(from, e.Offset)-e.Offset : min(from+block, e.End())-e.Offset]
				if slices.ContainsFunc(part, func(b byte) bool { return b != 0 }) && !yield(from, from+block) {
					return
				}
			}
		}
	}
}
