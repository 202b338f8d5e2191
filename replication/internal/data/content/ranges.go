package content

import (
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxInlineRanges is the most data of one scattered write that travels in its log entry. A chunk
// costs several syncs more.
const MaxInlineRanges = 64 << 10

// ReceiveRanges is Receive for a body of size bytes that holds the given ranges of a file back to
// back. The ranges share chunks. The extents of the result have the file's offsets.
func (store *Store) ReceiveRanges(
	ctx context.Context, ino object.InodeID, r io.Reader, ranges []namespace.Piece, size int64, c *Cipher,
) (*Received, error) {
	if size <= MaxInlineRanges && !store.diverts(ino, size) {
		return store.receiveInlineRanges(ino, r, ranges, size, c)
	}
	rc, err := store.receive(ctx, ino.Partition(), ino, Unhashed(r), size, size, c, true)
	if err != nil {
		return nil, err
	}
	if rc.Body.Staged {
		store.Discard(rc)
		return nil, object.Errorf(object.KindTooLarge, "the ranges take more than %d chunks: send fewer", namespace.MaxExtents)
	}
	rc.Body.Extents = scatter(rc.Body.Extents, ranges)
	return rc, nil
}

func (store *Store) receiveInlineRanges(
	ino object.InodeID, r io.Reader, ranges []namespace.Piece, size int64, c *Cipher,
) (*Received, error) {
	data := make([]byte, size+1)
	switch got, _, err := fill(r, data); {
	case err != nil:
		return nil, bodyError(err)
	case int64(got) > size:
		return nil, errOverlong(size)
	case int64(got) < size:
		return nil, errIncomplete(int64(got), size)
	}
	var packed []object.Extent
	for at := int64(0); at < size; at += object.MaxInline {
		end := min(size, at+object.MaxInline)
		e := object.Extent{Offset: at, Length: end - at, Data: data[at:end]}
		if c != nil {
			e.Cipher = c.key.New()
			c.key.Stream(e.Cipher, 0).Apply(e.Data)
		}
		packed = append(packed, e)
	}
	return &Received{Owner: ino.Partition(), upload: store.Orphans.NewUploadID(), Cipher: c,
		Body: namespace.Body{Size: size, Extents: scatter(packed, ranges)}}, nil
}

// scatter cuts the extents of a body into consecutive parts, one as long as each range, and moves
// each part to its range.
func scatter(packed []object.Extent, ranges []namespace.Piece) (list []object.Extent) {
	at := int64(0) // in the body
	for _, p := range ranges {
		for off := p.From; off < p.To; {
			if packed[0].End() == at {
				packed = packed[1:]
			}
			e := packed[0].Piece(at, min(packed[0].End(), at+p.To-off))
			e.Offset = off
			list = append(list, e)
			at, off = at+e.Length, off+e.Length
		}
	}
	return list
}

// StageReceived commits a body's chunks without a file, so that a later entry can use them as
// existing chunks. It takes the place of FinishUpload. Call release once that entry has ended.
func (store *Store) StageReceived(ctx context.Context, rc *Received) (release func(), err error) {
	_, err = store.Coord.Apply(ctx, rc.Owner, &namespace.Command{Stage: &namespace.Stage{
		Owner: store.Cluster.Incarnation, Body: rc.Body,
	}})
	if rc.Body.Staged = true; err != nil {
		rc.indeterminate = true
		store.Discard(rc)
		return nil, err
	}
	store.endCommitted(rc)
	return func() { store.Unstage(rc.Owner, rc.Body) }, nil
}

// Covers reports whether an extent is encrypted at least as new content would be, so that it does
// not await re-encryption.
func (c *Cipher) Covers(e *object.Extent) bool {
	return c == nil || e.Cipher != nil && c.key.Fits(e.Cipher)
}
