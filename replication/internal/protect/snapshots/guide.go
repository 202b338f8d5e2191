package snapshots

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A comparison with more changes than these visits every name instead. One of a part of the bucket has
// the lower limit, because the changes may all be elsewhere.
const (
	maxGuided       = 1 << 18
	maxGuidedInPart = 1 << 14
)

// changes collects up to limit changes between two states from all partitions.
func (svc *Service) changes(ctx context.Context, root object.InodeID, a, b uint64, limit int) (namespace.Changes, error) {
	var mu sync.Mutex // guards all
	all := namespace.Changes{Tracked: true}
	var g errgroup.Group
	g.SetLimit(16)
	for id := range svc.Coord.PartitionIDs(txn.FirstData) {
		g.Go(func() error {
			svc.Coord.BetweenReads()
			return svc.Coord.InView(ctx, id, func(v *namespace.View) error {
				mu.Lock()
				left := max(0, limit-len(all.Names)-len(all.Inodes))
				mu.Unlock()
				c, err := v.Changes(root, a, b, left)
				mu.Lock()
				defer mu.Unlock()
				all.Names, all.Inodes = append(all.Names, c.Names...), append(all.Inodes, c.Inodes...)
				all.Tracked, all.Truncated = all.Tracked && c.Tracked, all.Truncated || c.Truncated
				return err
			})
		})
	}
	err := g.Wait()
	return all, err
}

// awaitAccepted returns once the partitions list every change of a bucket that was accepted before the call.
// A mount may still have it in its queue. And a transaction commits in one partition, while the others
// list their parts only when it finishes: a rename would look like a new name, which a restore deletes.
func (svc *Service) awaitAccepted(ctx context.Context, root object.InodeID) error {
	if err := svc.Recall(ctx, root); err != nil {
		return err
	}
	return svc.eachPartition(func(id object.PartitionID) error { return svc.Coord.AwaitOpen(ctx, id, root) })
}

// Unchanged reports whether a bucket is known to be as a snapshot has it.
func (svc *Service) Unchanged(ctx context.Context, since *Tree) (bool, error) {
	c, err := svc.changes(ctx, since.info.Root, since.info.ID, 0, 0)
	return c.Tracked && !c.Truncated, err
}

// guide has, by directory, the stored names at or below which two states may differ. It says nothing
// about a directory that only one of them has.
type guide map[object.InodeID]map[string]bool

// everyName in a guide stands for all names of its directory.
const everyName = ""

// add adds a name, and the names above it.
func (g guide) add(dir *place, stored string) {
	for ; dir != nil && !g[dir.inode][stored]; dir, stored = dir.parent, dir.stored {
		if g[dir.inode] == nil {
			g[dir.inode] = map[string]bool{}
		}
		g[dir.inode][stored] = true
	}
}

func (g guide) addPlaces(found map[object.InodeID][]*place) {
	for _, places := range found {
		for _, p := range places {
			g.add(p.parent, p.stored)
		}
	}
}

// namesFrom returns a directory's names from one on, in order.
func (g guide) namesFrom(dir object.InodeID, from string) []string {
	names := slices.Sorted(maps.Keys(g[dir]))
	i, _ := slices.BinarySearch(names, from)
	return names[i:]
}

