package dentries

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Link adds a name for an existing inode. For a client, a file that remains only as a version is deleted.
func (ed *Editor) Link(
	ctx context.Context, mut txn.Mutation, ino, dir object.InodeID, name string, via txn.Resolution, mount bool,
) (*namespace.Result, error) {
	dir = ed.Coord.FragmentOf(dir, name)
	forClient := mount || !mut.InVersions && !txn.IsMirror(ctx)
	var w *witness
	if forClient {
		var err error
		if w, err = ed.findWitness(ctx, ino); err != nil {
			return nil, err
		}
	}
	if ino.Partition() == dir.Partition() && (w == nil || w.isBeside()) {
		link := &namespace.LinkHere{Inode: ino, Dir: dir, Name: name, Mount: mount, Version: mut.InVersions, Named: forClient}
		if w != nil {
			link.Witness = &w.Named
		}
		return ed.Coord.Commit(ctx, mut.Via(via), dir.Partition(), &namespace.Command{LinkHere: link})
	}
	put := namespace.PutDentry{Dir: dir, Name: name, Inode: ino, Mount: mount}
	raise := namespace.Raise{Inode: ino, Version: mut.InVersions, Named: forClient}
	if !mut.InVersions {
		raise.Hint = &object.Spot{Dir: dir, Name: name}
	}
	r, err := ed.linkRemote(ctx, mut, raise, put, w, via)
	if r != nil && r.Crosses {
		raise.Bucket = r.From
		return ed.linkRemote(ctx, mut, raise, put, w, via)
	}
	return r, err
}

// linkRemote is Link as a transaction, which it needs unless the inode and both names are in one
// partition. w may be nil.
func (ed *Editor) linkRemote(
	ctx context.Context, mut txn.Mutation, raise namespace.Raise, put namespace.PutDentry, w *witness, via txn.Resolution,
) (*namespace.Result, error) {
	ops := []txn.Operation{{Partition: put.Inode.Partition(), Do: namespace.Half{Raise: &raise}}}
	if w != nil {
		// The Raise recalls queued calls that the intent would block. Its result must be its partition's last.
		ops = append(ops, txn.Operation{Partition: w.Dir.Partition(), Do: namespace.Half{Stay: &w.Named}})
		if ops[0].Partition == ops[1].Partition {
			slices.Reverse(ops)
		}
	}
	var rec *object.Inode
	r, err := ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations:   ops,
		Decider:      put.Dir.Partition(),
		Via:          via,
		FinishLazily: true,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			rec = prepared[0].Inode
			put.Type, put.From, put.Counted, put.In = rec.Type, rec.Home(), namespace.CountsIn(rec, raise.Bucket), raise.Bucket
			return &namespace.Decide{PutDentry: &put}
		},
	})
	if rec == nil && r != nil && (r.Kind == object.KindNotFound || r.Kind == object.KindConflict) {
		return nil, errNamesChanged() // the witness is gone or replaced
	}
	if err == nil && !r.Recalled {
		r.Inode = rec
	}
	return r, err
}

// Put applies a Put, without regard to quotas, webhooks or versions.
func (ed *Editor) Put(ctx context.Context, mut txn.Mutation, p *paths.Location, put *namespace.Put) (*namespace.Result, error) {
	put.Ask = put.Inherit
	send := func() (*namespace.Result, error) {
		return ed.Coord.Commit(ctx, mut.Via(p.Via), p.Dir.Partition(), &namespace.Command{Put: put})
	}
	return ed.commitChecked(ctx, send, func(id object.InodeID) (*namespace.Result, error) {
		return ed.PutLocked(ctx, mut, p, put, id)
	}, func(id object.InodeID) (*namespace.Result, error) {
		if !put.Cond.Empty() {
			return nil, paths.ErrDangling(id)
		}
		put.Ask = false
		return send()
	})
}

