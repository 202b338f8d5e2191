package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file creates and removes the directories that no mount has queued. Their inodes may be in other
// partitions than their names.

// MakeDir creates the directory Node at Step.Location, in Partition. Without a location it is a mount's
// mkdir of At, which inherits from its parent. A replayed result has only Made.
type MakeDir struct {
	Node      object.Inode
	Partition object.PartitionID
	At        object.Spot
	Umasked   uint32
}

// MarkDir makes the directory at Step.Key explicit, and creates it if it is missing.
type MarkDir struct {
	Cond namespace.Cond
	// Describe adds the attributes to set.
	Describe func(*namespace.SetAttr) error
}

// RemoveDir removes an empty directory: Inode at Step.Location, that at Step.Key, or else At, as a mount's
// rmdir does. At must lead to Inode if that is set. By key, one that has entries becomes implicit.
type RemoveDir struct {
	Inode object.InodeID
	At    object.Spot
	Cond  namespace.Cond
}

// planDir returns mut with the effects of a directory's arrival, or of its removal if dir is nil.
func (p *Pipeline) planDir(ctx context.Context, mut txn.Mutation, l *paths.Location, dir *object.Inode) txn.Mutation {
	t := transition{location: l, settings: p.settingsAt(ctx, l), event: mut.Event, incoming: dir, arrival: created}
	if dir == nil {
		t.departure, t.wasDir, t.arrival = unlinked, true, vacated
	}
	mut.Notices = rules{}.plan(&t).events
	return mut
}

func (p *Pipeline) makeDir(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	d, l := *s.MakeDir, s.Location
	if l != nil {
		d.At = object.Spot{Dir: l.Parent, Name: l.Name}
	} else {
		if err := p.Dentries.InheritMode(ctx, &d.Node, d.At.Dir, d.Umasked); err != nil {
			return nil, err
		}
		l, d.Partition = p.Notices.LocateChange(ctx, mut, d.At.Dir, d.At.Name), p.placeDir(ctx, mut, d.At)
	}
	mut = p.planDir(ctx, mut, l, &d.Node)
	made, err := p.Dentries.MakeDir(ctx, mut, d.At.Dir, d.At.Name, d.Node, d.Partition, txn.Resolution{}, s.Location == nil)
	if err != nil {
		return nil, err
	}
	return &namespace.Result{Inode: made, Made: made.ID}, nil
}

func (p *Pipeline) markDir(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	l, err := p.Paths.LocateForChange(ctx, s.Key.Bucket, s.Key.Key)
	if err != nil {
		return nil, err
	}
	if l.Missing = append(slices.Clone(l.Missing), l.Name); len(l.Missing) == 1 {
		if _, err := p.Paths.Enter(ctx, &l); err != nil {
			return nil, err
		}
	}
	if !l.Found() {
		if err := s.MarkDir.Cond.Check(nil); err != nil {
			return nil, p.Paths.ConfirmRefusal(ctx, &l, err)
		}
	}
	return p.Dentries.WithParents(ctx, mut, &l, p.Coord.RandomPartition(), func() (*namespace.Result, error) {
		set := &namespace.SetAttr{Inode: l.Parent, Explicit: true, Cond: s.MarkDir.Cond}
		if err := s.MarkDir.Describe(set); err != nil {
			return nil, err
		}
		mut := p.planDir(ctx, mut, &l, &object.Inode{Type: object.TypeDirectory})
		return p.Coord.Commit(ctx, mut.Via(l.Via), l.Parent.Partition(), &namespace.Command{SetAttr: set})
	})
}

