package pipeline

import (
	"cmp"
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file addresses an attempt's steps to the directories or fragments that have their names.

func (a *attempt) locateAndCommit(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
	switch s := a.Steps[0]; {
	case a.Logged:
		return a.commitRun(ctx, mut)
	case s.Change != nil:
		return a.commitInPlace(ctx, mut, &s)
	case s.Purge != nil:
		return a.commitPurge(ctx, mut, &s)
	case s.MakeDir != nil:
		return a.makeDir(ctx, mut, &s)
	case s.MarkDir != nil:
		return a.markDir(ctx, mut, &s)
	case s.RemoveDir != nil:
		return a.removeDir(ctx, mut, &s)
	case s.Import != nil && s.Import.Noncurrent:
		return a.commitNoncurrent(ctx, mut, s)
	case s.Key != nil:
		return a.commitByKey(ctx, mut, s)
	case s.Location != nil:
		a.Paths.Route(s.Location)
		return a.commitWithBody(ctx, mut, s.atLocation(s.Location))
	default:
		return a.commitByID(ctx, mut, s)
	}
}

// route returns a copy of a step by ID that names fragments.
func (p *Pipeline) route(s Step) Step {
	at := s.spot()
	s = s.at(object.Spot{Dir: p.Coord.FragmentOf(at.Dir, at.Name), Name: at.Name})
	if n := s.Named; n != nil {
		s.Named = &namespace.Named{Dir: p.Coord.FragmentOf(n.Dir, strings.TrimSuffix(n.Name, "/")), Name: n.Name, Inode: n.Inode}
		if s.Move != nil {
			s.Move.Dir = s.Named.Dir
		} else { // the node may have learned of a split in between
			s.Named.Dir = s.spot().Dir
		}
	}
	return s
}

func (a *attempt) commitByID(ctx context.Context, mut txn.Mutation, s Step) (_ *namespace.Result, err error) {
	at := s.spot()
	if s.Unlink != nil {
		ctx = a.Coord.InSplit(ctx, at.Dir)
		if at.Name, err = a.Paths.RealName(ctx, at.Dir, at.Name); err != nil {
			return nil, err
		}
		s = s.at(at)
	} else if at.Dir == object.RootInode {
		return nil, object.Errorf(object.KindPermission, "only buckets (directories) can be created at the top level")
	}
	if s = a.route(s); s.Put != nil && s.Put.Delegated != nil && s.Put.Dir != at.Dir {
		d := s.Put.Delegated // the caller sees that it has got neither
		d.Reserve = false
		if d.ID != 0 {
			s.Put.Dir, s.reservedApart = at.Dir, true
		}
	}
	return a.commitWithBody(ctx, mut, s)
}

func (a *attempt) commitByKey(ctx context.Context, mut txn.Mutation, s Step) (*namespace.Result, error) {
	if s.Link != nil {
		source, err := a.Paths.Find(ctx, s.Link.Source.Bucket, s.Link.Source.Key, paths.WantName)
		if err != nil {
			return nil, err
		}
		s.Link = &Link{Inode: source.Inode}
	} else if s.Body == nil || s.Body.Share == nil { // its first entry can confirm a cached location
		return a.Paths.ChangeAt(ctx, s.Key.Bucket, s.Key.Key, func(l *paths.Location) (*namespace.Result, error) {
			return a.commitAt(ctx, mut, s, l)
		})
	}
	l, err := a.Paths.LocateForChange(ctx, s.Key.Bucket, s.Key.Key)
	if err != nil {
		return nil, err
	}
	return a.commitAt(ctx, mut, s, &l)
}

// commitAt commits a step by key, and creates the directories that it lacks.
func (a *attempt) commitAt(ctx context.Context, mut txn.Mutation, s Step, l *paths.Location) (*namespace.Result, error) {
	near, rc := a.Coord.RandomPartition(), s.upload()
	if rc != nil {
		near = rc.Owner
	} else if s.Body != nil {
		near = cmp.Or(s.Body.Near, near)
	}
	switch {
	case rc != nil && l.Unconfirmed && l.Dir.Partition() != rc.Owner && (rc.Body.Staged || len(rc.Body.Extents) > 0):
		return nil, txn.ErrAgain // handing the chunks over takes entries
	case l.Found():
	case s.Unlink != nil:
		return a.markVacant(ctx, mut, s, l)
	case s.Put != nil:
		if err := s.Put.Cond.Check(nil); err != nil {
			return nil, a.Paths.ConfirmRefusal(ctx, l, err)
		}
	}
	mut.AllowsPairs = mut.AllowsPairs || s.Import != nil
	return a.Dentries.WithParents(ctx, mut, l, near, func() (*namespace.Result, error) {
		r, err := a.commitWithBody(ctx, mut, s.atLocation(l))
		if s.Marks && r == nil && object.IsKind(err, object.KindNotFound) {
			return a.markVacant(ctx, mut, s, l)
		}
		return r, err
	})
}

func (s Step) atLocation(l *paths.Location) Step {
	s = s.at(object.Spot{Dir: l.Dir, Name: l.Name})
	if s.Location = l; s.Unlink != nil {
		s.Unlink.Cascade = l.Ancestors
	}
	return s
}

// commitWithBody brings a step's content to the partition of its name, and commits it.
func (a *attempt) commitWithBody(ctx context.Context, mut txn.Mutation, s Step) (r *namespace.Result, err error) {
	switch rc := s.upload(); {
	case rc != nil:
		err = a.Content.Adopt(ctx, rc, s.Put.Dir.Partition())
		s.Put.Body = rc.Body
	case s.Body != nil && s.Body.Share != nil:
		if s.Put.Body, err = s.Body.Share(ctx, s.Put.Dir); err == nil {
			defer func() { a.Content.FinishStaged(s.Put.Dir.Partition(), s.Put.Body, r, err) }()
		}
	}
	if err != nil {
		return nil, err
	}
	return a.commit(ctx, mut, []Step{s})
}
