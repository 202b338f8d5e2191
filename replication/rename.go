package replication

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// renaming is one rename with both ends resolved.
type renaming struct {
	dir, newDir   object.InodeID
	name, newName string
	flags         RenameFlags
	mount         bool
	epoch         uint64
	chain         *namespace.Cascade // of dir
	to            *place             // of the new name, where that is known
	over          *object.InodeID    // what the new name must lead to, 0 for nothing; nil: whatever it is
	back          bool               // a version comes back to its name
}

// Rename moves a name, as renameat2: over what the new name leads to (a file
// over a file, a directory over an empty directory), in one step.
func (n *Node) Rename(ctx context.Context, dir object.InodeID, name string, newDir object.InodeID, newName string, f RenameFlags) error {
	if err := checkName(newName); err != nil {
		return err
	}
	if dir == object.RootInode || newDir == object.RootInode {
		return object.Errorf(object.KindCrossDevice, "a bucket cannot be renamed: copy it")
	}
	_, err := n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
		return n.renameAny(ctx, renaming{dir: dir, name: name, newDir: newDir, newName: newName, flags: f, mount: true})
	})
	return err
}

// RenameObject moves an object or, with keys that end in "/", a directory with
// all that is under it, at a cost that does not depend on that.
func (n *Node) RenameObject(ctx context.Context, bucket, key, newBucket, newKey string, f RenameFlags) error {
	err := errors.Join(checkPath(key), n.checkDestination(ctx, key, newBucket, newKey, false))
	if err == nil {
		_, err = n.once(ctx, func(ctx context.Context) (*namespace.Result, error) {
			return n.renameKeys(ctx, bucket, key, newBucket, newKey, f)
		})
	}
	return object.WithOp(err, "rename", bucket, key)
}

func (n *Node) renameKeys(ctx context.Context, bucket, key, newBucket, newKey string, f RenameFlags) (*namespace.Result, error) {
	from, err := n.locate(ctx, bucket, key)
	if err != nil {
		return nil, err
	}
	if !from.found() {
		return nil, errNoObject()
	}
	file, sub, err := n.entryUnder(ctx, from.epoch, from.dir, from.name)
	if err != nil {
		return nil, err
	}
	if from.isDir && sub == nil || !from.isDir && file == nil {
		return nil, errNoObject()
	}
	to, err := n.locate(ctx, newBucket, newKey)
	if err != nil {
		return nil, err
	}
	if from.isDir != to.isDir {
		return nil, object.Errorf(object.KindInvalid, "a directory's keys end in \"/\", an object's do not: give both of one sort")
	}
	return n.withParents(ctx, &to, n.spread(), func() (*namespace.Result, error) {
		rn := renaming{dir: from.dir, name: from.name, newDir: to.dir, newName: to.name, flags: f, epoch: from.epoch, chain: from.chain, to: &to}
		e, rename := file, n.renameFile
		if from.isDir {
			e, rename = sub, n.renameDir
		}
		r, err := rename(ctx, rn, e)
		if !from.isDir {
			n.renamed(ctx, rn, e, r, err)
		}
		return r, err
	})
}

func (n *Node) renameAny(ctx context.Context, rn renaming) (*namespace.Result, error) {
	name, file, sub, err := n.mountEntry(ctx, rn.dir, rn.name)
	if err != nil {
		return nil, err
	}
	target, err := n.aliased(ctx, rn.newDir, rn.newName)
	if rn.name = name; target != nil {
		rn.newName = target.Name
		rn.mount = (sub != nil) != (target.Type == object.TypeDirectory) // else an entry of the other type beside it is no obstacle
	}
	switch {
	case err != nil:
		return nil, err
	case sub != nil:
		return n.renameDir(ctx, rn, sub)
	case file != nil:
		r, err := n.renameFile(ctx, rn, file)
		n.renamed(ctx, rn, file, r, err)
		return r, err
	}
	return nil, object.Errorf(object.KindNotFound, "no such file or directory")
}

