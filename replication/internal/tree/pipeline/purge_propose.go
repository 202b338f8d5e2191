package pipeline

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file turns a purgePlan into one transaction.

// purgeTx collects that transaction.
type purgeTx struct {
	*Pipeline
	*purgePlan
	ops      []txn.Operation
	decision *namespace.Decide
}

func (p *Pipeline) proposePurge(ctx context.Context, mut txn.Mutation, pl *purgePlan) (*namespace.Result, error) {
	if err := p.Coord.CheckRemoval(ctx); err != nil {
		return nil, err
	}
	tx := &purgeTx{Pipeline: p, purgePlan: pl, decision: &namespace.Decide{DropRefs: &namespace.DropRefs{}}}
	if err := tx.build(ctx); err != nil {
		return nil, replanIfOvertaken(err)
	}
	mut.Notices = pl.events()
	decided := false
	r, err := p.Coord.Transact(ctx, mut, txn.Transaction{
		Operations: tx.ops, Decider: pl.decider(), Via: pl.location.Via, BeforeDecide: tx.verify,
		Decide: func([]*namespace.Result) *namespace.Decide {
			decided = true
			return tx.decision
		},
	})
	if !decided {
		err = replanIfChanged(err)
	}
	return r, err
}

// decider returns the key's partition. It decides even if it changes nothing, because its outbox orders the
// key's events.
func (pl *purgePlan) decider() object.PartitionID {
	if !pl.location.Found() {
		return pl.target.at.Dir.Partition()
	}
	return pl.location.Dir.Partition()
}

// replanIfChanged asks for another attempt if a participant has not found the name or the file that was read.
func replanIfChanged(err error) error {
	if object.IsKind(err, object.KindNotFound) || object.IsKind(err, object.KindConflict) {
		return errVersionsChanged()
	}
	return replanIfOvertaken(err)
}

func (tx *purgeTx) add(of object.InodeID, h namespace.Half) {
	tx.ops = append(tx.ops, txn.Operation{Partition: of.Partition(), Do: h})
}

func (tx *purgeTx) build(ctx context.Context) error {
	if tx.unlinks {
		tx.unlinkCurrent()
	}
	for _, v := range tx.dropped {
		tx.drop(v, true)
	}
	if w := tx.witness; w != nil {
		tx.add(w.at.Dir, namespace.Half{Stay: w.named()})
	}
	if tx.marker != "" {
		dir, name := tx.target.at.Dir, namespace.VersionName(tx.location.Name, tx.marker)
		tx.add(dir, namespace.Half{NameVersion: &namespace.NameVersion{Dir: dir, Name: name, Marker: true}})
	}
	if tx.restored != nil {
		return tx.restore(ctx, tx.restored)
	}
	return nil
}

// unlinkCurrent takes the key from its file. It must come first, because Transact completes the first Hold.
func (tx *purgeTx) unlinkCurrent() {
	file, l := tx.current.file, tx.location
	// Once a change in place has saved this version, the file is a later one.
	tx.add(file.ID, namespace.Half{SaveFile: &namespace.SaveFile{Inode: file.ID, Btime: file.Btime, Label: file.Bucket}})
	hold := &namespace.Hold{Inode: file.ID, Final: true, Bypass: tx.bypass, Cond: tx.Cond}
	if tx.restored == nil {
		tx.decision = &namespace.Decide{Unlink: &namespace.Unlink{Dir: l.Dir, Name: l.Name, Inode: file.ID, Cascade: l.Ancestors}}
	} else { // replacing the name takes its link, so the Hold, which evaluates the object lock, needs another
		hold.Version = true
		tx.lend(&namespace.Raise{Inode: file.ID, Version: true})
	}
	tx.add(file.ID, namespace.Half{Hold: hold})
}

// lend adds a link in exchange for one that a Hold takes.
func (tx *purgeTx) lend(link *namespace.Raise) {
	link.Quiet = true
	tx.add(link.Inode, namespace.Half{Raise: link})
}

