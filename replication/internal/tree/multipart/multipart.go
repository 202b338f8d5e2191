// Package multipart runs multipart uploads. Completing one shares the chunks of its parts and
// moves no data.
package multipart

import (
	"context"
	"encoding/hex"
	"io"
	"log/slog"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/objects"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Coord      *txn.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Objects    *objects.Service
	Log        *slog.Logger

	MaxObjectSize int64
}

// uploadName formats the ID that clients see: four hexadecimal digits for the partition that holds
// the upload and owns its chunks, then the upload's own ID.

func uploadName(p object.PartitionID, id object.UploadID) string {
	return hex.EncodeToString([]byte{byte(p >> 8), byte(p)}) + id.String()
}

// ParseUploadName parses a client's upload ID. It returns KindNotFound if the ID is malformed.
func ParseUploadName(s string) (p object.PartitionID, id object.UploadID, err error) {
	bad := object.Errorf(object.KindNotFound, "no such multipart upload")
	if len(s) < 4 {
		return 0, id, bad
	}
	v, err := strconv.ParseUint(s[:4], 16, 16)
	if err != nil {
		return 0, id, bad
	}
	if id, err = object.ParseUploadID(s[4:]); err != nil {
		return 0, id, bad
	}
	return object.PartitionID(v), id, nil
}

// CreateUpload begins a multipart upload.
func (svc *Service) CreateUpload(
	ctx context.Context, mut txn.Mutation, bucket, key string, o types.PutOptions,
) (types.Upload, error) {
	up, err := svc.createUpload(ctx, mut, bucket, key, o)
	return up, object.WithOp(err, "create upload", bucket, key)
}

func (svc *Service) createUpload(
	ctx context.Context, mut txn.Mutation, bucket, key string, o types.PutOptions,
) (types.Upload, error) {
	if err := svc.Paths.CheckTarget(ctx, bucket, key, o.RawKey); err != nil {
		return types.Upload{}, err
	}
	p, err := svc.Paths.Locate(ctx, bucket, key)
	if err != nil {
		return uploadOf(svc.Coord.Refuse(ctx, mut, err))
	}
	if p.IsDir {
		return types.Upload{}, object.Errorf(object.KindInvalid, "a key that ends in \"/\" is a directory and takes no body")
	}
	part := p.Dir.Partition()
	if !p.Found() {
		part = svc.Coord.RandomPartition()
	}
	c, err := svc.Encryption.ForObject(ctx, bucket, o.Encryption)
	if err != nil {
		return uploadOf(svc.Coord.Refuse(ctx, mut, err))
	}
	id := types.RandomID()
	node := svc.Objects.NewInode(o, &content.Received{Cipher: c})
	given := objects.ExplicitIn(o)
	given.RecordOwner(&node)
	rec := namespace.UploadRec{Bucket: p.Bucket, Name: bucket, Key: key, Started: svc.Coord.Cluster.Now().UnixNano(), Node: node,
		Inherit: !given.Mode}
	g := quota.Growth{In: p.Bucket, Partition: part, Usage: namespace.Usage{UnfinishedInodes: 1}}
	return uploadOf(svc.commit(ctx, mut, g, namespace.Command{NewUpload: &namespace.NewUpload{ID: id, Part: part, Rec: rec}}))
}

// uploadOf unpacks the result of NewUpload, which may be replayed.
func uploadOf(r *namespace.Result, err error) (types.Upload, error) {
	if err != nil {
		return types.Upload{}, err
	}
	if r.Upload == nil {
		return types.Upload{}, object.Errorf(object.KindConflict, "the token was used for another change")
	}
	u := asUpload(r.Upload.Part, r.Upload.ID, r.Upload.Rec)
	u.Inode = &r.Upload.Rec.Node
	return u, nil
}

func asUpload(part object.PartitionID, id object.UploadID, r namespace.UploadRec) types.Upload {
	return types.Upload{ID: uploadName(part, id), Bucket: r.Name, Key: r.Key, Started: time.Unix(0, r.Started)}
}

