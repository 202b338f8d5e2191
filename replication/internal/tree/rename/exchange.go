package rename

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// exchange has two names lead to what the other led to (RENAME_EXCHANGE); e is what the
// first leads to. Both names are marked, so the entry that decides it changes nothing
// itself, and whoever meets a mark finds both exchanged, or neither.
func (svc *Service) exchange(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	file, sub, err := svc.Paths.EntriesUnder(ctx, rn.Epoch, rn.NewDir, rn.NewName)
	if err != nil {
		return nil, err
	}
	with := file
	if e.Type == object.TypeDirectory && !rn.Mount || sub != nil && rn.Mount {
		with = sub
	}
	switch {
	case with == nil:
		return nil, object.Errorf(object.KindNotFound, "no such name to exchange with")
	case with.Inode == e.Inode:
		return &namespace.Result{}, nil // the same name, or two of one file
	}
	back := rn
	back.Dir, back.NewDir = rn.NewDir, rn.Dir
	if err := svc.movable(ctx, &back, with); err != nil { // the other one was asked about
		return nil, err
	}
	mut = svc.Notices.ForLink(ctx, mut, rn.NewDir, rn.NewName, e.Inode, e.Type)
	mut = svc.Notices.ForLink(ctx, mut, rn.Dir, rn.Name, with.Inode, with.Type)
	switch {
	case e.Type != object.TypeDirectory && with.Type != object.TypeDirectory:
		r, err := svc.exchangeFiles(ctx, mut, rn, e, with)
		if err == nil && !r.Recalled {
			svc.exchanged(ctx, rn, e, with)
		}
		return r, err
	}
	return svc.serially(ctx, rn, &namespace.BeginRename{Inode: e.Inode, Back: with.Inode}, func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
		return svc.exchangeDirs(ctx, mut, rn, e, with, rec)
	})
}

// exchangeFiles needs one entry where both names are in one partition.
func (svc *Service) exchangeFiles(ctx context.Context, mut coord.Mutation, rn Request, e, with *namespace.Entry) (*namespace.Result, error) {
	if rn.Dir.Partition() != rn.NewDir.Partition() {
		return svc.swapNames(ctx, mut, rn, e, with, rn.Epoch, nil)
	}
	return svc.Coord.Commit(ctx, mut, rn.Dir.Partition(), &namespace.Command{Epoch: rn.Epoch, Move: &namespace.Move{Dir: rn.Dir, Name: rn.Name,
		NewDir: rn.NewDir, NewName: rn.NewName, Exchange: true, Mount: rn.Mount}})
}

// exchangeDirs exchanges two names of which one at least is a directory's, with the
// record taken. What they lead to is judged where they are marked.
func (svc *Service) exchangeDirs(ctx context.Context, mut coord.Mutation, rn Request, e, with *namespace.Entry, rec *namespace.DirRename) (_ *namespace.Result, ended bool, _ error) {
	if err := svc.stillEpoch(ctx, rn); err != nil {
		return nil, true, err
	}
	moves := []struct {
		e  *namespace.Entry
		to object.InodeID
	}{{e, rn.NewDir}, {with, rn.Dir}}
	for _, m := range moves {
		if m.e.Type != object.TypeDirectory {
			continue
		}
		if err := svc.checkLoop(ctx, m.e.Inode, m.to); err != nil {
			return nil, true, err
		}
	}
	r, err := svc.swapNames(ctx, mut, rn, e, with, rec.Epoch, func(ctx context.Context) error { return svc.fenceMove(ctx, rec.Epoch, e, with) })
	if err != nil || r.Recalled { // what an earlier attempt exchanged is seen to by that one, or its record's successor
		return r, !types.IsIndeterminate(err), err
	}
	svc.exchanged(ctx, rn, e, with)
	if rn.Dir == rn.NewDir {
		return r, true, nil
	}
	bg, cancel := svc.Background.Detached()
	defer cancel()
	ended = true
	for _, m := range moves {
		if m.e.Type == object.TypeDirectory {
			ended = svc.reparented(svc.reparent(bg, m.to, m.e.Inode), m.e.Inode) && ended
		}
	}
	return r, ended, nil
}

func (svc *Service) swapNames(ctx context.Context, mut coord.Mutation, rn Request, e, with *namespace.Entry, epoch uint64, fence func(context.Context) error) (*namespace.Result, error) {
	return svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{
			{Partition: rn.Dir.Partition(), Do: namespace.Half{Swap: &namespace.Swap{Dir: rn.Dir, Name: rn.Name, Inode: e.Inode, Type: e.Type,
				To: with.Inode, ToType: with.Type, Explicit: rn.Mount}}},
			{Partition: rn.NewDir.Partition(), Do: namespace.Half{Swap: &namespace.Swap{Dir: rn.NewDir, Name: rn.NewName, Inode: with.Inode, Type: with.Type,
				To: e.Inode, ToType: e.Type, Explicit: rn.Mount}}},
		},
		Decider:      rn.NewDir.Partition(),
		Epoch:        epoch,
		BeforeDecide: fence,
		KeepsRecord:  fence != nil,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropRefs: &namespace.DropRefs{}} // of nothing: the outcome is all
		},
	})
}

// exchanged sees to the ctimes of what was exchanged, and that files are kept as the
// data of their new buckets is.
func (svc *Service) exchanged(ctx context.Context, rn Request, e, with *namespace.Entry) {
	svc.Touch(ctx, e.Inode)
	svc.Touch(ctx, with.Inode)
	if e.Type != object.TypeDirectory {
		svc.Background.LogFailure("the scheme of what was exchanged", svc.follow(ctx, rn.NewDir, e.Inode, e.Type))
	}
	if with.Type != object.TypeDirectory {
		svc.Background.LogFailure("the scheme of what was exchanged", svc.follow(ctx, rn.Dir, with.Inode, with.Type))
	}
}