func (p *Pipeline) removeDir(ctx context.Context, mut txn.Mutation, s *Step) (*namespace.Result, error) {
	switch d, l := s.RemoveDir, s.Location; {
	case l != nil:
		p.Paths.Route(l)
		return p.Dentries.RemoveDir(ctx, p.planDir(ctx, mut, l, nil), namespace.DropDentry{Dir: l.Dir, Name: l.Name, Inode: d.Inode}, txn.Resolution{})
	case s.Key != nil:
		return p.Paths.ChangeAt(ctx, s.Key.Bucket, s.Key.Key, func(l *paths.Location) (*namespace.Result, error) {
			return p.removeDirByKey(ctx, mut, l, d.Cond)
		})
	default:
		return p.removeDirByID(ctx, mut, d.At, d.Inode)
	}
}

func (p *Pipeline) removeDirByKey(ctx context.Context, mut txn.Mutation, l *paths.Location, cond namespace.Cond) (*namespace.Result, error) {
	if !l.Found() {
		return nil, types.ErrNoObject()
	}
	in := *l
	in.Missing = []string{l.Name}
	if exists, err := p.Paths.Enter(ctx, &in); !exists {
		return nil, cmp.Or(err, types.ErrNoObject())
	}
	if !cond.Empty() {
		return nil, object.Errorf(object.KindNotSupported, "a directory cannot be deleted conditionally")
	}
	mut, dir := p.planDir(ctx, mut, l, nil), in.Parent
	r, err := p.Dentries.RemoveDir(ctx, mut, namespace.DropDentry{Dir: l.Dir, Name: l.Name, Inode: dir, Cascade: l.Ancestors, ByName: true}, l.Via)
	if !object.IsKind(err, object.KindNotEmpty) {
		return r, err
	}
	return p.Coord.Commit(ctx, mut.Via(in.Via), dir.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: dir, Unmark: true}})
}

func (p *Pipeline) removeDirByID(ctx context.Context, mut txn.Mutation, at object.Spot, want object.InodeID) (*namespace.Result, error) {
	name, file, sub, err := p.Paths.MountEntry(ctx, at.Dir, at.Name)
	switch {
	case err != nil:
		return nil, err
	case sub == nil && file != nil:
		return nil, object.Errorf(object.KindNotDirectory, "it is not a directory")
	case sub == nil:
		return nil, object.Errorf(object.KindNotFound, "no such directory")
	case want != 0 && sub.Inode != want:
		return nil, object.Errorf(object.KindConflict, "another client has replaced %q", name)
	}
	mut = p.planDir(ctx, mut, p.Notices.LocateChange(ctx, mut, at.Dir, name), nil)
	dir := p.Coord.FragmentOf(at.Dir, name)
	// A bucket that has taken the name may be another user's.
	op := namespace.DropDentry{Dir: dir, Name: name, Inode: sub.Inode, Mount: true, ByName: at.Dir != object.RootInode}
	if b := p.rmdirBatch(ctx, mut, op); b != nil {
		return p.Coord.Commit(ctx, mut, dir.Partition(), &namespace.Command{Batch: b})
	}
	return p.Dentries.RemoveDir(ctx, mut, op, txn.Resolution{})
}

// rmdirBatch returns the one entry that removes a directory beside its name, or nil if that takes a
// transaction. The entry recalls the directory, so it is not for a step of a log.
func (p *Pipeline) rmdirBatch(ctx context.Context, mut txn.Mutation, op namespace.DropDentry) *namespace.Batch {
	if op.Inode.Partition() != op.Dir.Partition() || p.Coord.KnownSplit(op.Inode) != nil || mut.Call != nil {
		return nil
	}
	b := &namespace.Batch{Steps: []namespace.Step{{Rmdir: &op}}}
	switch {
	case !mut.Token.Session.IsZero() && !p.Coord.Holder(ctx).IsZero():
	case op.Dir != object.RootInode:
		b.Single = true
	default:
		return nil
	}
	return b
}

// Rmdir is Do for a mount's rmdir, or for the root of a bucket.
func (p *Pipeline) Rmdir(ctx context.Context, mut txn.Mutation, dir object.InodeID, name string) error {
	_, err := p.Do(ctx, mut, Step{RemoveDir: &RemoveDir{At: object.Spot{Dir: dir, Name: name}}})
	return err
}