// Upload describes an upload in progress.
func (svc *Service) Upload(ctx context.Context, bucket, key, upload string) (types.Upload, error) {
	part, id, rec, err := svc.Find(ctx, bucket, key, upload)
	if err != nil {
		return types.Upload{}, object.WithOp(err, "upload", bucket, key)
	}
	u := asUpload(part, id, *rec)
	u.Inode = &rec.Node
	return u, nil
}

// Find returns an upload's record, or KindNotFound unless the upload belongs to this key.
func (svc *Service) Find(
	ctx context.Context, bucket, key, name string,
) (part object.PartitionID, id object.UploadID, rec *namespace.UploadRec, err error) {
	if part, id, err = ParseUploadName(name); err != nil {
		return
	}
	err = svc.Coord.InView(ctx, part, func(v *namespace.View) (err error) {
		rec, err = v.Upload(id)
		return err
	})
	if object.IsKind(err, object.KindStale) || err == nil && (rec.Key != key || rec.Name != bucket) {
		err = object.Errorf(object.KindNotFound, "no such multipart upload of this key")
	}
	return
}

// PutPart stores or replaces one part. size is -1 if unknown.
func (svc *Service) PutPart(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, number int, body io.Reader, size int64,
) (types.Part, error) {
	return svc.StorePart(ctx, mut, bucket, key, upload, number, body, types.PartOptions{Size: size})
}

// StorePart is PutPart with options.
func (svc *Service) StorePart(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, number int, body io.Reader, o types.PartOptions,
) (types.Part, error) {
	p, err := svc.putPart(ctx, mut, bucket, key, upload, number, body, o)
	return p, object.WithOp(err, "put part", bucket, key)
}

func (svc *Service) putPart(
	ctx context.Context, mut txn.Mutation, bucket, key, upload string, number int, body io.Reader, o types.PartOptions,
) (types.Part, error) {
	if number < 1 || number > namespace.MaxParts {
		return types.Part{}, object.Errorf(object.KindInvalid, "part numbers range from 1 to %d", namespace.MaxParts)
	}
	part, id, rec, err := svc.Find(ctx, bucket, key, upload)
	if err != nil {
		return partOf(svc.Coord.Refuse(ctx, mut, err))
	}
	g := svc.growthOfPart(part, id, rec, number, o.Size)
	if err := svc.checkPart(ctx, mut, rec, g); err != nil {
		return partOf(svc.Coord.Refuse(ctx, mut, err))
	}
	c, err := svc.Content.PartCipher(rec.Node.SSE, o.Key)
	if err != nil {
		return types.Part{}, err
	}
	rc, finish, err := svc.receivePart(ctx, part, rec.Bucket, body, o.Size, c)
	if err != nil {
		return partOf(svc.Coord.Refuse(ctx, mut, err))
	}
	partRec := namespace.PartRec{Number: number, Size: rc.Body.Size, SHA256: c.Digest(rc.SHA256), Mtime: svc.Coord.Cluster.Now().UnixNano()}
	if o.Seal != nil {
		p := asPart(partRec)
		o.Seal(&p)
		partRec.ETag, partRec.Checksum = p.ETag, p.Checksum
	} else {
		partRec.ETag = hex.EncodeToString(rc.SHA256[:16])
	}
	g.UnfinishedBytes = partRec.Size
	r, err := svc.commit(ctx, mut, g, namespace.Command{PutPart: &namespace.PutPart{Upload: id, Part: partRec, Body: rc.Body}})
	finish(r, err)
	return partOf(r, err)
}

