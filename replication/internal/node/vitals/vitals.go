// Package vitals watches whether the replicas of this node work.
//
// A node sees for itself that a replica has stopped, or hangs while it applies an entry. It cannot
// see that one no longer receives the log. So each replica reports what it had applied MaxLag ago,
// and the status does not count a replica that still lacks what another one had then. No clocks are
// compared, and an idle partition looks as well as it is.
package vitals

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Interval is how often Sample must be called. Times are counted in samples, so that a pause of
	// the whole process does not look like a replica that hangs.
	Interval = 2 * time.Second
	// MaxLag is how long a working replica may take to apply what another one has applied.
	MaxLag = 10 * time.Second
	// MaxApply is how long one batch of entries may take. It is generous, because an overload slows
	// all nodes at once, and must not take them all out of service.
	MaxApply = 30 * time.Second
)

// history is the recent past of a replica.
type history struct {
	applied     [MaxLag/Interval + 1]uint64 // at the latest samples, the oldest first
	applying    uint64                      // see group.Group.Applying
	applyingFor time.Duration
}

// next returns the history with one more sample.
func (h history) next(applied, applying uint64) history {
	copy(h.applied[:], h.applied[1:])
	h.applied[len(h.applied)-1] = applied
	h.applyingFor += Interval
	if applying == 0 || applying != h.applying {
		h.applying, h.applyingFor = applying, 0
	}
	return h
}

// hangs reports whether the batch that is being applied now has taken too long.
func (h history) hangs(applying uint64) bool {
	return applying == h.applying && h.applyingFor >= MaxApply
}

// Watcher keeps the histories of the local replicas. Its zero value is ready for use. Its methods
// never block, and all but Sample may be called concurrently.
type Watcher struct {
	histories atomic.Pointer[map[*txn.Replica]history]
}

func (w *Watcher) historyOf(r *txn.Replica) history {
	if all := w.histories.Load(); all != nil {
		return (*all)[r]
	}
	return history{}
}

// Sample records the progress of the open replicas.
func (w *Watcher) Sample(partitions []*txn.Partition) {
	next := map[*txn.Replica]history{}
	for _, p := range partitions {
		if r := p.Local(); r != nil {
			next[r] = w.historyOf(r).next(r.Machine.Applied(), r.Group.Applying())
		}
	}
	w.histories.Store(&next)
}

func (w *Watcher) failureOf(r *txn.Replica) error {
	if w.historyOf(r).hangs(r.Group.Applying()) {
		return fmt.Errorf("partition %d has been applying one change for over %v: check this node's metadata disk", r.Group.ID(), MaxApply)
	}
	return r.Group.Failure()
}

// Failure returns why the first of the open replicas that has stopped or hangs does so, or nil.
func (w *Watcher) Failure(partitions []*txn.Partition) error {
	for _, p := range partitions {
		if r := p.Local(); r != nil {
			if err := w.failureOf(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// Report describes the replicas that run.
func (w *Watcher) Report(partitions []*txn.Partition) *types.ReplicaReport {
	running := map[object.PartitionID]types.RunningReplica{}
	for _, p := range partitions {
		if r := p.Local(); r != nil && w.failureOf(r) == nil {
			running[p.ID] = types.RunningReplica{Generation: r.ID.Generation, Due: w.historyOf(r).applied[0], Applied: r.Machine.Applied()}
		}
	}
	return &types.ReplicaReport{Running: running}
}
