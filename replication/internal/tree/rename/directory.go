package rename

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// renameDir moves a directory. See ../DESIGN.md, "Directory renames".
func (svc *Service) renameDir(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	if err := svc.checkMovable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return svc.exchange(ctx, mut, rn, e)
	}
	if rn.Dir == rn.NewDir && rn.Name == rn.NewName {
		return &namespace.Result{}, nil
	}
	done, err := svc.chargeMove(ctx, mut, rn, e)
	if err != nil {
		return nil, err
	}
	defer done()
	mut = svc.addMoveEvents(ctx, mut, &rn, e)
	return svc.withRecord(ctx, rn, &namespace.BeginRename{Inode: e.Inode},
		func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
			// The entry was read before the record was taken, so check it again.
			if err := svc.revalidate(ctx, rn, e); err != nil {
				return nil, true, err
			}
			return svc.moveDir(ctx, mut, rn, e, rec)
		})
}

// withRecord calls move while holding the cluster's rename record. It releases the record only if
// move reports ended; otherwise the next rename resolves this one.
func (svc *Service) withRecord(
	ctx context.Context, rn Request, cmd *namespace.BeginRename,
	move func(*namespace.DirRename) (_ *namespace.Result, ended bool, _ error),
) (*namespace.Result, error) {
	select { // one at a time from this node
	case svc.dirRename <- struct{}{}:
		defer func() { <-svc.dirRename }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	cmd.Nonce, cmd.Dir, cmd.Name, cmd.NewDir, cmd.NewName = types.RandomID(), rn.Dir, rn.Name, rn.NewDir, rn.NewName
	rec, err := svc.BeginRename(ctx, cmd)
	if err != nil {
		return nil, err
	}
	r, ended, err := move(rec)
	if ended {
		svc.endRename(rec)
	}
	return r, err
}

// revalidate checks, under the record, that the source and paths are unchanged and form no loop.
func (svc *Service) revalidate(ctx context.Context, rn Request, e *namespace.Entry) error {
	if _, sub, err := svc.Paths.Entries(ctx, rn.Dir, rn.Name); err != nil || sub == nil || sub.Inode != e.Inode {
		return coord.Again(errors.Join(err, object.Errorf(object.KindConflict, "the directory was moved concurrently")))
	}
	if err := svc.checkEpoch(ctx, rn); err != nil {
		return err
	}
	return svc.checkLoop(ctx, e.Inode, rn.NewDir)
}

// checkEpoch checks, under the record, that no directory was renamed since rn was resolved.
func (svc *Service) checkEpoch(ctx context.Context, rn Request) error {
	if rn.Epoch == 0 {
		return nil
	}
	if now, err := svc.Paths.ReadEpoch(ctx); err != nil || now != rn.Epoch {
		return coord.Again(errors.Join(err, object.Errorf(object.KindConflict, "a directory was renamed concurrently")))
	}
	return nil
}

// moveDir moves a directory under the record. ended reports that nothing is left to resolve.
func (svc *Service) moveDir(
	ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry, rec *namespace.DirRename,
) (_ *namespace.Result, ended bool, _ error) {
	old, sub, err := svc.Paths.EntriesUnder(ctx, rn.Epoch, rn.NewDir, rn.NewName)
	switch {
	case err != nil:
		return nil, true, err
	case old != nil && rn.Mount && sub == nil:
		return nil, true, object.Errorf(object.KindNotDirectory, "the destination is not a directory")
	case sub != nil && rn.flags.NoReplace:
		return nil, true, object.Errorf(object.KindExists, "the destination already exists")
	}
	put := &namespace.PutDentry{Dir: rn.NewDir, Name: rn.NewName, Inode: e.Inode, Type: object.TypeDirectory, Mount: rn.Mount,
		Look: !rn.flags.NoReplace}
	ops := []coord.Operation{rn.SourceIntent(e)}
	if sub != nil {
		put.Replace = sub.Inode
		ops = append(ops, coord.Operation{Partition: sub.Inode.Partition(),
			Do: namespace.Half{Dead: &namespace.Dead{Dir: sub.Inode}}})
	}
	r, err := svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   ops,
		Decider:      rn.NewDir.Partition(),
		Epoch:        rec.Epoch,
		BeforeDecide: func(ctx context.Context) error { return svc.fenceMove(ctx, rn, rec, e) },
		KeepsRecord:  true,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			put.From = prepared[0].From
			return &namespace.Decide{PutDentry: put}
		},
	})
	// A replayed move is finished by the earlier attempt, or by the record's next owner. The name
	// may refer to another directory by now.
	if err != nil || r.Recalled {
		return r, err == nil || !types.IsIndeterminate(err), err
	}
	if rn.Dir == rn.NewDir {
		svc.Touch(ctx, e.Inode)
	}
	return r, svc.completeMove(rn, rec, rn.NewDir, e.Inode), nil
}

