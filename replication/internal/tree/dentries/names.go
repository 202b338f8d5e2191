package dentries

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (ed *Editor) Link(ctx context.Context, mut coord.Mutation, ino, dir object.InodeID, name string, epoch uint64, mount bool) (*namespace.Result, error) {
	if ino.Partition() == dir.Partition() {
		return ed.Coord.Commit(ctx, mut, dir.Partition(), &namespace.Command{Epoch: epoch,
			LinkHere: &namespace.LinkHere{Inode: ino, Dir: dir, Name: name, Mount: mount}})
	}
	var rec *object.Inode
	r, err := ed.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   []coord.Operation{{Partition: ino.Partition(), Do: namespace.Half{Raise: &namespace.Raise{Inode: ino}}}},
		Decider:      dir.Partition(),
		Epoch:        epoch,
		FinishLazily: true,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			rec = prepared[0].Inode
			return &namespace.Decide{PutDentry: &namespace.PutDentry{Dir: dir, Name: name, Inode: ino, Type: rec.Type, Mount: mount}}
		},
	})
	if err == nil && !r.Recalled {
		r.Inode = rec
	}
	return r, err
}

// Put applies a Put, without regard to quotas, webhooks or versions.
func (ed *Editor) Put(ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put) (*namespace.Result, error) {
	put.Ask = put.Inherit
	send := func() (*namespace.Result, error) {
		return ed.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Epoch: p.Epoch, Put: put})
	}
	return ed.judged(ctx, send, func(id object.InodeID) (*namespace.Result, error) {
		return ed.PutLocked(ctx, mut, p, put, id)
	}, func(id object.InodeID) (*namespace.Result, error) {
		if !put.Cond.Empty() {
			return nil, paths.ErrDangling(id)
		}
		put.Ask = false
		return send()
	})
}

// PutLocked applies a Put while the name leads to an inode, which is held as it is until then.
func (ed *Editor) PutLocked(ctx context.Context, mut coord.Mutation, p *paths.Location, put *namespace.Put, id object.InodeID) (*namespace.Result, error) {
	held := *put
	held.Inode, held.Inherit, held.Ask, held.Cond = id, false, false, namespace.Cond{} // the hold judges them
	hold := &namespace.Hold{Inode: id, Cond: put.Cond, Still: put.Inherit}
	return ed.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: id.Partition(), Do: namespace.Half{Hold: hold}}},
		Decider:    p.Dir.Partition(),
		Epoch:      p.Epoch,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			if put.Inherit {
				held.Ownership = put.Ownership.Replacing(&held.Node, prepared[0].Inode)
			}
			return &namespace.Decide{Put: &held}
		},
	})
}

// judged sends an entry about a name. Where it answers that the name's inode
// lives elsewhere and is to be asked first, held does both; dangling is called
// instead where that inode is gone and the name leads to it nevertheless.
func (ed *Editor) judged(ctx context.Context, send func() (*namespace.Result, error), held, dangling func(object.InodeID) (*namespace.Result, error)) (*namespace.Result, error) {
	r, err := send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	id := r.Elsewhere
	if r, err = held(id); !errors.Is(err, coord.ErrAgain) {
		return r, err
	}
	lost, gerr := ed.Coord.IsGone(ctx, id)
	if gerr != nil || !lost {
		return r, err
	}
	// It is gone: does the name lead there still?
	r, err = send()
	if r == nil || r.Elsewhere == 0 {
		return r, err
	}
	if r.Elsewhere != id {
		return r, coord.Again(err) // replaced meanwhile
	}
	return dangling(id)
}

// Unlink removes a file's name on a condition, without regard to webhooks or versions.
func (ed *Editor) Unlink(ctx context.Context, mut coord.Mutation, p *paths.Location, c namespace.Cond) (*namespace.Result, error) {
	un := &namespace.Unlink{Dir: p.Dir, Name: p.Name, Cond: c, Cascade: p.Ancestors}
	return ed.judged(ctx, func() (*namespace.Result, error) {
		r, err := ed.Coord.Commit(ctx, mut, p.Dir.Partition(), &namespace.Command{Epoch: p.Epoch, Unlink: un})
		if object.IsKind(err, object.KindIsDirectory) {
			return r, types.ErrNoObject() // the key without "/" is not there
		}
		return r, err
	}, func(id object.InodeID) (*namespace.Result, error) {
		held := *un
		held.Inode = id
		return ed.UnlinkLocked(ctx, mut, p.Epoch, &held)
	}, func(id object.InodeID) (*namespace.Result, error) { return nil, paths.ErrDangling(id) })
}

// UnlinkLocked drops a name while it leads to an inode, which is held as it is until then.
func (ed *Editor) UnlinkLocked(ctx context.Context, mut coord.Mutation, epoch uint64, un *namespace.Unlink) (*namespace.Result, error) {
	return ed.Coord.Transact(ctx, mut, coord.Transaction{
		Operations: []coord.Operation{{Partition: un.Inode.Partition(), Do: namespace.Half{Hold: &namespace.Hold{Inode: un.Inode, Cond: un.Cond}}}},
		Decider:    un.Dir.Partition(),
		Epoch:      epoch,
		Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{Unlink: un} },
	})
}
