package rename

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A move between buckets takes the control group's rename record, and raises the rename epoch in every
// partition. So does every directory rename until the cluster has path epochs.

// moveUnderRecord is moveDirs under the record.
func (svc *Service) moveUnderRecord(ctx context.Context, mut txn.Mutation, rn *dirRename) (*namespace.Result, error) {
	begin := &namespace.BeginRename{Inode: rn.entry.Inode, Dir: rn.Dir, Name: rn.Name, NewDir: rn.NewDir, NewName: rn.NewName}
	if rn.back != nil {
		begin.Back = rn.back.Inode
	}
	var r *namespace.Result
	err := svc.withRecord(ctx, rn.tenure, begin, func(rec *namespace.DirRename) (ended bool, _ error) {
		tx, err := svc.planUnderRecord(ctx, rn, rec)
		if err != nil {
			return true, err
		}
		if r, err = svc.Coord.Transact(ctx, mut, tx); err != nil {
			return !types.IsIndeterminate(err), err
		}
		if r.Recalled { // this attempt may have committed, or an earlier one that moved another directory
			return svc.completeRecorded(ctx, rec) == nil, nil
		}
		ended = true
		for _, m := range rn.moves() {
			ended = svc.completeMove(rn.Request, rec, m) && ended
		}
		return ended, nil
	})
	return r, err
}

func (svc *Service) planUnderRecord(ctx context.Context, rn *dirRename, rec *namespace.DirRename) (tx txn.Transaction, err error) {
	if err := svc.revalidate(ctx, rn); err != nil {
		return tx, err
	}
	if rec.Local { // other renames do not wait for the record
		tx, err = svc.planFenced(ctx, rn)
	} else if err = svc.checkLoops(ctx, rn, nil); err == nil {
		tx, err = rn.plan()
	}
	if err != nil {
		return tx, err
	}
	fence := tx.BeforeDecide
	if fence == nil {
		fence = func(ctx context.Context, _ namespace.TxID) error { return svc.recordMoveTimes(ctx, rn) }
	}
	tx.Via.Epoch, tx.KeepsRecord = rec.Epoch, true
	tx.BeforeDecide = func(ctx context.Context, own namespace.TxID) error {
		// The directories get their time first, so one that is read under the new epoch is final.
		if err := fence(ctx, own); err != nil {
			return err
		}
		return svc.raiseForMove(ctx, rn.Request, rec)
	}
	return tx, nil
}

// revalidate checks, under the record, that the source and the rename epoch are what they were before.
func (svc *Service) revalidate(ctx context.Context, rn *dirRename) error {
	if rn.back == nil {
		if _, sub, err := svc.Paths.Entries(ctx, rn.Dir, rn.Name); err != nil || sub == nil || sub.Inode != rn.entry.Inode {
			return txn.Again(errors.Join(err, object.Errorf(object.KindConflict, "the directory was moved concurrently")))
		}
	}
	if !rn.Via.ByKey() {
		return nil
	}
	if now, err := svc.Paths.ReadEpoch(ctx); err != nil || now != rn.Via.Epoch {
		return txn.Again(errors.Join(err, object.Errorf(object.KindConflict, "%w", errOutdatedKeys)))
	}
	return nil
}

func (svc *Service) recordMoveTimes(ctx context.Context, rn *dirRename) error {
	for _, m := range rn.moves() {
		cmd := &namespace.Command{SetAttr: &namespace.SetAttr{Inode: m.Dir, Moving: true}}
		if _, err := svc.Coord.Propose(ctx, m.Dir.Partition(), cmd); err != nil {
			return err
		}
	}
	return nil
}

// raiseForMove raises the rename epoch everywhere. If it marks buckets, it sets rec.Marked.
func (svc *Service) raiseForMove(ctx context.Context, rn Request, rec *namespace.DirRename) error {
	// Fencing a slow rename spends the epoch that the next record gets if that rename ends after all.
	// Paths were resolved under it before the intents existed, so raising it would reject none.
	current, err := svc.Paths.CurrentEpoch(ctx)
	if err != nil {
		return err
	}
	if current >= rec.Epoch {
		return txn.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
	}
	crossed, err := svc.crossedBuckets(ctx, rn, rec)
	if err != nil {
		return err
	}
	rec.Marked = rec.Marked || crossed != nil
	return svc.raiseEverywhere(ctx, &namespace.RaiseEpoch{Epoch: rec.Epoch, Mark: crossed})
}