// completeMove updates a directory that now has its name in dir, and reports whether it could. It
// runs before the record is released, so that the next loop check sees the parent pointer, and a
// successor finishes the work after a failure.
func (svc *Service) completeMove(rn Request, rec *namespace.DirRename, dir, moved object.InodeID) bool {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	var err error
	if rn.Dir != rn.NewDir {
		err = svc.reparent(ctx, dir, moved)
	}
	if err == nil {
		err = svc.relabel(ctx, rec, moved)
	}
	if err != nil {
		svc.Log.Warn("could not update a moved directory's parent, scheme or label; the next rename will", "inode", moved, "err", err)
	}
	return err == nil
}

// fenceMove records the rename time in the moving directories, and then raises the epoch. In that
// order, a time that is read under the new epoch is final. If it marks buckets, it sets rec.Marked.
func (svc *Service) fenceMove(ctx context.Context, rn Request, rec *namespace.DirRename, moving ...*namespace.Entry) error {
	// Fencing a slow rename spends the epoch that the next record gets if that rename ends after all.
	// Paths were resolved under it before the intents existed, so raising it would reject none.
	current, err := svc.Paths.CurrentEpoch(ctx)
	if err != nil {
		return err
	}
	if current >= rec.Epoch {
		return coord.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
	}
	for _, e := range moving {
		if e.Type != object.TypeDirectory || !svc.Coord.Upgraded(ctx) {
			continue
		}
		cmd := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: e.Inode, Moving: true}}
		if _, err := svc.Coord.Propose(ctx, e.Inode.Partition(), cmd); err != nil {
			return err
		}
	}
	crossed, err := svc.crossedBuckets(ctx, rn, rec)
	if err != nil {
		return err
	}
	rec.Marked = rec.Marked || crossed != nil
	return svc.raiseEverywhere(ctx, &namespace.RaiseEpoch{Epoch: rec.Epoch, Mark: crossed})
}

// reparent updates a moved directory's parent pointer, scheme and bucket, unless it was deleted.
func (svc *Service) reparent(ctx context.Context, dir, moved object.InodeID) error {
	_, err := svc.Coord.Apply(ctx, moved.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: moved, Parent: dir}})
	if err == nil {
		err = svc.adopt(ctx, dir, moved, object.TypeDirectory)
	}
	return types.IgnoreStale(err)
}

// renameGrace is how long another node's directory rename may run before it is presumed dead.
const renameGrace = 2 * time.Second

// BeginRename takes the rename record, first resolving an unfinished predecessor.
func (svc *Service) BeginRename(ctx context.Context, cmd *namespace.BeginRename) (*namespace.DirRename, error) {
	var predecessor object.TxID // the predecessor's nonce, first seen at since
	var since time.Time
	for {
		r, err := svc.Coord.Apply(ctx, object.Control, &namespace.Command{BeginRename: cmd})
		if err == nil {
			return r.Rename, nil
		}
		if r == nil || r.Rename == nil {
			return nil, err
		}
		// The record's owner may be alive. Resolving its rename at once would make it retry and
		// resolve ours, forever.
		if predecessor != r.Rename.Nonce {
			predecessor, since = r.Rename.Nonce, time.Now()
		}
		if !svc.Cluster.Alone() && time.Since(since) < renameGrace {
			if err := background.Backoff(ctx, 5); err != nil {
				return nil, err
			}
			continue
		}
		if err := svc.resolveRename(ctx, r.Rename); err != nil {
			return nil, err
		}
		cmd.Settled = r.Rename.Nonce
	}
}

// resolveRename fences a predecessor and finishes or aborts its move.
func (svc *Service) resolveRename(ctx context.Context, rec *namespace.DirRename) error {
	if err := svc.RaiseEpochs(ctx, rec.Epoch+1); err != nil {
		return err
	}
	var sub *namespace.Entry
	err := svc.Coord.InView(ctx, rec.Dir.Partition(), func(v *namespace.View) (err error) {
		_, sub, err = v.Lookup(rec.Dir, rec.Name)
		return err
	})
	if err != nil && !object.IsKind(err, object.KindStale) {
		return err
	}
	if sub != nil && sub.Tx != nil {
		if err := svc.Coord.ResolveTx(ctx, *sub.Tx, rec.Dir.Partition()); err != nil {
			return err
		}
	}
	rec.Marked = rec.Labeled // it may have marked buckets itself
	if err := svc.reparentIfMoved(ctx, rec, rec.NewDir, rec.NewName, rec.Inode); err != nil || rec.Back == 0 {
		return err
	}
	return svc.reparentIfMoved(ctx, rec, rec.Dir, rec.Name, rec.Back)
}

