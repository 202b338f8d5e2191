package content

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// OpenInSnapshot returns a reader for an inode that was found in a snapshot. It needs no pin: once
// the snapshot is deleted, reads fail with KindStale.
func (store *Store) OpenInSnapshot(ctx context.Context, ref namespace.SnapshotRef, inode *object.Inode) (*Reader, error) {
	p, err := store.Coord.Partition(inode.ID.Partition())
	if err != nil {
		return nil, err
	}
	r := &Reader{store: store, part: p, inode: inode, Inline: []byte(inode.Target), snapshot: &ref}
	if !inode.Inline {
		return r, nil
	}
	err = store.Coord.InView(ctx, p.ID, func(v *namespace.View) error {
		cut, err := v.At(ref)
		if err == nil {
			r.Inline, err = cut.Inline(inode.ID)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// checkVersion fails unless a view still has the reader's whole version.
func (r *Reader) checkVersion(v *namespace.View) error {
	if r.snapshot != nil {
		_, err := v.At(*r.snapshot)
		return err
	}
	return v.Pinned(r.inode.ID, r.inode.Change)
}

// extentsAt is View.Extents for the reader's version.
func (r *Reader) extentsAt(v *namespace.View, from, to int64, limit int) ([]object.Extent, int64, error) {
	if r.snapshot == nil {
		return v.Extents(r.inode.Content, r.inode.Change, from, to, limit)
	}
	cut, err := v.At(*r.snapshot)
	if err != nil {
		return nil, -1, err
	}
	return cut.Extents(r.inode.Content, from, to, limit)
}

// DescribedAs returns r, which nobody has used yet, with the attributes of an earlier record of the same
// content.
func DescribedAs(r *Reader, earlier *object.Inode) *Reader {
	n := *earlier
	n.Content, n.Change = r.inode.Content, r.inode.Change // they select the pinned extents
	r.inode = &n
	return r
}
