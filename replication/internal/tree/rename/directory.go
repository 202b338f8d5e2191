package rename

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file renames directories. See ../DESIGN.md, "Directory renames".

// dirRename is a rename or an exchange that moves at least one directory.
type dirRename struct {
	Request
	entry, back *namespace.Entry // back moves the other way in an exchange; else it is nil
	// plan returns the transaction that changes the names.
	plan func() (txn.Transaction, error)
}

// moves returns the directories that move, with their new parents.
func (rn *dirRename) moves() (list []namespace.Reparent) {
	if rn.entry.Type == object.TypeDirectory {
		list = append(list, namespace.Reparent{Dir: rn.entry.Inode, Parent: rn.NewDir})
	}
	if rn.back != nil && rn.back.Type == object.TypeDirectory {
		list = append(list, namespace.Reparent{Dir: rn.back.Inode, Parent: rn.Dir})
	}
	return list
}

// againIfStale has a rename by key resolve its keys again if one of its directories was deleted.
func (rn *Request) againIfStale(err error) error {
	if rn.Via.ByKey() && object.IsKind(err, object.KindStale) {
		return txn.Again(err)
	}
	return err
}

// renameDir moves a directory.
func (svc *Service) renameDir(ctx context.Context, mut txn.Mutation, rn Request, e *namespace.Entry) (*namespace.Result, error) {
	svc.route(&rn)
	if err := svc.checkMovable(ctx, &rn, e); err != nil {
		return nil, err
	}
	if rn.flags.Exchange {
		return svc.exchange(ctx, mut, rn, e)
	}
	if rn.Dir == rn.NewDir && rn.Name == rn.NewName {
		return &namespace.Result{}, nil
	}
	var replaced object.InodeID
	r, err := svc.attempt(ctx, mut, &rn, e, nil, func(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
		return svc.moveDirs(ctx, mut, &dirRename{Request: rn, entry: e, plan: func() (tx txn.Transaction, err error) {
			tx, replaced, err = svc.planMove(ctx, mut, rn, e)
			return tx, err
		}})
	})
	if replaced != 0 && object.IsKind(err, object.KindStale) {
		return r, cmp.Or(svc.againIfRemoved(ctx, rn, replaced), err)
	}
	if err == nil && !r.Recalled && rn.Dir == rn.NewDir {
		svc.Touch(ctx, e.Inode, rn.NewDir, rn.NewName)
	}
	return r, svc.againIfMoved(ctx, rn.Dir, rn.Name, e, err)
}

// MoveDir moves the directory e of dir to a free name in the same bucket. It takes names as they are
// stored, has no webhook events, and removes no implicit directory.
func (svc *Service) MoveDir(ctx context.Context, mut txn.Mutation, dir object.InodeID, e *namespace.Entry, newDir object.InodeID, newName string) (*namespace.Result, error) {
	rn := Request{Dir: dir, Name: e.Name, NewDir: newDir, NewName: newName, flags: types.RenameFlags{NoReplace: true}}
	svc.route(&rn)
	return svc.moveDirs(ctx, mut, &dirRename{Request: rn, entry: e,
		plan: func() (txn.Transaction, error) {
			tx, _, err := svc.planMove(ctx, mut, rn, e)
			return tx, err
		}})
}

// againIfRemoved restarts a rename if the directory that it was going to replace has lost that name.
func (svc *Service) againIfRemoved(ctx context.Context, rn Request, replaced object.InodeID) error {
	_, sub, err := svc.Paths.EntriesUnder(ctx, rn.Via, rn.NewDir, rn.NewName)
	if err == nil && (sub == nil || sub.Inode != replaced) {
		return txn.Again(object.Errorf(object.KindConflict, "the destination changed concurrently"))
	}
	return err
}

