package content

import (
	"bytes"
	"context"
	"errors"
	"hash"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// uploadWindow is how many chunks of one body are written concurrently.
	uploadWindow = 4
	// readAhead bounds the pieces lent to the goroutine that reads the body.
	readAhead = 4
	// reserveTimeout bounds the wait for memory for the rest of a chunk. After it the chunk is cut
	// short.
	reserveTimeout = 10 * time.Second
	// While other requests wait for memory, a chunk is cut short once it is slowChunkAge old or has
	// received nothing for stallTimeout.
	slowChunkAge       = time.Second
	stallTimeout       = 200 * time.Millisecond
	stallCheckInterval = 100 * time.Millisecond
	// A body is slow while it lags more than slowLag bytes behind quickRate, in bytes a second. The lag is
	// remembered up to maxLag, because a slow body seems quick after it has waited for the node.
	quickRate, slowLag, maxLag = 1 << 20, 2 * pieceSize, 4 << 20
)

// intake splits one body into chunks. A separate goroutine reads the body, so that a stalled body
// can still be cut; further goroutines write the chunks.
//
// A chunk's first piece needs no reservation. Once it is full, a quick body reserves the whole chunk. A
// slow one reserves piece by piece while memory is plentiful, and otherwise ends its chunk early, so it
// occupies a single piece. On a shared node, a quick body takes the chunk's turn before it receives the rest.
type intake struct {
	store     *Store
	user      string
	rc        *Received
	r         io.Reader
	size, max int64
	*described
	bodyHash hash.Hash // nil unless hashPending needs it

	empty  chan []byte     // empty pieces for the reader
	filled chan readResult // the results, in order; closed when the reader exits

	total   int64
	ordinal uint32
	batch   []*object.Extent
	writers *errgroup.Group
	wctx    context.Context // canceled when a writer fails

	// The chunk that is being filled.
	pending      [][]byte
	started      time.Time
	lastProgress time.Time // when the reader last delivered or received a piece
	lent         int64     // pieces that the reader has
	reserved     int64     // pieces of the budget; at least all pending and lent ones but one
	lag          int64     // bytes behind quickRate
	turn         *fair.Turn
	turnless     bool // awaitTurn got none, so the chunk does not wait again
}

// readResult is one piece read from the body. Only the last may be partly filled.
type readResult struct {
	piece []byte // at full length; the first n bytes are valid
	n     int
	end   bool
	err   error
	took  time.Duration
}

func newIntake(store *Store, rc *Received, r io.Reader, head []byte, size, max int64) *intake {
	in := &intake{store: store, rc: rc, r: io.MultiReader(bytes.NewReader(head), r), described: describe(r), size: size, max: max,
		empty: make(chan []byte, readAhead), filled: make(chan readResult, readAhead)}
	if in.running != nil {
		in.running.Mark(piecesFor(store.ChunkSize) * pieceSize)
	}
	return in
}

// run ingests the body. Nothing reads the body after run returns.
func (in *intake) run(ctx context.Context) error {
	in.user = fair.User(ctx)
	in.newWriters(ctx)
	go in.read()
	err := in.consume(ctx)
	in.passTurn().End()
	close(in.empty)
	for p := range in.empty {
		iobuf.Put(p)
	}
	in.release(in.pending, in.reserved)
	for r := range in.filled {
		iobuf.Put(r.piece)
		if r.err != nil && errors.Is(err, context.Canceled) && ctx.Err() != nil {
			err = bodyError(r.err) // the client disconnected, and the body's error says more
		}
	}
	if werr := in.writers.Wait(); err == nil || errors.Is(err, context.Canceled) && ctx.Err() == nil {
		err = werr // a failed writer caused the cancellation
	}
	if err == nil {
		in.rc.Body.Size = in.total
		in.rc.SHA256 = in.digest()
	}
	return err
}

// read fills pieces until the body ends.
func (in *intake) read() {
	defer close(in.filled)
	for p := range in.empty {
		start := time.Now()
		n, end, err := fill(in.r, p)
		in.filled <- readResult{p, n, end, err, time.Since(start)}
		if end || err != nil {
			return
		}
	}
}