func (n *Node) renameFile(ctx context.Context, rn renaming, e *namespace.Entry) (*namespace.Result, error) {
	if err := n.movable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return n.exchange(ctx, rn, e)
	}
	done, err := n.spendMove(ctx, rn, e)
	if err != nil {
		return nil, err
	}
	defer done()
	if rn.over == nil && !rn.flags.NoReplace {
		if err := n.keepTarget(ctx, &rn, e); err != nil {
			return nil, err
		}
	}
	ctx = n.tellingMove(ctx, &rn, e)
	here, there := rn.dir.Partition(), rn.newDir.Partition()
	if here == there {
		return n.do(ctx, here, &namespace.Command{Epoch: rn.epoch, Token: token(ctx), Move: &namespace.Move{Dir: rn.dir, Name: rn.name,
			NewDir: rn.newDir, NewName: rn.newName, NoReplace: rn.flags.NoReplace, Mount: rn.mount, Cascade: rn.chain, Over: rn.over, Back: rn.back}})
	}
	old, sub, err := n.entryUnder(ctx, rn.epoch, rn.newDir, rn.newName)
	switch {
	case err != nil:
		return nil, err
	case sub != nil && rn.mount:
		return nil, object.Errorf(object.KindIsDirectory, "a directory of the new name exists")
	case old != nil && rn.flags.NoReplace:
		return nil, object.Errorf(object.KindExists, "the new name is taken")
	case rn.over != nil && (old == nil && *rn.over != 0 || old != nil && old.Inode != *rn.over):
		return nil, again{object.Errorf(object.KindConflict, "the new name leads elsewhere by now")}
	}
	put := &namespace.PutDentry{Dir: rn.newDir, Name: rn.newName, Inode: e.Inode, Type: e.Type, Mount: rn.mount, Look: !rn.flags.NoReplace, Moved: true}
	if old != nil {
		put.Replace = old.Inode
	}
	r, err := n.transact(ctx, plan{
		halves:  []half{rn.moving(e)},
		decider: there,
		epoch:   rn.epoch,
		decide: func(prepared []*namespace.Result) *namespace.Decide {
			put.Was, put.WasIn = prepared[0].Scheme, prepared[0].Bucket
			return &namespace.Decide{PutDentry: put}
		},
	})
	if err != nil && r != nil && r.Elsewhere == e.Inode {
		// Two names of one file: rename does nothing (POSIX). Only the decision can
		// tell: of two looks, the file may have moved from the one to the other.
		return &namespace.Result{}, nil
	}
	return r, err
}

// touchTimeout bounds what a rename waits for its last touch where only the ctime is at stake.
const touchTimeout = 2 * time.Second

// touch raises the ctime and the Last-Modified of what was renamed, where no entry of the rename was
// one of its partition. The rename has happened by then, and stands if this fails.
func (n *Node) touch(ctx context.Context, ino object.InodeID) {
	timeout := touchTimeout
	if detached := context.WithoutCancel(ctx); n.Upgraded(detached) { // caches rely on Last-Modified
		ctx, timeout = detached, stepTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := n.do(ctx, ino.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: ino, Renamed: true}}); err != nil {
		n.log.Debug("the ctime and Last-Modified of what was renamed stay", "inode", ino, "err", err)
	}
}

func (rn *renaming) moving(e *namespace.Entry) half {
	return half{rn.dir.Partition(), namespace.Half{Moving: &namespace.Moving{Dir: rn.dir, Name: rn.name, Type: e.Type,
		Inode: e.Inode, Cascade: rn.chain, Explicit: rn.mount, Back: rn.back}}}
}

// renameDir moves a directory. Renames of directories are serialised over the
// whole cluster by a record in the control group, whose epoch fences a
// predecessor that was given up, and every resolution that began before.
func (n *Node) renameDir(ctx context.Context, rn renaming, e *namespace.Entry) (*namespace.Result, error) {
	if err := n.movable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return n.exchange(ctx, rn, e)
	}
	if rn.dir == rn.newDir && rn.name == rn.newName {
		return &namespace.Result{}, nil
	}
	done, err := n.spendMove(ctx, rn, e)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx = n.tellingMove(ctx, &rn, e)
	return n.serially(ctx, rn, &namespace.BeginRename{Inode: e.Inode}, func(rec *namespace.DirRename) (*namespace.Result, bool, error) {
		// The look at the entry was before the record: look again, under its epoch.
		if err := n.stillThere(ctx, rn, e); err != nil {
			return nil, true, err
		}
		return n.moveDir(ctx, rn, e, rec)
	})
}

