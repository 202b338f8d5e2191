package content

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Received is a body that has been read and stored but not yet committed.
type Received struct {
	Body   namespace.Body
	Owner  object.PartitionID
	upload object.UploadID
	first  uint32        // the ordinal of its first chunk
	scheme object.Scheme // of all its chunks
	Cipher *Cipher       // nil if the body is not encrypted
	SHA256 []byte        // of the whole body
	chunks []object.ChunkID
	// Successor is the file whose bytes the body shares, or nil.
	Successor *namespace.Successor
	// indeterminate is set if an entry that may refer to the chunks has an unknown outcome. The
	// orphan audit then decides what happens to them.
	indeterminate bool
}

// Receive reads a body to its end. It keeps a small body in memory for the log entry, and stores a
// larger one as durable chunks that belong to owner, encoded like those of the file or parent
// directory like. size is -1 if unknown, max bounds it, and c encrypts the body. After an error
// nothing is left behind.
//
// An in-memory body is cut only at the chunk size; others may be cut short when memory is scarce.
func (store *Store) Receive(
	ctx context.Context, owner object.PartitionID, like object.InodeID, r io.Reader, size, max int64, c *Cipher,
) (*Received, error) {
	return store.receive(ctx, owner, like, r, size, max, c, store.diverts(like, size))
}

// receive is Receive. With toChunk, a body that is not empty becomes a chunk even if it is small.
func (store *Store) receive(
	ctx context.Context, owner object.PartitionID, like object.InodeID, r io.Reader, size, max int64, c *Cipher, toChunk bool,
) (_ *Received, err error) {
	if size > max {
		return nil, errTooLarge(max)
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
		return nil, errOverlong(size)
	case int64(got) > max:
		return nil, errTooLarge(max)
	case end && size >= 0 && int64(got) < size:
		return nil, errIncomplete(int64(got), size)
	case end && got <= simhook.Size(simhook.InlineBytes, object.MaxInline) && !toChunk:
		rc.SHA256, rc.Body = describe(r).inlineSum(small[:got]), namespace.Body{Size: int64(got), Inline: small[:got]}
		if c != nil && got > 0 {
			rc.Body = c.encryptSmall(small[:got])
		}
		return rc, nil
	}
	defer func() {
		if err != nil {
			store.Discard(rc)
		}
	}()
	if err := store.beginUpload(ctx, rc, like); err != nil {
		return nil, err
	}
	rc.Body.Made = rc.scheme
	rc.Body.Content = types.NewContentID()
	if err := newIntake(store, rc, r, small[:got], size, max).run(ctx); err != nil {
		return nil, err
	}
	return rc, nil
}

func errTooLarge(max int64) error {
	return object.Errorf(object.KindTooLarge,
		"the body is larger than %d bytes: send it as a multipart upload, or raise the limit (MaxObjectSize)", max)
}

func errOverlong(size int64) error {
	return object.Errorf(object.KindTooLarge, "the body is longer than its declared length of %d bytes", size)
}

func errIncomplete(got, size int64) error {
	return object.Errorf(object.KindIncomplete, "the body ended after %d of %d bytes: send it again", got, size)
}

// bodyError classifies an error from reading the client's body, by default as KindIncomplete.
func bodyError(err error) error {
	if object.KindOf(err) != object.KindInternal {
		return err
	}
	return object.Errorf(object.KindIncomplete, "reading the body: %w", err)
}

// FinishUpload ends an upload, given the outcome of the entry that was to commit it.
func (store *Store) FinishUpload(rc *Received, r *namespace.Result, err error) {
	store.FinishUploads([]*Received{rc}, r, err)
}

// FinishUploads is FinishUpload for the bodies of one entry.
func (store *Store) FinishUploads(bodies []*Received, r *namespace.Result, err error) {
	if err == nil && !r.Recalled { // in a replay, an earlier attempt's bodies were committed
		for _, rc := range bodies {
			store.endCommitted(rc)
		}
		return
	}
	for _, rc := range bodies {
		rc.indeterminate = rc.indeterminate || err != nil && types.IsIndeterminate(err)
	}
	store.Discard(bodies...)
}