// consume cuts the body into chunks until it ends or a step fails.
func (in *intake) consume(ctx context.Context) error {
	ticker := time.NewTicker(stallCheckInterval)
	defer ticker.Stop()
	for {
		in.feedReader()
		var check <-chan time.Time
		if in.reserved > 0 {
			check = ticker.C
		}
		select {
		case r := <-in.filled:
			if done, err := in.addPiece(ctx, r); done || err != nil {
				return err
			}
		case <-check:
			if err := in.yieldMemory(ctx); err != nil {
				return err
			}
		case <-in.wctx.Done():
			return in.wctx.Err()
		}
	}
}

// feedReader lends the reserved pieces to the reader, or else the one that needs no reservation.
func (in *intake) feedReader() {
	if in.lent == 0 && len(in.pending) == 0 {
		in.started, in.lastProgress = time.Now(), time.Now()
	}
	for in.lent == 0 || in.lent < readAhead && int64(len(in.pending))+in.lent < in.reserved {
		in.empty <- iobuf.Get(pieceSize)
		in.lent++
	}
}

// addPiece appends a piece to the current chunk. It reports done once the body has ended and all
// chunks are written.
func (in *intake) addPiece(ctx context.Context, r readResult) (done bool, err error) {
	in.lent--
	in.lag = min(max(in.lag+int64(r.took.Seconds()*quickRate)-int64(r.n), 0), maxLag)
	in.lastProgress = time.Now()
	if r.n > 0 {
		in.pending = append(in.pending, r.piece[:r.n])
		in.total += int64(r.n)
	} else {
		iobuf.Put(r.piece)
	}
	switch {
	case r.err != nil:
		return false, bodyError(r.err)
	case in.total > in.max:
		return false, errTooLarge(in.max)
	case in.size >= 0 && in.total > in.size:
		return false, errOverlong(in.size)
	case r.end && in.size >= 0 && in.total < in.size:
		return false, errIncomplete(in.total, in.size)
	case r.end:
		if err := in.cut(ctx, true); err != nil {
			return false, err
		}
		in.rc.Body.Extents, err = in.awaitWriters(ctx)
		return true, err
	}
	return false, in.grow(ctx)
}

// grow cuts the current chunk if it is full, and otherwise reserves memory for the rest of it.
func (in *intake) grow(ctx context.Context) error {
	rest := in.missingPieces()
	budget, unreserved := in.store.uploads, int64(len(in.pending))-in.reserved
	if rest <= 0 {
		if unreserved > 0 && budget.TryAcquire(in.user, unreserved) {
			in.reserved += unreserved // so that the next chunk need not wait for this one
		}
		return in.cut(ctx, false)
	}
	if in.lent > 0 || unreserved < 0 {
		return nil
	}
	mayCut, timeout := !in.inMemory && in.mayCutShort(), bufferTimeout
	if mayCut && in.lag > slowLag {
		if budget.Held(in.user) >= budget.Capacity()/2 || !budget.TryAcquire(in.user, unreserved) {
			return in.cut(ctx, false)
		}
		in.reserved += unreserved
		return nil
	}
	if mayCut {
		timeout = reserveTimeout
	}
	switch err := budget.AcquireWithin(in.wctx, in.user, unreserved+rest, timeout); {
	case err == nil:
		in.awaitTurn()
		in.reserved, in.started, in.lastProgress = in.reserved+unreserved+rest, time.Now(), time.Now()
		return nil
	case in.wctx.Err() != nil:
		return in.wctx.Err()
	case mayCut:
		return in.cut(ctx, false)
	}
	return object.Errorf(object.KindOverload, "timed out waiting for buffer memory: try again")
}

// awaitTurn waits for the turn of the current chunk. Copying and hashing it take processor time too, so a
// burst of uploads would otherwise delay other users until all its bodies have arrived.
func (in *intake) awaitTurn() {
	if !fair.ReceivesInTurns(in.wctx) {
		return
	}
	in.passTurn().End()
	in.turn = fair.Step(in.wctx, fair.Store((int64(len(in.pending))+in.missingPieces())*pieceSize))
	in.turn.AwaitClient()
	in.turnless = in.turn == nil
}

