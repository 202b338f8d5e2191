package content

import (
	"bytes"
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// moveCipher puts the ciphertext of an extent into a chunk of the file's scheme. It takes no key.
func (store *Store) moveCipher(ctx context.Context, r *Reader, e object.Extent) error {
	if err := store.RewritePacer.Wait(ctx, max(e.Length, rewriteLeast)); err != nil {
		return err
	}
	plain := e
	plain.Cipher = nil
	var b bytes.Buffer
	p := newReadPipe(ctx, r, &b)
	if err := p.close(p.extent(plain)); err != nil {
		return err
	}
	rc, err := store.Receive(ctx, r.part.ID, r.Inode().ID, &b, e.Length, e.Length, nil)
	if err != nil {
		return err
	}
	list := packed([]namespace.Piece{{From: e.Offset, To: e.End()}}, e.Offset, &rc.Body)
	for i := range list {
		c := *e.Cipher
		c.From += e.ChunkOffset + list[i].Offset
		list[i].Cipher = &c
	}
	return store.replaceExtents(ctx, r, e.Offset, e.End(), rc, list)
}

var errEnough = errors.New("enough for one step")

// RewriteFrom moves the extents that pick selects into new chunks, for a bounded part of a file from
// an offset on. It returns where to go on, or -1 at the end. With KindPrecondition that is behind
// the range that a writer changed meanwhile.
func (store *Store) RewriteFrom(ctx context.Context, ino object.InodeID, off int64, pick func(*object.Inode, object.Extent) bool) (next int64, err error) {
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	if r.inode.Type != object.TypeRegular || r.inode.Content.IsZero() {
		return -1, nil
	}
	run, done := &packing{}, int64(0)
	flush := func() error {
		if len(run.list) == 0 {
			return nil
		}
		next = run.list[len(run.list)-1].End()
		if err := store.RewritePacer.Wait(ctx, max(run.bytes, rewriteLeast)); err != nil {
			return err
		}
		if err := store.pack(ctx, r, run); err != nil {
			return err
		}
		done += run.bytes
		run = &packing{}
		return ctx.Err()
	}
	err = EachExtent(ctx, r, off, r.inode.Size, func(e object.Extent) error {
		picked := e.Data == nil && pick(r.inode, e)
		if !picked || e.Cipher != nil || !run.takes(e, store.ChunkSize) {
			if err := flush(); err != nil {
				return err
			}
		}
		if done >= rewriteStep {
			next = e.Offset
			return errEnough
		}
		if picked && e.Cipher != nil {
			done, next = done+e.Length, e.End()
			return store.moveCipher(ctx, r, e)
		}
		if picked {
			run.add(e)
		}
		return nil
	})
	if errors.Is(err, errEnough) {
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

// rewriteStep is how many bytes of a file are rewritten under one pin: what is
// replaced goes only when the pin does.
const rewriteStep = 64 << 20

// rewriteLeast is what one log entry counts against the rate, however few bytes it moves.
const rewriteLeast = 64 << 10
