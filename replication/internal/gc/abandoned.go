package gc

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// RunSweeper settles what a crash left, at once after a start and now and then.
func (gc *Collector) RunSweeper() {
	gc.Background.LogFailure("transactions", gc.Coord.SweepTransactions(0))
	gc.Background.LogFailure("staged contents", gc.DropStaged(gc.Incarnations))
	gc.Background.Every(sweepEvery, func() {
		gc.Background.LogFailure("transactions", gc.Coord.SweepTransactions(sweepEvery))
		gc.Background.LogFailure("staged contents", gc.DropStaged(gc.Incarnations)) // of those who ended, wherever: so not at the start alone
		gc.Background.LogFailure("staged contents in doubt", gc.Coord.DropDeferredStaging(time.Now().Add(-sweepEvery)))
	})
}

// ExpireSessions ends idle sessions. When one was seen is told by the clocks of those who
// served it: where clocks are far apart, none is ended.
func (gc *Collector) ExpireSessions() {
	gc.Peers.Exchange() // a clock may have jumped since they were compared
	if worst := gc.Peers.MaxClockSkew(); worst > SessionIdle/4 {
		gc.Background.LogFailure("sessions", object.Errorf(object.KindPrecondition, "the nodes' clocks are %v apart: none is ended before they agree", worst.Round(time.Second)))
		return
	}
	gc.Background.LogFailure("sessions", gc.EndIdleSessions(gc.Cluster.Now().Add(-SessionIdle)))
}

// DropStaged gives up what incarnations staged that have ended. Each is in the
// control state before it stages anything, so what belongs to none that is there, read
// after the list, belongs to nobody.
func (gc *Collector) DropStaged(alive func() (map[object.IncarnationID]bool, error)) error {
	var errs []error
	for _, p := range gc.Coord.Partitions[1:] {
		r := p.Led()
		for after, more := (object.ContentID{}), r != nil; more; {
			v, err := r.Machine.Local()
			if err != nil {
				errs = append(errs, err)
				break
			}
			list, err := v.Staged(after, coord.ScanBatch)
			v.Close()
			if err == nil && len(list) > 0 {
				err = gc.dropStagedOf(p.ID, list, alive)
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

// dropStagedOf gives up those contents of a list whose stagers have ended.
func (gc *Collector) dropStagedOf(part object.PartitionID, list []namespace.Staged, alive func() (map[object.IncarnationID]bool, error)) error {
	stagers, err := alive()
	if err != nil {
		return err
	}
	for _, s := range list {
		if stagers[s.Owner] {
			continue
		}
		if _, err := gc.Coord.Propose(gc.Background.Context(), part, &namespace.Command{Unstage: &namespace.Unstage{Content: s.Content}}); err != nil {
			return err
		}
	}
	return nil
}

// Incarnations are those that may stage contents.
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

// EndIdleSessions forgets the sessions that were not seen since a time.
func (gc *Collector) EndIdleSessions(since time.Time) error {
	for _, p := range gc.Coord.Partitions {
		r := p.Led()
		for after, more := (object.ClientID{}), r != nil; more; {
			v, err := r.Machine.Local()
			if err != nil {
				return err
			}
			idle, last, err := v.IdleSessions(since.UnixNano(), after, coord.ScanBatch)
			v.Close()
			if err != nil {
				return err
			}
			for _, s := range idle {
				if err := gc.endSession(gc.Background.Context(), p.ID, s, since); err != nil {
					return err
				}
			}
			after, more = last, !last.IsZero()
		}
	}
	return nil
}

// endSession forgets a session in one partition, unless it was seen since.
func (gc *Collector) endSession(ctx context.Context, part object.PartitionID, s object.ClientID, since time.Time) error {
	for {
		r, err := gc.Coord.Propose(ctx, part, &namespace.Command{EndSession: &namespace.EndSession{Session: s, Since: since.UnixNano()}})
		if err != nil || r.Done {
			return err
		}
	}
}
