package multipart

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CompleteUpload creates the object from parts without moving data. Part numbers must ascend, and
// any ETags given must match. seal is as in PutOptions.
func (svc *Service) CompleteUpload(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, parts []types.Part, c types.Conditions,
	seal ...func(*object.Inode),
) (types.Object, error) {
	ino, err := svc.completeUpload(ctx, mut, bucket, key, upload, parts, nil, c, seal)
	return completed(bucket, key, ino, err)
}

// CompleteSparseUpload is CompleteUpload for a file with holes.
func (svc *Service) CompleteSparseUpload(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, parts []types.Part, l Layout, c types.Conditions,
) (types.Object, error) {
	ino, err := svc.completeUpload(ctx, mut, bucket, key, upload, parts, &l, c, nil)
	return completed(bucket, key, ino, err)
}

func completed(bucket, key string, ino *object.Inode, err error) (types.Object, error) {
	if err != nil {
		return types.Object{}, object.WithOp(err, "complete upload", bucket, key)
	}
	return types.Object{Bucket: bucket, Key: key, Inode: ino}, nil
}

func (svc *Service) completeUpload(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, parts []types.Part, sparse *Layout,
	c types.Conditions, seal []func(*object.Inode),
) (*object.Inode, error) {
	if r, err := svc.Coord.StoredResult(ctx, mut); err != nil || r != nil {
		if err == nil {
			err = r.Err()
		}
		return txn.InodeOf(r, err)
	}
	part, id, rec, err := svc.Find(ctx, bucket, key, upload)
	if err != nil {
		return txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	sources, err := svc.SelectParts(ctx, part, id, parts)
	if err != nil {
		return txn.InodeOf(svc.Coord.Refuse(ctx, mut, err))
	}
	node, given := objects.UploadInode(rec)
	now := svc.Coord.Cluster.Now().UnixNano()
	node.Atime, node.Ctime, node.Btime = now, now, now
	if !given.Mtime {
		node.Mtime = now
	}
	for _, f := range seal {
		f(&node)
	}
	put := objects.NewPut(node, c, given)
	mut.Event = webhooks.EventComplete
	ino, err := svc.Objects.Store(ctx, mut, bucket, key, &put, &pipeline.Body{Near: part, Parts: true, Counted: countedUsage(rec, sources),
		Share: func(ctx context.Context, dir object.InodeID) (namespace.Body, error) {
			return svc.ShareParts(ctx, part, id, sources, sparse, dir.Partition())
		}})
	if err != nil {
		return nil, err
	}
	if err := svc.endUploadDetached(part, id); err != nil {
		svc.Log.Warn("could not remove the parts of a completed upload", "upload", upload, "err", err)
	}
	return ino, nil
}

// SelectParts validates the parts that a completion lists, and returns their records.
func (svc *Service) SelectParts(
	ctx context.Context, part object.PartitionID, id object.UploadID, parts []types.Part,
) ([]namespace.PartRec, error) {
	if len(parts) == 0 {
		return nil, object.Errorf(object.KindInvalid, "no parts were given: list the parts to assemble")
	}
	recs, err := svc.partRecs(ctx, part, id, 0, namespace.MaxParts)
	if err != nil {
		return nil, err
	}
	byNumber := map[int]namespace.PartRec{}
	for _, r := range recs {
		byNumber[r.Number] = r
	}
	var out []namespace.PartRec
	for i, p := range parts {
		r, ok := byNumber[p.Number]
		switch {
		case i > 0 && p.Number <= parts[i-1].Number:
			return nil, object.Errorf(object.KindInvalid, "part %d is listed after part %d: list them in ascending order",
				p.Number, parts[i-1].Number)
		case !ok:
			return nil, object.Errorf(object.KindInvalid, "part %d was not uploaded", p.Number)
		case p.ETag != "" && strings.Trim(p.ETag, `"`) != r.ETag:
			return nil, object.Errorf(object.KindInvalid, "part %d does not have ETag %s: it was replaced", p.Number, p.ETag)
		}
		out = append(out, r)
	}
	return out, nil
}

// ShareParts stages the extents of parts in partition part: concatenated, or as sparse says unless
// it is nil. The upload keeps their chunks alive until it ends.
func (svc *Service) ShareParts(
	ctx context.Context, from object.PartitionID, id object.UploadID, parts []namespace.PartRec, sparse *Layout,
	part object.PartitionID,
) (body namespace.Body, err error) {
	for _, pr := range parts {
		body.Size += pr.Size
	}
	file := placer{rest: []types.Range{{Length: body.Size}}}
	if sparse != nil {
		if err := sparse.check(body.Size); err != nil {
			return body, err
		}
		body.Size, file.rest = sparse.Size, sparse.Data
	}
	body.Content = types.NewContentID()
	var batch []object.Extent
	flush := func() error {
		err := svc.Content.StageShared(ctx, part, &body, 0, batch)
		batch = batch[:0:0]
		return err
	}
	defer func() {
		if err != nil {
			svc.Content.Unstage(part, body)
		}
	}()
	data := 0
	for _, pr := range parts {
		covered := int64(0)
		for off := int64(0); off < pr.Size; {
			var exts []object.Extent
			next := int64(-1)
			err := svc.Coord.InView(ctx, from, func(v *namespace.View) (err error) {
				if err := v.HasPart(id, pr.Number, pr.Content); err != nil {
					return err // completed, aborted or replaced concurrently
				}
				exts, next, err = v.Extents(pr.Content, ^uint64(0)-1, off, pr.Size, namespace.MaxExtents/2)
				return err
			})
			if err != nil {
				return body, err
			}
			for _, e := range exts {
				if e.Offset != covered {
					return body, object.Errorf(object.KindCorrupt, "part %d has a gap at %d: upload it again", pr.Number, covered)
				}
				covered = e.End()
				for piece := range file.place(e) {
					if len(batch) == simhook.Size(simhook.EntryExtents, namespace.MaxExtents) || data+len(piece.Data) > 256<<10 {
						if err := flush(); err != nil {
							return body, err
						}
						data = 0
					}
					data += len(piece.Data)
					batch = append(batch, piece)
				}
			}
			if off = next; next < 0 {
				break
			}
		}
		if covered != pr.Size {
			return body, object.Errorf(object.KindCorrupt, "part %d ends at %d of %d bytes: upload it again",
				pr.Number, covered, pr.Size)
		}
	}
	return body, flush()
}
