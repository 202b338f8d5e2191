// Package heal has a node's peers rebuild its replicas when its metadata store is damaged or lost.
// DESIGN.md has the states and the invariants.
package heal

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/replicas"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// JobName is the job whose run on request forces a rebuild.
	JobName = "metadata-rebuild"

	roundPause = 250 * time.Millisecond
	// callTimeout bounds a round's read of the cluster's state, a proposal, and a wait for readers.
	callTimeout = 3 * time.Second
	// checkInterval is the pause between two checks of the database's files.
	checkInterval = 10 * time.Second
)

// Healer heals one node's metadata. It is safe for concurrent use.
type Healer struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Dir        *datadir.Dir
	Host       *replicas.Host
	Log        *slog.Logger
	Stores     *meta.Stores

	MetadataReserve int64
	// Reopen closes a replica, and has Host open it again.
	Reopen func(context.Context, object.PartitionID, control.ReplicaID) error
	// OnCaughtUp is called when a node that has rejoined may delete chunks again.
	OnCaughtUp func()

	// An operator's request sets both: until the node has healed, and for one new store.
	forced, mayExceedLimit atomic.Bool

	replacing wait.Mutex // held by ReplaceStore

	mu       sync.Mutex // guards what follows
	rebuilds []time.Time
	obstacle obstacle // the worst of the last round
}

// Run heals whatever damage is found, until the node closes. It must run before the node registers,
// which may need a damaged replica to lead.
func (h *Healer) Run() {
	ctx, past := h.Background.Context(), histories{}
	for {
		if !h.Active() {
			clear(past)
			select {
			case <-ctx.Done():
				return
			case <-h.Stores.Found():
			}
		}
		h.round(ctx, past)
		if wait.Sleep(ctx, roundPause) != nil {
			return
		}
	}
}

// Active reports whether the node has a damaged store, or has rejoined and not caught up yet.
func (h *Healer) Active() bool { return h.Stores.Damage() != nil || h.Cluster.Rejoining.Load() }

func (h *Healer) round(ctx context.Context, past histories) {
	var read wait.Once // not at once, because it may need a damaged leader to give way first
	var s *control.State
	state := func() *control.State {
		read.Do(func() { s = h.readState(ctx) })
		return s
	}
	damaged := h.Host.Damaged()
	found := make([]obstacle, len(damaged), len(damaged)+1)
	var steps sync.WaitGroup
	for i, r := range damaged {
		c := past.of(r)
		steps.Go(func() { found[i] = h.step(ctx, r, c, state) })
	}
	steps.Wait()
	if state() != nil {
		found = append(found, h.finish(ctx, s, len(damaged)))
	}
	h.noteObstacles(found)
}

// readState reads the cluster's state linearizably. It returns nil if that fails.
func (h *Healer) readState(ctx context.Context) *control.State {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	s, _ := h.Coord.Control(ctx) // the status reports that there is no majority
	return s
}

// finish deletes the damaged stores, and ends a rejoin, once the node has caught up.
func (h *Healer) finish(ctx context.Context, s *control.State, openDamaged int) obstacle {
	for p := range object.PartitionID(len(s.Partitions)) {
		switch r := h.ownReplica(s, p); {
		case r == nil:
		case isOnlyVoter(s, p, r.ID) && h.Stores.Partition(p).Damage() != nil: // it may not even open
			return obstacle{kind: noHealthyReplica, partition: p, certain: true}
		case r.Lost && r.State != control.Removed, isOnlyVoter(s, p, r.ID) && h.Coord.Include(p).Local() == nil:
			return obstacle{kind: noRemoval, partition: p}
		}
	}
	if openDamaged > 0 {
		return obstacle{}
	}
	if err := h.checkReplace(); err != nil {
		return obstacle{kind: noNewStore, err: err, certain: true}
	}
	if !h.hasReplicas(s) {
		return obstacle{}
	}
	if h.Stores.Damage() != nil {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := h.Stores.DiscardDamaged(ctx); err != nil {
			return obstacle{kind: noCleanup, err: err}
		}
		h.forced.Store(false)
		h.Log.Warn("the other nodes have rebuilt this node's damaged metadata; check its disk", "path", h.Dir.MetadataPath)
	}
	if h.Cluster.Rejoining.Load() && h.hasAdopted(s) {
		if err := h.Dir.EndRejoin(); err != nil {
			return obstacle{kind: noCleanup, err: err}
		}
		h.Cluster.Rejoining.Store(false)
		h.Log.Info("the node has caught up with its cluster")
		h.OnCaughtUp()
	}
	return obstacle{}
}

