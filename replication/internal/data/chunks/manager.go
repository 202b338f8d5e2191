// Package chunks keeps this node's chunks complete and in the right place. It takes over
// chunk groups that move here, repairs missing and damaged chunks, drops those that moved away,
// and scrubs the disks.
package chunks

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// Deps is everything that a Manager uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Orphans    *orphans.Auditor
	Log        *slog.Logger
	Store      *chunk.Store

	BufferMemory int64
	FS           vfs.FS
	Join         []string
	MetadataPath string
	RepairRate   int64
	// Adaptive lets repairs exceed RepairRate while the clients leave room, unless the cluster sets a rate.
	Adaptive bool
	// Survey returns the clients' load and the mean size of a chunk group (peers.Tracker.Survey).
	Survey func() (busy float64, groupBytes int64)
	// NearlyFull reports whether placement avoids this node for lack of space.
	NearlyFull func() bool

	// DiskID returns the ID of the disk in a directory of Store.
	DiskID func(dir string) string

	StoreID string // sets the time of the first scrub
	// Net, MovePage and CompareRest replace the cluster's network, pageChunks and fullRest in tests.
	Net         *Network
	MovePage    int
	CompareRest time.Duration
}

// Manager moves, repairs and scrubs this node's chunks. It is safe for concurrent use.
type Manager struct {
	Deps
	// Copies reads and writes chunks at all their replica nodes.
	Copies *copies.Store
	// Placement maps chunks to their replica nodes.
	Placement *Placement
	Moves     Moves

	pacing      pacing
	damaged     chan object.ChunkID // quarantined chunks that await repair
	suspect     wait.Signal         // requests a scrub
	quarantined wait.Signal         // damaged has grown
	scrubAll    atomic.Bool         // the next scrub must not resume an earlier one
	toScrub     atomic.Int64        // the bytes that the current scrub has not read
	scrubState  scrubState
	watermarks  watermarks
	fetchError  atomic.Pointer[error] // the latest
}

// Open returns a manager that locates no chunk until BeginServing.
func Open(d Deps) (*Manager, error) {
	mgr := &Manager{Deps: d, damaged: make(chan object.ChunkID, maxDamaged), suspect: wait.NewSignal(), quarantined: wait.NewSignal()}
	mgr.Moves.open(d.RepairRate, d.MovePage)
	mgr.loadWatermarks()
	return mgr, mgr.openCopies()
}

// BeginServing lets the manager locate chunks. Call it once the node has adopted a cluster map that
// is newer than its start.
func (mgr *Manager) BeginServing() { mgr.Placement.starting.Store(false) }

// ScrubSoon starts a scrub, because a disk has shown damage.
func (mgr *Manager) ScrubSoon() {
	mgr.scrubAll.Store(true)
	mgr.suspect.Notify()
}

// OnLoss records that chunks have vanished from this node. The status shows a waiting repair until a
// comparison has counted them. It does not block.
func (mgr *Manager) OnLoss() {
	mgr.distrustMoves()
	mgr.onLostChunks(1)
}

// distrustMoves keeps this node from relying on what its moves have found.
func (mgr *Manager) distrustMoves() {
	mgr.Moves.startOver.Store(true)
	mgr.Moves.slots.forgetArrivals()
}

// Reconsider compares the chunks and drops the moved ones soon, because records or disks may have
// changed. The comparison is a full one if this node may have lost chunks by that.
func (mgr *Manager) Reconsider(mayHaveLost bool) {
	mgr.distrustMoves()
	if mayHaveLost {
		mgr.compareFully()
	} else {
		mgr.compareSoon()
	}
	mgr.Moves.drop.Notify()
}

// VerifiedGroups returns the moving or rebuilding chunk groups of which this node has every chunk.
func (mgr *Manager) VerifiedGroups() []control.GroupKey { return mgr.Moves.list() }
