package pipeline

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Step is an operation, its place and its body. Unless Key or Location is set, the operation names its
// directory by ID, and the pipeline finds the fragment.
type Step struct {
	// The operation is in Step, with its conditions, or else in one of the fields before Rename.
	namespace.Step
	Link      *Link
	Revise    *Revise
	Change    *Change
	Purge     *Purge
	MakeDir   *MakeDir
	MarkDir   *MarkDir
	RemoveDir *RemoveDir
	// Rename goes with a Move that is not queued.
	Rename *Rename

	// Key is the place of a Put, an Unlink, a Link or a Purge. Missing directories are created for a new name.
	// For a Change it is a condition, as is Location.
	Key *txn.ObjectKey
	// Location is that place if the caller has resolved it. For a Move it is the destination.
	Location *paths.Location
	// Like, in a run, is any inode that exists, and has the partition, the bucket, the scheme and the cipher of the step.
	Like object.InodeID
	// Type, in a run, is that of the inode that gets or loses a name.
	Type object.FileType

	Body *Body
	// Marks makes an Unlink store a delete marker as S3 does, also under suspension or for a missing key.
	Marks bool
	// Import, if set, says which version a Put or an Unlink by key adds.
	Import *Import

	// reservedApart means that a Put's reserved ID is from its directory, which has been split since.
	reservedApart bool
	// apart says what participants do for a step of a run.
	apart apart
}

// Link gives a file another name.
type Link struct {
	// The file is Inode, or the one that Source names.
	Inode  object.InodeID
	Source *txn.ObjectKey
	At     object.Spot
	Mount  bool
}

// Revise saves a copy of the file at Location, which then is a new version that may be changed in place.
type Revise struct {
	// It does nothing if the name leads to another inode. If Version is set and the content has another,
	// it returns txn.ErrAgain.
	Inode       object.InodeID
	Version     uint64
	UnlessEmpty bool
	// Required returns txn.ErrAgain for another inode too.
	Required bool
	// Imminent says that the caller proposes its change next, and that other writers should yield to it.
	Imminent bool
	// Succeeds saves a file only if it is locked, and leaves the lock to the copy. See succession.go.
	Succeeds bool
	// At takes the place of Location in a run.
	At object.Spot
	// Accepted says that a mount has queued it, under its grant.
	Accepted bool
}

// Rename has what a Move needs that one entry may be unable to apply.
type Rename struct {
	// Moving is the entry at the source, and Other that at the destination of an exchange.
	Moving, Other *namespace.Entry
	// Whiteout, if set, is the inode to create at the source. The pipeline completes it.
	Whiteout *object.Inode
	Source   *paths.Location // if the caller has resolved it
	Via      txn.Resolution
	// Commit applies the rename with the events of its destination, which are in mut, and those of its
	// source. replaces, unless nil, is what the destination must name. It must keep Move.Unused too.
	Commit func(ctx context.Context, mut txn.Mutation, source []namespace.Notice, replaces *object.InodeID) (*namespace.Result, error)
}

// spot returns the name that the step creates or removes. For a Move it is the destination.
func (s *Step) spot() object.Spot {
	switch {
	case s.Put != nil:
		return object.Spot{Dir: s.Put.Dir, Name: s.Put.Name}
	case s.Unlink != nil:
		return object.Spot{Dir: s.Unlink.Dir, Name: s.Unlink.Name}
	case s.Move != nil:
		return object.Spot{Dir: s.Move.NewDir, Name: s.Move.NewName}
	case s.Rmdir != nil:
		return object.Spot{Dir: s.Rmdir.Dir, Name: s.Rmdir.Name}
	case s.Link != nil:
		return s.Link.At
	case s.Revise != nil && s.Location == nil:
		return s.Revise.At
	case s.Revise != nil, s.Vacant != nil:
		return object.Spot{Dir: s.Location.Dir, Name: s.Location.Name}
	}
	return object.Spot{}
}

