// Package content turns bytes into extents and back. It cuts request bodies into durable chunks,
// reads pinned versions of files, shares chunks between files, and compacts small extents. It
// knows nothing of names.
package content

import (
	"log/slog"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/sse"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Store uses.
type Deps struct {
	Background *background.Runner
	Cluster    *cluster.Member
	Coord      *coord.Coordinator
	Orphans    *orphans.Auditor
	Copies     *copies.Store
	Keys       *sse.File
	Log        *slog.Logger

	ChunkSize int64
}

// Store is safe for concurrent use.
type Store struct {
	Deps
	// RewritePacer limits the bytes that are rewritten in the background.
	RewritePacer *copies.Pacer

	bufs         *buffers
	scatter      scatter
	compacting   chan struct{} // a semaphore for files that are being compacted
	compressions compressions
}

// New returns a store whose bodies in flight take at most bufferMemory bytes, and that rewrites at
// most rewriteRate bytes a second.
func New(d Deps, bufferMemory, rewriteRate int64) *Store {
	return &Store{
		Deps:         d,
		RewritePacer: copies.NewPacer(rewriteRate),
		bufs:         newBuffers(bufferMemory, d.ChunkSize),
		scatter:      scatter{count: types.NewCache[object.InodeID, int](10_000)},
		compressions: compressions{of: types.NewCache[object.InodeID, seenCompression](maxCompressions)},
		compacting:   make(chan struct{}, compactors),
	}
}
