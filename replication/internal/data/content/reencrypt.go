package content

import (
	"context"
	"errors"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// reencryptChunks is how many chunks Reencrypt stores for one log entry.
const reencryptChunks = 8

var errUncovered = errors.New("an extent is not under the key")

// IsUnder reports whether all of a reader's data is encrypted with the key of c.
func IsUnder(ctx context.Context, r *Reader, c *Cipher) (bool, error) {
	if r.inode.Content.IsZero() {
		return len(r.Inline) == 0, nil
	}
	err := EachExtent(ctx, r, 0, r.inode.Size, func(e object.Extent) error {
		if !c.Covers(&e) {
			return errUncovered
		}
		return nil
	})
	if errors.Is(err, errUncovered) {
		return false, nil
	}
	return err == nil, err
}

// Reencrypt is Share for a new file in dir, but stores the data again, under c. Holes stay holes.
func (store *Store) Reencrypt(ctx context.Context, r *Reader, dir object.InodeID, c *Cipher) (namespace.Body, error) {
	body := namespace.Body{Content: types.NewContentID()}
	for off := int64(0); off < r.inode.Size; {
		list, covered, err := ExtentPage(ctx, r, off, r.inode.Size)
		for err == nil && len(list) > 0 {
			count, size := 1, list[0].Length
			for ; count < len(list) && size+list[count].Length <= reencryptChunks*store.ChunkSize; count++ {
				size += list[count].Length
			}
			err = store.stageRanges(ctx, r, dir, c, namespace.Covered(list[:count], 0), size, &body)
			list = list[count:]
		}
		if err != nil {
			store.Unstage(dir.Partition(), body)
			return body, err
		}
		off = covered
	}
	body.Size = r.inode.Size
	return body, nil
}

// stageRanges stores ranges of r, of size bytes in all, as new data, and adds them to a staged body.
func (store *Store) stageRanges(
	ctx context.Context, r *Reader, dir object.InodeID, c *Cipher, ranges []namespace.Piece, size int64, body *namespace.Body,
) error {
	data, stop := stream(func(w io.Writer) error {
		for _, p := range ranges {
			if err := r.WriteRange(ctx, w, p.From, p.To-p.From); err != nil {
				return err
			}
		}
		return nil
	})
	defer stop()
	rc, err := store.ReceiveRanges(ctx, dir, data, ranges, size, c)
	if err != nil {
		return err
	}
	for i := range rc.Body.Extents {
		body.Shares(&rc.Body.Extents[i])
	}
	res, err := store.Coord.Apply(ctx, dir.Partition(), &namespace.Command{Stage: &namespace.Stage{Owner: store.Cluster.Incarnation,
		Body: namespace.Body{Content: body.Content, Extents: rc.Body.Extents, Staged: body.Staged}}})
	store.FinishUpload(rc, res, err)
	if err == nil {
		body.Staged = true
	} else if types.IsIndeterminate(err) {
		store.Coord.DeferUnstage(dir.Partition(), body.Content)
	}
	return err
}