// at returns a copy of the step with another spot. An attempt may change the copy's operation.
func (s Step) at(spot object.Spot) Step {
	switch {
	case s.Put != nil:
		s.Put = new(*s.Put)
		s.Put.Dir, s.Put.Name = spot.Dir, spot.Name
	case s.Unlink != nil:
		s.Unlink = new(*s.Unlink)
		s.Unlink.Dir, s.Unlink.Name = spot.Dir, spot.Name
	case s.Move != nil:
		s.Move = new(*s.Move)
		s.Move.NewDir, s.Move.NewName = spot.Dir, spot.Name
	case s.Rmdir != nil:
		s.Rmdir = new(*s.Rmdir)
		s.Rmdir.Dir, s.Rmdir.Name = spot.Dir, spot.Name
	case s.Link != nil:
		s.Link = new(*s.Link)
		s.Link.At = spot
	case s.Revise != nil:
		s.Revise = new(*s.Revise)
		s.Revise.At = spot
	}
	return s
}

// splice returns the operation that writes into an existing file, or nil.
func (s *Step) splice() *namespace.Splice {
	if s.Change != nil {
		return s.Change.Splice
	}
	return s.Write
}

// via returns the resolution of the step's keys. It is zero for a step by ID.
func (s *Step) via() txn.Resolution {
	switch {
	case s.Rename != nil:
		return s.Rename.Via
	case s.Location != nil:
		return s.Location.Via
	}
	return txn.Resolution{}
}

// transitions returns what the step does to its names, that of its spot first. event is as in txn.Mutation.
func (s *Step) transitions(event string) []transition {
	t := transition{at: s.spot(), location: s.Location, imported: s.Import}
	switch {
	case s.Put != nil && s.Put.Mount:
		t.arrival, t.incoming = created, &s.Put.Node
	case s.Put != nil:
		t.departure, t.arrival, t.incoming, t.event = unlinked, stored, &s.Put.Node, event
	case s.Unlink != nil, s.Vacant != nil:
		t.departure, t.marks = unlinked, s.Marks
	case s.Rmdir != nil:
		t.departure, t.wasDir = unlinked, true
	case s.Link != nil:
		t.arrival, t.incoming = linked, &object.Inode{ID: s.Link.Inode, Type: object.TypeRegular}
	case s.Revise != nil:
		t.departure, t.arrival, t.incoming = rewritten, revised, &object.Inode{ID: s.Revise.Inode, Type: object.TypeRegular}
		t.succeeds = s.Revise.Succeeds
	case s.Move != nil:
		return s.transitionsOfMove(t)
	default:
		return nil
	}
	return []transition{t}
}

func (s *Step) transitionsOfMove(to transition) []transition {
	from, rn := transition{at: object.Spot{Dir: s.Move.Dir, Name: s.Move.Name}, departure: renamed}, s.Rename
	if to.arrival = moved; rn == nil { // it is queued
		to.incoming = &object.Inode{ID: s.Named.Inode, Type: object.TypeRegular}
		if s.replaced() != 0 {
			to.departure = unlinked
		}
		return []transition{to, from}
	}
	to.departure, to.incoming = unlinked, &object.Inode{ID: rn.Moving.Inode, Type: rn.Moving.Type}
	from.location, from.wasDir = rn.Source, to.incoming.IsDir()
	switch {
	case rn.Other != nil:
		from.departure, from.arrival, from.incoming = exchanged, moved, &object.Inode{ID: rn.Other.Inode, Type: rn.Other.Type}
		to.departure, to.wasDir = exchanged, from.incoming.IsDir()
	case rn.Whiteout != nil:
		from.arrival, from.incoming = created, rn.Whiteout
	}
	to.wasDir = to.wasDir || from.wasDir && rn.Other == nil
	return []transition{to, from}
}

// replaced returns the file that a queued rename takes a name from, or 0.
func (s *Step) replaced() object.InodeID {
	if s.Move == nil || s.Move.Over == nil {
		return 0
	}
	return *s.Move.Over
}

// written returns the file whose content a queued step changes, or 0.
func (s *Step) written() object.InodeID {
	switch {
	case s.Change == nil && s.splice() != nil:
		return s.splice().Inode
	case s.SetAttr != nil && s.SetAttr.Size != nil:
		return s.SetAttr.Inode
	}
	return 0
}

// filledFiles returns the files whose content queued steps change, unless an earlier one names them.
func filledFiles(steps []Step) (files []object.InodeID) {
	var revised []object.InodeID
	for i := range steps {
		if s := &steps[i]; s.Revise != nil {
			revised = append(revised, s.Revise.Inode)
		} else if id := s.written(); id != 0 && !slices.Contains(revised, id) && !slices.Contains(files, id) {
			files = append(files, id)
		}
	}
	return files
}
