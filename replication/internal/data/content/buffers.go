package content

import (
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
)

const (
	// pieceSize is the unit in which a body is buffered: one frame of a chunk. Every upload and download
	// has one piece outside the budgets, so it can always go on.
	pieceSize = chunk.FrameSize
	// bufferTimeout bounds the wait for buffer memory. After it the client must retry.
	bufferTimeout = 20 * time.Second
	// readMemory is the budget of all downloads, in bytes.
	readMemory = 64 << 20
)

// newUploadBudget returns a pool of pieces for total bytes, but for at least two chunks.
func newUploadBudget(total, chunk int64) *fair.Pool {
	pieces := max(total/pieceSize, 2*piecesFor(chunk))
	return fair.NewPool(pieces, pieces/8)
}

// piecesFor returns the number of pieces needed to store bytes.
func piecesFor(bytes int64) int64 { return (bytes + pieceSize - 1) / pieceSize }

// readBudget is a pool of bytes for which no read waits: it makes do with smaller buffers. It is safe
// for concurrent use.
type readBudget struct {
	*fair.Pool

	mu    sync.Mutex
	reads map[string]int64 // by user
}

func newReadBudget() *readBudget {
	return &readBudget{Pool: fair.NewPool(readMemory, readMemory/4), reads: map[string]int64{}}
}

// count adds n to a user's reads, and returns the bytes that are due to each of them.
func (b *readBudget) count(user string, n int64) (share int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	reads := b.reads[user] + n
	if reads == 0 {
		delete(b.reads, user)
		return 0
	}
	b.reads[user] = reads
	return b.Capacity() / int64(len(b.reads)) / reads
}
