package content

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// pieceSize is the unit in which a body is buffered: one frame of a chunk. A stalled body occupies
// one piece, however much it sent before.
const pieceSize = chunk.FrameSize

// readBufferSize is how many bytes are read and verified at a time.
const readBufferSize = 1 << 20

// bufferPool bounds the memory of bodies in flight; waiters are served in order. A caller reserves
// budget first and then takes pieces one by one, so an unused reservation costs no memory. A caller
// that waits while holding pieces must be able to proceed without more, or to give up those it has.
type bufferPool struct {
	total   int64               // in pieces
	sem     *semaphore.Weighted // counts pieces
	waiters atomic.Int64
}

// bufferTimeout bounds the wait for buffer memory. After it the client must retry.
const bufferTimeout = 20 * time.Second

// newBufferPool returns a pool of total bytes, but of at least two chunks.
func newBufferPool(total, chunk int64) *bufferPool {
	total = max(total/pieceSize, 2*piecesFor(chunk))
	return &bufferPool{total: total, sem: semaphore.NewWeighted(total)}
}

// piecesFor returns the number of pieces needed to store bytes.
func piecesFor(bytes int64) int64 { return (bytes + pieceSize - 1) / pieceSize }

// reserve reserves n pieces. It returns KindOverload if they are not free within wait.
func (b *bufferPool) reserve(ctx context.Context, n int64, wait time.Duration) error {
	if b.sem.TryAcquire(n) {
		return nil
	}
	b.waiters.Add(1)
	defer b.waiters.Add(-1)
	limited, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if err := b.sem.Acquire(limited, n); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return object.Errorf(object.KindOverload, "timed out waiting for buffer memory: try again (%w)", err)
	}
	return nil
}

// release returns n pieces that were reserved but not taken.
func (b *bufferPool) release(n int64) { b.sem.Release(n) }

// hasWaiters reports whether a call of reserve is blocked.
func (b *bufferPool) hasWaiters() bool { return b.waiters.Load() > 0 }

// take returns one reserved piece.
func (b *bufferPool) take() []byte { return iobuf.Get(pieceSize) }

// put returns pieces and releases their reservation.
func (b *bufferPool) put(pieces ...[]byte) {
	for _, p := range pieces {
		iobuf.Put(p)
	}
	b.sem.Release(int64(len(pieces)))
}
