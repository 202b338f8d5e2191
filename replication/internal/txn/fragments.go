package txn

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The names of a split directory are in its fragments. A name only ever moves from an inode to one of
// that one's fragments, so what a node has cached is never wrong, only incomplete: the inode that it
// asks then redirects it. See ../tree/split/DESIGN.md.

// splitCache has the latest Split that the node has seen of directories and fragments.
type splitCache struct {
	used     atomic.Bool // saves a cluster without split directories the cache's lock
	learning sync.Mutex
	splits   cache.LRU[object.InodeID, *object.Split]
}

const maxCachedSplits = 8192

// KnownSplit returns what the node has learned of the fragments of a directory or fragment, or nil.
func (co *Coordinator) KnownSplit(dir object.InodeID) *object.Split {
	if !co.splits.used.Load() {
		return nil
	}
	split, _ := co.splits.splits.Get(dir)
	return split
}

// LearnSplit caches the Split of an inode, which may be nil.
func (co *Coordinator) LearnSplit(dir object.InodeID, split *object.Split) {
	if split == nil {
		return
	}
	co.splits.learning.Lock()
	defer co.splits.learning.Unlock()
	if known := co.KnownSplit(dir); known == nil || known.Steps < split.Steps {
		co.splits.splits.Add(dir, split)
		co.splits.used.Store(true)
	}
}

// FragmentOf returns the fragment of a directory that has a name, as far as the node knows. A
// directory that is not split is its own fragment. dir may also be an earlier result.
func (co *Coordinator) FragmentOf(dir object.InodeID, name string) object.InodeID {
	for {
		next := namespace.MovedTo(co.KnownSplit(dir), name)
		if next == 0 {
			return dir
		}
		dir = next
	}
}

// KnownFragments yields the fragments that have the names of a directory, as far as the node knows. One
// that is not split has none.
func (co *Coordinator) KnownFragments(dir object.InodeID) iter.Seq2[object.InodeID, object.Fragment] {
	return func(yield func(object.InodeID, object.Fragment) bool) {
		var visit func(id object.InodeID, f object.Fragment) bool
		visit = func(id object.InodeID, f object.Fragment) bool {
			split := co.KnownSplit(id)
			if split == nil {
				return id == dir || yield(id, f)
			}
			for i, below := range split.Fragments {
				if !visit(below, object.Fragment{Of: dir, Ways: f.Ways * uint64(len(split.Fragments)), Index: f.Index + uint64(i)*f.Ways}) {
					return false
				}
			}
			return true
		}
		visit(dir, object.Fragment{Ways: 1})
	}
}

// Redirected reports whether a view has returned a namespace.Redirect, and learns from it.
func (co *Coordinator) Redirected(err error) bool {
	to, ok := errors.AsType[*namespace.Redirect](err)
	if ok {
		co.LearnSplit(to.Dir, to.Split)
	}
	return ok
}

// InFragment is InView for the fragment of dir that has a name. It calls fn again if that returns a
// namespace.Redirect, and returns the last fragment.
func (co *Coordinator) InFragment(
	ctx context.Context, dir object.InodeID, name string, fn func(v *namespace.View, fragment object.InodeID) error,
) (object.InodeID, error) {
	for {
		dir = co.FragmentOf(dir, name)
		err := co.InView(ctx, dir.Partition(), func(v *namespace.View) error { return fn(v, dir) })
		if !co.Redirected(err) {
			return dir, err
		}
	}
}

// Fragments reads all fragments below a directory, each after the one that it was split from.
func (co *Coordinator) Fragments(ctx context.Context, dir *object.Inode) ([]*object.Inode, error) {
	return ReadFragments(dir, func(id object.InodeID) (*object.Inode, error) { return co.GetAttr(ctx, id) })
}

