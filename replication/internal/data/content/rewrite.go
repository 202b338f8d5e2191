package content

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// minRewriteCharge is the minimum that one log entry counts against the rewrite rate.
const minRewriteCharge = 64 << 10

var errRunComplete = errors.New("the run is complete")

// Picker selects the extents to rewrite. It returns how many bytes may be copied to move e, which is
// at least its length, or 0 if e need not move. A surplus lets neighbors join e in its new chunk.
type Picker func(file *object.Inode, e object.Extent) (allowance int64)

// RewriteFrom moves the first run of picked extents at or after off into a new chunk. It returns the
// offset to continue from, also with KindPrecondition, or -1 at the end.
func (store *Store) RewriteFrom(ctx context.Context, ino object.InodeID, off int64, pick Picker) (next int64, err error) {
	return store.rewriteFrom(ctx, ino, off, nil, func(file *object.Inode, e object.Extent) int64 {
		if e.Data != nil {
			return 0
		}
		return pick(file, e)
	})
}

// rewriteFrom is RewriteFrom, but also offers the inline extents, and encrypts the run if c is set.
func (store *Store) rewriteFrom(ctx context.Context, ino object.InodeID, off int64, c *Cipher, pick Picker) (next int64, err error) {
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	if r.inode.Type != object.TypeRegular || r.inode.Content.IsZero() {
		return -1, nil
	}
	run, err := store.nextRun(ctx, r, off, pick)
	if err != nil || len(run) == 0 {
		return -1, err
	}
	if err := store.RewritePacer.Wait(ctx, max(runOf(run).bytes, minRewriteCharge)); err != nil {
		return -1, err
	}
	next = run[len(run)-1].End()
	if c != nil {
		return next, store.packUnder(ctx, r, run, c)
	}
	if len(run) == 1 && run[0].Cipher != nil && (run[0].Length > object.MaxInline || !store.canDecrypt(run[0])) {
		return next, store.moveCiphertext(ctx, r, run[0])
	}
	return next, store.pack(ctx, r, run)
}

// nextRun returns the longest run from the first picked extent to another one that their allowances
// pay for, with the small extents around it. It is empty if nothing is picked.
func (store *Store) nextRun(ctx context.Context, r *Reader, off int64, pick Picker) ([]object.Extent, error) {
	var (
		before           []object.Extent // the last ones that were passed over
		seen             extentRun       // from the first picked extent on
		paid             int             // how many of those the run has
		allowed, surplus int64
		pickedEnd        int64 // the end of the last picked extent
	)
	err := EachExtent(ctx, r, off, r.inode.Size, func(e object.Extent) error {
		allowance := pick(r.inode, e)
		switch {
		case paid == 0 && allowance == 0:
			if before = append(before[max(0, len(before)-maxFringe+1):], e); !store.canDecrypt(e) {
				before = nil
			}
			return nil
		case paid == 0 && !store.canDecrypt(e):
			seen, paid = runOf([]object.Extent{e}), 1
			return errRunComplete
		case paid > 0 && (!store.canDecrypt(e) || !seen.fits(e, store.ChunkSize)),
			paid > 0 && allowance == 0 && e.End()-pickedEnd > store.ChunkSize/4:
			return errRunComplete
		}
		if seen.add(e); allowance > 0 {
			if allowed, pickedEnd = allowed+max(allowance, e.Length), e.End(); allowed >= seen.bytes {
				paid, surplus = len(seen.list), allowed-seen.bytes
			}
		}
		return nil
	})
	if err != nil && err != errRunComplete || paid == 0 {
		return nil, err
	}
	return store.withFringe(before, seen.list[:paid], seen.list[paid:], surplus), nil
}

// maxFringe bounds the extents that join a run at each of its ends.
const maxFringe = 8

// withFringe adds the nearest extents of before and after to a run, as far as they are small and
// surplus bytes pay for them. Left behind, each would keep a chunk of scattered writes alive.
func (store *Store) withFringe(before, run, after []object.Extent, surplus int64) []object.Extent {
	size := runOf(run)
	joins := func(e object.Extent) bool {
		if e.Length > min(surplus, MaxInlineRanges) || !size.fits(e, store.ChunkSize) {
			return false
		}
		size.add(e) // out of order, which can only overstate the pieces
		surplus -= e.Length
		return true
	}
	left, right := len(before), 0
	for range maxFringe {
		if left > 0 && joins(before[left-1]) {
			left--
		}
		if right < len(after) && joins(after[right]) {
			right++
		}
	}
	return slices.Concat(before[left:], run, after[:right])
}

// canDecrypt reports whether this node can read an extent without a client's key.
func (store *Store) canDecrypt(e object.Extent) bool {
	if e.Cipher == nil || e.Cipher.Key == "" {
		return e.Cipher == nil
	}
	_, err := store.Keys.For(e.Cipher)
	return err == nil
}

// moveCiphertext copies an extent's ciphertext into a chunk of the file's scheme. It needs no key.
func (store *Store) moveCiphertext(ctx context.Context, r *Reader, e object.Extent) error {
	raw := e
	raw.Cipher = nil
	var b bytes.Buffer
	p := newReadPipe(ctx, r, &b, e.Offset, e.End())
	if err := p.close(p.sendExtent(raw)); err != nil {
		return err
	}
	rc, err := store.Receive(ctx, r.part.ID, r.Inode().ID, Unhashed(&b), e.Length, e.Length, nil)
	if err != nil {
		return err
	}
	list := packedExtents([]namespace.Piece{{From: e.Offset, To: e.End()}}, &rc.Body)
	for i := range list {
		c := *e.Cipher
		c.From += e.ChunkOffset + list[i].Offset - e.Offset
		list[i].Cipher = &c
	}
	return store.replaceExtents(ctx, r, []object.Extent{e}, rc, list)
}