// passTurn hands the chunk's turn to the caller. It returns nil if there is none, or if it has ended.
func (in *intake) passTurn() (turn *fair.Turn) {
	if in.turn.Resume() {
		turn = in.turn
	}
	in.turn = nil
	return turn
}

// missingPieces returns how many more pieces the current chunk needs.
func (in *intake) missingPieces() int64 {
	n := piecesFor(in.store.ChunkSize)
	if in.size >= 0 {
		n = min(n, int64(len(in.pending))+piecesFor(in.size-in.total))
	}
	return n - int64(len(in.pending))
}

// yieldMemory cuts a slow chunk short if other requests are waiting for memory.
func (in *intake) yieldMemory(ctx context.Context) error {
	age := time.Since(in.started)
	slow := age >= slowChunkAge || time.Since(in.lastProgress) >= stallTimeout
	_, contended := in.store.uploads.Usage()
	switch {
	case in.inMemory || !slow || !contended:
		return nil
	case len(in.pending) == 0 || in.mayCutShort():
		return in.cut(ctx, false)
	case age > bufferTimeout/2:
		return object.Errorf(object.KindOverload, "the body is arriving too slowly while other requests wait for memory: try again")
	}
	return nil
}

// mayCutShort reports whether the current chunk may end early. The extents of an in-place write
// must still fit in one log entry.
func (in *intake) mayCutShort() bool {
	if in.max > namespace.MaxExtents*in.store.ChunkSize {
		return true
	}
	if in.size < 0 {
		return len(in.batch) < namespace.MaxExtents/2
	}
	return in.size-in.total <= int64(namespace.MaxExtents-len(in.batch)-1)*in.store.ChunkSize
}

// extentsPerEntry returns how many extents are staged at a time. A search lowers that only for objects
// and parts, because other bodies may have to fit into one entry.
func (in *intake) extentsPerEntry() int {
	if simhook.Enabled && in.max > namespace.MaxExtents*in.store.ChunkSize && in.max < object.MaxFileSize {
		return simhook.Size(simhook.EntryExtents, namespace.MaxExtents)
	}
	return namespace.MaxExtents
}

// cut passes the pending pieces to a writer as one chunk and releases the unused reservation. A
// piece that the reader is filling goes to the next chunk.
func (in *intake) cut(ctx context.Context, end bool) error {
	in.releaseUnused()
	if len(in.pending) == 0 {
		return nil
	}
	if len(in.batch) == in.extentsPerEntry() {
		exts, err := in.awaitWriters(ctx)
		if err == nil {
			err = in.stage(ctx, exts)
		}
		if err != nil {
			return err
		}
	}
	length := int64(0)
	for _, p := range in.pending {
		length += int64(len(p))
	}
	e := &object.Extent{Offset: in.total - length, Length: length, ChunkLength: length, Scheme: in.rc.scheme,
		Chunk: object.ChunkID{Owner: in.rc.Owner, Upload: in.rc.upload, Ordinal: in.rc.first + in.ordinal}}
	in.hashPending(end)
	sha := in.knownChunkSum(length, end)
	if in.rc.Cipher != nil {
		e.Cipher = in.rc.Cipher.extentCipher(e.Offset)
	}
	pieces, wctx, written := in.pending, in.wctx, make(chan struct{})
	reserved := min(in.reserved, int64(len(pieces)))
	in.reserved -= reserved
	in.ordinal, in.pending, in.started = in.ordinal+1, nil, time.Now()
	in.batch, in.rc.chunks = append(in.batch, e), append(in.rc.chunks, e.Chunk)
	turn, turnless := in.passTurn(), in.turnless
	in.turnless = false
	in.writers.Go(func() error {
		defer close(written)
		if turn == nil && !turnless {
			turn = fair.Step(wctx, fair.Store(length))
		}
		// The turn lasts until the copies after the quorum are stored too, which releases the pieces. Those
		// of a coded chunk are released before any shard is sent, so its turn ends at the quorum.
		scheme := copies.SchemeOf(e.Scheme)
		if scheme.Coded() {
			defer turn.End()
		}
		if e.Cipher != nil {
			in.rc.Cipher.encrypt(e.Cipher, pieces...)
		}
		c, err := in.store.Copies.PutPiecesHash(wctx, e.Chunk, scheme, pieces, sha, func() {
			if in.release(pieces, reserved); !scheme.Coded() {
				turn.End()
			}
		})
		e.SHA256 = c.SHA256
		return err
	})
	if reserved < int64(len(pieces)) && !end {
		<-written // the chunk has the body's one piece without a reservation
	}
	return nil
}

