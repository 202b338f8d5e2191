package pipeline

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file turns a plan into one entry, or into a transaction if it spans partitions.

func (a *attempt) propose(ctx context.Context, mut txn.Mutation, pl *requestPlan) (*namespace.Result, error) {
	for i := range pl.steps {
		for j := range pl.steps[i].names {
			if n := &pl.steps[i].names[j]; n.arrival == created || n.arrival == stored {
				n.imprint(n.incoming)
			}
		}
	}
	if pl.movesDirectory {
		return a.proposeDirectoryMove(ctx, mut, &pl.steps[0])
	}
	others := &participants{attempt: a, plan: pl}
	defer others.unstage()
	switch s := &pl.steps[0]; {
	case a.Logged:
	case s.Revise != nil:
		return a.proposeRevision(ctx, mut, pl, others)
	case s.Vacant != nil && s.names[0].inEntry:
		s.Vacant.Latest = a.latestOf(&s.names[0])
	case !a.isSeries() && (!s.local || s.Put != nil && s.names[0].named == 0):
		return a.proposeOperation(ctx, others.enlist(mut), s)
	}
	return a.proposeBatch(ctx, mut, pl, others)
}

// proposeDirectoryMove commits the rename of a directory, which has no participants for versions. So a file
// that is exchanged with it gets its new birth time first.
func (a *attempt) proposeDirectoryMove(ctx context.Context, mut txn.Mutation, s *stepPlan) (*namespace.Result, error) {
	for i := range s.names {
		if birth := a.rebirth(s, i); birth != nil {
			born := &namespace.SetAttr{Inode: s.names[i].named, Born: birth.Btime, Null: birth.Null}
			if _, err := a.Coord.Apply(ctx, born.Inode.Partition(), &namespace.Command{SetAttr: born}); types.IgnoreStale(err) != nil {
				return nil, err
			}
		}
	}
	return a.proposeOperation(ctx, mut, s)
}

// proposeOperation commits a step that edits no version in its own entry.
func (p *Pipeline) proposeOperation(ctx context.Context, mut txn.Mutation, s *stepPlan) (*namespace.Result, error) {
	n := &namePlan{}
	if len(s.names) > 0 {
		n = &s.names[0]
	}
	switch mut.Notices = n.events; {
	case s.Put != nil:
		return p.proposePut(ctx, mut, s, n)
	case s.Unlink != nil:
		return p.proposeUnlink(ctx, mut, s, n)
	case s.Link != nil:
		return p.Dentries.Link(ctx, mut, s.Link.Inode, s.Link.At.Dir, s.Link.At.Name, s.via(), s.Link.Mount)
	}
	replaces, source := s.Move.Over, []namespace.Notice(nil)
	if s.conditional && mut.Call == nil { // a queued rename knows what it replaces
		replaces = &n.named
	}
	if len(s.names) > 1 {
		source = s.names[1].events
	}
	return s.Rename.Commit(ctx, mut, source, replaces)
}

func (p *Pipeline) proposePut(ctx context.Context, mut txn.Mutation, s *stepPlan, n *namePlan) (*namespace.Result, error) {
	switch put := s.Put; {
	case s.reservedApart:
		return p.Dentries.PutReserved(ctx, mut, put)
	case put.Exclusive || s.conditional && n.named == 0:
		put.Free = s.conditional
		return p.Coord.Commit(ctx, mut.Via(s.via()), put.Dir.Partition(), &namespace.Command{Put: put})
	case !s.conditional:
		return p.Dentries.Put(ctx, mut, s.Location, put)
	case n.file == nil:
		return p.Dentries.PutOverDangling(ctx, mut, s.Location, *put, n.named)
	default:
		return p.Dentries.PutLocked(ctx, mut, s.Location, put, n.named)
	}
}

func (p *Pipeline) proposeUnlink(ctx context.Context, mut txn.Mutation, s *stepPlan, n *namePlan) (*namespace.Result, error) {
	un := s.Unlink
	switch un.Inode = n.named; {
	case n.file != nil:
		if s.Seen != nil {
			un.Cond.Version = n.file.Version
		}
		return p.Dentries.UnlinkLocked(ctx, mut, s.via(), un)
	case !s.conditional && !un.Mount:
		return p.Dentries.Unlink(ctx, mut, s.Location, un.Cond)
	}
	return p.Coord.Commit(ctx, mut.Via(s.via()), un.Dir.Partition(), &namespace.Command{Named: s.Named, Seen: s.Seen, Unlink: un})
}

