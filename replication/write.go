package replication

import (
	"context"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Write changes bytes in place: durable and visible at once when it returns.
// It returns the new record and where the bytes went. One call takes up to
// MaxExtents chunks (1 GiB at the default chunk size): it is one entry. See also UnderKey.
func (n *Node) Write(ctx context.Context, ino object.InodeID, off int64, body io.Reader, o WriteOptions) (*object.Inode, int64, error) {
	if off < 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "the offset is negative")
	}
	var rc *received
	body, etag := n.hashWrite(ctx, off, body, o)
	looked, err := n.spendReserved(ctx, growth{like: ino, Usage: namespace.Usage{Bytes: max(0, o.Size)}, less: n.overwritten(ino, off, max(0, o.Size), o.Append)}, false)
	c := (*cover)(nil)
	if err == nil {
		looked()
		c, err = n.coverIn(ctx, ino)
	}
	if err == nil {
		rc, err = n.receive(ctx, ino.Partition(), ino, body, o.Size, namespace.MaxExtents*n.cfg.ChunkSize, c)
	}
	if err != nil { // no room, say, for what an earlier attempt brought
		r, err := n.orKept(ctx, err)
		if err != nil {
			return nil, 0, err
		}
		return r.Inode, r.Offset, nil
	}
	sp := &namespace.Splice{Inode: ino, Cond: cond(o.Cond), Offset: off, Length: rc.body.Size, Append: o.Append, Truncate: o.Truncate,
		Grow: rc.body.Size > 0, Content: newContentID(), Attr: setAttr(ino, o.Attr), ETag: etag()}
	if rc.body.Size > 0 && len(rc.body.Extents) == 0 && !rc.body.Staged {
		sp.Data = rc.body.Inline
	}
	sp.Extents = rc.body.Extents
	r, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		if rc.body.Staged {
			return nil, object.Errorf(object.KindTooLarge, "one write in place takes up to %d bytes: split it", namespace.MaxExtents*n.cfg.ChunkSize)
		}
		done, err := n.spendReserved(ctx, n.written(sp), true)
		if err != nil {
			return nil, err
		}
		defer done()
		return n.inPlace(ctx, ino, &namespace.Command{Token: token(ctx), Splice: sp})
	})
	n.settleUpload(rc, r, err)
	if err != nil {
		return nil, 0, err
	}
	if sp.Data != nil || len(sp.Extents) == 1 && sp.Extents[0].Data != nil {
		n.smallWrite(r.Inode)
	}
	return r.Inode, r.Offset, nil
}

// Punch makes a hole of [off, off+length), which may be empty. The size stays, or
// with grow becomes at least off+length.
func (n *Node) Punch(ctx context.Context, ino object.InodeID, off, length int64, grow bool) (*object.Inode, error) {
	if err := n.notCustomers(ctx, ino); err != nil {
		return nil, err
	}
	r, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		return n.do(ctx, ino.Partition(), &namespace.Command{Token: token(ctx),
			Splice: &namespace.Splice{Inode: ino, Offset: off, Length: length, Grow: grow, Content: newContentID()}})
	})
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// CopyRange shares bytes of src with dst and moves no data. It returns how
// many bytes were copied, which may be fewer than asked for (as
// copy_file_range): each step is one entry.
func (n *Node) CopyRange(ctx context.Context, src object.InodeID, srcOff int64, dst object.InodeID, dstOff, length int64) (*object.Inode, int64, error) {
	if srcOff < 0 || dstOff < 0 || length < 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "an offset or the length is negative")
	}
	if r, err := n.recalled(ctx); err != nil || r != nil {
		return spliced(r, err) // the source may be gone, or another, by now
	}
	r, err := n.OpenInode(ctx, src)
	if err != nil {
		return spliced(n.orKept(ctx, err))
	}
	defer r.Close()
	length = min(length, r.inode.Size-srcOff)
	if length <= 0 {
		ino, err := n.GetAttr(ctx, dst)
		return ino, 0, err
	}
	if src == dst && srcOff < dstOff+length && dstOff < srcOff+length {
		return nil, 0, object.Errorf(object.KindInvalid, "the ranges overlap")
	}
	exts, end, err := r.page(ctx, srcOff, srcOff+length)
	if err != nil {
		return nil, 0, err
	}
	c, err := n.coverIn(ctx, dst)
	if err != nil {
		return nil, 0, err
	}
	if plain := func(e object.Extent) bool { return e.Cipher == nil }; r.inode.SSE.Customer() || c != nil && slices.ContainsFunc(exts, plain) {
		return n.copyBytes(ctx, r, srcOff, dst, dstOff, min(end-srcOff, n.cfg.ChunkSize))
	}
	for i := range exts {
		exts[i].Offset -= srcOff
	}
	sp := &namespace.Splice{Inode: dst, Offset: dstOff, Length: end - srcOff, Grow: true, Content: newContentID(), Extents: exts, Existing: true}
	if srcOff == 0 && dstOff == 0 && end == r.inode.Size && n.Upgraded(ctx) {
		if sp.ETag, err = n.md5Of(ctx, r); err != nil {
			return nil, 0, err
		}
	}
	return spliced(n.spliceShared(ctx, sp))
}

