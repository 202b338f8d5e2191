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

// fenceMove records that directories are being renamed, and then raises the epoch. In that order, a
// time that is read under the new epoch is final.
func (svc *Service) fenceMove(ctx context.Context, epoch uint64, moving ...*namespace.Entry) error {
	for _, e := range moving {
		if e.Type != object.TypeDirectory || !svc.Coord.Upgraded(ctx) {
			continue
		}
		cmd := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: e.Inode, Moving: true}}
		if _, err := svc.Coord.Propose(ctx, e.Inode.Partition(), cmd); err != nil {
			return err
		}
	}
	return svc.RaiseEpochs(ctx, epoch)
}

// renameDir moves a directory. Renames of directories are serialised over the
// whole cluster by a record in the control group, whose epoch fences a
// predecessor that was given up, and every resolution that began before.
func (svc *Service) renameDir(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	if err := svc.movable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return svc.exchange(ctx, mut, rn, e)
	}
	if rn.Dir == rn.NewDir && rn.Name == rn.NewName {
		return &namespace.Result{}, nil
	}
	done, err := svc.spendMove(ctx, mut, rn, e)
	if err != nil {
		return nil, err
	}
	defer done()
	mut = svc.tellingMove(ctx, mut, &rn, e)
	return svc.serially(ctx, rn, &namespace.BeginRename{Inode: e.Inode}, func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
		// The look at the entry was before the record: look again, under its epoch.
		if err := svc.stillThere(ctx, rn, e); err != nil {
			return nil, true, err
		}
		return svc.moveDir(ctx, mut, rn, e, rec)
	})
}

// serially moves directories with the record taken. ended: nothing of it is left to do.
func (svc *Service) serially(ctx context.Context, rn Request, cmd *namespace.BeginRename, move func(*namespace.DirRename) (_ *namespace.Result, ended bool, _ error)) (*namespace.Result, error) {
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
	} // else the next rename settles this one
	return r, err
}

// stillThere checks, with the record taken, what was resolved before.
func (svc *Service) stillThere(ctx context.Context, rn Request, e *namespace.Entry) error {
	if _, sub, err := svc.Paths.Entries(ctx, rn.Dir, rn.Name); err != nil || sub == nil || sub.Inode != e.Inode {
		return coord.Again(errors.Join(err, object.Errorf(object.KindConflict, "the directory was moved meanwhile")))
	}
	if err := svc.stillEpoch(ctx, rn); err != nil {
		return err
	}
	return svc.checkLoop(ctx, e.Inode, rn.NewDir)
}

// stillEpoch checks, with the record taken, that the paths of a rename were resolved since the last one.
func (svc *Service) stillEpoch(ctx context.Context, rn Request) error {
	if rn.Epoch == 0 {
		return nil
	}
	if now, err := svc.Paths.ReadEpoch(ctx); err != nil || now != rn.Epoch {
		return coord.Again(errors.Join(err, object.Errorf(object.KindConflict, "a directory was renamed meanwhile")))
	}
	return nil
}

// moveDir moves with the record taken. ended: nothing of it is left to do.
func (svc *Service) moveDir(ctx context.Context, mut coord.Mutation, rn Request, e *namespace.Entry, rec *namespace.DirRename) (_ *namespace.Result, ended bool, _ error) {
	old, sub, err := svc.Paths.EntriesUnder(ctx, rn.Epoch, rn.NewDir, rn.NewName)
	switch {
	case err != nil:
		return nil, true, err
	case old != nil && rn.Mount && sub == nil:
		return nil, true, object.Errorf(object.KindNotDirectory, "the new name is a file's")
	case sub != nil && rn.flags.NoReplace:
		return nil, true, object.Errorf(object.KindExists, "the new name is taken")
	}
	put := &namespace.PutDentry{Dir: rn.NewDir, Name: rn.NewName, Inode: e.Inode, Type: object.TypeDirectory, Mount: rn.Mount, Look: !rn.flags.NoReplace}
	halves := []coord.Operation{rn.Moving(e)}
	if sub != nil {
		put.Replace = sub.Inode
		halves = append(halves, coord.Operation{Partition: sub.Inode.Partition(), Do: namespace.Half{Dead: &namespace.Dead{Dir: sub.Inode}}})
	}
	r, err := svc.Coord.Transact(ctx, mut, coord.Transaction{
		Operations:   halves,
		Decider:      rn.NewDir.Partition(),
		Epoch:        rec.Epoch,
		BeforeDecide: func(ctx context.Context) error { return svc.fenceMove(ctx, rec.Epoch, e) },
		KeepsRecord:  true,
		Decide:       func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{PutDentry: put} },
	})
	// What an earlier attempt moved is seen to by that one, or its record's successor; under the name may be another directory by now.
	if err != nil || r.Recalled || rn.Dir == rn.NewDir {
		if err == nil && !r.Recalled {
			svc.Touch(ctx, e.Inode)
		}
		return r, err == nil || !types.IsIndeterminate(err), err
	}
	// The parent pointer follows before the record is given back, so that the
	// next rename's loop check sees it; and the scheme, so that a successor sees to it.
	bg, cancel := svc.Background.Detached()
	defer cancel()
	return r, svc.reparented(svc.reparent(bg, rn.NewDir, e.Inode), e.Inode), nil
}

