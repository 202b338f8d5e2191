package replication

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// exchange has two names lead to what the other led to (RENAME_EXCHANGE); e is what the
// first leads to. Both names are marked, so the entry that decides it changes nothing
// itself, and whoever meets a mark finds both exchanged, or neither.
func (n *Node) exchange(ctx context.Context, rn renaming, e *namespace.Entry) (*namespace.Result, error) {
	file, sub, err := n.entryUnder(ctx, rn.epoch, rn.newDir, rn.newName)
	if err != nil {
		return nil, err
	}
	with := file
	if e.Type == object.TypeDirectory && !rn.mount || sub != nil && rn.mount {
		with = sub
	}
	switch {
	case with == nil:
		return nil, object.Errorf(object.KindNotFound, "no such name to exchange with")
	case with.Inode == e.Inode:
		return &namespace.Result{}, nil // the same name, or two of one file
	}
	back := rn
	back.dir, back.newDir = rn.newDir, rn.dir
	if err := n.movable(ctx, &back, with); err != nil { // the other one was asked about
		return nil, err
	}
	ctx = n.tellingName(ctx, rn.newDir, rn.newName, e.Inode, e.Type)
	ctx = n.tellingName(ctx, rn.dir, rn.name, with.Inode, with.Type)
	switch {
	case e.Type != object.TypeDirectory && with.Type != object.TypeDirectory:
		r, err := n.exchangeFiles(ctx, rn, e, with)
		if err == nil && !r.Recalled {
			n.exchanged(ctx, rn, e, with)
		}
		return r, err
	}
	return n.serially(ctx, rn, &namespace.BeginRename{Inode: e.Inode, Back: with.Inode}, func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
		return n.exchangeDirs(ctx, rn, e, with, rec)
	})
}

// exchangeFiles needs one entry where both names are in one partition.
func (n *Node) exchangeFiles(ctx context.Context, rn renaming, e, with *namespace.Entry) (*namespace.Result, error) {
	if rn.dir.Partition() != rn.newDir.Partition() {
		return n.swapNames(ctx, rn, e, with, rn.epoch, nil)
	}
	return n.do(ctx, rn.dir.Partition(), &namespace.Command{Epoch: rn.epoch, Token: token(ctx), Move: &namespace.Move{Dir: rn.dir, Name: rn.name,
		NewDir: rn.newDir, NewName: rn.newName, Exchange: true, Mount: rn.mount}})
}

// exchangeDirs exchanges two names of which one at least is a directory's, with the
// record taken. What they lead to is judged where they are marked.
func (n *Node) exchangeDirs(ctx context.Context, rn renaming, e, with *namespace.Entry, rec *namespace.DirRename) (_ *namespace.Result, ended bool, _ error) {
	if err := n.stillEpoch(ctx, rn); err != nil {
		return nil, true, err
	}
	moves := []struct {
		e  *namespace.Entry
		to object.InodeID
	}{{e, rn.newDir}, {with, rn.dir}}
	for _, m := range moves {
		if m.e.Type != object.TypeDirectory {
			continue
		}
		if err := n.checkLoop(ctx, m.e.Inode, m.to); err != nil {
			return nil, true, err
		}
	}
	r, err := n.swapNames(ctx, rn, e, with, rec.Epoch, func(ctx context.Context) error { return n.fenceMove(ctx, rec.Epoch, e, with) })
	if err != nil || r.Recalled { // what an earlier attempt exchanged is seen to by that one, or its record's successor
		return r, !uncertain(err), err
	}
	n.exchanged(ctx, rn, e, with)
	if rn.dir == rn.newDir {
		return r, true, nil
	}
	bg, cancel := n.detached()
	defer cancel()
	ended = true
	for _, m := range moves {
		if m.e.Type == object.TypeDirectory {
			ended = n.reparented(n.reparent(bg, m.to, m.e.Inode), m.e.Inode) && ended
		}
	}
	return r, ended, nil
}

func (n *Node) swapNames(ctx context.Context, rn renaming, e, with *namespace.Entry, epoch uint64, fence func(context.Context) error) (*namespace.Result, error) {
	return n.transact(ctx, plan{
		halves: []half{
			{rn.dir.Partition(), namespace.Half{Swap: &namespace.Swap{Dir: rn.dir, Name: rn.name, Inode: e.Inode, Type: e.Type,
				To: with.Inode, ToType: with.Type, Explicit: rn.mount}}},
			{rn.newDir.Partition(), namespace.Half{Swap: &namespace.Swap{Dir: rn.newDir, Name: rn.newName, Inode: with.Inode, Type: with.Type,
				To: e.Inode, ToType: e.Type, Explicit: rn.mount}}},
		},
		decider: rn.newDir.Partition(),
		epoch:   epoch,
		fence:   fence,
		marked:  fence != nil,
		decide: func([]*namespace.Result) *namespace.Decide {
			return &namespace.Decide{DropRefs: &namespace.DropRefs{}} // of nothing: the outcome is all
		},
	})
}

// exchanged sees to the ctimes of what was exchanged, and that files are kept as the
// data of their new buckets is.
func (n *Node) exchanged(ctx context.Context, rn renaming, e, with *namespace.Entry) {
	ctx = withoutToken(ctx)
	n.touch(ctx, e.Inode)
	n.touch(ctx, with.Inode)
	if e.Type != object.TypeDirectory {
		n.logged("the scheme of what was exchanged", n.follow(ctx, rn.newDir, e.Inode, e.Type))
	}
	if with.Type != object.TypeDirectory {
		n.logged("the scheme of what was exchanged", n.follow(ctx, rn.dir, with.Inode, with.Type))
	}
}
