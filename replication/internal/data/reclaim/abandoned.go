package reclaim

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// SweepTask resolves the transactions and drops the staged contents that crashes leave behind.
func (gc *Collector) SweepTask() jobs.Task {
	var minAge time.Duration // none at the start
	return jobs.Task{Every: sweepInterval,
		Backlog: txn.Backlog(gc.Coord, func(v *namespace.View) ([]namespace.TxRef, error) { return v.Open(namespace.TxID{}, txn.MaxCounted) }),
		Run: func(ctx context.Context) error {
			err := gc.Coord.SweepTransactions(ctx, minAge)
			minAge = sweepInterval
			return errors.Join(err, gc.DropStaged(ctx, gc.Incarnations), gc.Coord.DropDeferredStaging(ctx, time.Now().Add(-sweepInterval)))
		}}
}

// DropStaged drops the contents staged by incarnations that have ended. An incarnation registers in
// the control state before it stages anything, so a content is abandoned if alive, called after the
// content was listed, does not return its owner.
func (gc *Collector) DropStaged(ctx context.Context, alive func() (map[object.IncarnationID]bool, error)) error {
	return gc.Coord.EachLed(txn.FirstData, func(ctx context.Context, p *txn.Partition, r *txn.Replica) error {
		for after := (object.ContentID{}); ; {
			list, err := txn.ReadLocal(r, func(v *namespace.View) ([]namespace.Staged, error) { return v.Staged(after, txn.ScanBatch) })
			if err == nil && len(list) > 0 {
				err = gc.dropAbandoned(ctx, p.ID, list, alive)
			}
			if err != nil || len(list) < txn.ScanBatch {
				return err
			}
			after = list[len(list)-1].Content
		}
	})(ctx)
}

// dropAbandoned drops the listed contents whose owners have ended.
func (gc *Collector) dropAbandoned(
	ctx context.Context, part object.PartitionID, list []namespace.Staged, alive func() (map[object.IncarnationID]bool, error),
) error {
	running, err := alive()
	if err != nil {
		return err
	}
	for _, s := range list {
		if running[s.Owner] {
			continue
		}
		simhook.Reach(simhook.StagedDropped)
		if _, err := gc.Coord.Propose(ctx, part,
			&namespace.Command{Unstage: &namespace.Unstage{Content: s.Content}}); err != nil {
			return err
		}
	}
	return nil
}

// Incarnations returns the incarnations that may stage contents.
func (gc *Collector) Incarnations() (map[object.IncarnationID]bool, error) {
	state, err := gc.Coord.Control(gc.Background.Context())
	if err != nil {
		return nil, err
	}
	alive := map[object.IncarnationID]bool{}
	for i := range state.Nodes {
		if c := &state.Nodes[i]; c.Life != control.NodeRemoved {
			alive[object.IncarnationID(c.Incarnation)] = true
		}
	}
	return alive, nil
}
