package paths

import (
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A rename within a bucket raises the path epoch only in the directory's partition and in its
// dependents. This file makes a partition a dependent of a path. See ../DESIGN.md, "Guards".

// step is a directory on a path.
type step struct {
	parent object.InodeID // a directory, not a fragment
	name   string
	namespace.Subdir
}

// path is the directories below a bucket's root that lead to a name. It is not empty, and immutable.
type path struct {
	res   *Resolver
	steps []step
}

// guard says that steps hold for as long as a partition has a path epoch.
type guard struct {
	epoch uint64
	steps []step
}

// dirIn is a directory and a partition that relies on its name.
type dirIn struct {
	dir       object.InodeID
	partition object.PartitionID
}

func cloneSteps(steps []step) []step {
	steps = slices.Clone(steps)
	for i := range steps {
		steps[i].name = strings.Clone(steps[i].name) // so that it does not keep its key's memory
	}
	return steps
}

// needsGuard reports whether a path can change without a higher rename epoch.
func needsGuard(epoch uint64, steps []step) bool {
	return len(steps) > 0 && epoch >= namespace.LocalEpoch && epoch != AnyEpoch
}

func (p path) in(id object.PartitionID) dirIn { return dirIn{p.steps[len(p.steps)-1].Inode, id} }

// cachedGuard returns the path epoch under which the path was last guarded in a partition, or 0.
func (p path) cachedGuard(id object.PartitionID) uint64 {
	if g, ok := p.res.guards.Get(p.in(id)); ok && slices.Equal(g.steps, p.steps) {
		return g.epoch
	}
	return 0
}

// keepGuard caches a guard. The epoch was read, and the dependents recorded, before the path was last
// found unchanged.
func (p path) keepGuard(id object.PartitionID, epoch uint64) {
	p.res.guards.Add(p.in(id), guard{epoch, cloneSteps(p.steps)})
}

// Guard implements txn.Path.
func (p path) Guard(ctx context.Context, id object.PartitionID, known uint64) (epoch uint64, err error) {
	if epoch = p.cachedGuard(id); epoch >= max(known, 1) {
		return epoch, nil
	}
	if epoch = known; epoch == 0 {
		if epoch, err = p.res.somePathEpoch(ctx, id); err != nil {
			return 0, err
		}
	}
	if err := p.res.record(ctx, p.unrecorded(id, epoch)); err != nil {
		return 0, err
	}
	if err := p.Check(ctx); err != nil {
		return 0, err
	}
	p.keepGuard(id, epoch)
	return epoch, nil
}

// peek reads a partition from the local replica, which may be stale, or else from another.
func (res *Resolver) peek(ctx context.Context, id object.PartitionID, read func(*namespace.View) error) error {
	p, err := res.Coord.Partition(id)
	if err != nil {
		return err
	}
	if r := p.Local(); r != nil && txn.InLocalView(ctx, r, read) == nil {
		return nil
	}
	return res.Coord.InView(ctx, id, read)
}

// somePathEpoch returns a path epoch that a partition has reached.
func (res *Resolver) somePathEpoch(ctx context.Context, id object.PartitionID) (uint64, error) {
	var epochs namespace.Epochs
	err := res.peek(ctx, id, func(v *namespace.View) (err error) {
		epochs, err = v.Epochs()
		return err
	})
	return epochs.Path, err
}

// unrecorded returns the dependents that a guard needs, but for those that the node knows to be
// recorded. A directory's own partition needs no record.
func (p path) unrecorded(id object.PartitionID, epoch uint64) (list []namespace.Dependent) {
	period := namespace.PeriodOf(epoch)
	for _, s := range p.steps {
		if s.Inode.Partition() == id {
			continue
		}
		if recorded, ok := p.res.dependents.Get(dirIn{s.Inode, id}); !ok || recorded < period {
			list = append(list, namespace.Dependent{Dir: s.Inode, Partition: id, Period: period})
		}
	}
	return list
}

// maxRecorded bounds the dependents in one entry.
const maxRecorded = 1024

// record records dependents, with one entry in each partition that lacks some.
func (res *Resolver) record(ctx context.Context, list []namespace.Dependent) error {
	if len(list) == 0 {
		return nil
	}
	byPartition := map[object.PartitionID][]namespace.Dependent{}
	for _, d := range list {
		byPartition[d.Dir.Partition()] = append(byPartition[d.Dir.Partition()], d)
	}
	var g errgroup.Group
	for id, all := range byPartition {
		for some := range slices.Chunk(all, maxRecorded) {
			g.Go(func() error { return res.recordIn(ctx, id, some) })
		}
	}
	err := g.Wait()
	if err != nil && types.IsIndeterminate(err) {
		return object.Errorf(object.KindUnavailable, "nothing was changed, because a directory on the path did not respond: try again: %w", err)
	}
	return err
}

func (res *Resolver) recordIn(ctx context.Context, id object.PartitionID, list []namespace.Dependent) error {
	recorded := false
	err := res.peek(ctx, id, func(v *namespace.View) (err error) {
		for _, d := range list {
			if recorded, err = v.HasDependent(d); !recorded {
				break
			}
		}
		return err
	})
	if err == nil && !recorded {
		_, err = res.Coord.Apply(ctx, id, &namespace.Command{Paths: &namespace.PathOp{Depend: list}})
	}
	if err != nil {
		return err
	}
	for _, d := range list {
		res.dependents.Add(dirIn{d.Dir, d.Partition}, d.Period)
	}
	return nil
}

// Check implements txn.Path. It waits for no intent, because its caller may hold others.
func (p path) Check(ctx context.Context) error {
	if p.checkSpeculatively(ctx) {
		return nil
	}
	for _, s := range p.steps {
		var e *namespace.Entry
		_, err := p.res.Coord.InFragment(ctx, s.parent, s.name, func(v *namespace.View, dir object.InodeID) (err error) {
			e, err = v.LookupOne(dir, s.name, true)
			return err
		})
		if err := types.IgnoreStale(err); err != nil {
			return err
		}
		if e == nil || e.Tx != nil || e.Inode != s.Inode || e.Renamed != s.Renamed {
			return errConcurrentRename()
		}
	}
	return nil
}

// checkSpeculatively reports whether the local replicas have the path, and one round of calls confirms it.
func (p path) checkSpeculatively(ctx context.Context) bool {
	s := p.res.speculate()
	if s == nil {
		return false
	}
	defer s.Close()
	holds := func(object.PartitionID) bool {
		return !slices.ContainsFunc(p.steps, func(at step) bool { return p.res.localSubdir(s, at.parent, at.name) != at.Subdir })
	}
	return holds(0) && s.Confirm(ctx, holds)
}

const (
	// missesPerGuard is how many reads resolve a path in full before one records its dependents. A
	// directory that is read only a few times so costs no log entry.
	missesPerGuard = 8
	// maxGuarding bounds the paths whose dependents are being recorded for reads.
	maxGuarding = 16
)

// checkAfterRead is Check for a path below which a partition was read. It caches a guard if that
// needs no entry.
func (p path) checkAfterRead(ctx context.Context, id object.PartitionID) error {
	epoch, err := p.res.somePathEpoch(ctx, id)
	if err != nil {
		return err
	}
	checked := p.beginRead(id, epoch)
	if err = p.Check(ctx); err == nil {
		checked()
	}
	return err
}

// beginRead is called before a read finds the path unchanged, with a path epoch that the partition has
// reached. The read then calls the result, which guards the path for later ones, now or soon.
func (p path) beginRead(id object.PartitionID, epoch uint64) (checked func()) {
	if len(p.unrecorded(id, epoch)) == 0 {
		return func() { p.keepGuard(id, epoch) }
	}
	return func() {
		misses, _ := p.res.misses.Get(p.in(id))
		if p.res.misses.Add(p.in(id), (misses+1)%missesPerGuard); misses+1 < missesPerGuard {
			return
		}
		select {
		case p.res.guarding <- struct{}{}:
		default:
			return
		}
		p.res.Coord.Background.Go(func() {
			defer func() { <-p.res.guarding }()
			ctx, cancel := context.WithTimeout(p.res.Coord.Background.Context(), p.res.Coord.Timeout())
			defer cancel()
			_, _ = p.Guard(ctx, id, epoch) // without it, reads go on resolving the path
		})
	}
}