// drop removes the name and the link of a noncurrent version. If that is final, an object lock refuses it.
func (tx *purgeTx) drop(v *storedVersion, final bool) {
	name := &namespace.Moving{Dir: v.at.Dir, Name: v.at.Name, Type: v.entry.Type, Inode: v.Inode, Cascade: v.at.Ancestors, Back: true, In: &v.entry.In}
	if tx.add(name.Dir, namespace.Half{Moving: name}); v.file != nil {
		tx.add(v.Inode, namespace.Half{Hold: &namespace.Hold{Inode: v.Inode, In: v.entry.In, Final: final, Bypass: tx.bypass, Version: true}})
	}
}

// restore gives the key to a noncurrent version.
func (tx *purgeTx) restore(ctx context.Context, v *storedVersion) error {
	l := tx.location
	put := &namespace.PutDentry{Dir: l.Dir, Name: l.Name, Inode: v.Inode, Type: v.entry.Type, Replace: tx.named, Look: true, Moved: true, From: l.Bucket}
	dir, err := tx.Coord.GetAttr(ctx, l.Dir)
	if err != nil {
		return err
	}
	put.Counted, put.In = dir.Home(), dir.Home()
	if v.file != nil {
		if v.file, err = tx.Versions.PrepareRestore(ctx, v.file, v.Name); err != nil {
			return err
		}
		put.Was, put.WasIn = &v.file.Scheme, v.file.Bucket
		tx.lend(&namespace.Raise{Inode: v.Inode, Bucket: put.Counted, Hint: &object.Spot{Dir: l.Parent, Name: l.Name}})
	}
	tx.drop(v, false)
	tx.decision = &namespace.Decide{PutDentry: put}
	return nil
}

// verify evaluates the conditions that no participant has. The intents keep them true from here on.
func (tx *purgeTx) verify(ctx context.Context, _ namespace.TxID) error {
	if tx.unlinks || tx.hidesCopy {
		was := tx.target.file
		now, err := tx.Coord.GetAttr(ctx, was.ID)
		if err != nil || now.Btime != was.Btime || tx.hidesCopy && versions.Changed(was, now) {
			return cmp.Or(err, errVersionsChanged())
		}
	}
	switch {
	case tx.unlinks: // the decision's refusal would be final, although the version may have been saved
		return tx.checkFirst(ctx, tx.current.named(), tx.location.Name)
	case tx.restored != nil: // the key is free too if it was written and deleted since
		if err := tx.checkKey(ctx); err != nil { // first, because a later file's deletion meets the intents
			return err
		}
		return tx.checkFirst(ctx, tx.newest.named(), namespace.VersionName(tx.location.Name, ""))
	}
	return nil
}

// checkKey asks for another attempt if the key has got a file. Its deletion may have been planned before
// the intents, and would free the key again.
func (tx *purgeTx) checkKey(ctx context.Context) error {
	l := tx.location
	_, err := tx.Coord.InFragment(ctx, l.Dir, l.Name, func(v *namespace.View, dir object.InodeID) error {
		e, err := v.LookupOne(dir, l.Name, false)
		if e != nil && e.Inode != tx.named {
			return errVersionsChanged()
		}
		return err
	})
	return err
}

// checkFirst asks for another attempt unless an entry is the first of its directory from a name on. It
// waits for no intent.
func (p *Pipeline) checkFirst(ctx context.Context, want *namespace.Named, from string) error {
	return p.Coord.InView(ctx, want.Dir.Partition(), func(v *namespace.View) error {
		changed := errVersionsChanged()
		err := v.ReadDir(want.Dir, from, false, false, func(stored string, e object.DirEntry, _ *namespace.TxRef) bool {
			if stored == want.Name && e.Inode == want.Inode {
				changed = nil
			}
			return false
		})
		return cmp.Or(err, changed)
	})
}
