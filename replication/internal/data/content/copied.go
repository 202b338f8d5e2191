package content

import (
	"context"
	"errors"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Copied is Unsummed for a body that has the bytes of an open file from an offset on. A part of a multipart
// upload then shares the file's chunks if it can.
func Copied(body io.Reader, source *Reader, offset int64) io.Reader {
	return &described{Reader: body, sum: noSum, source: source, offset: offset}
}

// errUnlike ends the comparison of a source with what a part would get.
var errUnlike = errors.New("the extents differ from new ones")

// ShareCopied stages a Copied body of a known size in a partition, without storing a chunk. It reads the body to
// its end, for the caller's checksums. like and c are as for Receive.
//
// It returns nil, and has read nothing, unless the source's extents are like those that Receive would make:
// without holes, under the same key, and of the same scheme.
func (store *Store) ShareCopied(
	ctx context.Context, part object.PartitionID, like object.InodeID, r io.Reader, size int64, c *Cipher,
) (*namespace.Body, error) {
	copied, ok := r.(*described)
	if !ok || copied.source == nil || copied.source.inode.Content.IsZero() || size <= 0 || c.SSE().Customer() {
		return nil, nil
	}
	dir, err := store.Coord.GetAttr(ctx, like)
	if err != nil {
		return nil, types.IgnoreStale(err)
	}
	from, end := copied.offset, copied.offset+size
	covered := from
	err = EachExtent(ctx, copied.source, from, end, func(e object.Extent) error {
		if e.Offset != covered || !c.hasKeyOf(e.Cipher) || e.Data == nil && e.Scheme != dir.Scheme {
			return errUnlike
		}
		covered = e.End()
		return nil
	})
	if err == errUnlike || err == nil && covered != end {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if got, err := io.Copy(io.Discard, r); err != nil {
		return nil, bodyError(err)
	} else if got != size {
		return nil, errIncomplete(got, size)
	}
	body := namespace.Body{Size: size, Content: types.NewContentID()}
	if err := store.sharePages(ctx, copied.source, part, &body, -from, from, end); err != nil {
		store.Unstage(part, body)
		return nil, err
	}
	return &body, nil
}

// hasKeyOf reports whether an extent is encrypted with c's key, or neither is encrypted.
func (c *Cipher) hasKeyOf(e *object.Cipher) bool {
	if c == nil || e == nil {
		return c == nil && e == nil
	}
	return e.Key == c.key.ID
}
