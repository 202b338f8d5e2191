package content

import (
	"context"
	"crypto/sha256"
	"io"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// FinishUpload ends an upload after the entry that was to commit it.
func (store *Store) FinishUpload(rc *Received, r *namespace.Result, err error) {
	switch {
	case err == nil && !r.Recalled:
		store.keep(rc)
	case err == nil:
		store.Discard(rc) // an earlier attempt's body is the one that counts
	default:
		rc.indeterminate = rc.indeterminate || types.IsIndeterminate(err)
		store.Discard(rc)
	}
}

// Received is a body whose bytes are durable but belong to nothing yet.
type Received struct {
	Body   namespace.Body
	Owner  object.PartitionID
	upload object.UploadID
	first  uint32        // the ordinal of its first chunk
	scheme object.Scheme // of all its chunks
	Cipher *Cipher       // likewise; nil: they are not encrypted
	SHA256 []byte        // of the whole body
	chunks []object.ChunkID
	// indeterminate: an entry that may have used it was proposed and its outcome
	// is not known; what becomes of the chunks is the orphan audit's to find out.
	indeterminate bool
}

// Unsummed is a body of which the SHA-256 is not to be computed as a whole: sum,
// asked at its end, tells the one that the caller knows by then, or nil. (A body
// of one chunk gets it anyway.) Not for parts of a multipart upload: their ETag
// is made of it.
func Unsummed(r io.Reader, sum func() []byte) io.Reader { return &unsummed{r, sum} }

type unsummed struct {
	io.Reader
	sum func() []byte
}

// Receive reads a body to its end and makes it durable as chunks owned by a
// partition and kept as those of the inode like (a file, or the directory where
// one is made), or keeps it for the log when it is small. size -1: unknown. max:
// the largest body taken. c: what it is encrypted with. On an error nothing is left. A body in memory is cut at
// the chunk's size and nowhere else; others may be where memory was scarce.
func (store *Store) Receive(ctx context.Context, owner object.PartitionID, like object.InodeID, r io.Reader, size, max int64, c *Cipher) (_ *Received, err error) {
	if size > max {
		return nil, tooLarge(max)
	}
	rc := &Received{Owner: owner, upload: store.Orphans.NewUploadID(), Cipher: c}
	head := int64(object.MaxInline)
	if size >= 0 {
		head = min(head, size)
	}
	small := make([]byte, head+1)
	got, end, err := fill(r, small)
	switch {
	case err != nil:
		return nil, bodyError(err)
	case size >= 0 && int64(got) > size:
		return nil, overlong(size)
	case int64(got) > max:
		return nil, tooLarge(max)
	case end && size >= 0 && int64(got) < size:
		return nil, incomplete(int64(got), size)
	case end && got <= object.MaxInline:
		sum := sha256.Sum256(small[:got])
		rc.SHA256, rc.Body = sum[:], namespace.Body{Size: int64(got), Inline: small[:got]}
		if c != nil && got > 0 { // a file's inline bytes are changed in place, each extent has its own cipher
			e := object.Extent{Length: int64(got), Data: small[:got], Cipher: c.key.New()}
			c.key.Stream(e.Cipher, 0).Apply(e.Data)
			rc.Body = namespace.Body{Size: e.Length, Content: types.NewContentID(), Extents: []object.Extent{e}}
		}
		return rc, nil
	}
	if rc.scheme, rc.first, err = store.encodingLike(ctx, like); err != nil {
		return nil, err
	}
	rc.Body.Made = rc.scheme
	store.Orphans.BeginUpload(rc.upload)
	defer func() {
		if err != nil {
			store.Discard(rc)
		}
	}()
	rc.Body.Content = types.NewContentID()
	if err := newIntake(store, rc, r, small[:got], size, max).run(ctx); err != nil {
		return nil, err
	}
	return rc, nil
}

func tooLarge(max int64) error {
	return object.Errorf(object.KindTooLarge, "the body is larger than %d bytes: send it as a multipart upload, or raise the limit (MaxObjectSize)", max)
}

func overlong(size int64) error {
	return object.Errorf(object.KindTooLarge, "the body goes on behind its declared length of %d bytes", size)
}

func incomplete(got, size int64) error {
	return object.Errorf(object.KindIncomplete, "the body ended after %d of %d bytes: send it again", got, size)
}

// bodyError is an error of the client's side of a body.
func bodyError(err error) error {
	if object.KindOf(err) != object.KindInternal {
		return err
	}
	return object.Errorf(object.KindIncomplete, "reading the body: %w", err)
}

// Discard gives a received body up. Chunks that no entry can have named go at
// once; the rest by way of the owner, or of the audit.
func (store *Store) Discard(rc *Received) {
	defer store.Orphans.EndUpload(rc.upload)
	if len(rc.chunks) == 0 || rc.indeterminate && !rc.Body.Staged {
		return
	}
	ctx, cancel := store.Background.Detached()
	defer cancel()
	var err error
	if rc.Body.Staged {
		_, err = store.Coord.Propose(ctx, rc.Owner, &namespace.Command{Unstage: &namespace.Unstage{Content: rc.Body.Content}})
	}
	if err == nil && !rc.indeterminate {
		err = store.Orphans.DropUnrecorded(ctx, rc.chunks, func(ctx context.Context, ids []object.ChunkID) error {
			return store.Copies.DeleteAll(ctx, copies.SchemeOf(rc.scheme), ids)
		})
	}
	if err != nil {
		store.Log.Warn("chunks of an upload that failed are left to the orphan audit", "upload", rc.upload, "err", err)
	}
}

// keep ends a received body that was committed.
func (store *Store) keep(rc *Received) { store.Orphans.EndUpload(rc.upload) }

// fill reads until buf is full or the body ends. A body that breaks off
// (io.ErrUnexpectedEOF of an HTTP body) is an error, not an end, which is why
// io.ReadFull will not do.
func fill(r io.Reader, buf []byte) (n int, end bool, err error) {
	for n < len(buf) {
		m, err := r.Read(buf[n:])
		n += m
		if err == io.EOF {
			return n, true, nil
		}
		if err != nil {
			return n, false, err
		}
	}
	return n, false, nil
}

// encodingLike is how new chunks of a file, or of what is made in a directory, are kept,
// once this node can place them, and the first of their ordinals. An inode that is gone
// gets the default: what is made for it comes to nothing.
func (store *Store) encodingLike(ctx context.Context, like object.InodeID) (_ object.Scheme, first uint32, _ error) {
	ino, err := store.Coord.GetAttr(ctx, like)
	if err != nil {
		return object.DefaultScheme, 0, types.IgnoreStale(err)
	}
	return ino.Scheme, store.firstOrdinal(ctx, ino), store.Cluster.AwaitScheme(ctx, ino.Scheme)
}