// releaseUnused releases the remaining reservation and the pieces that the reader has not started.
func (in *intake) releaseUnused() {
	for {
		select {
		case p := <-in.empty:
			iobuf.Put(p)
			in.lent--
			continue
		default:
		}
		break
	}
	unused := max(0, in.reserved-int64(len(in.pending))-max(0, in.lent-1))
	in.release(nil, unused)
	in.reserved -= unused
}

// release returns pieces, and a number of them to the budget.
func (in *intake) release(pieces [][]byte, reserved int64) {
	for _, p := range pieces {
		iobuf.Put(p)
	}
	in.store.uploads.Release(in.user, reserved)
}

func (in *intake) newWriters(ctx context.Context) {
	in.writers, in.wctx = errgroup.WithContext(ctx)
	in.writers.SetLimit(uploadWindow)
}

// awaitWriters waits for the writers and returns the extents written since the last call.
func (in *intake) awaitWriters(ctx context.Context) ([]object.Extent, error) {
	if err := in.writers.Wait(); err != nil {
		return nil, err
	}
	exts := make([]object.Extent, len(in.batch))
	for i, e := range in.batch {
		exts[i] = *e
	}
	in.batch = in.batch[:0]
	in.newWriters(ctx)
	return exts, nil
}

// isOnlyChunk reports whether the pending pieces are the whole body. Many readers report the end only
// after their last bytes, when the chunk is already cut.
func (in *intake) isOnlyChunk(end bool) bool { return (end || in.total == in.size) && in.ordinal == 0 }

// knownChunkSum returns the SHA-256 of the pending pieces if the body's hash has passed that, or else nil.
func (in *intake) knownChunkSum(length int64, end bool) func() [32]byte {
	if in.ordinal > 0 || in.rc.Cipher != nil {
		return nil
	}
	sum, ok := in.running.Prefix(length)
	switch {
	case ok:
	case in.bodyHash != nil:
		sum = [32]byte(in.bodyHash.Sum(nil))
	case in.verified && in.isOnlyChunk(end):
		sum = [32]byte(in.sum())
	default:
		return nil
	}
	return func() [32]byte { return sum }
}

// hashPending adds the pending pieces to the body's hash, unless that is known or not needed. An
// unencrypted body of one chunk has the chunk's hash, and an Unsummed body of several needs none.
func (in *intake) hashPending(end bool) {
	single := in.isOnlyChunk(end)
	if single && in.rc.Cipher == nil || !single && in.sum != nil || in.verified || in.unused || in.running != nil {
		return
	}
	if in.bodyHash == nil {
		in.bodyHash = digest.NewSHA256()
	}
	for _, p := range in.pending {
		in.bodyHash.Write(p)
	}
}

// digest returns the SHA-256 of the whole body, or nil if the caller opted out.
func (in *intake) digest() []byte {
	switch {
	case in.bodyHash != nil:
		return in.bodyHash.Sum(nil)
	case in.ordinal == 1 && in.rc.Cipher == nil:
		return append([]byte(nil), in.rc.Body.Extents[0].SHA256[:]...)
	case in.running != nil:
		return in.running.Sum(nil)
	case in.sum != nil:
		return in.sum()
	}
	return nil
}

// stage stages a full batch of extents in the owner partition.
func (in *intake) stage(ctx context.Context, exts []object.Extent) error {
	b := namespace.Body{Content: in.rc.Body.Content, Extents: exts, Staged: in.rc.Body.Staged}
	_, err := in.store.Coord.Apply(ctx, in.rc.Owner, &namespace.Command{Stage: &namespace.Stage{
		Owner: in.store.Cluster.Incarnation, Body: b,
	}})
	in.rc.Body.Staged = true
	if err != nil {
		in.rc.indeterminate = true
	}
	return err
}