// reparentIfMoved reparents a directory if its move to (dir, name) committed.
func (svc *Service) reparentIfMoved(ctx context.Context, rec *namespace.DirRename, dir object.InodeID, name string, moved object.InodeID) error {
	var at *namespace.Entry
	err := svc.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
		at, err = v.LookupOne(dir, name, true)
		return err
	})
	if err != nil || at == nil || at.Inode != moved {
		return types.IgnoreStale(err)
	}
	if err := svc.reparent(ctx, dir, moved); err != nil {
		return err
	}
	return svc.relabel(ctx, rec, moved)
}

func (svc *Service) endRename(rec *namespace.DirRename) {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	if _, err := svc.Coord.Apply(ctx, object.Control,
		&namespace.Command{EndRename: &namespace.EndRename{Nonce: rec.Nonce}}); err != nil {
		svc.Log.Warn("could not release the directory rename record; the next rename will", "err", err)
	}
}

// RaiseEpochs raises the rename epoch in the control group, under whose epoch paths are resolved,
// and then in all other partitions in parallel. A crash in between is safe: a partition with an
// older epoch rejects nothing.
func (svc *Service) RaiseEpochs(ctx context.Context, epoch uint64) error {
	return svc.raiseEverywhere(ctx, &namespace.RaiseEpoch{Epoch: epoch})
}

// raiseEverywhere is RaiseEpochs for an entry that may also mark buckets.
func (svc *Service) raiseEverywhere(ctx context.Context, raise *namespace.RaiseEpoch) error {
	if _, err := svc.Coord.Propose(ctx, object.Control, &namespace.Command{RaiseEpoch: raise}); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for id := range svc.Coord.PartitionIDs(coord.FirstData) {
		g.Go(func() error {
			_, err := svc.Coord.Propose(ctx, id, &namespace.Command{RaiseEpoch: raise})
			return err
		})
	}
	return g.Wait()
}

// checkLoop rejects moving a directory below itself. It returns KindCorrupt for a cycle of parent
// pointers, which only damage can cause; following one forever would block all directory renames.
func (svc *Service) checkLoop(ctx context.Context, dir, newDir object.InodeID) error {
	// Brent's cycle detection (BIT 20, 1980): the mark advances after twice as many steps each
	// time.
	mark, steps, limit := object.InodeID(0), 0, 1
	for at := newDir; at != 0 && at != object.RootInode; steps++ {
		switch {
		case at == dir:
			return object.Errorf(object.KindLoop, "a directory cannot be moved below itself")
		case at == mark:
			return object.Errorf(object.KindCorrupt,
				"the metadata is damaged: directory %v, on the destination path, is its own ancestor; "+
					"choose another destination, and copy this directory's contents to a new one", at)
		case steps == limit:
			mark, steps, limit = at, 0, 2*limit
		}
		ino, err := svc.Coord.GetAttr(ctx, at)
		if err != nil {
			return err
		}
		at = ino.Parent
	}
	return nil
}

// adopt gives a moved inode the scheme of its new directory and, in a cluster without labels, its
// bucket. It is idempotent.
func (svc *Service) adopt(ctx context.Context, dir, moved object.InodeID, t object.FileType) error {
	to, err := svc.Coord.GetAttr(ctx, dir)
	if err != nil {
		return types.IgnoreStale(err) // the destination was deleted
	}
	ino, err := svc.Coord.GetAttr(ctx, moved)
	home := to.Home()
	if err != nil || ino.Scheme == to.Scheme && !svc.Cluster.WalksToBucket(ino, home) {
		return types.IgnoreStale(err)
	}
	cmd := &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{moved}, Scheme: to.Scheme, Bucket: home}}
	if t == object.TypeDirectory {
		cmd = &namespace.Command{Rewrite: &namespace.Rewrite{Dir: moved, Scheme: to.Scheme, Bucket: home}}
	}
	_, err = svc.Coord.Apply(ctx, moved.Partition(), cmd)
	return types.IgnoreStale(err)
}
