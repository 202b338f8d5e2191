package pipeline

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file divides the steps of a run between its deciding entry and participants. Those are prepared before
// the first step is applied, and finished after the last. So a run ends before two steps could meet in a name
// or an inode that a participant has.

// apart says which parts of a step are participants'.
type apart struct {
	name   bool // the name that it adds or removes; of a rename, the new one
	source bool // the old name of a rename
	inode  bool // the inode that gets or loses that name, unless the step creates it
	over   bool // the file that a rename replaces
	moves  bool // the step is a rename, and one of the others is set
}

// renames reports whether a participant, and not a Move, changes the file that the step renames.
func (a apart) renames() bool { return a.moves && a.inode }

// subject returns the inode that a step of a run changes, or that gets or loses a name.
func (s *Step) subject() object.InodeID {
	switch {
	case s.Put != nil:
		return s.Put.Delegated.ID
	case s.Named != nil:
		return s.Named.Inode
	case s.Link != nil:
		return s.Link.Inode
	case s.Revise != nil:
		return s.Revise.Inode
	case s.SetAttr != nil:
		return s.SetAttr.Inode
	case s.SetXattr != nil:
		return s.SetXattr.Inode
	}
	return s.written()
}

// routeRun returns the first steps, as many as one transaction can have. They name fragments.
func (p *Pipeline) routeRun(steps []Step) ([]Step, error) {
	home, routed := steps[0].Like.Partition(), make([]Step, 0, len(steps))
	used := runUses{names: map[object.Spot]use{}, inodes: map[object.InodeID]use{}}
	for _, s := range steps {
		s, ok := p.routeInRun(s, home)
		if !ok && len(routed) == 0 {
			return nil, ErrAlone
		}
		if !ok || !used.add(&s) && len(routed) > 0 {
			break
		}
		if !p.reliesOnLabels(&s) {
			s.Call = new(*s.Call)
			s.Call.Alike = nil
		}
		routed = append(routed, s)
	}
	return routed, nil
}

// reliesOnLabels reports whether a step of a run was planned for the bucket that its inodes seemed to be in.
func (p *Pipeline) reliesOnLabels(s *Step) bool {
	return s.Link != nil || s.Move != nil || s.Unlink != nil && s.apart.inode || s.written() != 0 && p.hasMountRetention()
}

// routeInRun returns a copy of a step with its fragments and its participants. It reports whether a run in a
// partition can have it.
func (p *Pipeline) routeInRun(s Step, home object.PartitionID) (_ Step, ok bool) {
	dir, subject := s.spot().Dir, s.subject()
	isApart := func(dir object.InodeID) bool { return dir.Partition() != home || p.Coord.KnownSplit(dir) != nil }
	if dir == 0 { // it changes no name
		return s, subject == 0 || !isApart(subject)
	}
	var source object.InodeID
	if s.Move != nil {
		source = s.Move.Dir
	}
	s = p.route(s)
	a := apart{name: isApart(dir) || s.Host != 0} // after routing, since the node may learn of a split meanwhile
	switch {
	case s.Put != nil:
		if rc := s.upload(); rc != nil {
			s.Put.Body = rc.Body
		}
		if a.name {
			s.Host, s.apart = cmp.Or(s.Host, dir), a
		}
		return s, true
	case s.Revise != nil:
		return s, subject.Partition() == home
	case s.Rmdir != nil && p.Coord.KnownSplit(subject) != nil:
		return s, false
	case s.Move != nil:
		over := s.replaced()
		a.source, a.over = a.name || isApart(source), over != 0 && (a.name || over.Partition() != home)
	}
	a.inode = a.name || a.source || subject.Partition() != home
	a.moves = s.Move != nil && a != apart{}
	s.apart = a
	return s, true
}

// use is how the steps of a run so far have used a name or an inode.
type use uint8

const (
	byDecider use = 1 << iota
	byRaise       // several participants may add links to one file
	byIntent      // by any other participant
	// These are for the directories of names.
	namesByDecider
	namesByIntent
)

type runUses struct {
	names  map[object.Spot]use
	inodes map[object.InodeID]use
}

// add records a step, and reports whether it may follow the earlier ones.
func (u runUses) add(s *Step) (fits bool) {
	fits = true
	inode := func(id object.InodeID, how, allowed use) {
		fits = fits && u.inodes[id]&^allowed == 0
		u.inodes[id] |= how
	}
	name := func(at object.Spot, isApart bool) {
		if isApart {
			fits = fits && u.names[at] == 0
			inode(at.Dir, namesByIntent, byDecider|namesByDecider|namesByIntent)
			u.names[at] = byIntent
		} else {
			fits = fits && u.names[at] != byIntent
			inode(at.Dir, namesByDecider, byDecider|namesByDecider|namesByIntent)
			u.names[at] = byDecider
		}
	}
	file := func(id object.InodeID, isApart bool) {
		switch {
		case id == 0:
		case !isApart:
			inode(id, byDecider, byDecider|namesByDecider)
		case s.Link != nil:
			inode(id, byRaise, byRaise)
		default:
			inode(id, byIntent, 0)
		}
	}
	if at := s.spot(); at.Dir != 0 {
		name(at, s.apart.name)
	}
	if s.Move != nil {
		name(object.Spot{Dir: s.Move.Dir, Name: s.Move.Name}, s.apart.source)
	}
	file(s.subject(), s.apart.inode)
	file(s.replaced(), s.apart.over)
	return fits
}