// buildGuide turns the changed names and inodes into a guide.
func (c *Comparison) buildGuide(ctx context.Context, changes namespace.Changes) (guide, error) {
	g := guide{}
	for _, at := range changes.Names {
		dir, err := c.placeOfNames(ctx, at.Dir)
		if err != nil {
			return nil, err
		}
		g.add(dir, at.Name)
	}
	var files, noncurrent []*namespace.HintedInode
	for _, id := range distinct(changes.Inodes) {
		now, err := c.new.member(ctx, id)
		switch {
		case now == nil && err == nil && c.history:
			if now, err = c.changedVersion(ctx, id); now != nil {
				noncurrent = append(noncurrent, now)
			}
		case now == nil:
		case now.IsDir():
			err = c.addDir(ctx, g, now.Inode)
		default: // a file that the old state lacks has only new names
			var was *namespace.HintedInode
			if was, err = c.old.member(ctx, id); was != nil && c.differs(was.Inode, now.Inode) {
				files = append(files, now)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	found, err := c.new.files(ctx, files, false)
	if g.addPlaces(found); err != nil {
		return nil, err
	}
	for _, n := range files {
		if c.history && len(found[n.ID]) == 0 { // not every version counts its link as one
			noncurrent = append(noncurrent, n)
		}
	}
	found, err = c.new.versions(ctx, noncurrent)
	g.addPlaces(found)
	return g, err
}

func (c *Comparison) differs(was, now *object.Inode) bool {
	return !Identical(was, now) || c.history && !sameEntry(Pair{Old: was, New: now})
}

// changedVersion returns an inode's new record if both states have it only as a noncurrent version, and
// it differs. One that has become a version has a new name.
func (c *Comparison) changedVersion(ctx context.Context, id object.InodeID) (*namespace.HintedInode, error) {
	now, err := c.new.state.hinted(ctx, id)
	if now == nil || !namespace.IsOnlyVersion(now.Inode) || !now.IsIn(c.new.root.inode) {
		return nil, err
	}
	was, err := c.old.state.hinted(ctx, id)
	if was == nil || !namespace.IsOnlyVersion(was.Inode) || !c.differs(was.Inode, now.Inode) {
		return nil, err
	}
	return now, nil
}

// addDir adds a changed directory or fragment to a guide.
//
// The partitions of a live bucket list their changes at different instants. A split can move a new name
// from one that has yet to answer to one that has, and then neither lists it. So the guide gets every
// name of a directory whose split has advanced.
func (c *Comparison) addDir(ctx context.Context, g guide, now *object.Inode) error {
	p, err := c.new.dir(ctx, now.ID)
	if p == nil {
		return err
	}
	g.add(p.parent, p.stored)
	if now.Split == nil || c.new.state.snapshotID() != 0 {
		return nil
	}
	was, err := c.old.member(ctx, now.ID)
	if was != nil && (was.Split == nil || was.Split.Steps != now.Split.Steps) {
		g.add(p, everyName)
	}
	return err
}

// placeOfNames returns where the new state has a directory, or the directory of a fragment. If that state is
// the earlier one, it may be from before the fragment.
func (c *Comparison) placeOfNames(ctx context.Context, id object.InodeID) (*place, error) {
	dir, err := c.new.dir(ctx, id)
	if to := c.new.state.snapshotID(); dir != nil || err != nil || to == 0 || to > c.old.state.snapshotID() {
		return dir, err
	}
	later, err := c.old.member(ctx, id)
	if later == nil || later.Fragment == nil {
		return nil, err
	}
	return c.placeOfNames(ctx, later.Fragment.Of)
}

// addLinks adds all old names of the files that have or had several, and that have changed or moved with
// their directory, so that a restore can link them again.
func (c *Comparison) addLinks(ctx context.Context, changes namespace.Changes) error {
	ids, read := changes.Inodes, map[object.InodeID]bool{}
	for _, at := range changes.Names {
		dir, err := c.old.dir(ctx, at.Dir)
		var was, now object.InodeID
		if dir != nil {
			was, err = c.old.state.lookup(ctx, dir.inode, at.Name)
		}
		switch {
		case was == 0:
		case !strings.HasSuffix(at.Name, "/"):
			ids = append(ids, was)
		case c.includes(dir.key()+at.Name) || strings.HasPrefix(c.prefix, dir.key()+at.Name):
			if now, err = c.new.state.lookup(ctx, dir.inode, at.Name); err == nil && now != was {
				ids, err = c.appendLinked(ctx, ids, was, read)
			}
		}
		if err != nil {
			return err
		}
	}
	var files []*namespace.HintedInode
	for _, id := range distinct(ids) {
		was, err := c.old.member(ctx, id)
		now := was
		if was != nil && was.Names() == 1 {
			now, err = c.new.member(ctx, id)
		}
		if err != nil {
			return err
		}
		if now != nil && !now.IsDir() && now.Names() > 1 {
			files = append(files, was)
		}
	}
	found, err := c.old.files(ctx, files, false)
	c.guide.addPlaces(found)
	return err
}

// appendLinked appends the files with several names below a directory of the old state, unless it was read.
func (c *Comparison) appendLinked(ctx context.Context, ids []object.InodeID, dir object.InodeID, read map[object.InodeID]bool) ([]object.InodeID, error) {
	if read[dir] {
		return ids, nil
	}
	read[dir] = true
	for p, err := range pairs(ctx, dirCursor{read: c.old.state.list, dir: dir}, dirCursor{}) {
		switch {
		case err != nil || p.a.Attr == nil:
		case p.a.Attr.IsDir():
			ids, err = c.appendLinked(ctx, ids, p.a.Inode, read)
		case p.a.Attr.Names() > 1:
			ids = append(ids, p.a.Inode)
		}
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

func distinct(ids []object.InodeID) []object.InodeID {
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}
