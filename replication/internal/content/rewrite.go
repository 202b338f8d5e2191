package content

import (
	"bytes"
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rewriteStepBytes bounds the bytes rewritten under one pin, because replaced extents cannot be
// reclaimed until the pin is released.
const rewriteStepBytes = 64 << 20

// minRewriteCharge is the minimum that one log entry counts against the rewrite rate.
const minRewriteCharge = 64 << 10

var errStepDone = errors.New("rewrite step is complete")

// RewriteFrom moves the extents that pick selects into new chunks, for a bounded part of the file
// starting at off. It returns the offset to continue from, or -1 at the end. With KindPrecondition,
// that offset is past the range that a concurrent write changed.
func (store *Store) RewriteFrom(
	ctx context.Context, ino object.InodeID, off int64, pick func(*object.Inode, object.Extent) bool,
) (next int64, err error) {
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	if r.inode.Type != object.TypeRegular || r.inode.Content.IsZero() {
		return -1, nil
	}
	run, done := &extentRun{}, int64(0)
	flush := func() error {
		if len(run.list) == 0 {
			return nil
		}
		next = run.list[len(run.list)-1].End()
		if err := store.RewritePacer.Wait(ctx, max(run.bytes, minRewriteCharge)); err != nil {
			return err
		}
		if err := store.pack(ctx, r, run); err != nil {
			return err
		}
		done += run.bytes
		run = &extentRun{}
		return ctx.Err()
	}
	err = EachExtent(ctx, r, off, r.inode.Size, func(e object.Extent) error {
		picked := e.Data == nil && pick(r.inode, e)
		if !picked || e.Cipher != nil || !run.fits(e, store.ChunkSize) {
			if err := flush(); err != nil {
				return err
			}
		}
		if done >= rewriteStepBytes {
			next = e.Offset
			return errStepDone
		}
		if picked && e.Cipher != nil {
			done, next = done+e.Length, e.End()
			return store.moveCiphertext(ctx, r, e)
		}
		if picked {
			run.add(e)
		}
		return nil
	})
	if errors.Is(err, errStepDone) {
		return next, nil
	}
	if err == nil {
		err = flush()
	}
	if err != nil {
		return max(next, off+1), err
	}
	return -1, nil
}

// moveCiphertext copies an extent's ciphertext into a chunk of the file's scheme. It needs no key.
func (store *Store) moveCiphertext(ctx context.Context, r *Reader, e object.Extent) error {
	if err := store.RewritePacer.Wait(ctx, max(e.Length, minRewriteCharge)); err != nil {
		return err
	}
	raw := e
	raw.Cipher = nil
	var b bytes.Buffer
	p := newReadPipe(ctx, r, &b, 0)
	if err := p.close(p.sendExtent(raw)); err != nil {
		return err
	}
	rc, err := store.Receive(ctx, r.part.ID, r.Inode().ID, &b, e.Length, e.Length, nil)
	if err != nil {
		return err
	}
	list := packedExtents([]namespace.Piece{{From: e.Offset, To: e.End()}}, e.Offset, &rc.Body)
	for i := range list {
		c := *e.Cipher
		c.From += e.ChunkOffset + list[i].Offset
		list[i].Cipher = &c
	}
	return store.replaceExtents(ctx, r, e.Offset, e.End(), rc, list)
}