// completeMove updates a directory that has moved, and reports whether it could. It runs before the
// record is released, so that a successor finishes the work after a failure.
func (svc *Service) completeMove(rn Request, rec *namespace.DirRename, m namespace.Reparent) bool {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	var err error
	if rn.Dir != rn.NewDir {
		err = svc.reparent(ctx, rec, m)
	}
	if err == nil {
		err = svc.relabel(ctx, rec, m.Dir)
	}
	if err != nil {
		svc.Log.Warn("could not update a moved directory's parent, scheme or label; the record's next owner will", "inode", m.Dir, "err", err)
	}
	return err == nil
}

// reparent updates a moved directory's scheme and bucket, unless it was deleted. Before the cluster has
// path epochs, the transaction has not updated its parent pointer either.
func (svc *Service) reparent(ctx context.Context, rec *namespace.DirRename, m namespace.Reparent) (err error) {
	if !rec.Local {
		_, err = svc.Coord.Apply(ctx, m.Dir.Partition(), &namespace.Command{SetAttr: &namespace.SetAttr{Inode: m.Dir, Parent: m.Parent}})
	}
	if err == nil {
		err = svc.adopt(ctx, m.Parent, m.Dir, object.TypeDirectory)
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
			if err := wait.Sleep(ctx, recordPoll/2+rand.N(recordPoll/2)); err != nil {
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
	if err := svc.RaiseEpochs(ctx, rec.Epoch+1); err != nil || rec.Inode == 0 {
		return err
	}
	sub, fragment, err := svc.peekSubdir(ctx, rec.Dir, rec.Name)
	if sub != nil && sub.Tx != nil {
		err = svc.Coord.ResolveTx(ctx, *sub.Tx, fragment.Partition())
	}
	if err != nil {
		return err
	}
	rec.Marked = rec.Labeled // it may have marked buckets itself
	return svc.completeRecorded(ctx, rec)
}

// completeRecorded completes the moves of a record, if its transaction has committed.
func (svc *Service) completeRecorded(ctx context.Context, rec *namespace.DirRename) error {
	if err := svc.completeIfMoved(ctx, rec, rec.NewDir, rec.NewName, rec.Inode); err != nil || rec.Back == 0 {
		return err
	}
	return svc.completeIfMoved(ctx, rec, rec.Dir, rec.Name, rec.Back)
}

// peekSubdir returns a directory's entry or nil, with its intent, and the fragment that has the name.
func (svc *Service) peekSubdir(ctx context.Context, dir object.InodeID, name string) (e *namespace.Entry, fragment object.InodeID, err error) {
	fragment, err = svc.Coord.InFragment(ctx, dir, name, func(v *namespace.View, dir object.InodeID) (err error) {
		e, err = v.LookupOne(dir, name, true)
		return err
	})
	return e, fragment, types.IgnoreStale(err)
}

// completeIfMoved completes the move of a directory to (dir, name), if that has committed.
func (svc *Service) completeIfMoved(ctx context.Context, rec *namespace.DirRename, dir object.InodeID, name string, moved object.InodeID) error {
	if rec.Local { // another rename may have followed
		n, err := svc.Coord.DirAtRest(ctx, moved, nil)
		if err != nil || !n.IsDir() {
			return types.IgnoreStale(err)
		}
		dir = n.Parent
	} else if at, _, err := svc.peekSubdir(ctx, dir, name); at == nil || at.Inode != moved {
		return err
	}
	if err := svc.reparent(ctx, rec, namespace.Reparent{Dir: moved, Parent: dir}); err != nil {
		return err
	}
	return svc.relabel(ctx, rec, moved)
}

func (svc *Service) endRename(rec *namespace.DirRename) {
	ctx, cancel := svc.Background.Detached()
	defer cancel()
	if _, err := svc.Coord.Apply(ctx, object.Control,
		&namespace.Command{EndRename: &namespace.EndRename{Nonce: rec.Nonce, Local: rec.Local}}); err != nil {
		svc.Log.Warn("could not release the directory rename record; its next owner will", "err", err)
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
	for id := range svc.Coord.PartitionIDs(txn.FirstData) {
		g.Go(func() error {
			_, err := svc.Coord.Propose(ctx, id, &namespace.Command{RaiseEpoch: raise})
			return err
		})
	}
	return g.Wait()
}

// localRecord returns the rename record in this node's replica of the control group, which may be stale.
func (svc *Service) localRecord() (rec namespace.DirRename) {
	if r := svc.Coord.Partitions()[object.Control].Local(); r != nil {
		_ = txn.InLocalView(svc.Background.Context(), r, func(v *namespace.View) (err error) { // the zero record is safe
			rec, err = v.Rename()
			return err
		})
	}
	return rec
}

// isLocal reports whether this node knows that the cluster has path epochs.
func (svc *Service) isLocal() bool {
	if !svc.local.Load() && svc.localRecord().Local {
		svc.local.Store(true)
	}
	return svc.local.Load()
}

// WithoutCachedPaths calls commit while no node has or caches a path, so that it can rename a bucket. Its
// entry must carry the epoch, by which the record's next owner fences it.
func (svc *Service) WithoutCachedPaths(ctx context.Context, commit func(epoch uint64) error) error {
	return svc.withRecord(ctx, nil, &namespace.BeginRename{}, func(rec *namespace.DirRename) (ended bool, _ error) {
		current, err := svc.Paths.CurrentEpoch(ctx)
		if err == nil && current >= rec.Epoch { // as in raiseForMove
			err = txn.Again(object.Errorf(object.KindConflict, "a directory was renamed concurrently"))
		}
		if err == nil {
			err = svc.RaiseEpochs(ctx, rec.Epoch)
		}
		if err != nil {
			return true, err
		}
		err = commit(rec.Epoch)
		return !types.IsIndeterminate(err), err
	})
}

// switchToPathEpochs outdates all paths that were resolved without a guard, as a rename of nothing.
func (svc *Service) switchToPathEpochs(ctx context.Context) error {
	return svc.withRecord(ctx, nil, &namespace.BeginRename{Local: true}, func(rec *namespace.DirRename) (_ bool, err error) {
		if !rec.Local {
			err = svc.RaiseEpochs(ctx, rec.Epoch)
			rec.Local = err == nil
		}
		return true, err
	})
}

const (
	// prepareWait bounds how long the creation of a bucket waits for Prepare.
	prepareWait = 5 * time.Second
	// watchEvery is how often the control leader looks at the record, and abandonedAfter how long it lets
	// one rename have it.
	watchEvery, abandonedAfter = 2 * time.Second, 10 * time.Second
)

// Prepare gives a cluster path epochs, so that not even the first rename in a new cluster involves every
// partition. It leaves failures to RecordTask.
func (svc *Service) Prepare(ctx context.Context) {
	if svc.isLocal() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, prepareWait)
	defer cancel()
	svc.Background.LogFailure("switching to path epochs", svc.switchToPathEpochs(ctx))
}

// RecordTask gives an upgraded cluster path epochs, and resolves a rename that its coordinator has
// abandoned.
func (svc *Service) RecordTask() jobs.Task {
	var owner object.TxID
	var since time.Time
	return jobs.Task{First: watchEvery, Every: watchEvery, Leads: svc.Coord.LeadsControl, Run: func(ctx context.Context) error {
		switch rec := svc.localRecord(); {
		case rec.Active && rec.Nonce != owner:
			owner, since = rec.Nonce, time.Now()
		case rec.Active && time.Since(since) >= abandonedAfter:
			simhook.Reach(simhook.RenameAbandoned)
			return svc.Resolve(ctx, &rec)
		case !rec.Active && !rec.Local:
			return svc.switchToPathEpochs(ctx)
		}
		return nil
	}}
}