// Discard abandons received bodies. It deletes at once the chunks that no entry can refer to, and
// leaves the rest to the owner partition or the orphan audit. It waits as cleanUp does, once for all.
func (store *Store) Discard(bodies ...*Received) {
	var stored []Received // copies, since the step may outlast the call
	for _, rc := range bodies {
		if !rc.Body.Staged && (len(rc.chunks) == 0 || rc.indeterminate) {
			store.Orphans.EndUpload(rc.upload)
		} else {
			stored = append(stored, *rc)
		}
	}
	started := len(stored) == 0 || store.cleanUp(func(ctx context.Context) {
		var failure error
		for i := range stored {
			failure = cmp.Or(failure, store.discard(ctx, &stored[i]))
		}
		if failure != nil {
			store.Log.Warn("leaving the chunks of a failed upload to the orphan audit", "upload", stored[0].upload, "err", failure)
		}
	})
	if started {
		return
	}
	for _, rc := range stored {
		if rc.Body.Staged {
			store.Coord.DeferUnstage(rc.Owner, rc.Body.Content)
		}
		store.Orphans.EndUpload(rc.upload)
	}
}

func (store *Store) discard(ctx context.Context, rc *Received) (err error) {
	defer store.Orphans.EndUpload(rc.upload)
	if rc.Body.Staged {
		_, err = store.Coord.Propose(ctx, rc.Owner, &namespace.Command{Unstage: &namespace.Unstage{Content: rc.Body.Content}})
	}
	if err != nil || rc.indeterminate {
		return err
	}
	return store.Orphans.DropUnrecorded(ctx, rc.chunks, func(ctx context.Context, ids []object.ChunkID) error {
		return store.Copies.DeleteAll(ctx, copies.SchemeOf(rc.scheme), ids)
	})
}

// cleanUp is Runner.CleanUp. A lone node waits for the step, since its clients have nowhere else to go.
func (store *Store) cleanUp(step func(context.Context)) (started bool) {
	if !store.Cluster.Alone() {
		return store.Background.CleanUp(step)
	}
	ctx, cancel := store.Background.Detached()
	defer cancel()
	step(ctx)
	return true
}

// endCommitted ends the upload of a committed body.
func (store *Store) endCommitted(rc *Received) { store.Orphans.EndUpload(rc.upload) }

// fill reads until buf is full or the body ends. Unlike io.ReadFull, it distinguishes the end from
// a truncated HTTP body, which returns io.ErrUnexpectedEOF.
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

// beginUpload sets the scheme and first ordinal for new chunks of a file or directory, and registers
// the upload. A deleted inode gets the default, since the write will fail anyway.
func (store *Store) beginUpload(ctx context.Context, rc *Received, like object.InodeID) error {
	ino, err := store.Coord.GetAttr(ctx, like)
	if err != nil {
		store.Orphans.BeginUpload(rc.upload, object.DefaultScheme)
		return types.IgnoreStale(err)
	}
	store.Orphans.BeginUpload(rc.upload, ino.Scheme) // first, so that a retirement sees it, or it sees the retirement
	rc.first = store.firstOrdinal(ctx, ino)
	rc.scheme, err = store.UsableScheme(ctx, ino.Scheme)
	return err
}

// UsableScheme returns the scheme for new chunks of an inode that has the given one. If its width was
// retired, it is placed again, unless the cluster was made too small for it. While nodes are only gone,
// that fails with KindUnavailable, since the default may be less redundant.
func (store *Store) UsableScheme(ctx context.Context, s object.Scheme) (object.Scheme, error) {
	if s == object.DefaultScheme || member.HasScheme(store.Cluster.State(), s) {
		return s, nil
	}
	state, err := store.Coord.Control(ctx)
	if err != nil {
		return s, err
	}
	if member.HasScheme(state, s) {
		return s, store.Cluster.AwaitScheme(ctx, s)
	}
	if err = store.EnsurePlacement(ctx, s); !object.IsKind(err, object.KindInvalid) {
		return s, err
	}
	if state.Staying() >= s.Width() {
		return s, object.Errorf(object.KindUnavailable, "%s cannot be placed until the nodes that are gone return or are replaced: %w", s, err)
	}
	if minute := int64(store.Cluster.Uptime()/time.Minute) + 1; store.warned.Swap(minute) != minute {
		store.Log.Warn("a file has a scheme for which the cluster has too few nodes; its new data gets the default",
			"scheme", s.String(), "default", object.DefaultScheme.String())
	}
	return object.DefaultScheme, nil
}
