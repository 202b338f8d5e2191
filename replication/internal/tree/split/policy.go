package split

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides which directories are split, and when.

const (
	// DefaultLarge is a compromise. The files that a directory has before its split stay in one
	// partition, which argues for few. But a split directory makes a rename a transaction.
	DefaultLarge = 1 << 15
	// A directory is looked at after each Large/lookEvery changes of its names. It is busy if those took
	// less than busyWithin, and it has Large/busyNames names.
	lookEvery, busyNames, busyWithin = 8, 32, 10 * time.Second
	// A directory that a mount is caching is split only once it has grown by Large*delegatedGrowth.
	delegatedGrowth = 32

	tick = time.Second
	// reviewEvery is how often unfinished splits are resumed, and finished ones compared with the cluster.
	reviewEvery = 15 * time.Second
	// scanEvery is how often a partition is searched for large directories, at scanRate names a tick.
	scanEvery, scanRate = 24 * time.Hour, 1 << 15
	// maxWatched bounds the directories whose changes are counted.
	maxWatched = 1 << 14
)

// changes is what has happened in a directory since it was last looked at.
type changes struct {
	count int
	since time.Time
	grown int  // by how many names, since it was first counted
	large bool // it is known to be, and is waiting for a mount
}

// activity counts the changes of names in this node's replicas.
type activity struct {
	mu   sync.Mutex
	dirs map[object.InodeID]*changes
	// due are those to look at. They stay in dirs.
	due []object.InodeID
}

// Observe counts the events of a partition's entries. It does not block.
func (svc *Service) Observe(id object.PartitionID, events []namespace.Event) {
	if id == object.Control || svc.Cluster.Alone() {
		return
	}
	a := &svc.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range events {
		e := &events[i]
		if e.Dir == 0 || e.Dir.Partition() != id { // or it is split already
			continue
		}
		c := a.of(e.Dir)
		if c.count++; c.count == max(svc.Large/lookEvery, 1) {
			a.due = append(a.due, e.Dir)
		}
		if e.Inode == 0 {
			c.grown--
		} else if e.Removed == 0 && e.Unlinked == 0 {
			c.grown++
		}
	}
}

// of returns a directory's counters. The caller holds mu.
func (a *activity) of(dir object.InodeID) *changes {
	c := a.dirs[dir]
	if c != nil {
		return c
	}
	if len(a.dirs) >= maxWatched {
		a.forgetQuiet()
	}
	c = &changes{since: time.Now()}
	a.dirs[dir] = c
	return c
}

// forgetQuiet drops the directories with the fewest changes, at least half of them.
func (a *activity) forgetQuiet() {
	for most := 1; len(a.dirs) > maxWatched/2; most *= 4 {
		maps.DeleteFunc(a.dirs, func(_ object.InodeID, c *changes) bool { return c.count <= most && (!c.large || most > maxWatched) })
	}
}

// take returns the directories to look at, and restarts their counts. With review, that includes those
// that are known to be large.
func (a *activity) take(review bool) map[object.InodeID]changes {
	a.mu.Lock()
	defer a.mu.Unlock()
	if review {
		for dir, c := range a.dirs {
			if c.large {
				a.due = append(a.due, dir)
			}
		}
	}
	due := map[object.InodeID]changes{}
	for _, dir := range a.due {
		if c := a.dirs[dir]; c != nil {
			due[dir] = *c
			c.count, c.since = 0, time.Now()
		}
	}
	a.due = nil
	return due
}

func (a *activity) setLarge(dir object.InodeID, large bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.of(dir).large = large
}

