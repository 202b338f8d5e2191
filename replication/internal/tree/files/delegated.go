package files

import (
	"bytes"
	"context"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/notices"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CreateDelegated creates a regular file for the holder of a delegation, in one entry. The file is
// the same as after Create and one Write of body with o.Attr. It returns KindExists if the name is
// taken. It clears d.Claim and d.Reserve if it could not honor them.
func (svc *Service) CreateDelegated(
	ctx context.Context, mut coord.Mutation, dir object.InodeID, name string, node types.NewNode, body io.Reader,
	o types.WriteOptions, d *namespace.DelegatedPut,
) (*object.Inode, error) {
	if err := checkNode(name, node); err != nil {
		return nil, err
	}
	a := o.Attr
	if a.Size != nil || a.ContentType != nil || a.Meta != nil {
		return nil, object.Errorf(object.KindInvalid, "only the mode, owner, group and times can be set with a delegated create")
	}
	d.Attr = &namespace.NewAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Atime: a.Atime, Mtime: a.Mtime}
	rec := dentries.NewInode(object.TypeRegular, node)
	c, err := svc.Encryption.ForInode(ctx, dir)
	rc := (*content.Received)(nil)
	if err == nil {
		rc, err = svc.ReceiveNew(ctx, dir, c, &rec, body, o.Size)
	}
	if err != nil {
		return coord.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	r, err := svc.put(ctx, mut, dir, name, rec, node.Umasked, rc, d)
	svc.Content.FinishUpload(rc, r, err)
	return coord.InodeOf(r, err)
}

// ReceiveNew stores the content of a file that is about to be created in dir or below it, and
// describes it in rec. The caller must finish or discard the upload.
func (svc *Service) ReceiveNew(
	ctx context.Context, dir object.InodeID, c *content.Cipher, rec *object.Inode, body io.Reader, size int64,
) (*content.Received, error) {
	body, etag := svc.hashWrite(ctx, 0, body, types.WriteOptions{Size: size})
	rc, err := svc.Content.Receive(ctx, dir.Partition(), dir, body, size, svc.ChunkSize*namespace.MaxExtents, c)
	if err == nil {
		rec.ETagValue, rec.SSE = etag(), c.SSE()
	}
	return rc, err
}

// ReceiveFill stores the first content of a file in dir, or in a directory like it, and returns the
// splice for a batch's Fill.
func (svc *Service) ReceiveFill(
	ctx context.Context, dir, ino object.InodeID, data []byte, a types.SetAttr,
) (*namespace.Splice, *content.Received, error) {
	c, err := svc.Encryption.ForInode(ctx, ino)
	if err != nil {
		return nil, nil, err
	}
	size := int64(len(data))
	body, etag := svc.hashWrite(ctx, 0, bytes.NewReader(data), types.WriteOptions{Size: size})
	rc, err := svc.Content.Receive(ctx, dir.Partition(), dir, body, size, svc.ChunkSize*namespace.MaxExtents, c)
	if err != nil {
		return nil, nil, err
	}
	sp := &namespace.Splice{Inode: ino, Length: size, Grow: true, Content: types.NewContentID(), Extents: rc.Body.Extents,
		Attr: setAttr(ino, a), ETag: etag()}
	if rc.Body.Staged {
		svc.Content.Discard(rc)
		return nil, nil, object.Errorf(object.KindTooLarge, "the content has more chunks than one log entry takes")
	}
	if len(sp.Extents) == 0 {
		sp.Data = rc.Body.Inline
	}
	return sp, rc, nil
}

// MkdirReserved is Mkdir for a step that creates a directory with a reserved inode ID.
func (svc *Service) MkdirReserved(ctx context.Context, mut coord.Mutation, step namespace.Step) error {
	dir, name := step.Put.Dir, step.Put.Name
	_, err := svc.Coord.Idempotent(ctx, mut, func(mut coord.Mutation) (*namespace.Result, error) {
		mut, done, err := svc.Quota.Spend(ctx, mut, quota.Growth{In: dir, Usage: namespace.Usage{Inodes: 1}})
		if err != nil {
			return nil, err
		}
		defer done()
		if p := svc.Notices.LocateChange(ctx, dir, name); p != nil {
			mut = svc.Notices.ForLocation(mut, p, object.TypeDirectory, notices.EventPut, namespace.Object{})
		}
		if svc.Coord.FragmentOf(dir, name) != dir {
			return svc.Dentries.PutReserved(ctx, mut, step.Put)
		}
		return svc.Coord.Commit(ctx, mut, dir.Partition(), &namespace.Command{Batch: &namespace.Batch{Steps: []namespace.Step{step}}})
	})
	return err
}

// SymlinkReserved is Create for a step that creates a symbolic link with a reserved inode ID.
func (svc *Service) SymlinkReserved(ctx context.Context, mut coord.Mutation, step namespace.Step) error {
	put := step.Put
	_, err := svc.put(ctx, mut, put.Dir, put.Name, put.Node, put.Umasked, nil, put.Delegated)
	return err
}