// participantsOfRun gives each step of a batch the operation that its own entry applies, and returns the rest.
func (pl *requestPlan) participantsOfRun(b *namespace.Batch) (ops []txn.Operation) {
	for i := range b.Steps {
		s, step := &pl.steps[i], &b.Steps[i]
		for _, h := range s.divide(step) {
			h.Step, h.Call = i+1, s.callOn(h.inode)
			ops = append(ops, txn.Operation{Partition: h.inode.Partition(), Do: h.Half})
		}
	}
	return ops
}

// placedHalf is a participant operation, and the inode or fragment that it changes.
type placedHalf struct {
	inode object.InodeID
	namespace.Half
}

// callOn returns the step's Call with only the conditions on one inode.
func (s *stepPlan) callOn(id object.InodeID) *namespace.Call {
	return s.callWhere(func(of object.InodeID) bool { return of == id })
}

func (s *stepPlan) callWhere(keeps func(object.InodeID) bool) *namespace.Call {
	call := *s.Call
	call.Untouched = slices.DeleteFunc(slices.Clone(call.Untouched), func(u namespace.Untouched) bool { return !keeps(u.Inode) })
	return &call
}

// divide leaves in step what the deciding entry does of a planned step, and returns the participant operations.
func (s *stepPlan) divide(step *namespace.Step) (halves []placedHalf) {
	a, at, id := s.apart, s.spot(), s.subject()
	switch {
	case s.Revise != nil && step.SetAttr == nil:
		*step = namespace.Step{Call: step.Call, Notices: step.Notices, Pass: &namespace.Pass{}}
		return nil
	case a == apart{} && s.Link != nil:
		step.LinkHere = &namespace.LinkHere{Inode: id, Dir: at.Dir, Name: at.Name, Mount: true, Named: true}
		return nil
	case a == apart{}:
		return nil
	}
	name := func(i int, h namespace.QueuedName) {
		h.Inode, h.Type, h.Notices = id, s.Type, s.eventsAt(i)
		halves = append(halves, placedHalf{h.Dir, namespace.Half{Queued: &h}})
	}
	if a.inode {
		halves = append(halves, placedHalf{id, s.changeOfSubject()})
	}
	if a.over {
		halves = append(halves, placedHalf{s.replaced(), namespace.Half{Hold: &namespace.Hold{Inode: s.replaced()}}})
	}
	if a.source {
		name(1, namespace.QueuedName{Dir: s.Move.Dir, Name: s.Move.Name, Change: namespace.NameRenamed})
	}
	added := namespace.QueuedName{Dir: at.Dir, Name: at.Name, Change: namespace.NameAdded, Over: s.replaced()}
	if s.Put != nil {
		added.Unused = s.Put.Unused
	} else if s.Move != nil {
		added.Unused = s.Move.Unused
	}
	own := namespace.Step{Call: s.callWhere(func(of object.InodeID) bool { return !(a.inode && of == id || a.over && of == s.replaced()) })}
	events := s.eventsAt(0)
	switch {
	case s.Put != nil:
		name(0, added)
		own.Put, own.Host, events = new(*s.Put), s.Host, nil
		own.Put.Dir = s.Host
	case a.name && (s.Link != nil || s.Move != nil):
		name(0, added)
		own.Pass, events = &namespace.Pass{}, nil
	case a.name:
		name(0, namespace.QueuedName{Dir: at.Dir, Name: at.Name, Change: namespace.NameRemoved})
		own.Pass, events = &namespace.Pass{}, nil
	case s.Link != nil || a.source:
		own.Arrive = &namespace.PutDentry{Dir: at.Dir, Name: at.Name, Inode: id, Type: s.Type, Replace: s.replaced(), Mount: true,
			From: s.Call.Alike.Bucket, Counted: s.Call.Alike.Bucket, Unused: added.Unused}
	default: // its names are all the decider's
		own.Named, own.Unlink, own.Rmdir, own.Move, own.Versions = s.Named, s.Unlink, s.Rmdir, s.Move, step.Versions
		if events = append(events, s.eventsAt(1)...); !a.inode {
			own.Reborn, own.Notices, events = step.Reborn, step.Notices, nil
		}
	}
	if events != nil {
		own.Notices = &events
	}
	*step = own
	return halves
}

// changeOfSubject returns the participant operation of the inode that gets or loses a name.
func (s *stepPlan) changeOfSubject() namespace.Half {
	switch id, at := s.subject(), s.spot(); {
	case s.Link != nil:
		return namespace.Half{Raise: &namespace.Raise{Inode: id, Named: true, Hint: &at}}
	case s.Move != nil:
		return namespace.Half{Renamed: &namespace.Renamed{Inode: id, Hint: at}}
	case s.Rmdir != nil:
		return namespace.Half{Dead: &namespace.Dead{Dir: id}}
	default:
		return namespace.Half{Hold: &namespace.Hold{Inode: id}}
	}
}

// eventsAt returns the events of the step's i-th name.
func (s *stepPlan) eventsAt(i int) []namespace.Notice {
	if i >= len(s.names) {
		return nil
	}
	return slices.Clip(s.names[i].events)
}
