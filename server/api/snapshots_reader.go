package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SnapshotReader reads the files of one snapshot by their exact keys: "" is the root, "a/" a
// directory, "a" anything else. Once the snapshot is deleted, its methods fail with KindStale, even
// if another has taken its name. It is safe for concurrent use.
type SnapshotReader struct {
	c        *Client
	bucket   string
	snapshot Snapshot
	version  string // see AtVersion
}

// OpenSnapshot returns a reader of the snapshot that has this name now, or KindNotFound.
func (c *Client) OpenSnapshot(ctx context.Context, bucket, name string) (*SnapshotReader, error) {
	k, err := snapshotCall("open snapshot", "GET", bucket, name, "")
	if err != nil {
		return nil, err
	}
	var s Snapshot
	if err := c.doJSON(ctx, k, &s); err != nil {
		return nil, err
	}
	return c.SnapshotReader(bucket, s), nil
}

// SnapshotReader returns a reader of a snapshot that is already known. It sends no request.
func (c *Client) SnapshotReader(bucket string, s Snapshot) *SnapshotReader {
	return &SnapshotReader{c: c, bucket: bucket, snapshot: s}
}

// Snapshot describes the snapshot.
func (r *SnapshotReader) Snapshot() Snapshot { return r.snapshot }

func (r *SnapshotReader) call(op, sub, key string) *call {
	k := snapshotsCall(op, "GET", r.bucket)
	k.path += "/" + url.PathEscape(r.snapshot.Name) + sub
	k.key, k.query = key, url.Values{"id": {strconv.FormatUint(r.snapshot.ID, 10)}, "key": {key}}
	if r.version != "" {
		k.path = strings.TrimSuffix(k.path, sub) + "/versions/" + url.PathEscape(r.version) + sub
	}
	return k
}

// GetAttr returns a key's inode, with its extended attributes and user metadata.
func (r *SnapshotReader) GetAttr(ctx context.Context, key string) (*object.Inode, error) {
	return r.c.inode(ctx, r.call("getattr", "/inode", key))
}

// Lookup is GetAttr for a name in a directory. If both exist, it prefers a directory to a file.
func (r *SnapshotReader) Lookup(ctx context.Context, dirKey, name string) (*object.Inode, error) {
	k := r.call("lookup", "/inode", dirKey)
	k.key += name
	k.query.Set("name", name)
	return r.c.inode(ctx, k)
}

// ReadDir is Client.AllEntries in the snapshot: it includes files beside directories of their
// names. Attr has no extended attributes or user metadata, and is nil if the file is lost.
func (r *SnapshotReader) ReadDir(ctx context.Context, dirKey, cursor string, limit int) ([]object.DirEntry, string, error) {
	return r.c.dirPage(ctx, r.call("readdir", "/entries", dirKey), cursor, limit)
}

// GetWithContent is GetAttr that also returns the content of a regular file of 1 to limit bytes.
// The content is nil for other files, beyond 1 MiB, and if it cannot be read.
func (r *SnapshotReader) GetWithContent(ctx context.Context, key string, limit int64) (*object.Inode, []byte, error) {
	k := r.call("open", "/inode", key)
	if limit > 0 {
		k.query.Set("content", strconv.FormatInt(limit, 10))
	}
	return r.c.inodeWithContent(ctx, k)
}

func (r *SnapshotReader) contentCall(key string, off, length int64) *call {
	k := r.call("read", "/content", key)
	k.set("Range", "bytes="+rangeSpec(contentRange(off, length)))
	return k
}

// ReadAt fills p with a file's bytes from off on. It returns fewer than len(p), and no error, only
// where the file ends.
func (r *SnapshotReader) ReadAt(ctx context.Context, key string, p []byte, off int64) (int, error) {
	return r.c.readRange(ctx, r.contentCall(key, off, int64(len(p))), off, p)
}

// Open streams length bytes of a file from off on, or the rest if length is negative. The caller
// closes it. A body that is cut off ends in an error.
func (r *SnapshotReader) Open(ctx context.Context, key string, off, length int64) (io.ReadCloser, error) {
	if length == 0 {
		return http.NoBody, nil
	}
	return r.c.openRange(ctx, r.contentCall(key, off, length), off, length)
}

// Seek is Client.Seek in the snapshot.
func (r *SnapshotReader) Seek(ctx context.Context, key string, off, block int64, hole bool) (int64, error) {
	return r.c.seek(ctx, r.call("seek", "/seek", key), off, block, hole)
}
