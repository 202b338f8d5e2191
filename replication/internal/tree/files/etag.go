package files

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/internal/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file of up to one chunk that is written whole gets its MD5 as ETag. The proposer computes it,
// and the state machine uses it if the bytes turn out to be the whole file.

// maxHashed is the largest write whose MD5 is computed: a mount sends no more in one request.
const maxHashed = 4 << 20

// hashWrite wraps the body of a write that could be a whole file, and returns a function that
// yields its MD5 once it has been read. For other writes the function yields "".
func (svc *Service) hashWrite(ctx context.Context, off int64, body io.Reader, o types.WriteOptions) (io.Reader, func() string) {
	if off != 0 && !o.Append || o.Size <= 0 || o.Size > maxHashed || !svc.Coord.Unified(ctx) {
		return body, func() string { return "" }
	}
	h := md5.New()
	// Nothing uses the SHA-256 of a write in place.
	return content.Unsummed(io.TeeReader(body, h), func() []byte { return nil }),
		func() string { return hex.EncodeToString(h.Sum(nil)) }
}

// md5Of returns the MD5 of a small file, or "" if it is large or has a customer key.
func (svc *Service) md5Of(ctx context.Context, r *content.Reader) (string, error) {
	if r.Inode().Size > max(maxHashed, svc.ChunkSize) || r.Inode().SSE.Customer() {
		return "", nil
	}
	if hasMD5ETag(r.Inode()) {
		return r.Inode().ETagValue, nil
	}
	h := md5.New()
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
	if c.Discard || c.Size > max(maxHashed, svc.ChunkSize) || !svc.Coord.Unified(ctx) {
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