// PutLocked applies a Put that replaces inode id, under an intent lock on that inode.
func (ed *Editor) PutLocked(
	ctx context.Context, mut txn.Mutation, p *paths.Location, put *namespace.Put, id object.InodeID,
) (*namespace.Result, error) {
	locked := *put
	// The intent lock evaluates the conditions.
	locked.Inode, locked.Inherit, locked.Ask, locked.Cond = id, false, false, namespace.Cond{}
	intent := &namespace.Hold{Inode: id, Cond: put.Cond, Still: put.Inherit}
	return ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: id.Partition(), Do: namespace.Half{Hold: intent}}},
		Decider:    p.Dir.Partition(),
		Via:        p.Via,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			if put.Inherit {
				locked.Ownership = put.Ownership.Replacing(&locked.Node, prepared[0].Inode)
			}
			return &namespace.Decide{Put: &locked}
		},
	})
}

// PutOverDangling applies a Put if its name still refers to the missing inode id. Only a transaction
// checks that.
func (ed *Editor) PutOverDangling(
	ctx context.Context, mut txn.Mutation, p *paths.Location, put namespace.Put, id object.InodeID,
) (*namespace.Result, error) {
	put.Inode = id
	return ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: p.Dir.Partition(), Do: namespace.Half{Refs: &namespace.Refs{}}}},
		Decider:    p.Dir.Partition(),
		Via:        p.Via,
		Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Put: &put} },
	})
}

// commitChecked calls send. If the result says that the name's inode must first be checked in
// another partition, it calls locked, which checks and commits in one transaction. If that inode is
// missing and the name still refers to it, it calls dangling.
func (ed *Editor) commitChecked(
	ctx context.Context, send func() (*namespace.Result, error), locked, dangling func(object.InodeID) (*namespace.Result, error),
) (*namespace.Result, error) {
	r, err := send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	id := r.Elsewhere
	if r, err = locked(id); !errors.Is(err, txn.ErrAgain) {
		return r, err
	}
	deleted, gerr := ed.Coord.IsGone(ctx, id)
	if gerr != nil || !deleted {
		return r, err
	}
	// The inode is missing. Find out whether the name still refers to it.
	r, err = send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	if r.Elsewhere != id {
		return r, txn.Again(err) // replaced concurrently
	}
	return dangling(id)
}

// Unlink removes a file's name on a condition, without regard to webhooks or versions.
func (ed *Editor) Unlink(ctx context.Context, mut txn.Mutation, p *paths.Location, c namespace.Cond) (*namespace.Result, error) {
	un := &namespace.Unlink{Dir: p.Dir, Name: p.Name, Cond: c, Cascade: p.Ancestors}
	return ed.commitChecked(ctx, func() (*namespace.Result, error) {
		r, err := ed.Coord.Commit(ctx, mut.Via(p.Via), p.Dir.Partition(), &namespace.Command{Unlink: un})
		if object.IsKind(err, object.KindIsDirectory) {
			return r, types.ErrNoObject() // only the key with "/" exists
		}
		return r, err
	}, func(id object.InodeID) (*namespace.Result, error) {
		locked := *un
		locked.Inode = id
		return ed.UnlinkLocked(ctx, mut, p.Via, &locked)
	}, func(id object.InodeID) (*namespace.Result, error) { return nil, paths.ErrDangling(id) })
}

// UnlinkLocked removes a name that refers to un.Inode, under an intent lock on that inode.
func (ed *Editor) UnlinkLocked(
	ctx context.Context, mut txn.Mutation, via txn.Resolution, un *namespace.Unlink,
) (*namespace.Result, error) {
	return ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: un.Inode.Partition(),
			Do: namespace.Half{Hold: &namespace.Hold{Inode: un.Inode, Cond: un.Cond}}}},
		Decider: un.Dir.Partition(),
		Via:     via,
		Decide:  func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Unlink: un} },
	})
}

// PutReserved applies a Put with an inode ID that was reserved in its directory's partition, although
// the name belongs to a fragment by now.
func (ed *Editor) PutReserved(ctx context.Context, mut txn.Mutation, put *namespace.Put) (*namespace.Result, error) {
	name := &namespace.Naming{Dir: ed.Coord.FragmentOf(put.Dir, put.Name), Name: put.Name, Inode: put.Delegated.ID, Type: put.Node.Type,
		Unused: put.Unused}
	return ed.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: []txn.Operation{{Partition: name.Dir.Partition(), Do: namespace.Half{Naming: name}}},
		Decider:    put.Dir.Partition(),
		Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Create: put} },
	})
}
