// Package content turns bytes into extents and back. It splits request bodies into durable chunks,
// reads pinned versions of files, shares chunks between files, and compacts small extents. It does
// not deal with names.
package content

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/fair"
	"github.com/skshohagmiah/bucketdb/internal/pace"
	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// DefaultRewriteRate is that of Store.RewritePacer, in bytes per second, unless the cluster sets one.
const DefaultRewriteRate = 32 << 20

// Deps is everything that a Store uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Orphans    *orphans.Auditor
	Copies     *copies.Store
	Keys       *sse.File
	Log        *slog.Logger

	ChunkSize int64
	// EnsurePlacement creates the chunk placement of a scheme. KindInvalid means too few nodes.
	EnsurePlacement func(context.Context, object.Scheme) error
}

// Store reads and writes file contents. It is safe for concurrent use.
type Store struct {
	Deps
	// RewritePacer limits the bytes that are rewritten in the background.
	RewritePacer *pace.Pacer

	uploads       *fair.Pool // of pieces
	downloads     *readBudget
	fragmentation fragmentation
	compacting    chan struct{} // a semaphore that bounds concurrent compactions
	compressions  compressionCache
	extents       extentCache
	warned        atomic.Int64 // the minute of uptime in which UsableScheme last warned
}

// New returns a store that buffers at most bufferMemory bytes of bodies.
func New(d Deps, bufferMemory int64) *Store {
	return &Store{
		Deps:          d,
		RewritePacer:  pace.New(DefaultRewriteRate, 0),
		uploads:       newUploadBudget(bufferMemory, d.ChunkSize),
		downloads:     newReadBudget(),
		fragmentation: fragmentation{files: cache.NewLRU[object.InodeID, smallWrites](10_000)},
		compressions:  compressionCache{byRoot: cache.NewLRU[object.InodeID, cachedCompression](maxCachedCompressions)},
		extents:       cache.NewLRU[window, windowExtents](maxWindows),
		compacting:    make(chan struct{}, maxCompactions),
	}
}