// ReadFragments is Fragments with another way to read an inode, which it calls concurrently.
func ReadFragments(dir *object.Inode, read func(object.InodeID) (*object.Inode, error)) ([]*object.Inode, error) {
	all := []*object.Inode{dir}
	for done := 0; done < len(all); {
		var ids []object.InodeID
		for ; done < len(all); done++ {
			if split := all[done].Split; split != nil {
				ids = append(ids, split.Fragments...)
			}
		}
		level := make([]*object.Inode, len(ids))
		var g errgroup.Group
		g.SetLimit(namespace.MaxFragments)
		for i, id := range ids {
			g.Go(func() (err error) {
				level[i], err = read(id)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
		all = append(all, level...)
	}
	return all[1:], nil
}

// lockPatience is how many pauses, of about 250 ms in all, a change of a name that is moving waits
// before it completes the step itself.
const lockPatience = 9

// follow learns from a refusal by a split directory. If the name is moving, it waits until it has.
func (co *Coordinator) follow(ctx context.Context, to *namespace.Redirect) error {
	co.LearnSplit(to.Dir, to.Split)
	if !to.Locked {
		return nil
	}
	for attempt := range lockPatience {
		if err := background.Backoff(ctx, attempt); err != nil {
			return err
		}
		if passed, err := co.hasPassed(ctx, to.Dir, to.Split); err != nil || passed {
			return types.IgnoreStale(err)
		}
	}
	simhook.Reach(simhook.StepCompleted)
	err := co.CompleteStep(ctx, to.Dir)
	if err != nil && types.IsIndeterminate(err) { // the caller has changed nothing
		return object.Errorf(object.KindUnavailable, "the name is moving to a partition that does not respond: try again: %w", err)
	}
	if err == nil {
		_, err = co.hasPassed(ctx, to.Dir, to.Split)
	}
	return types.IgnoreStale(err)
}

// hasPassed learns how far a split is, and reports whether it has completed a step since it was as given.
func (co *Coordinator) hasPassed(ctx context.Context, id object.InodeID, was *object.Split) (bool, error) {
	dir, err := co.GetAttr(ctx, id)
	if err != nil {
		return false, err
	}
	co.LearnSplit(id, dir.Split)
	return dir.Split.Steps > was.Steps, nil
}

// CompleteStep moves the locked names of a directory or fragment, if there are any. Any node may call
// it at any time.
func (co *Coordinator) CompleteStep(ctx context.Context, id object.InodeID) error {
	var split *object.Split
	var shares []namespace.MovingNames
	err := co.InView(ctx, id.Partition(), func(v *namespace.View) error {
		dir, err := v.Inode(id)
		if err == nil && dir.Split != nil && dir.Split.Moving != nil {
			split = dir.Split
			shares, err = v.MovingNames(dir)
		}
		return err
	})
	if err != nil || split == nil {
		return err
	}
	if err := co.sendNames(ctx, split, split.Steps+1, shares); object.IsKind(err, object.KindCorrupt) {
		// A fragment also refuses a step that is long over.
		if passed, readErr := co.hasPassed(ctx, id, split); readErr != nil || passed {
			return readErr
		}
		return err
	} else if err != nil {
		return err
	}
	simhook.Stall(ctx, simhook.StallBeforeSplitRelease, time.Second)
	_, err = co.Apply(ctx, id.Partition(), &namespace.Command{Split: &namespace.SplitOp{Dir: id, Step: split.Steps + 1, Release: true}})
	return err
}

// sendNames gives each fragment of a split its share of a step.
func (co *Coordinator) sendNames(ctx context.Context, split *object.Split, step uint64, shares []namespace.MovingNames) error {
	var g errgroup.Group
	for i, fragment := range split.Fragments {
		share := &shares[i]
		g.Go(func() error {
			op := &namespace.SplitOp{Dir: fragment, Step: step, Receive: share}
			r, err := co.Apply(ctx, fragment.Partition(), &namespace.Command{Split: op})
			if r == nil || r.Redirect == nil {
				return err
			}
			// The step is repeated after a recovery, and the fragment was split since. See repairBelow.
			below := r.Redirect.Split
			if err := co.sendNames(ctx, below, step+below.Steps, share.Divide(below)); err != nil {
				return err
			}
			op.Receive = &namespace.MovingNames{Through: share.Through, Passed: true}
			_, err = co.Apply(ctx, fragment.Partition(), &namespace.Command{Split: op})
			return err
		})
	}
	return g.Wait()
}

// withFragments extends each operation that removes a directory to the fragments that the node knows.
func (co *Coordinator) withFragments(ops []Operation) []Operation {
	if !co.splits.used.Load() {
		return ops
	}
	ops = slices.Clone(ops)
	for i := 0; i < len(ops); i++ {
		dead := ops[i].Do.Dead
		if dead == nil {
			continue
		}
		if split := co.KnownSplit(dead.Dir); split != nil {
			ops[i].Do.Dead = &namespace.Dead{Dir: dead.Dir, Implicit: dead.Implicit, Whole: true}
			for _, fragment := range split.Fragments {
				half := ops[i].Do
				half.Dead = &namespace.Dead{Dir: fragment, Implicit: dead.Implicit}
				ops = append(ops, Operation{fragment.Partition(), half})
			}
		}
	}
	return ops
}

// Prune removes an implicit directory if it is empty, and then its ancestors that have become so. One
// that it fails to remove is in no listing.
func (co *Coordinator) Prune(dir object.InodeID, at *namespace.Cascade) {
	co.pruneFor(context.Background(), dir, at)
}

// pruneFor implements Prune. Of caller, only WithPruning counts.
func (co *Coordinator) pruneFor(caller context.Context, dir object.InodeID, at *namespace.Cascade) {
	if at == nil {
		return
	}
	ctx, cancel := co.Background.Detached()
	defer cancel()
	ctx = pruningFor(ctx, caller)
	_ = co.Retry(ctx, func() error {
		drop := &namespace.DropDentry{Dir: co.FragmentOf(at.Parent, at.Name), Name: at.Name, Inode: dir, Cascade: at.Up}
		_, err := co.Transact(ctx, Mutation{}, Transaction{
			Operations: []Operation{{dir.Partition(), namespace.Half{Dead: &namespace.Dead{Dir: dir, Implicit: true}}}},
			Decider:    drop.Dir.Partition(),
			Decide:     func([]*namespace.Result) *namespace.Decide { return &namespace.Decide{DropDentry: drop} },
		})
		return err
	})
}

// pruneEmptied prunes the split directories in which no fragment has an entry left. Of two last
// deletes in different fragments, at least one sees the other.
func (co *Coordinator) pruneEmptied(caller context.Context, list []namespace.Emptied) {
	for _, e := range list {
		ctx, cancel := co.Background.Detached()
		if co.IsEmpty(ctx, e.Dir) {
			co.pruneFor(caller, e.Dir, e.At)
		}
		cancel()
	}
}

// IsEmpty reports whether a directory and its fragments were each seen without entries.
func (co *Coordinator) IsEmpty(ctx context.Context, id object.InodeID) bool {
	var dir *object.Inode
	empty := true
	err := co.InView(ctx, id.Partition(), func(v *namespace.View) (err error) {
		if dir, err = v.Inode(id); err != nil || dir.Split != nil && dir.Split.Moved.All {
			return err
		}
		return v.ReadDir(id, "", false, false, func(string, object.DirEntry, *namespace.TxRef) bool {
			empty = false
			return false
		})
	})
	if err != nil || !empty || dir.Split == nil {
		return err == nil && empty
	}
	co.LearnSplit(id, dir.Split)
	return !slices.ContainsFunc(dir.Split.Fragments, func(fragment object.InodeID) bool { return !co.IsEmpty(ctx, fragment) })
}

// splitAbove returns the directory and those of its split fragments that are known to lead to a partition.
func (co *Coordinator) splitAbove(dir object.InodeID, id object.PartitionID) []object.InodeID {
	above := []object.InodeID{dir}
	if split := co.KnownSplit(dir); split != nil {
		for _, fragment := range split.Fragments {
			below := co.KnownSplit(fragment)
			if below == nil {
				continue
			}
			more := co.splitAbove(fragment, id)
			if len(more) > 1 || slices.ContainsFunc(below.Fragments, func(f object.InodeID) bool { return f.Partition() == id }) {
				above = append(above, more...)
			}
		}
	}
	return above
}