// serially moves directories with the record taken. ended: nothing of it is left to do.
func (n *Node) serially(ctx context.Context, rn renaming, cmd *namespace.BeginRename, move func(*namespace.DirRename) (_ *namespace.Result, ended bool, _ error)) (*namespace.Result, error) {
	select { // one at a time from this node
	case n.rename <- struct{}{}:
		defer func() { <-n.rename }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	cmd.Nonce, cmd.Dir, cmd.Name, cmd.NewDir, cmd.NewName = newUploadID(), rn.dir, rn.name, rn.newDir, rn.newName
	rec, err := n.beginRename(ctx, cmd)
	if err != nil {
		return nil, err
	}
	r, ended, err := move(rec)
	if ended {
		n.endRename(rec)
	} // else the next rename settles this one
	return r, err
}

// stillThere checks, with the record taken, what was resolved before.
func (n *Node) stillThere(ctx context.Context, rn renaming, e *namespace.Entry) error {
	if _, sub, err := n.entry(ctx, rn.dir, rn.name); err != nil || sub == nil || sub.Inode != e.Inode {
		return again{errors.Join(err, object.Errorf(object.KindConflict, "the directory was moved meanwhile"))}
	}
	if err := n.stillEpoch(ctx, rn); err != nil {
		return err
	}
	return n.checkLoop(ctx, e.Inode, rn.newDir)
}

// stillEpoch checks, with the record taken, that the paths of a rename were resolved since the last one.
func (n *Node) stillEpoch(ctx context.Context, rn renaming) error {
	if rn.epoch == 0 {
		return nil
	}
	if now, err := n.epoch(ctx); err != nil || now != rn.epoch {
		return again{errors.Join(err, object.Errorf(object.KindConflict, "a directory was renamed meanwhile"))}
	}
	return nil
}

// epoch is the rename epoch that a path resolved from now on stands under.
func (n *Node) epoch(ctx context.Context) (epoch uint64, err error) {
	err = n.inView(ctx, object.Control, func(v *namespace.View) (err error) {
		epoch, err = v.Epoch()
		return err
	})
	return epoch, err
}

// moveDir moves with the record taken. ended: nothing of it is left to do.
func (n *Node) moveDir(ctx context.Context, rn renaming, e *namespace.Entry, rec *namespace.DirRename) (_ *namespace.Result, ended bool, _ error) {
	old, sub, err := n.entryUnder(ctx, rn.epoch, rn.newDir, rn.newName)
	switch {
	case err != nil:
		return nil, true, err
	case old != nil && rn.mount && sub == nil:
		return nil, true, object.Errorf(object.KindNotDirectory, "the new name is a file's")
	case sub != nil && rn.flags.NoReplace:
		return nil, true, object.Errorf(object.KindExists, "the new name is taken")
	}
	put := &namespace.PutDentry{Dir: rn.newDir, Name: rn.newName, Inode: e.Inode, Type: object.TypeDirectory, Mount: rn.mount, Look: !rn.flags.NoReplace}
	halves := []half{rn.moving(e)}
	if sub != nil {
		put.Replace = sub.Inode
		halves = append(halves, half{sub.Inode.Partition(), namespace.Half{Dead: &namespace.Dead{Dir: sub.Inode}}})
	}
	r, err := n.transact(ctx, plan{
		halves:  halves,
		decider: rn.newDir.Partition(),
		epoch:   rec.Epoch,
		fence:   func(ctx context.Context) error { return n.fenceMove(ctx, rec.Epoch, e) },
		marked:  true,
		decide:  func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{PutDentry: put} },
	})
	// What an earlier attempt moved is seen to by that one, or its record's successor; under the name may be another directory by now.
	if err != nil || r.Recalled || rn.dir == rn.newDir {
		if err == nil && !r.Recalled {
			n.touch(withoutToken(ctx), e.Inode)
		}
		return r, err == nil || !uncertain(err), err
	}
	// The parent pointer follows before the record is given back, so that the
	// next rename's loop check sees it; and the scheme, so that a successor sees to it.
	bg, cancel := n.detached()
	defer cancel()
	return r, n.reparented(n.reparent(bg, rn.newDir, e.Inode), e.Inode), nil
}