// Task splits directories.
func (svc *Service) Task() jobs.Task {
	scans, reviewed, failed := map[object.PartitionID]*scan{}, time.Now(), false
	return jobs.Task{First: tick, Every: tick, Run: func(ctx context.Context) (err error) {
		review := time.Since(reviewed) >= reviewEvery || jobs.Requested(ctx)
		due := svc.activity.take(review)
		if svc.Cluster.Alone() {
			return nil
		}
		for dir, c := range due {
			err = cmp.Or(err, lasting(svc.consider(ctx, dir, c)))
		}
		budget := cmp.Or(int(svc.ScanRate.Load()), scanRate)
		maps.DeleteFunc(scans, func(id object.PartitionID, s *scan) bool { // another leader continues it
			return s.cursor != nil && !svc.Coord.Partitions()[id].IsLed()
		})
		for p, r := range svc.Coord.Led(txn.FirstData) {
			if review {
				err = cmp.Or(err, lasting(svc.review(ctx, r)))
			}
			if scans[p.ID] == nil {
				scans[p.ID] = &scan{}
			}
			err = cmp.Or(err, svc.scan(ctx, p.ID, r, scans[p.ID], &budget))
		}
		if review {
			reviewed, failed = time.Now(), false
		}
		if failed = failed || err != nil; failed { // only a review tries again
			return cmp.Or(err, jobs.ErrSkipped)
		}
		return nil
	}, OnSuspend: func() { // the changes are not counted meanwhile
		svc.activity.take(false)
		clear(scans)
	}}
}

// lasting returns err, unless a later review does the work or another node has done it.
func lasting(err error) error {
	if object.IsKind(err, object.KindBusy) || object.IsKind(err, object.KindExists) {
		return nil
	}
	return types.IgnoreStale(err)
}

// splitInodes returns the directories and fragments of a partition that are split.
func splitInodes(v *namespace.View) (split []*object.Inode, _ error) {
	ids, err := v.Splits()
	for _, id := range ids {
		n, readErr := v.Inode(id)
		if err = cmp.Or(err, readErr); readErr == nil {
			split = append(split, n)
		}
	}
	return split, err
}

// consider splits a directory if this node leads it, and it is large or busy.
func (svc *Service) consider(ctx context.Context, id object.InodeID, c changes) error {
	r := svc.Coord.Partitions()[id.Partition()].LeaderReplica()
	if r == nil {
		return nil
	}
	// A split makes the mount list the directory again, which costs it more than it gains.
	keep := svc.IsDelegated(id) && c.grown < svc.Large*delegatedGrowth
	if keep && c.large {
		return nil
	}
	var dir *object.Inode
	names, trusted := 0, false
	err := txn.InLocalView(ctx, r, func(v *namespace.View) (err error) {
		if dir, err = v.Inode(id); err != nil || dir.IsFragmented() {
			return err
		}
		marks, err := v.Marks()
		if err != nil {
			return err
		}
		first, count, err := v.CountNames(id, svc.Large)
		if trusted = marks.Trusts(dir); first == id {
			names = count
		}
		return err
	})
	svc.activity.setLarge(id, names >= svc.Large)
	// Where every node has every partition, a split spreads only the leader's work.
	s := svc.Cluster.State()
	busy := c.count >= svc.Large/lookEvery && time.Since(c.since) < busyWithin && names >= svc.Large/busyNames && nodeCount(s) > s.Settings.RF
	width := svc.width(s)
	if err != nil || keep || !trusted || width < 2 || names < svc.Large && !busy {
		return err
	}
	return svc.Split(ctx, id, place(s, svc.Coord.DataPartitions(), id.Partition(), nil, min(width, namespace.MaxFragments)))
}

// scan is the search of a partition for directories that grew while no node was counting.
//
// What it finds is only in memory. So a search that has continued from a stored cursor is followed at
// once by a whole one.
type scan struct {
	from    object.InodeID
	cursor  *cursors.Cursor // nil between two searches
	resumed bool
	// whole means that the last search was resumed, so that this one ignores a cursor that is left.
	whole bool
	next  time.Time // when to start again
}

// scan continues a search until it has used up a budget of names.
func (svc *Service) scan(ctx context.Context, id object.PartitionID, r *txn.Replica, s *scan, budget *int) (err error) {
	if *budget <= 0 || time.Now().Before(s.next) {
		return nil
	}
	if s.cursor == nil {
		var stored object.InodeID
		s.cursor, err = svc.Cursors.Open(ctx, fmt.Sprintf("splits/%d", id), &stored)
		if err != nil {
			return err
		}
		if !s.whole {
			s.from, s.resumed = stored, stored != 0
		}
	}
	ended, err := svc.scanNames(ctx, r, s, budget)
	if !ended {
		s.cursor.Save(ctx, s.from)
		return err
	}
	s.cursor.Drop(ctx)
	if s.resumed {
		*s = scan{whole: true}
	} else {
		*s = scan{next: time.Now().Add(scanEvery)}
	}
	return err
}

