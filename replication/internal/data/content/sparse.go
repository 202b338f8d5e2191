package content

import (
	"context"
	"io"
	"sort"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Sparse is the shape of a file with holes. Its body has the bytes of the ranges back to back.
type Sparse struct {
	size   int64
	ranges []types.Range
	ends   []int64 // the offset in the body after each range
}

// NewSparse returns the shape of a file of a size, which has data in some ascending ranges.
func NewSparse(size int64, ranges []types.Range) (*Sparse, error) {
	s, end := &Sparse{size: size, ranges: ranges}, int64(0)
	for _, r := range ranges {
		if r.Offset < end || r.Length <= 0 || r.Offset > size || r.Length > size-r.Offset {
			return nil, object.Errorf(object.KindInvalid,
				"the %d bytes at offset %d are out of order or outside the file's %d bytes: give ascending ranges that are not empty", r.Length, r.Offset, size)
		}
		end, s.ends = r.Offset+r.Length, append(s.ends, s.Bytes()+r.Length)
	}
	return s, nil
}

// Dense returns the shape of a file without holes, which is not empty.
func Dense(size int64) *Sparse {
	return &Sparse{size: size, ranges: []types.Range{{Length: size}}, ends: []int64{size}}
}

// Bytes returns the length of the body.
func (s *Sparse) Bytes() int64 {
	if len(s.ends) == 0 {
		return 0
	}
	return s.ends[len(s.ends)-1]
}

// place turns extents of the body into those of the file.
func (s *Sparse) place(extents []object.Extent) (placed []object.Extent) {
	for _, e := range extents {
		i := sort.Search(len(s.ends), func(i int) bool { return s.ends[i] > e.Offset })
		for at := e.Offset; at < e.End(); at, i = s.ends[i], i+1 {
			piece, r := e.Piece(at, min(e.End(), s.ends[i])), s.ranges[i]
			piece.Offset = r.Offset + r.Length - (s.ends[i] - at)
			placed = append(placed, piece)
		}
	}
	return placed
}

// ReceiveSparse is Receive for the body of a file with holes. The result has no SHA256.
func (store *Store) ReceiveSparse(
	ctx context.Context, owner object.PartitionID, like object.InodeID, r io.Reader, s *Sparse, c *Cipher,
) (*Received, error) {
	rc, err := store.receive(ctx, owner, like, Unhashed(r), s.Bytes(), object.MaxFileSize, c, s.Bytes() > 0)
	if err != nil {
		return nil, err
	}
	if err := store.spread(ctx, rc, s); err != nil {
		store.Discard(rc)
		return nil, err
	}
	return rc, nil
}

// spread turns a body, which is empty or in chunks, into the file that has its bytes in some ranges.
func (store *Store) spread(ctx context.Context, rc *Received, s *Sparse) error {
	if s.Bytes() == 0 {
		rc.Body.Content = types.NewContentID()
	} else if err := store.reshare(ctx, rc, rc.Owner, s.place); err != nil {
		return err
	}
	rc.Body.Size, rc.SHA256 = s.size, nil
	return nil
}
