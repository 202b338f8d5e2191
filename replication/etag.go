package replication

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file of up to one chunk that is written whole gets its MD5 as ETag. The proposer computes it, and
// the state machine uses it if the bytes turn out to be the whole file.

// maxHashed is the largest write whose MD5 is computed: a mount sends no more in one request.
const maxHashed = 4 << 20

// hashWrite passes on the body of a write that could be a whole file, and returns a function for its
// MD5 after it has been read. For other writes that is "".
func (n *Node) hashWrite(ctx context.Context, off int64, body io.Reader, o WriteOptions) (io.Reader, func() string) {
	if off != 0 && !o.Append || o.Size <= 0 || o.Size > maxHashed || !n.Upgraded(ctx) {
		return body, func() string { return "" }
	}
	h := md5.New()
	// Nothing uses the SHA-256 of a write in place.
	return Unsummed(io.TeeReader(body, h), func() []byte { return nil }), func() string { return hex.EncodeToString(h.Sum(nil)) }
}

// md5Of is the MD5 of a small file, or "" for a larger one.
func (n *Node) md5Of(ctx context.Context, r *Reader) (string, error) {
	if r.inode.Size > max(maxHashed, n.cfg.ChunkSize) || r.inode.SSE.Customer() {
		return "", nil
	}
	if hasMD5ETag(r.Inode()) {
		return r.inode.ETagValue, nil
	}
	h := md5.New()
	if err := r.WriteRange(ctx, h, 0, r.inode.Size); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// hasMD5ETag reports whether a file's ETag can be taken for its MD5. One that an import brought need
// not be; such a file has a Last-Modified from before its creation, or none.
func hasMD5ETag(i *object.Inode) bool {
	sum, err := hex.DecodeString(i.ETagValue)
	return err == nil && len(sum) == md5.Size && (i.DraftOf != 0 || i.Modified >= i.Btime)
}

// hashDraft sets the ETag of a Publish whose draft replaces all of a small file.
func (n *Node) hashDraft(ctx context.Context, c *namespace.Publish) error {
	if c.Discard || c.Size > max(maxHashed, n.cfg.ChunkSize) || !n.Upgraded(ctx) {
		return nil
	}
	if c.Cut == nil || *c.Cut != 0 {
		if file, err := n.GetAttr(ctx, c.Inode); err != nil || file.Size != 0 {
			return unlessStale(err)
		}
	}
	r, err := n.OpenInode(ctx, c.Draft)
	if err == nil {
		defer r.Close()
		if r.inode.DraftOf == c.Inode {
			c.ETag, err = n.md5Of(ctx, r)
			c.ETagAt = r.inode.Version
		}
	}
	if object.IsKind(err, object.KindStale) { // published by an earlier attempt, perhaps: the entry finds out
		return nil
	}
	return err
}