// scanNames advances s.from, and reports whether it has reached the end or an unreadable record.
func (svc *Service) scanNames(ctx context.Context, r *txn.Replica, s *scan, budget *int) (ended bool, _ error) {
	const seekCost = 16 // in names
	err := txn.InLocalView(ctx, r, func(v *namespace.View) error {
		for *budget > 0 {
			dir, names, err := v.CountNames(s.from, svc.Large)
			if err != nil || dir == 0 {
				ended = true
				return err
			}
			s.from, *budget = dir+1, *budget-names-seekCost
			if names >= svc.Large {
				svc.activity.setLarge(dir, true) // by the next review, a mount that uses it has it again
			}
		}
		return nil
	})
	return ended, err
}

// review widens the split directories of a partition if the cluster has outgrown them.
func (svc *Service) review(ctx context.Context, r *txn.Replica) error {
	split, err := txn.ReadLocal(r, splitInodes)
	for _, n := range split {
		if n.Split.Moved.All && n.Fragment == nil {
			err = errors.Join(err, svc.repairOnce(ctx, n.ID), svc.widen(ctx, n))
		}
	}
	return err
}

// CompletionTask resumes the splits that a failure or a pause has interrupted. Until then, no mount can
// cache their directories.
func (svc *Service) CompletionTask() jobs.Task {
	return jobs.Task{First: reviewEvery, Every: reviewEvery, Backlog: txn.Backlog(svc.Coord, unfinishedSplits),
		Run: svc.Coord.EachLed(txn.FirstData, func(ctx context.Context, _ *txn.Partition, r *txn.Replica) error {
			split, err := txn.ReadLocal(r, unfinishedSplits)
			for _, n := range split {
				if svc.splitting.Load() != uint64(n.ID) && !svc.Cluster.Alone() {
					err = cmp.Or(err, lasting(svc.Resume(ctx, n.ID)))
				}
			}
			return err
		})}
}

func unfinishedSplits(v *namespace.View) ([]*object.Inode, error) {
	split, err := splitInodes(v)
	return slices.DeleteFunc(split, func(n *object.Inode) bool { return n.Split.Moved.All }), err
}

// repairOnce repairs a directory that no client may list or stat, unless it has been examined.
func (svc *Service) repairOnce(ctx context.Context, dir object.InodeID) error {
	if done, _ := svc.repaired.Get(dir); done {
		return nil
	}
	err := svc.Coord.RepairFragments(ctx, dir)
	svc.repaired.Add(dir, err == nil)
	return err
}

// widen splits the fragments of a directory that have at least twice their fair share of its names.
func (svc *Service) widen(ctx context.Context, dir *object.Inode) error {
	s := svc.Cluster.State()
	width := svc.width(s)
	if known, _ := svc.widths.Get(dir.ID); 2*max(known, len(dir.Split.Fragments)) > width {
		return nil
	}
	for {
		fragments, err := svc.Coord.Fragments(ctx, dir)
		if err != nil {
			return err
		}
		fragments = slices.DeleteFunc(fragments, func(f *object.Inode) bool { return f.Split != nil })
		widest := slices.MinFunc(fragments, func(a, b *object.Inode) int { return cmp.Compare(a.Fragment.Ways, b.Fragment.Ways) })
		ways := int(widest.Fragment.Ways)
		if 2*ways > width {
			svc.widths.Add(dir.ID, ways)
			return nil
		}
		var others []object.PartitionID
		for _, f := range fragments {
			if f.Fragment.Ways > widest.Fragment.Ways {
				others = append(others, f.ID.Partition())
			}
		}
		partitions := place(s, svc.Coord.DataPartitions(), widest.ID.Partition(), others, min(width/ways, namespace.MaxFragments))
		if err := svc.Split(ctx, widest.ID, partitions); err != nil {
			return err
		}
	}
}
