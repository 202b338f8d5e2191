package files

import (
	"context"
	"crypto/md5"
	"encoding/hex"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file of up to one chunk that is written whole gets its MD5 as ETag. The proposer computes it,
// and the state machine uses it if the bytes turn out to be the whole file.

// md5Of returns the MD5 of a small file, or "" if it is large or has a customer key.
func (svc *Service) md5Of(ctx context.Context, r *content.Reader) (string, error) {
	if r.Inode().Size > max(content.MaxHashed, svc.ChunkSize) || r.Inode().SSE.Customer() {
		return "", nil
	}
	if hasMD5ETag(r.Inode()) {
		return r.Inode().ETagValue, nil
	}
	h := digest.NewMD5()
	if err := r.WriteRange(ctx, h, 0, r.Inode().Size); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// hasMD5ETag reports whether a file's ETag is its MD5. An imported ETag need not be; an imported
// file has no Last-Modified, or one before its birth time.
func hasMD5ETag(i *object.Inode) bool {
	sum, err := hex.DecodeString(i.ETagValue)
	return err == nil && len(sum) == md5.Size && (i.DraftOf != 0 || i.Modified >= i.Btime)
}

// hashDraft sets the ETag of a Publish whose draft replaces all of a small file.
func (svc *Service) hashDraft(ctx context.Context, c *namespace.Publish) error {
	if c.Discard || c.Size > max(content.MaxHashed, svc.ChunkSize) {
		return nil
	}
	if c.Cut == nil || *c.Cut != 0 {
		if file, err := svc.Coord.GetAttr(ctx, c.Inode); err != nil || file.Size != 0 {
			return types.IgnoreStale(err)
		}
	}
	r, err := svc.Content.OpenInode(ctx, c.Draft)
	if err == nil {
		defer r.Close()
		if r.Inode().DraftOf == c.Inode {
			c.ETag, err = svc.md5Of(ctx, r)
			c.ETagAt = r.Inode().Version
		}
	}
	if object.IsKind(err, object.KindStale) { // an earlier attempt may have published it; the commit decides
		return nil
	}
	return err
}
