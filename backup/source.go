package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// place names a file or directory both ways: a live bucket is read by ID, and a snapshot by key.
type place struct {
	id      object.InodeID
	key     string
	version string // the ID of a noncurrent one
}

// source is what a backup reads.
type source interface {
	entries(ctx context.Context, dir place, cursor string) ([]object.DirEntry, string, error)
	attr(ctx context.Context, p place) (*object.Inode, error)
	// open is attr, plus the content of a small file whose version differs from known.
	open(ctx context.Context, p place, known uint64) (*object.Inode, []byte, error)
	seek(ctx context.Context, p place, off int64, hole bool) (int64, error)
	// stream fails with KindPrecondition if the file has another version.
	stream(ctx context.Context, p place, s span, version uint64) (io.ReadCloser, error)
}

// liveBucket is a bucket that may change while it is read.
type liveBucket struct{ client *api.Client }

func (b liveBucket) entries(ctx context.Context, dir place, cursor string) ([]object.DirEntry, string, error) {
	return b.client.AllEntries(ctx, dir.id, cursor, dirPage)
}

func (b liveBucket) attr(ctx context.Context, p place) (*object.Inode, error) {
	return b.client.GetAttr(ctx, p.id)
}

func (b liveBucket) open(ctx context.Context, p place, known uint64) (*object.Inode, []byte, error) {
	return b.client.Open(ctx, p.id, smallFile, known)
}

func (b liveBucket) seek(ctx context.Context, p place, off int64, hole bool) (int64, error) {
	return b.client.Seek(ctx, p.id, off, 1, hole)
}

func (b liveBucket) stream(ctx context.Context, p place, s span, version uint64) (io.ReadCloser, error) {
	return b.client.OpenRange(ctx, p.id, s.from, s.to-s.from, version)
}

// frozenBucket is a snapshot in the cluster.
type frozenBucket struct {
	reader    *api.SnapshotReader
	temporary bool
}

// byKeyError ends a run whose temporary snapshot has a file that cannot be read by key, because of the
// bucket's policy or the key's length. Read by inode, the live bucket can still be saved whole.
type byKeyError struct{ cause string }

func (e byKeyError) Error() string { return e.cause }

// errDeleted is no object.Error, so that it ends the run.
func errDeleted(snapshot string) error {
	return fmt.Errorf("the snapshot %s was deleted during the backup", snapshot)
}

// explain replaces the errors that would pass for a removed name, which gets no line in a backup.
func (b frozenBucket) explain(p place, err error) error {
	switch {
	case b.temporary && (object.IsKind(err, object.KindPermission) || object.IsKind(err, object.KindNameTooLong)):
		return byKeyError{err.Error()}
	case !gone(err):
		return err
	case object.IsKind(err, object.KindStale):
		return errDeleted(b.reader.Snapshot().Name)
	}
	return object.Errorf(object.KindCorrupt, "%q: %s", p.key, inodeMissing)
}

func (b frozenBucket) entries(ctx context.Context, dir place, cursor string) ([]object.DirEntry, string, error) {
	list, next, err := b.reader.ReadDir(ctx, dir.key, cursor, dirPage)
	return list, next, b.explain(dir, err)
}

func (b frozenBucket) attr(ctx context.Context, p place) (*object.Inode, error) {
	n, err := b.reader.AtVersion(p.version).GetAttr(ctx, p.key)
	return n, b.explain(p, err)
}

func (b frozenBucket) open(ctx context.Context, p place, known uint64) (*object.Inode, []byte, error) {
	limit := int64(smallFile)
	if known != 0 { // the listing has shown that this is the file's version
		limit = 0
	}
	n, content, err := b.reader.AtVersion(p.version).GetWithContent(ctx, p.key, limit)
	return n, content, b.explain(p, err)
}

func (b frozenBucket) seek(ctx context.Context, p place, off int64, hole bool) (int64, error) {
	at, err := b.reader.AtVersion(p.version).Seek(ctx, p.key, off, 1, hole)
	return at, b.explain(p, err)
}

func (b frozenBucket) stream(ctx context.Context, p place, s span, _ uint64) (io.ReadCloser, error) {
	body, err := b.reader.AtVersion(p.version).Open(ctx, p.key, s.from, s.to-s.from)
	return body, b.explain(p, err)
}