// proposeBatch commits the first steps of a plan.
func (a *attempt) proposeBatch(ctx context.Context, mut txn.Mutation, pl *requestPlan, others *participants) (*namespace.Result, error) {
	for via := pl.steps[0].via(); ; {
		b := &namespace.Batch{Steps: make([]namespace.Step, len(pl.steps)), Reserve: pl.reserve, Single: !a.Logged}
		for i := range pl.steps {
			b.Steps[i] = pl.logStep(&pl.steps[i])
		}
		var names []txn.Operation
		if a.Logged {
			names = pl.participantsOfRun(b)
		}
		mut := others.enlist(mut)
		if len(names) == 0 && mut.Participants == nil {
			return a.Coord.Commit(ctx, mut.Via(via), pl.partition, &namespace.Command{Batch: b})
		}
		r, err := a.Coord.Transact(txn.ForHolder(ctx), mut, txn.Transaction{
			Operations: names, Decider: pl.partition, Via: via, Concurrent: true,
			Decide: func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Batch: b} },
		})
		switch {
		case err == nil || r == nil:
			return r, err
		case r.Length > 1: // a participant has refused that step, and an error belongs to the first
			pl.steps, pl.reserve = pl.steps[:r.Length-1], false
		case r.Elsewhere != 0:
			return nil, object.Errorf(object.KindUnavailable, "the directory was split: try again")
		default:
			return r, err
		}
	}
}

// logStep returns a step with the effects that its own entry applies.
func (pl *requestPlan) logStep(s *stepPlan) namespace.Step {
	step := s.Step.Step
	var edits []namespace.VersionEdit
	var events []namespace.Notice
	for i := range s.names {
		n := &s.names[i]
		if n.arrival == moved {
			step.Reborn = n.birth
		}
		if s.local && n.losesFile() && (s.Vacant == nil || n.inEntry) || n.copyApart != nil {
			edits = append(edits, pl.edit(n))
		}
		for _, event := range n.events {
			event.Object = namespace.Object{} // the entry describes the file as it is then
			events = append(events, event)
		}
	}
	if events != nil {
		step.Notices = &events
	}
	if edits != nil {
		step.Versions = &edits
	}
	return step
}

func (pl *requestPlan) edit(n *namePlan) namespace.VersionEdit {
	e := namespace.VersionEdit{At: n.at, Inode: n.named}
	if e.Apart = n.copyApart; n.file != nil && e.Apart == nil {
		e.Btime = n.file.Btime
	}
	if !n.inEntry {
		return e
	}
	e.Dir, e.Below, e.Saved, e.Copy, e.Attrs, e.Marker = n.dir.id, n.dir.missing, n.saved, n.copied, n.attrs, n.marker
	e.MarkedAt = n.imported.markedAt()
	for _, k := range n.superseded {
		if pl.dropsInEntry(n, k) {
			e.Dropped = append(e.Dropped, k.Name)
		}
	}
	// The plan for any later numbered version would differ only in its times.
	e.OrLater = n.arrival == stored && n.imported == nil && n.versioning.Enabled() && !n.versioning.MountRetention && !n.copied && n.superseded == nil &&
		n.saved == versions.FormatName(e.Btime, versions.KindNumbered) && n.birth.After == e.Btime
	return e
}

// dropsInEntry reports whether the deciding entry removes a superseded version. One without an inode is
// from an earlier step.
func (pl *requestPlan) dropsInEntry(n *namePlan, k *versions.Noncurrent) bool {
	return n.inEntry && (k.Inode == 0 || k.Inode.Partition() == pl.partition)
}

// complete removes the superseded versions that the entry could not. If that fails, they remain as
// versions that a client can delete.
func (a *attempt) complete(ctx context.Context, mut txn.Mutation, pl *requestPlan, r *namespace.Result) {
	applied := pl.steps
	if a.isSeries() {
		ctx, applied = txn.ForHolder(ctx), applied[:r.Length]
	}
	for i := range applied {
		for j := range applied[i].names {
			n := &applied[i].names[j]
			a.marker = versions.ID(n.marker)
			for _, k := range n.superseded {
				if !pl.dropsInEntry(n, k) {
					err := a.Versions.Drop(ctx, mut, n.location.Bucket, n.location.Key, k.Name)
					a.Background.LogFailure("removing a superseded version", types.IgnoreNotFound(err))
				}
			}
		}
		if a.bulk {
			a.markers = append(a.markers, a.marker)
		}
	}
}
