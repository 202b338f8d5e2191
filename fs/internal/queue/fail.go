package queue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Failed describes a step that will never be committed.
type Failed struct {
	*Step
	Cause error
	// Withheld means that it was not sent, because an earlier step had failed.
	Withheld bool
}

// Returned returns the file that has the name which the step was to give to another, because it was to replace
// that or its own removal is lost too. It returns 0 if there is none.
func (f Failed) Returned() object.InodeID { return cmp.Or(object.InodeID(f.Over), f.displaces) }

// discarded says that the steps up to a number must not be sent any more, and why.
type discarded struct {
	upTo  uint64
	cause error
}

var errForgotten = object.Errorf(object.KindIncomplete, "the cluster was away for too long to say whether it has stored an append or a copy")

// Discard makes the queued steps fail with cause, unless they are committed. It returns the files whose
// content they change.
func (q *Queue) Discard(cause error) (files []object.InodeID) {
	q.discarded = discarded{q.Barrier(), cause}
	for _, s := range q.steps {
		if s.Version != 0 || s.Op == api.StepCreate {
			files = append(files, object.InodeID(s.Inode))
		}
	}
	return files
}

// AwaitDiscarded is Await for the steps of the last Discard.
func (q *Queue) AwaitDiscarded(ctx context.Context) error { return q.Await(ctx, q.discarded.upTo) }

// failUnsendable fails the steps that must not be sent, and reports whether there were any.
func (q *Queue) failUnsendable() bool {
	if q.Monitor.Context.Err() != nil {
		q.discarded = discarded{q.last, object.Errorf(object.KindUnavailable, "the mount ended before the cluster responded")}
	}
	switch first := q.steps[0]; {
	case q.isSettling():
		return false
	case first.number <= q.discarded.upTo:
		q.fail(func(s *Step) bool { return s.number <= q.discarded.upTo }, q.discarded.cause)
	case first.token != nil && time.Since(first.sentAt) > q.TokenLife && slices.ContainsFunc(q.steps, isUnrepeatable):
		// Any other step is refused or changes nothing if it is applied again.
		q.fail(func(s *Step) bool { return s.token != nil }, errForgotten)
	default:
		return false
	}
	return true
}

// isSettling reports whether the first step is discarded, but the cluster may have committed it, and can still
// say so. Its session's fence then lasts too, so a repetition takes effect under that session's locks or never.
func (q *Queue) isSettling() bool {
	first := q.steps[0]
	return first.number <= q.discarded.upTo && q.Monitor.Context.Err() == nil && !first.inherited &&
		first.token != nil && first.token.Unheard() && time.Since(first.sentAt) <= q.TokenLife
}

// isUnrepeatable reports whether a step was sent, and would store other bytes a second time: later steps
// may have changed the source of a copy.
func isUnrepeatable(s *Step) bool { return (s.Append || s.Op == api.StepCopy) && s.token != nil }

// fail reports the refused steps as lost. It withholds every later one that builds on content which is lost, or
// by which their users destroy data, which may be the only other copy.
func (q *Queue) fail(refused func(*Step) bool, cause error) {
	simhook.Reach(simhook.QueuedCallRefused)
	var reports []Failed
	lost, incomplete := map[*Step]bool{}, map[api.ID]bool{}
	losesCall := slices.ContainsFunc(q.steps, func(s *Step) bool { return refused(s) && s.Op != api.StepReserve })
	var bound []op.User
	for _, s := range q.steps {
		isRefused, isBound := refused(s), slices.ContainsFunc(bound, s.User.MayBe)
		if !isRefused && !losesCall {
			continue
		}
		if !isRefused && !(s.Destroys && isBound) && !incomplete[s.Inode] && !incomplete[s.Source] {
			continue
		}
		if lost[s] = true; s.Version != 0 || s.Op == api.StepCreate {
			incomplete[s.Inode] = true
		}
		if s.Op != api.StepReserve && !slices.Contains(bound, s.User) {
			bound = append(bound, s.User)
		}
		reports = append(reports, Failed{Step: s, Cause: cause, Withheld: !isRefused})
	}
	q.noteDisplaced(lost)
	q.sent = q.last // nothing may be merged into a step that is lost
	q.failing = true
	q.Owner.Failed(reports)
	settled := map[object.InodeID]uint64{}
	q.steps = slices.DeleteFunc(q.steps, func(s *Step) bool {
		if lost[s] {
			q.forget(s, settled)
		}
		return lost[s]
	})
	q.saveLog()
	q.Owner.Committed(Commit{Settled: settled}) // earlier steps may have left provisional versions
	q.failing = false
}

// noteDisplaced finds the steps that make a name which a lost one was to free. A directory that is made again
// is another inode, so the names in it stand for those in the old one.
func (q *Queue) noteDisplaced(lost map[*Step]bool) {
	kept, oldDirs := map[object.Spot]*Step{}, map[object.InodeID]object.InodeID{}
	for _, s := range q.steps {
		at := s.spot()
		at.Dir = cmp.Or(oldDirs[at.Dir], at.Dir)
		switch removal := kept[at]; {
		case removal == nil || s.Op == api.StepUnlink || s.Op == api.StepRmdir || removal.Inode == s.Inode:
		case removal.Op == api.StepRmdir:
			oldDirs[object.InodeID(s.Inode)] = object.InodeID(removal.Inode)
		case s.Node == nil || s.Node.Type != api.Type(object.TypeDirectory):
			s.displaces = cmp.Or(s.displaces, object.InodeID(removal.Inode))
		}
		from := object.Spot{Dir: object.InodeID(s.Dir), Name: string(s.Name)}
		if lost[s] && kept[from] == nil && (s.Op == api.StepUnlink || s.Op == api.StepRmdir || s.Op == api.StepRename) {
			kept[from] = s
		}
	}
}

// IsFailing reports whether a refusal is being reported, so that no step may be queued.
func (q *Queue) IsFailing() bool { return q.failing }

// MayDestroy reports whether a step that destroys data may be queued.
func (q *Queue) MayDestroy(d Destroyer) bool { return !q.failing && q.Losses.Allows(d) }
