package files

import (
	"bytes"
	"context"
	"io"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Write changes bytes in place, durably and atomically, and returns the new inode and the offset
// written. It is one log entry, so it takes at most MaxExtents chunks (1 GiB at the default chunk
// size). It honors mut.UnderKey.
func (svc *Service) Write(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, off int64, body io.Reader, o types.WriteOptions,
) (*object.Inode, int64, error) {
	if off < 0 {
		return nil, 0, object.Errorf(object.KindInvalid, "the offset is negative")
	}
	sp := &namespace.Splice{Inode: ino, Cond: types.LogConditions(o.Cond), Offset: off, Append: o.Append, Truncate: o.Truncate,
		Content: types.NewContentID(), Attr: setAttr(ino, o.Attr)}
	r, err := svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: ino, Splice: sp}, Key: mut.UnderKey, Body: svc.WriteBody(body, o.Size)})
	if err != nil {
		return nil, 0, err
	}
	if sp.Length > 0 && sp.Length <= object.MaxInline {
		svc.Content.RecordSmallWrite(r.Inode)
	}
	return r.Inode, r.Offset, nil
}

// WriteBody returns the body of a write, or of a create that includes its first write.
func (svc *Service) WriteBody(data io.Reader, size int64) *pipeline.Body {
	return &pipeline.Body{Data: data, Size: size, Limit: svc.ChunkSize * namespace.MaxExtents}
}

// Punch makes a hole of [off, off+length), which may be empty. With grow, it extends the file to at
// least off+length.
func (svc *Service) Punch(
	ctx context.Context, mut txn.Mutation, ino object.InodeID, off, length int64, grow bool,
) (*object.Inode, error) {
	if err := svc.Encryption.RefuseCustomerKey(ctx, ino); err != nil {
		return nil, err
	}
	return txn.InodeOf(svc.splice(ctx, mut, &namespace.Splice{Inode: ino, Offset: off, Length: length, Grow: grow, Content: types.NewContentID()}))
}

// splice applies a splice that brings no new data.
func (svc *Service) splice(ctx context.Context, mut txn.Mutation, sp *namespace.Splice) (*namespace.Result, error) {
	return svc.Pipeline.Do(ctx, mut, pipeline.Step{Change: &pipeline.Change{Inode: sp.Inode, Splice: sp}})
}

// CopyRange copies bytes from the file that open returns to dst in one log entry, sharing chunks where
// encryption allows. Like copy_file_range, it returns the number of bytes copied, which may be short.
func (svc *Service) CopyRange(
	ctx context.Context, mut txn.Mutation, open func() (*content.Reader, error), srcOff int64, dst object.InodeID, dstOff, length int64,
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
		ino, err := svc.Coord.GetAttrForClient(ctx, dst)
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
	if srcOff == 0 && dstOff == 0 && end == r.Inode().Size {
		if sp.ETag, err = svc.md5Of(ctx, r); err != nil {
			return nil, 0, err
		}
	}
	return spliceResult(svc.splice(ctx, mut, sp))
}

// CopyWhole is CopyRange in one atomic step that also sets attributes, and may truncate dst at the range's
// end. The range must be within the source. Bytes that one entry cannot share are written again.
func (svc *Service) CopyWhole(
	ctx context.Context, mut txn.Mutation, r *content.Reader, srcOff int64, dst object.InodeID, dstOff int64, o types.WriteOptions,
) error {
	exts, end, err := content.ExtentPage(ctx, r, srcOff, srcOff+o.Size)
	if err != nil {
		return err
	}
	c, err := svc.Encryption.ForInode(ctx, dst)
	if err != nil {
		return err
	}
	if plain := func(e object.Extent) bool { return e.Cipher == nil }; end < srcOff+o.Size || o.Size <= object.MaxInline ||
		r.Inode().SSE.Customer() || c != nil && slices.ContainsFunc(exts, plain) {
		var b bytes.Buffer
		if err = r.WriteRange(ctx, &b, srcOff, o.Size); err == nil {
			_, _, err = svc.Write(ctx, mut, dst, dstOff, &b, o)
		}
		return err
	}
	for i := range exts {
		exts[i].Offset -= srcOff
	}
	sp := &namespace.Splice{Inode: dst, Offset: dstOff, Length: o.Size, Grow: true, Truncate: o.Truncate, Content: types.NewContentID(),
		Extents: exts, Existing: true, Attr: setAttr(dst, o.Attr)}
	if srcOff == 0 && dstOff == 0 && end == r.Inode().Size {
		if sp.ETag, err = svc.md5Of(ctx, r); err != nil {
			return err
		}
	}
	_, err = svc.splice(ctx, mut, sp)
	return err
}

// copyBytes performs a step of CopyRange whose data cannot be shared.
func (svc *Service) copyBytes(
	ctx context.Context, mut txn.Mutation, r *content.Reader, from int64, dst object.InodeID, to, length int64,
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

// Snapshot saves a file as a noncurrent version before a mount changes it in place, if its bucket is
// versioned. It does nothing if the file is empty, or the name no longer refers to ino.
func (svc *Service) Snapshot(ctx context.Context, ino, dir object.InodeID, name string) error {
	return svc.snapshot(ctx, ino, dir, name, false)
}

// SnapshotQueued is Snapshot for a step, which spends its mount's grant.
func (svc *Service) SnapshotQueued(ctx context.Context, ino, dir object.InodeID, name string) error {
	return svc.snapshot(ctx, ino, dir, name, true)
}

func (svc *Service) snapshot(ctx context.Context, ino, dir object.InodeID, name string, accepted bool) error {
	if err := svc.Coord.ConfirmSettingsIn(ctx, dir.Partition()); err != nil {
		return err
	}
	name, err := svc.Paths.RealName(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := svc.Notices.Watch(ctx, ino, dir, name); err != nil {
		return err
	}
	return svc.Coord.Retry(ctx, func() error {
		p, err := svc.Paths.LocateVersioned(ctx, dir, name)
		if err == nil {
			err = svc.Pipeline.RetainLinks(ctx, ino, p)
		}
		if err != nil || p == nil {
			return err
		}
		_, err = svc.Pipeline.Attempt(ctx, txn.Mutation{}, pipeline.Step{Revise: &pipeline.Revise{Inode: ino, UnlessEmpty: true, Accepted: accepted}, Location: p})
		return err
	})
}