// againIfMoved restarts a rename that was refused for the state of its names, if one of them has changed
// since it was read as e. The reasons may never have held at one instant.
func (svc *Service) againIfMoved(ctx context.Context, dir object.InodeID, name string, e *namespace.Entry, refusal error) error {
	kinds := []object.Kind{object.KindNotFound, object.KindExists, object.KindNotDirectory, object.KindLoop}
	if !slices.ContainsFunc(kinds, func(k object.Kind) bool { return object.IsKind(refusal, k) }) {
		return refusal
	}
	now, sub, err := svc.Paths.Entries(ctx, dir, name)
	if e.Type == object.TypeDirectory {
		now = sub
	}
	if err != nil || now == nil || now.Inode != e.Inode || now.Renamed != e.Renamed {
		return txn.Again(object.Errorf(object.KindConflict, "the name was changed concurrently"))
	}
	return refusal
}

// planMove returns the transaction that moves a directory's name, and the directory that it replaces, or 0.
func (svc *Service) planMove(
	ctx context.Context, mut txn.Mutation, rn Request, e *namespace.Entry,
) (tx txn.Transaction, replaced object.InodeID, _ error) {
	old, sub, err := svc.Paths.EntriesUnder(ctx, rn.Via, rn.target, rn.NewName)
	switch {
	case err != nil:
		return tx, 0, err
	case old != nil && rn.Mount && sub == nil:
		return tx, 0, object.Errorf(object.KindNotDirectory, "the destination is not a directory")
	case sub != nil && rn.flags.NoReplace:
		return tx, 0, object.Errorf(object.KindExists, "the destination already exists")
	}
	put := &namespace.PutDentry{Dir: rn.target, Name: rn.NewName, Inode: e.Inode, Type: object.TypeDirectory, Mount: rn.Mount,
		Look: !rn.flags.NoReplace, Renamed: true, SparesFile: rn.Via.ByKey() && svc.Dentries.SparesFiles(ctx, mut)}
	if put.SparesFile && old != nil && sub == nil {
		if err := svc.Dentries.CheckBeside(ctx, old.Inode, rn.NewName); err != nil {
			return tx, 0, err
		}
		put.Beside = old.Inode
	}
	tx = txn.Transaction{
		Operations: []txn.Operation{rn.SourceIntent(e)},
		Decider:    rn.target.Partition(),
		Via:        rn.Via,
		Decide: func(prepared []*namespace.Result) *namespace.Decide {
			put.From = prepared[0].From
			return &namespace.Decide{PutDentry: put}
		},
	}
	if sub != nil {
		put.Replace = sub.Inode
		tx.Operations = append(tx.Operations, txn.Operation{Partition: sub.Inode.Partition(), Do: namespace.Half{Dead: &namespace.Dead{Dir: sub.Inode}}})
	}
	return tx, put.Replace, nil
}

// moveDirs commits a rename. It takes the record only if a directory may change its bucket or its
// scheme, or the cluster has no path epochs yet.
func (svc *Service) moveDirs(ctx context.Context, mut txn.Mutation, rn *dirRename) (*namespace.Result, error) {
	if !svc.isLocal() {
		return svc.moveUnderRecord(ctx, mut, rn)
	}
	epoch, ok, err := svc.staysInBucket(ctx, rn.Request)
	if err == nil && ok {
		ok, err = svc.keepsSchemes(ctx, rn)
	}
	if err != nil {
		return nil, err
	}
	if !ok {
		return svc.moveUnderRecord(ctx, mut, rn)
	}
	tx, err := svc.planFenced(ctx, rn)
	if err != nil {
		return nil, err
	}
	tx.DecideEpoch = epoch
	return svc.Coord.Transact(ctx, mut, tx)
}

// keepsSchemes reports whether the moving directories have the scheme of their new parents. In one bucket
// they differ only while a walk changes its scheme.
func (svc *Service) keepsSchemes(ctx context.Context, rn *dirRename) (bool, error) {
	if rn.Dir == rn.NewDir {
		return true, nil
	}
	for _, m := range rn.moves() {
		parent, err := svc.Coord.GetAttr(ctx, m.Parent)
		if err != nil {
			return false, rn.againIfStale(err)
		}
		dir, err := svc.Coord.GetAttr(ctx, m.Dir)
		if err != nil || dir.Scheme != parent.Scheme {
			return false, types.IgnoreStale(err) // under the record, the name is looked up again
		}
	}
	return true, nil
}

