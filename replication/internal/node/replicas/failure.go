package replicas

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A replica that cannot be opened is either a loss that other replicas repair, a reason to retry,
// or fatal to the node's start.

// Start runs the node's start, which AbortStart cancels. If start fails, Start returns the first
// error recorded meanwhile, or else start's own.
func (h *Host) Start(ctx context.Context, start func(context.Context) error) error {
	ctx, h.cancelStart = context.WithCancel(ctx)
	defer h.cancelStart()
	err := start(ctx)
	if err == nil {
		return nil
	}
	h.startErrMu.Lock()
	defer h.startErrMu.Unlock()
	return cmp.Or(h.startErr, err)
}

// AbortStart cancels the node's start, if it is still running, with err as the cause.
func (h *Host) AbortStart(err error) error {
	h.recordStartError(err)
	h.cancelStart()
	// Not KindCorrupt: no other node could replace the replica, so it must not be marked lost.
	return object.Errorf(object.KindUnavailable, "%w", err)
}

// recordStartError records why the start may fail. The first error wins.
func (h *Host) recordStartError(err error) {
	h.startErrMu.Lock()
	defer h.startErrMu.Unlock()
	if h.startErr == nil {
		h.startErr = err
	}
}

// lastReplicaTimeout bounds the check whether other nodes can replace a lost replica.
const lastReplicaTimeout = 5 * time.Second

// classifyOpenError returns the error to report for a replica that cannot be opened. KindCorrupt
// makes the reconciler mark it lost, which is safe only if other replicas have its data. The
// control group is asked each time, because the local map may be stale.
func (h *Host) classifyOpenError(ctx context.Context, p object.PartitionID, id control.ReplicaID, err error) error {
	if h.Cluster.Alone() {
		return h.AbortStart(err)
	}
	if errors.Is(err, meta.ErrDamaged) { // the log is intact, so the next attempt opens a witness
		return object.Errorf(object.KindUnavailable, "%w", err)
	}
	if !object.IsKind(err, object.KindCorrupt) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lastReplicaTimeout)
	defer cancel()
	s, readErr := h.Coord.Control(ctx)
	switch {
	case readErr != nil:
		err = object.Errorf(object.KindUnavailable, "%w (cannot check now whether another node has its data: %w)", err, readErr)
		h.recordStartError(err)
		return err
	case s.Irreplaceable(p, id):
		return h.AbortStart(object.Errorf(object.KindCorrupt, "partition %d has no other active replica: "+
			"restore this node from a backup, or remove it from the cluster to give up the partition: %w", p, err))
	}
	return err
}

// ControlFailed returns the error to report when the local control replica has failed. On a single
// node it also aborts the start.
func (h *Host) ControlFailed(err error) error {
	if h.Cluster.Alone() {
		return h.AbortStart(err)
	}
	return err
}
