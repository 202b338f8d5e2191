package rename

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// exchange swaps two names (RENAME_EXCHANGE); e is the first one's entry. Both names get intents,
// so the deciding log entry changes nothing itself, and a reader sees both changes or neither.
func (svc *Service) exchange(ctx context.Context, mut txn.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	svc.Coord.BetweenReads()
	file, sub, err := svc.Paths.EntriesUnder(ctx, rn.Via, rn.target, rn.NewName)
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
		return &namespace.Result{}, svc.confirmSame(ctx, rn, e)
	}
	back := rn
	back.Dir, back.NewDir = rn.NewDir, rn.Dir
	if err := svc.checkMovable(ctx, &back, other); err != nil { // the caller checked e
		return nil, err
	}
	for _, moving := range []*namespace.Entry{e, other} {
		if err := svc.resetAge(ctx, moving); err != nil {
			return nil, err
		}
	}
	r, err := svc.attempt(ctx, mut, &rn, e, other, func(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
		if e.Type != object.TypeDirectory && other.Type != object.TypeDirectory {
			return svc.exchangeFiles(ctx, mut, rn, e, other)
		}
		r, err := svc.moveDirs(ctx, mut, &dirRename{Request: rn, entry: e, back: other,
			plan: func() (txn.Transaction, error) { return svc.planSwap(ctx, rn, e, other) }})
		return r, svc.againIfMoved(ctx, rn.NewDir, rn.NewName, other, svc.againIfMoved(ctx, rn.Dir, rn.Name, e, err))
	})
	if err == nil && !r.Recalled {
		svc.finishExchange(ctx, rn, e, other)
	}
	return r, err
}

// confirmSame checks that both names lead to one inode at once: they are the same name, or links to one
// file. Otherwise another rename has moved it between the two reads.
func (svc *Service) confirmSame(ctx context.Context, rn Request, e *namespace.Entry) error {
	if rn.Dir == rn.NewDir && rn.Name == rn.NewName {
		return nil
	}
	if e.Type != object.TypeDirectory {
		n, err := svc.Coord.GetAttr(ctx, e.Inode)
		if err != nil {
			return txn.Again(err)
		}
		file, _, err := svc.Paths.Entries(ctx, rn.Dir, rn.Name)
		if err == nil && n.Nlink > 1 && file != nil && file.Inode == e.Inode {
			return nil
		}
	}
	return txn.Again(object.Errorf(object.KindConflict, "the name was changed concurrently"))
}

// exchangeFiles swaps two files, in one log entry if both names are in one partition. That entry swaps
// whatever the names refer to, so versioned buckets need the transaction.
func (svc *Service) exchangeFiles(
	ctx context.Context, mut txn.Mutation, rn Request, e, other *namespace.Entry,
) (*namespace.Result, error) {
	if rn.source.Partition() == rn.target.Partition() && rn.Replaces == nil {
		r, err := svc.Coord.Commit(ctx, mut.Via(rn.Via), rn.source.Partition(), &namespace.Command{Move: rn.move()})
		if r == nil || !r.Crosses {
			return r, err
		}
	}
	tx, err := svc.planSwap(ctx, rn, e, other)
	if err != nil {
		return nil, err
	}
	return svc.Coord.Transact(ctx, mut, tx)
}

// planSwap returns the transaction that swaps two names. Preparing the intents verifies what they refer to.
func (svc *Service) planSwap(ctx context.Context, rn Request, e, other *namespace.Entry) (txn.Transaction, error) {
	sides := [...]*namespace.Swap{
		{Dir: rn.source, Name: rn.Name, Inode: e.Inode, Type: e.Type, To: other.Inode, ToType: other.Type, Explicit: rn.Mount,
			Notices: rn.sourceNotices},
		{Dir: rn.target, Name: rn.NewName, Inode: other.Inode, Type: other.Type, To: e.Inode, ToType: e.Type, Explicit: rn.Mount},
	}
	var ops []txn.Operation
	for _, side := range sides {
		side.Renamed = side.ToType == object.TypeDirectory
		ops = append(ops, txn.Operation{Partition: side.Dir.Partition(), Do: namespace.Half{Swap: side}})
	}
	for i, from := range sides {
		if to := sides[1-i]; from.Type != object.TypeDirectory {
			recount, err := svc.recount(ctx, from.Dir, from.Name, from.Inode, to.Dir)
			if err != nil {
				return txn.Transaction{}, err
			}
			from.In, to.Counted, ops = &recount.From, recount.To, append(ops, recounting(recount))
		}
	}
	return txn.Transaction{
		Operations: ops,
		Decider:    rn.target.Partition(),
		Via:        rn.Via,
		Decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropRefs: &namespace.DropRefs{}} // a no-op: only the outcome matters
		},
	}, nil
}

// finishExchange updates both ctimes, and gives files the scheme of their new directories.
func (svc *Service) finishExchange(ctx context.Context, rn Request, e, other *namespace.Entry) {
	svc.Touch(ctx, e.Inode, rn.NewDir, rn.NewName)
	svc.Touch(ctx, other.Inode, rn.Dir, rn.Name)
	if e.Type != object.TypeDirectory {
		svc.Background.LogFailure("updating the scheme of an exchanged file", svc.adopt(ctx, rn.NewDir, e.Inode, e.Type))
	}
	if other.Type != object.TypeDirectory {
		svc.Background.LogFailure("updating the scheme of an exchanged file", svc.adopt(ctx, rn.Dir, other.Inode, other.Type))
	}
}
