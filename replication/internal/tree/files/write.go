package files

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Write changes bytes in place, durably and atomically, and returns the new inode and the offset
// written. It is one log entry, so it takes at most MaxExtents chunks (1 GiB at the default chunk
// size). It honors mut.UnderKey.
func (svc *Service) Write(
	ctx context.Context, mut coord.Mutation, ino object.InodeID, off int64, body io.Reader, o types.WriteOptions,
) (*object.Inode, int64, error) {
	if off < 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "the offset is negative")
	}
	var rc *content.Received
	body, etag := svc.hashWrite(ctx, off, body, o)
	err := svc.Quota.Check(ctx, mut, quota.Growth{In: ino, Usage: namespace.Usage{Bytes: max(0, o.Size)}, Accepted: true,
		Freed: svc.Quota.FreedByOverwriting(ino, off, max(0, o.Size), o.Append)})
	c := (*content.Cipher)(nil)
	if err == nil {
		c, err = svc.Encryption.ForInode(ctx, ino)
	}
	if err == nil {
		rc, err = svc.Content.Receive(ctx, ino.Partition(), ino, body, o.Size, namespace.MaxExtents*svc.ChunkSize, c)
	}
	if err != nil { // an earlier attempt may have succeeded, and used up the quota
		r, err := svc.Coord.Refuse(ctx, mut, err)
		if err != nil {
			return nil, 0, err
		}
		return r.Inode, r.Offset, nil
	}
	simhook.Stall(ctx, simhook.StallAfterChunks, time.Second)
	sp := &namespace.Splice{Inode: ino, Cond: types.LogConditions(o.Cond), Offset: off, Length: rc.Body.Size, Append: o.Append,
		Truncate: o.Truncate,
		Grow:     rc.Body.Size > 0, Content: types.NewContentID(), Attr: setAttr(ino, o.Attr), ETag: etag()}
	if rc.Body.Size > 0 && len(rc.Body.Extents) == 0 && !rc.Body.Staged {
		sp.Data = rc.Body.Inline
	}
	sp.Extents = rc.Body.Extents
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		if rc.Body.Staged {
			return nil, object.Errorf(object.KindTooLarge, "one write in place takes up to %d bytes: split it",
				namespace.MaxExtents*svc.ChunkSize)
		}
		growth := svc.Quota.GrowthOfSplice(sp)
		growth.Accepted = true
		mut, done, err := svc.Quota.Spend(ctx, mut, growth)
		if err != nil {
			return nil, err
		}
		defer done()
		return svc.inPlace(ctx, mut, ino, &namespace.Command{Splice: sp})
	})
	svc.Content.FinishUpload(rc, r, err)
	if err != nil {
		return nil, 0, err
	}
	if sp.Length > 0 && sp.Length <= object.MaxInline {
		svc.Content.RecordSmallWrite(r.Inode)
	}
	return r.Inode, r.Offset, nil
}

// Punch makes a hole of [off, off+length), which may be empty. With grow, it extends the file to at
// least off+length.
func (svc *Service) Punch(
	ctx context.Context, mut coord.Mutation, ino object.InodeID, off, length int64, grow bool,
) (*object.Inode, error) {
	if err := svc.Encryption.RefuseCustomerKey(ctx, ino); err != nil {
		return nil, err
	}
	r, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, ino.Partition(), &namespace.Command{
			Splice: &namespace.Splice{Inode: ino, Offset: off, Length: length, Grow: grow, Content: types.NewContentID()}})
	})
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// CopyRange copies bytes from the file that open returns to dst in one log entry, sharing chunks where
// encryption allows. Like copy_file_range, it returns the number of bytes copied, which may be short.
func (svc *Service) CopyRange(
	ctx context.Context, mut coord.Mutation, open func() (*content.Reader, error), srcOff int64, dst object.InodeID, dstOff, length int64,
) (*object.Inode, int64, error) {
	if srcOff < 0 || dstOff < 0 || length < 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "an offset or the length is negative")
	}
	if r, err := svc.Coord.StoredResult(ctx, mut); err != nil || r != nil {
		return spliceResult(r, err) // the source may have changed or been deleted since
	}
	r, err := open()
	if err != nil {
		return spliceResult(svc.Coord.Refuse(ctx, mut, err))
	}
	defer r.Close()
	length = min(length, r.Inode().Size-srcOff)
	if length <= 0 {
		ino, err := svc.Coord.GetAttr(ctx, dst)
		return ino, 0, err
	}
	if r.Inode().ID == dst && srcOff < dstOff+length && dstOff < srcOff+length {
		return nil, 0, object.Errorf(object.KindInvalid, "the ranges overlap")
	}
	exts, end, err := content.ExtentPage(ctx, r, srcOff, srcOff+length)
	if err != nil {
		return nil, 0, err
	}
	c, err := svc.Encryption.ForInode(ctx, dst)
	if err != nil {
		return nil, 0, err
	}
	if plain := func(e object.Extent) bool { return e.Cipher == nil }; r.Inode().SSE.Customer() ||
		c != nil && slices.ContainsFunc(exts, plain) {
		return svc.copyBytes(ctx, mut, r, srcOff, dst, dstOff, min(end-srcOff, svc.ChunkSize))
	}
	for i := range exts {
		exts[i].Offset -= srcOff
	}
	sp := &namespace.Splice{Inode: dst, Offset: dstOff, Length: end - srcOff, Grow: true, Content: types.NewContentID(),
		Extents: exts, Existing: true}
	if srcOff == 0 && dstOff == 0 && end == r.Inode().Size && svc.Coord.Unified(ctx) {
		if sp.ETag, err = svc.md5Of(ctx, r); err != nil {
			return nil, 0, err
		}
	}
	return spliceResult(svc.spliceShared(ctx, mut, sp))
}

// copyBytes performs a step of CopyRange whose data cannot be shared.
func (svc *Service) copyBytes(
	ctx context.Context, mut coord.Mutation, r *content.Reader, from int64, dst object.InodeID, to, length int64,
) (*object.Inode, int64, error) {
	var b bytes.Buffer
	if err := r.WriteRange(ctx, &b, from, length); err != nil {
		return nil, 0, err
	}
	i, _, err := svc.Write(ctx, mut, dst, to, &b, types.WriteOptions{Size: length})
	return i, length, err
}

// spliceResult unpacks the result of a splice, which may be replayed.
func spliceResult(r *namespace.Result, err error) (*object.Inode, int64, error) {
	if err == nil {
		err = r.Err()
	}
	if err != nil {
		return nil, 0, err
	}
	return r.Inode, r.Length, nil
}

// spliceShared applies a splice of shared chunks. The same transaction first takes references on
// the chunks that other partitions own.
func (svc *Service) spliceShared(ctx context.Context, mut coord.Mutation, sp *namespace.Splice) (*namespace.Result, error) {
	part := sp.Inode.Partition()
	owners := content.ForeignOwners(sp.Extents, part)
	return svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		mut, done, err := svc.Quota.Spend(ctx, mut, svc.Quota.GrowthOfSplice(sp))
		if err != nil {
			return nil, err
		}
		defer done()
		if len(owners) == 0 {
			return svc.Coord.Commit(ctx, mut, part, &namespace.Command{Splice: sp})
		}
		return svc.Coord.Transact(ctx, mut,
			coord.Transaction{Operations: content.RefOperations(sp.Extents, owners, false), Decider: part, FinishLazily: true,
				Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Splice: sp} }})
	})
}
