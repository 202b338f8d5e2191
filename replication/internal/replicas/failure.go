package replicas

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A replica that cannot be opened: a loss that others make good, something to wait for,
// or the end of the start.

// AbortStart notes, while the node opens, that it never will.
func (h *Host) AbortStart(err error) error {
	h.noteFailure(err)
	h.stopOpening()
	// Whatever it is, nobody could make it good: the replica is not given up.
	return object.Errorf(object.KindUnavailable, "%w", err)
}

// noteFailure notes why the node does not open, unless it still does.
func (h *Host) noteFailure(err error) {
	h.whyMu.Lock()
	defer h.whyMu.Unlock()
	if h.why == nil {
		h.why = err
	}
}

// soleWait bounds the question whether others have what a replica here has lost.
const soleWait = 5 * time.Second

// unopened is what to make of a replica that cannot be opened. KindCorrupt has it
// recorded as lost, which is right only while others have what it had: that is asked of the
// control group, for each partition, since what is here of the map may be old.
func (h *Host) unopened(ctx context.Context, p object.PartitionID, id control.ReplicaID, err error) error {
	if h.Cluster.Alone() {
		return h.AbortStart(err)
	}
	if !object.IsKind(err, object.KindCorrupt) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, soleWait)
	defer cancel()
	s, why := h.Coord.Control(ctx)
	switch {
	case why != nil:
		err = object.Errorf(object.KindUnavailable, "%w (whether another node has what it had cannot be asked now: %w)", err, why)
		h.noteFailure(err)
		return err
	case s.Irreplaceable(p, id):
		return h.AbortStart(object.Errorf(object.KindCorrupt, "partition %d has no other replica in force: restore this node from a backup, or remove it from the cluster to give the partition up: %w", p, err))
	}
	return err
}

// ControlFailed is the error of a control group whose replica here has failed.
func (h *Host) ControlFailed(err error) error {
	if h.Cluster.Alone() {
		return h.AbortStart(err)
	}
	return err
}

// Start runs the node's start, which AbortStart cancels. If start fails, it returns the first cause
// that was noted meanwhile, or else start's own error.
func (h *Host) Start(ctx context.Context, start func(context.Context) error) error {
	ctx, h.stopOpening = context.WithCancel(ctx)
	defer h.stopOpening()
	err := start(ctx)
	if err == nil {
		return nil
	}
	h.whyMu.Lock()
	defer h.whyMu.Unlock()
	return cmp.Or(h.why, err)
}