// spliced is what an entry, maybe of an earlier attempt, wrote.
func spliced(r *namespace.Result, err error) (*object.Inode, int64, error) {
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		return nil, 0, err
	}
	return r.Inode, r.Length, nil
}

// page is a bounded number of the pinned version's extents from off on, and
// how far they (and the holes between them) reach.
func (r *Reader) page(ctx context.Context, off, end int64) (list []object.Extent, reach int64, err error) {
	if r.inode.Content.IsZero() {
		if have := min(end, int64(len(r.inline))); off < have {
			list = []object.Extent{{Offset: off, Length: have - off, Data: r.inline[off:have]}}
		}
		return list, end, nil
	}
	next := int64(-1)
	err = r.pinned(ctx, func(v *namespace.View) (err error) {
		list, next, err = v.Extents(r.inode.Content, r.inode.Change, off, end, namespace.MaxExtents/2)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	if next >= 0 {
		end = next
	}
	var bytes int
	for i := range list {
		list[i] = clip(list[i], off, end)
		// Bytes that travel in the entry are bounded too.
		if bytes += len(list[i].Data); bytes > 256<<10 {
			return list[:i], list[i].Offset, nil
		}
	}
	return list, end, nil
}

// spliceShared applies a splice whose chunks are shared: references on those of
// other owners are taken first, at all owners in one transaction.
func (n *Node) spliceShared(ctx context.Context, sp *namespace.Splice) (*namespace.Result, error) {
	part := sp.Inode.Partition()
	owners := foreignOwners(sp.Extents, part)
	return n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		done, err := n.spend(ctx, n.written(sp))
		if err != nil {
			return nil, err
		}
		defer done()
		if len(owners) == 0 {
			return n.do(ctx, part, &namespace.Command{Token: token(ctx), Splice: sp})
		}
		return n.transact(ctx, plan{halves: refHalves(sp.Extents, owners, false), decider: part, lazy: true,
			decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Splice: sp} }})
	})
}

// foreignOwners are the owners of the extents' chunks besides part, each once.
func foreignOwners(exts []object.Extent, part object.PartitionID) (owners []object.PartitionID) {
	seen := map[object.PartitionID]bool{part: true}
	for _, e := range exts {
		if e.Data == nil && !seen[e.Chunk.Owner] {
			seen[e.Chunk.Owner] = true
			owners = append(owners, e.Chunk.Owner)
		}
	}
	return owners
}

// refHalves takes one reference on each foreign chunk at its owner.
func refHalves(exts []object.Extent, owners []object.PartitionID, fresh bool) (halves []half) {
	for _, o := range owners {
		refs := &namespace.Refs{New: fresh}
		seen := map[object.ChunkID]bool{}
		for _, e := range exts {
			if e.Data == nil && e.Chunk.Owner == o && !seen[e.Chunk] {
				seen[e.Chunk] = true
				refs.Chunks = append(refs.Chunks, namespace.RefOf(&e))
			}
		}
		halves = append(halves, half{o, namespace.Half{Refs: refs}})
	}
	return halves
}
