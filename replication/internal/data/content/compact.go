package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Compaction packs runs of small extents, which small writes leave behind, into chunks. Neither the
// bytes nor the content version change. Readers that pinned the old extents keep them.

const (
	// minRunExtents is the shortest run worth packing, and minPartExtents the shortest part of one.
	minRunExtents  = 4
	minPartExtents = 16
	// inlineAllowance is how many bytes may be copied from chunks for each extent that leaves the
	// metadata.
	inlineAllowance = 4 << 10
	// maxCompactions bounds concurrent compactions, and with them memory.
	maxCompactions = 2
)

// leftover is what a compaction did not pack.
type leftover struct {
	extents int
	inline  int // bytes
}

// CompactFile packs all of a file's runs of small extents, at any cost. It returns KindPrecondition
// if concurrent writes kept changing a run; runs packed before that stay packed.
func (store *Store) CompactFile(ctx context.Context, ino object.InodeID) error {
	_, err := store.compact(ctx, ino, func(run []object.Extent) [][]object.Extent { return [][]object.Extent{run} })
	return err
}

// compact packs the parts that choose selects from each of a file's runs of small extents.
func (store *Store) compact(
	ctx context.Context, ino object.InodeID, choose func(run []object.Extent) [][]object.Extent,
) (left leftover, err error) {
	select {
	case store.compacting <- struct{}{}:
		defer func() { <-store.compacting }()
	case <-ctx.Done():
		return left, ctx.Err()
	}
	r, err := store.OpenInode(ctx, ino)
	if err != nil {
		return left, err
	}
	defer r.Close()
	var run extentRun
	flush := func() error {
		list := run.list
		if run = (extentRun{}); len(list) < minRunExtents {
			return nil
		}
		for _, part := range choose(list) {
			if err := store.pack(ctx, r, part); err != nil {
				return err
			}
			left.extents, left.inline = left.extents-len(part), left.inline-runOf(part).inline
		}
		return nil
	}
	err = EachExtent(ctx, r, 0, r.inode.Size, func(e object.Extent) error {
		left.extents, left.inline = left.extents+1, left.inline+len(e.Data)
		// SSE-C extents are skipped because the node lacks their key.
		skip := e.Data == nil && e.Length >= store.ChunkSize/4 || e.Cipher != nil && e.Cipher.Key == ""
		if skip || !run.fits(e, store.ChunkSize) {
			if err := flush(); err != nil {
				return err
			}
		}
		if !skip {
			run.add(e)
		}
		return nil
	})
	if err == nil {
		err = flush()
	}
	return left, err
}

// paidRuns returns the parts of a run whose inline extents pay for the bytes that packing copies
// from chunks. Extents of the tiny chunks that diverted writes make pay for themselves. A run that
// does not pay is split at the longest of the others.
func (store *Store) paidRuns(run []object.Extent) (parts [][]object.Extent) {
	var balance, longest int64
	split := 0
	for i := range run {
		if e := &run[i]; e.Data != nil {
			balance += inlineAllowance
		} else if e.ChunkLength <= max(object.MaxInline, store.ChunkSize/64) {
			continue
		} else if balance -= e.Length; e.Length > longest {
			split, longest = i, e.Length
		}
	}
	if balance >= 0 {
		return [][]object.Extent{run}
	}
	for _, side := range [][]object.Extent{run[:split], run[split+1:]} {
		if len(side) >= minPartExtents {
			parts = append(parts, store.paidRuns(side)...)
		}
	}
	return parts
}
