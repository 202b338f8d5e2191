package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

// This file makes the arrival at a free key conditional on the versions for which its birth time is planned.

// requireUnused gives a step its namespace.Unused, if it needs one. That must be read before the versions.
func (r *resolver) requireUnused(ctx context.Context, s *stepPlan) error {
	if len(s.names) == 0 || s.Put == nil && s.Move == nil {
		return nil
	}
	if n := &s.names[0]; r.movesDirectory || n.versioning == nil || n.named != 0 || n.incoming.IsDir() {
		return nil
	}
	if s.unused.Dir == 0 && !r.readUnusedLocally(s) {
		if err := r.readUnused(ctx); err != nil {
			return err
		}
	}
	if s.Put != nil {
		s.Put.Unused = s.unused
	} else {
		s.Move.Unused = s.unused
	}
	return nil
}

// readUnusedLocally saves a PUT a call to the leader. Reading its name has usually brought the local
// replica up to date. If not, the entry may be refused, and the next attempt reads a view.
func (r *resolver) readUnusedLocally(s *stepPlan) bool {
	if r.repeated || s.names[0].arrival != stored {
		return false
	}
	replicas := r.Coord.Access.Speculate()
	if replicas == nil {
		return false
	}
	defer replicas.Close()
	m := replicas.Machine(s.Put.Dir.Partition())
	if m != nil {
		s.unused = namespace.Unused{Dir: s.Put.Dir, Since: m.Applied()}
	}
	return m != nil
}

// readUnused reads the conditions of all steps. Versions that are in their partition are read in the same
// view, and others in later ones.
func (r *resolver) readUnused(ctx context.Context) error {
	for i := range r.steps {
		s := &r.steps[i]
		if s.Put == nil && s.Move == nil {
			continue
		}
		at := s.spot()
		if s.reservedApart {
			at.Dir = r.Coord.FragmentOf(at.Dir, at.Name)
		}
		v, err := r.view(ctx, at.Dir.Partition())
		if err != nil {
			return err
		}
		if s.unused, err = v.Unused(at.Dir, at.Name); err != nil {
			return err
		}
	}
	if clear(r.found); len(r.views) > 1 {
		r.closeViews()
	}
	return nil
}