// planFenced completes the rename's plan, so that it excludes loops and fences old paths without a lock.
func (svc *Service) planFenced(ctx context.Context, rn *dirRename) (txn.Transaction, error) {
	// The intents make this check final, but a loop should not cost them, nor hide behind another error.
	if err := svc.checkLoops(ctx, rn, nil); err != nil {
		return txn.Transaction{}, err
	}
	tx, err := rn.plan()
	if err != nil {
		return tx, err
	}
	if rn.Dir != rn.NewDir {
		for _, m := range rn.moves() {
			tx.Operations = append(tx.Operations, txn.Operation{Partition: m.Dir.Partition(), Do: namespace.Half{Reparent: &m}})
		}
	}
	tx.BeforeDecide = func(ctx context.Context, own namespace.TxID) error {
		if err := svc.checkLoops(ctx, rn, &own); err != nil {
			return err
		}
		return svc.fencePaths(ctx, rn)
	}
	return tx, nil
}

// fencePaths raises the path epoch in the partitions of the moving directories and in their dependents.
func (svc *Service) fencePaths(ctx context.Context, rn *dirRename) error {
	var g errgroup.Group
	g.SetLimit(64)
	var err error
	for _, m := range rn.moves() {
		var r *namespace.Result
		if r, err = svc.Coord.Apply(ctx, m.Dir.Partition(), &namespace.Command{Paths: &namespace.PathOp{Renaming: m.Dir}}); err != nil {
			break
		}
		for _, id := range r.Dependents {
			g.Go(func() error {
				_, err := svc.Coord.Apply(ctx, id, &namespace.Command{Paths: &namespace.PathOp{Raise: true}})
				return err
			})
		}
	}
	if err = cmp.Or(g.Wait(), err); err != nil && types.IsIndeterminate(err) {
		return object.Errorf(object.KindUnavailable,
			"nothing was renamed, because a partition that serves keys below the directory did not respond: try again: %w", err)
	}
	return err
}

// needsEncryption reports whether an inode is a directory that may have entered an encrypted bucket. Its
// label can still name that bucket if it has left only just before.
func (svc *Service) needsEncryption(ctx context.Context, moved *object.Inode, bucket object.InodeID) (needs bool, err error) {
	if !moved.IsDir() || bucket == 0 || !svc.Cluster.State().Encrypts(bucket) {
		return false, nil
	}
	err = svc.Coord.InView(ctx, moved.ID.Partition(), func(v *namespace.View) error {
		marks, err := v.Marks()
		needs = moved.Home() != bucket || marks.IsMoving(bucket)
		return err
	})
	return needs, err
}

// adopt gives a moved inode the scheme of its new directory. It has a directory encrypted for its new
// bucket. It is idempotent.
func (svc *Service) adopt(ctx context.Context, dir, moved object.InodeID, t object.FileType) error {
	to, err := svc.Coord.GetAttr(ctx, dir)
	if err != nil {
		return types.IgnoreStale(err) // the destination was deleted
	}
	ino, err := svc.Coord.GetAttr(ctx, moved)
	if err != nil {
		return types.IgnoreStale(err)
	}
	home := to.Home()
	encrypt, err := svc.needsEncryption(ctx, ino, home)
	if err != nil || ino.Scheme == to.Scheme && !encrypt {
		return types.IgnoreStale(err)
	}
	cmd := &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{moved}, Scheme: to.Scheme, Bucket: home}}
	if t == object.TypeDirectory {
		cmd = &namespace.Command{Rewrite: &namespace.Rewrite{Dir: moved, Scheme: to.Scheme, Bucket: home, Encrypt: encrypt}}
	}
	_, err = svc.Coord.Apply(ctx, moved.Partition(), cmd)
	return types.IgnoreStale(err)
}