// receivePart stores a part's body as extents, or shares those of its source. finish takes the outcome of its entry.
func (svc *Service) receivePart(
	ctx context.Context, part object.PartitionID, bucket object.InodeID, body io.Reader, size int64, c *content.Cipher,
) (_ *content.Received, finish func(*namespace.Result, error), _ error) {
	if size <= svc.MaxObjectSize { // otherwise Receive refuses it
		if shared, err := svc.Content.ShareCopied(ctx, part, bucket, body, size, c); err != nil {
			return nil, nil, err
		} else if shared != nil {
			return &content.Received{Body: *shared}, func(r *namespace.Result, err error) { svc.Content.FinishStaged(part, *shared, r, err) }, nil
		}
	}
	rc, err := svc.Content.Receive(ctx, part, bucket, body, size, svc.MaxObjectSize, c)
	if err != nil {
		return nil, nil, err
	}
	if len(rc.Body.Inline) > 0 {
		rc.Body.Content = types.NewContentID()
		rc.Body.Extents = []object.Extent{{Length: rc.Body.Size, Data: rc.Body.Inline}}
		rc.Body.Inline = nil
	}
	return rc, func(r *namespace.Result, err error) { svc.Content.FinishUpload(rc, r, err) }, nil
}

// partOf unpacks the result of PutPart, which may be replayed.
func partOf(r *namespace.Result, err error) (types.Part, error) {
	if err != nil {
		return types.Part{}, err
	}
	if r.Part == nil {
		return types.Part{}, object.Errorf(object.KindConflict, "the token was used for another change")
	}
	return asPart(*r.Part), nil
}

func asPart(r namespace.PartRec) types.Part {
	return types.Part{Number: r.Number, Size: r.Size, ETag: r.ETag, SHA256: r.SHA256, Checksum: r.Checksum,
		Modified: time.Unix(0, r.Mtime)}
}

// Parts lists up to limit parts whose numbers are above after.
func (svc *Service) Parts(ctx context.Context, bucket, key, upload string, after, limit int) ([]types.Part, error) {
	part, id, _, err := svc.Find(ctx, bucket, key, upload)
	if err != nil {
		return nil, object.WithOp(err, "list parts", bucket, key)
	}
	recs, err := svc.partRecs(ctx, part, id, after, limit)
	list := make([]types.Part, len(recs))
	for i, r := range recs {
		list[i] = asPart(r)
	}
	return list, err
}

func (svc *Service) partRecs(
	ctx context.Context, part object.PartitionID, id object.UploadID, after, limit int,
) (recs []namespace.PartRec, err error) {
	if limit <= 0 || limit > namespace.MaxParts {
		limit = types.DefaultListLimit
	}
	err = svc.Coord.InView(ctx, part, func(v *namespace.View) (err error) {
		recs, err = v.Parts(id, after, limit)
		return err
	})
	return recs, err
}

// Uploads lists up to limit uploads of a bucket, ordered by key and ID. It starts after all uploads
// of the key after or, if that is an upload's Cursor, after that upload.
func (svc *Service) Uploads(ctx context.Context, bucket, prefix, after string, limit int) ([]types.Upload, error) {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if limit <= 0 || limit > types.MaxListLimit {
		limit = types.DefaultListLimit
	}
	afterKey, afterID, withinKey := strings.Cut(after, "\x00")
	var list []types.Upload
	for part := range svc.Coord.PartitionIDs(txn.FirstData) {
		err := svc.Coord.InView(ctx, part, func(v *namespace.View) error {
			return v.Uploads(object.UploadID{}, func(id object.UploadID, r namespace.UploadRec) bool {
				follows := r.Key > afterKey || withinKey && r.Key == afterKey && uploadName(part, id) > afterID
				if follows && !r.Ended && r.Bucket == b.Root && strings.HasPrefix(r.Key, prefix) {
					u := asUpload(part, id, r)
					u.Inode = &r.Node
					list = append(list, u)
				}
				if len(list) >= 2*limit { // bound memory use
					list = firstUploads(list, limit)
				}
				return true
			})
		})
		if err != nil {
			return nil, err
		}
	}
	return firstUploads(list, limit), nil
}

func firstUploads(list []types.Upload, limit int) []types.Upload {
	sort.Slice(list, func(i, j int) bool {
		if list[i].Key != list[j].Key {
			return list[i].Key < list[j].Key
		}
		return list[i].ID < list[j].ID
	})
	return list[:min(len(list), limit)]
}
