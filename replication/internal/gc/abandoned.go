package gc

import (
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RunSweeper resolves the transactions and drops the staged contents that crashes leave behind, at
// startup and then periodically.
func (gc *Collector) RunSweeper() {
	gc.Background.LogFailure("resolving transactions", gc.Coord.SweepTransactions(0))
	gc.Background.LogFailure("dropping abandoned staged contents", gc.DropStaged(gc.Incarnations))
	gc.Background.Every(sweepInterval, func() {
		gc.Background.LogFailure("resolving transactions", gc.Coord.SweepTransactions(sweepInterval))
		gc.Background.LogFailure("dropping abandoned staged contents", gc.DropStaged(gc.Incarnations)) // any node may have crashed
		gc.Background.LogFailure("dropping staged contents of indeterminate operations",
			gc.Coord.DropDeferredStaging(time.Now().Add(-sweepInterval)))
	})
}

// DropStaged drops the contents staged by incarnations that have ended. An incarnation registers in
// the control state before it stages anything, so a content is abandoned if alive, called after the
// content was listed, does not return its owner.
func (gc *Collector) DropStaged(alive func() (map[object.IncarnationID]bool, error)) error {
	var errs []error
	for _, p := range gc.Coord.Partitions()[1:] {
		r := p.LeaderReplica()
		for after, more := (object.ContentID{}), r != nil; more; {
			v, err := r.Machine.Local()
			if err != nil {
				errs = append(errs, err)
				break
			}
			list, err := v.Staged(after, coord.ScanBatch)
			v.Close()
			if err == nil && len(list) > 0 {
				err = gc.dropAbandoned(p.ID, list, alive)
			}
			if err != nil {
				errs = append(errs, err)
				break
			}
			if more = len(list) == coord.ScanBatch; more {
				after = list[len(list)-1].Content
			}
		}
	}
	return errors.Join(errs...)
}

// dropAbandoned drops the listed contents whose owners have ended.
func (gc *Collector) dropAbandoned(
	part object.PartitionID, list []namespace.Staged, alive func() (map[object.IncarnationID]bool, error),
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
		if _, err := gc.Coord.Propose(gc.Background.Context(), part,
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