// reparent sets the parent pointer of a directory that was moved, and has it kept as the data of
// its new place is. One that is gone needs neither.
func (svc *Service) reparent(ctx context.Context, dir, moved object.InodeID) error {
	_, err := svc.Coord.Apply(ctx, moved.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: moved, Parent: dir}})
	if err == nil {
		err = svc.follow(ctx, dir, moved, object.TypeDirectory)
	}
	return types.IgnoreStale(err)
}

// reparented reports whether reparent is done with.
func (svc *Service) reparented(err error, moved object.InodeID) bool {
	if err != nil {
		svc.Log.Warn("a directory's parent pointer, or its scheme, is left to the next rename", "inode", moved, "err", err)
	}
	return err == nil
}

// renameGrace is how long another node's rename of a directory is left alone.
const renameGrace = 2 * time.Second

// BeginRename takes the record, settling a predecessor that did not end.
func (svc *Service) BeginRename(ctx context.Context, cmd *namespace.BeginRename) (*namespace.DirRename, error) {
	var met object.UploadID // the predecessor's, and when it was seen first
	var since time.Time
	for {
		r, err := svc.Coord.Apply(ctx, object.Control, &namespace.Command{BeginRename: cmd})
		if err == nil {
			return r.Rename, nil
		}
		if r == nil || r.Rename == nil {
			return nil, err
		}
		// Another node's, which may be alive: settled at once it would fail, come back and
		// settle ours, for ever. Who is at it for long is taken for dead.
		if met != r.Rename.Nonce {
			met, since = r.Rename.Nonce, time.Now()
		}
		if !svc.Cluster.Alone() && time.Since(since) < renameGrace {
			if err := background.Backoff(ctx, 5); err != nil {
				return nil, err
			}
			continue
		}
		if err := svc.settleRename(ctx, r.Rename); err != nil {
			return nil, err
		}
		cmd.Settled = r.Rename.Nonce
	}
}

// settleRename fences a predecessor's entries and brings its move to an end.
func (svc *Service) settleRename(ctx context.Context, rec *namespace.DirRename) error {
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
	if err := svc.settleParent(ctx, rec.NewDir, rec.NewName, rec.Inode); err != nil || rec.Back == 0 {
		return err
	}
	return svc.settleParent(ctx, rec.Dir, rec.Name, rec.Back)
}

// settleParent has a directory reparented whose move to a name came about.
func (svc *Service) settleParent(ctx context.Context, dir object.InodeID, name string, moved object.InodeID) error {
	var at *namespace.Entry
	err := svc.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
		at, err = v.LookupOne(dir, name, true)
		return err
	})
	if err != nil || at == nil || at.Inode != moved {
		return types.IgnoreStale(err)
	}
	return svc.reparent(ctx, dir, moved)
}

func (svc *Service) endRename(rec *namespace.DirRename) {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	if _, err := svc.Coord.Apply(ctx, object.Control, &namespace.Command{EndRename: &namespace.EndRename{Nonce: rec.Nonce}}); err != nil {
		svc.Log.Warn("a directory rename's record is left to the next rename", "err", err)
	}
}

// RaiseEpochs tells every partition of a rename epoch: the control group first,
// since paths are resolved under what it knows, then all others at once. A crash
// between leaves partitions that know an older epoch, which refuse nothing.
func (svc *Service) RaiseEpochs(ctx context.Context, epoch uint64) error {
	if _, err := svc.Coord.Propose(ctx, object.Control, &namespace.Command{RaiseEpoch: &namespace.RaiseEpoch{Epoch: epoch}}); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for id := range svc.Coord.PartitionIDs(coord.FirstData) {
		g.Go(func() error {
			_, err := svc.Coord.Propose(ctx, id, &namespace.Command{RaiseEpoch: &namespace.RaiseEpoch{Epoch: epoch}})
			return err
		})
	}
	return g.Wait()
}

// checkLoop refuses to move a directory below itself. Parents that lead round in a circle,
// which only damage can bring about, are KindCorrupt: a walk up them would never end, and hold
// the record that all renames of directories wait for.
func (svc *Service) checkLoop(ctx context.Context, dir, newDir object.InodeID) error {
	// Brent's way to find a cycle (BIT 20, 1980): the place to come back to moves on after twice as many steps each time.
	mark, steps, limit := object.InodeID(0), 0, 1
	for at := newDir; at != 0 && at != object.RootInode; steps++ {
		switch {
		case at == dir:
			return object.Errorf(object.KindLoop, "a directory cannot be moved below itself")
		case at == mark:
			return object.Errorf(object.KindCorrupt, "the parents of directory %v, which is on the way to the new place, lead back to it: the metadata is damaged there; "+
				"move to another directory, and copy what is in this one to a new one", at)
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

// follow has what was moved to a directory kept as the data there is, and counted there. It may be repeated.
func (svc *Service) follow(ctx context.Context, dir, moved object.InodeID, t object.FileType) error {
	to, err := svc.Coord.GetAttr(ctx, dir)
	if err != nil {
		return types.IgnoreStale(err) // what it would follow is gone
	}
	ino, err := svc.Coord.GetAttr(ctx, moved)
	home := to.Home()
	if err != nil || ino.Scheme == to.Scheme && !ino.CountsElsewhere(home) {
		return types.IgnoreStale(err)
	}
	cmd := &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{moved}, Scheme: to.Scheme, Bucket: home}}
	if t == object.TypeDirectory {
		cmd = &namespace.Command{Rewrite: &namespace.Rewrite{Dir: moved, Scheme: to.Scheme, Bucket: home}}
	}
	_, err = svc.Coord.Apply(ctx, moved.Partition(), cmd)
	return types.IgnoreStale(err)
}
