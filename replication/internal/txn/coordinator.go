// Package txn is how a node talks to partitions, wherever their leaders are. It proposes entries,
// opens linearizable views, makes mutations idempotent, and runs two-phase commits. It knows
// nothing of paths or bytes.
//
// Reads use [Coordinator.InView]. The write path has these layers, from the bottom up:
//
//   - [Coordinator.Propose] sends one entry to a partition's log.
//   - [Coordinator.Apply] also waits for or resolves conflicting transactions.
//   - [Coordinator.Commit] applies the one entry that decides a client's [Mutation], and
//     [Coordinator.Transact] does the same across partitions.
//   - [Coordinator.Idempotent] wraps a whole mutation, including its path lookups, so that it takes
//     effect at most once per token.
//
// An outcome is indeterminate if the entry may have been applied, or may still be. It is reported
// as KindTimeout. replication/DESIGN.md describes the protocols, under "Idempotency" and "Two-phase
// commit".
package txn

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/access"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/pins"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Deps is everything that a Coordinator uses.
type Deps struct {
	Background *background.Runner
	Cluster    *member.Member
	Log        *slog.Logger

	Pins *pins.Table
	// ControlFailed is called when a proposal fails because the local control replica has failed.
	// It returns the error to report.
	ControlFailed func(error) error
}

// Coordinator runs a node's reads and mutations. It is safe for concurrent use.
type Coordinator struct {
	Deps
	// Access routes entries and reads to leaders, and Restager prepares fragmented files. Both
	// depend on the coordinator, so the node sets them after New, before it runs anything.
	Access   *access.Partitions
	Restager Restager
	// CheckRemoval returns an error while no file may lose a name. The node sets it likewise.
	CheckRemoval func(context.Context) error
	// DetachVersion makes a noncurrent version a copy of the file whose link it is.
	DetachVersion func(context.Context, namespace.Named) error
	Hooks         Hooks

	table    partitionTable
	loaded   atomic.Pointer[loadedState]
	active   activeTxs
	txAges   openTxAges
	unstages deferredUnstages
	tokens   tokenPool
	settings settingsLease
	splits   splitCache

	crossings crossingPause
}

// Restager handles a change that would replace more extents than one entry may. If they are
// contiguous, it compacts the file first. If holes separate them, it stages the surviving extents
// as a new content, in bounded entries, and the change swaps the contents.
type Restager interface {
	// Consolidate prepares the file of a command that was refused with r for another attempt.
	Consolidate(ctx context.Context, id object.PartitionID, cmd *namespace.Command, r *namespace.Result, attempt int) error
	// FinishRestaged drops what Consolidate staged, unless the command took it.
	FinishRestaged(id object.PartitionID, cmd *namespace.Command, r *namespace.Result, err error)
}

// Hooks let tests inject faults.
type Hooks struct {
	// BeforePropose runs before each entry. An error simulates a coordinator that crashed.
	BeforePropose atomic.Pointer[func(object.PartitionID) error]
	// Propose replaces Access.Propose, to lose requests or responses.
	Propose atomic.Pointer[func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error)]
	// Watch sees each entry before it is sent.
	Watch atomic.Pointer[func(entry []byte)]
	// BeforeRead runs before each linearizable read of a request.
	BeforeRead atomic.Pointer[func(context.Context)]
	// BetweenReads runs between two reads that a concurrent change may separate.
	BetweenReads atomic.Pointer[func()]
	// Timeout is the value of Coordinator.Timeout, in nanoseconds.
	Timeout atomic.Int64
}

// New returns a coordinator that knows only the control group, and has no replica of it yet.
func New(d Deps) *Coordinator {
	co := &Coordinator{Deps: d}
	co.Hooks.Timeout.Store(int64(proposeTimeout))
	co.active.done = map[namespace.TxID]chan struct{}{}
	co.splits.splits = cache.NewLRU[object.InodeID, *object.Split](simhook.Size(simhook.CachedSplits, maxCachedSplits))
	co.Include(object.Control)
	return co
}

// proposeTimeout is the default of Coordinator.Timeout. With it, a hung disk fails its callers
// instead of blocking them.
const proposeTimeout = 20 * time.Second

// Timeout bounds the wait for one entry, or for a partition to become readable.
func (co *Coordinator) Timeout() time.Duration { return time.Duration(co.Hooks.Timeout.Load()) }