func (h *Healer) self() control.NodeID { return control.NodeID(h.Cluster.NodeID) }

// ownReplica returns the map's replica of a partition on this node, or nil.
func (h *Healer) ownReplica(s *control.State, p object.PartitionID) *control.Replica {
	if int(p) >= len(s.Partitions) {
		return nil
	}
	list := s.Partitions[p].Replicas
	if i := slices.IndexFunc(list, func(r control.Replica) bool { return r.ID.Node == h.self() }); i >= 0 {
		return &list[i]
	}
	return nil
}

// hasReplicas reports whether each replica that the map or the plan has on this node is complete, and
// runs on an intact store.
func (h *Healer) hasReplicas(s *control.State) bool {
	if n := s.Node(h.self()); n == nil || n.Life != control.NodeUp || n.Gone || s.Planned < s.Inputs {
		return false
	}
	for p := range object.PartitionID(len(s.Partitions)) {
		r, planned := h.ownReplica(s, p), slices.Contains(s.Target.Of(p), h.self())
		if r == nil && !planned && p != object.Control {
			continue
		}
		local := h.Coord.Include(p).Local()
		if r == nil || r.Lost || local == nil || local.ID != r.ID || local.Machine.Damage() != nil ||
			r.State != control.InForce && (planned || r.State != control.Learner) {
			return false
		}
	}
	return true
}

// hasAdopted reports whether the node knows the plan of s, which decides the chunks that it keeps.
func (h *Healer) hasAdopted(s *control.State) bool {
	adopted := h.Cluster.State()
	return adopted != nil && adopted.Epoch >= s.Epoch
}

// Task is that of the job JobName. Run does the work, so the task only takes an operator's request,
// and fails if that cannot be met.
func (h *Healer) Task() jobs.Task {
	return jobs.Task{Every: time.Hour, Retry: checkInterval, MaxRetry: checkInterval,
		Backlog: func() int64 { return int64(len(h.Host.Damaged())) },
		Run: func(ctx context.Context) error {
			if jobs.Requested(ctx) && h.Stores.Damage() != nil {
				h.forced.Store(true)
				h.mayExceedLimit.Store(h.Stores.Current().Damage() != nil)
			}
			if o := h.lastObstacle(); h.forced.Load() && o.certain && (o.kind == noHealthyReplica || o.kind == noRemoval) {
				return errors.New(o.advice(h.Cluster.Alone())) // forcing does not help
			}
			if h.forced.Load() {
				return h.checkReplace()
			}
			return nil
		}}
}

// ScrubTasks look for the damage that no request meets. They keep no position across restarts: a pass
// reads one disk at full speed, and compactions replace the tables anyway.
func (h *Healer) ScrubTasks() []jobs.Task {
	const day = 24 * time.Hour
	return []jobs.Task{
		// Nodes that start together do not scrub together.
		{First: rand.N(day), Every: day, Retry: checkInterval, MaxRetry: time.Minute, Run: func(ctx context.Context) error {
			db := h.Stores.Current()
			if err := db.Damage(); err != nil {
				return err
			}
			return db.Verify(ctx)
		}},
		{First: checkInterval, Every: checkInterval, Run: func(context.Context) error {
			if err := h.Stores.CheckFiles(); !errors.Is(err, meta.ErrDamaged) {
				return err
			}
			return nil // the status reports it
		}},
	}
}