// reparent sets the parent pointer of a directory that was moved, and has it kept as the data of
// its new place is. One that is gone needs neither.
func (n *Node) reparent(ctx context.Context, dir, moved object.InodeID) error {
	_, err := n.do(ctx, moved.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: moved, Parent: dir}})
	if err == nil {
		err = n.follow(ctx, dir, moved, object.TypeDirectory)
	}
	return unlessStale(err)
}

// reparented reports whether reparent is done with.
func (n *Node) reparented(err error, moved object.InodeID) bool {
	if err != nil {
		n.log.Warn("a directory's parent pointer, or its scheme, is left to the next rename", "inode", moved, "err", err)
	}
	return err == nil
}

// renameGrace is how long another node's rename of a directory is left alone.
const renameGrace = 2 * time.Second

// beginRename takes the record, settling a predecessor that did not end.
func (n *Node) beginRename(ctx context.Context, cmd *namespace.BeginRename) (*namespace.DirRename, error) {
	var met object.UploadID // the predecessor's, and when it was seen first
	var since time.Time
	for {
		r, err := n.do(ctx, object.Control, &namespace.Command{BeginRename: cmd})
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
		if !n.alone.Load() && time.Since(since) < renameGrace {
			if err := pause(ctx, 5); err != nil {
				return nil, err
			}
			continue
		}
		if err := n.settleRename(ctx, r.Rename); err != nil {
			return nil, err
		}
		cmd.Settled = r.Rename.Nonce
	}
}

// settleRename fences a predecessor's entries and brings its move to an end.
func (n *Node) settleRename(ctx context.Context, rec *namespace.DirRename) error {
	if err := n.raiseEpochs(ctx, rec.Epoch+1); err != nil {
		return err
	}
	var sub *namespace.Entry
	err := n.inView(ctx, rec.Dir.Partition(), func(v *namespace.View) (err error) {
		_, sub, err = v.Lookup(rec.Dir, rec.Name)
		return err
	})
	if err != nil && !object.IsKind(err, object.KindStale) {
		return err
	}
	if sub != nil && sub.Tx != nil {
		if err := n.settle(ctx, *sub.Tx, rec.Dir.Partition()); err != nil {
			return err
		}
	}
	if err := n.settleParent(ctx, rec.NewDir, rec.NewName, rec.Inode); err != nil || rec.Back == 0 {
		return err
	}
	return n.settleParent(ctx, rec.Dir, rec.Name, rec.Back)
}

// settleParent has a directory reparented whose move to a name came about.
func (n *Node) settleParent(ctx context.Context, dir object.InodeID, name string, moved object.InodeID) error {
	var at *namespace.Entry
	err := n.inView(ctx, dir.Partition(), func(v *namespace.View) (err error) {
		at, err = v.LookupOne(dir, name, true)
		return err
	})
	if err != nil || at == nil || at.Inode != moved {
		return unlessStale(err)
	}
	return n.reparent(ctx, dir, moved)
}

func (n *Node) endRename(rec *namespace.DirRename) {
	ctx, cancel := n.detached()
	defer cancel()
	if _, err := n.do(ctx, object.Control, &namespace.Command{EndRename: &namespace.EndRename{Nonce: rec.Nonce}}); err != nil {
		n.log.Warn("a directory rename's record is left to the next rename", "err", err)
	}
}

// raiseEpochs tells every partition of a rename epoch: the control group first,
// since paths are resolved under what it knows, then all others at once. A crash
// between leaves partitions that know an older epoch, which refuse nothing.
func (n *Node) raiseEpochs(ctx context.Context, epoch uint64) error {
	if _, err := n.propose(ctx, object.Control, &namespace.Command{RaiseEpoch: &namespace.RaiseEpoch{Epoch: epoch}}); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for id := range n.ids(firstData) {
		g.Go(func() error {
			_, err := n.propose(ctx, id, &namespace.Command{RaiseEpoch: &namespace.RaiseEpoch{Epoch: epoch}})
			return err
		})
	}
	return g.Wait()
}

// checkLoop refuses to move a directory below itself. Parents that lead round in a circle,
// which only damage can bring about, are KindCorrupt: a walk up them would never end, and hold
// the record that all renames of directories wait for.
func (n *Node) checkLoop(ctx context.Context, dir, newDir object.InodeID) error {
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
		ino, err := n.GetAttr(ctx, at)
		if err != nil {
			return err
		}
		at = ino.Parent
	}
	return nil
}
