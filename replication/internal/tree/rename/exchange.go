package rename

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// exchange swaps two names (RENAME_EXCHANGE); e is the first one's entry. Both names get intents,
// so the deciding log entry changes nothing itself, and a reader sees both changes or neither.
func (svc *Service) exchange(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	file, sub, err := svc.Paths.EntriesUnder(ctx, rn.Epoch, rn.NewDir, rn.NewName)
	if err != nil {
		return nil, err
	}
	other := file
	if e.Type == object.TypeDirectory && !rn.Mount || sub != nil && rn.Mount {
		other = sub
	}
	switch {
	case other == nil:
		return nil, object.Errorf(object.KindNotFound, "no such name to exchange with")
	case other.Inode == e.Inode:
		return &namespace.Result{}, nil // the same name, or two links to one file
	}
	back := rn
	back.Dir, back.NewDir = rn.NewDir, rn.Dir
	if err := svc.checkMovable(ctx, &back, other); err != nil { // the caller checked e
		return nil, err
	}
	mut = svc.Notices.ForLink(ctx, mut, rn.NewDir, rn.NewName, e.Inode, e.Type)
	mut = svc.Notices.ForLink(ctx, mut, rn.Dir, rn.Name, other.Inode, other.Type)
	switch {
	case e.Type != object.TypeDirectory && other.Type != object.TypeDirectory:
		r, err := svc.exchangeFiles(ctx, mut, rn, e, other)
		if err == nil && !r.Recalled {
			svc.finishExchange(ctx, rn, e, other)
		}
		return r, err
	}
	return svc.withRecord(ctx, rn, &namespace.BeginRename{Inode: e.Inode, Back: other.Inode},
		func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
			return svc.exchangeDirs(ctx, mut, rn, e, other, rec)
		})
}

// exchangeFiles swaps two files, in one log entry if both names are in one partition.
func (svc *Service) exchangeFiles(
	ctx context.Context, mut coord.Mutation, rn Request, e, other *namespace.Entry,
) (*namespace.Result, error) {
	if rn.Dir.Partition() != rn.NewDir.Partition() {
		return svc.swapNames(ctx, mut, rn, e, other, rn.Epoch, nil)
	}
	r, err := svc.Coord.Commit(ctx, mut, rn.Dir.Partition(),
		&namespace.Command{Epoch: rn.Epoch, Move: &namespace.Move{Dir: rn.Dir, Name: rn.Name,
			NewDir: rn.NewDir, NewName: rn.NewName, Exchange: true, Mount: rn.Mount}})
	if r != nil && r.Crosses {
		return svc.swapNames(ctx, mut, rn, e, other, rn.Epoch, nil)
	}
	return r, err
}

// exchangeDirs swaps two names, at least one a directory, under the rename record. Preparing the
// intents verifies what the names refer to.
func (svc *Service) exchangeDirs(
	ctx context.Context, mut coord.Mutation, rn Request, e, other *namespace.Entry, rec *namespace.DirRename,
) (_ *namespace.Result, ended bool, _ error) {
	if err := svc.checkEpoch(ctx, rn); err != nil {
		return nil, true, err
	}
	moves := []struct {
		e  *namespace.Entry
		to object.InodeID
	}{{e, rn.NewDir}, {other, rn.Dir}}
	for _, m := range moves {
		if m.e.Type != object.TypeDirectory {
			continue
		}
		if err := svc.checkLoop(ctx, m.e.Inode, m.to); err != nil {
			return nil, true, err
		}
	}
	r, err := svc.swapNames(ctx, mut, rn, e, other, rec.Epoch,
		func(ctx context.Context) error { return svc.fenceMove(ctx, rn, rec, e, other) })
	if err != nil || r.Recalled { // see moveDir
		return r, !types.IsIndeterminate(err), err
	}
	svc.finishExchange(ctx, rn, e, other)
	ended = true
	for _, m := range moves {
		if m.e.Type == object.TypeDirectory {
			ended = svc.completeMove(rn, rec, m.to, m.e.Inode) && ended
		}
	}
	return r, ended, nil
}

func (svc *Service) swapNames(
	ctx context.Context, mut coord.Mutation, rn Request, e, other *namespace.Entry, epoch uint64, fence func(context.Context) error,
) (*namespace.Result, error) {
	sides := [...]*namespace.Swap{
		{Dir: rn.Dir, Name: rn.Name, Inode: e.Inode, Type: e.Type, To: other.Inode, ToType: other.Type, Explicit: rn.Mount},
		{Dir: rn.NewDir, Name: rn.NewName, Inode: other.Inode, Type: other.Type, To: e.Inode, ToType: e.Type, Explicit: rn.Mount},
	}
	var ops []coord.Operation
	for _, side := range sides {
		ops = append(ops, coord.Operation{Partition: side.Dir.Partition(), Do: namespace.Half{Swap: side}})
	}
	for i, from := range sides {
		if to := sides[1-i]; from.Type != object.TypeDirectory && svc.Cluster.HasFloor(namespace.TenantProtocol) {
			recount, err := svc.recount(ctx, from.Dir, from.Name, from.Inode, to.Dir)
			if err != nil {
				return nil, err
			}
			from.In, to.Counted, ops = &recount.From, recount.To, append(ops, recounting(recount))
		}
	}
	return svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   ops,
		Decider:      rn.NewDir.Partition(),
		Epoch:        epoch,
		BeforeDecide: fence,
		KeepsRecord:  fence != nil,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropRefs: &namespace.DropRefs{}} // a no-op: only the outcome matters
		},
	})
}

// finishExchange updates both ctimes, and gives files the scheme of their new directories.
func (svc *Service) finishExchange(ctx context.Context, rn Request, e, other *namespace.Entry) {
	svc.Touch(ctx, e.Inode)
	svc.Touch(ctx, other.Inode)
	if e.Type != object.TypeDirectory {
		svc.Background.LogFailure("updating the scheme of an exchanged file", svc.adopt(ctx, rn.NewDir, e.Inode, e.Type))
	}
	if other.Type != object.TypeDirectory {
		svc.Background.LogFailure("updating the scheme of an exchanged file", svc.adopt(ctx, rn.Dir, other.Inode, other.Type))
	}
}
