package notify

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxListed bounds the directories that are listed into the index, and maxPages the pages of each.
	maxListed = 1024
	maxPages  = 16
	pageSize  = 1000
	// maxDepth ends a path whose outdated names form a loop.
	maxDepth = object.MaxPath / 2
)

// namesOf returns the names that an inode may have, the most likely last. The caller holds the lock.
func (r *Replayer) namesOf(ino object.InodeID) []object.Spot {
	indexed := r.index.links[ino]
	return append(slices.DeleteFunc(r.Mount.NamesOf(ino), func(at object.Spot) bool { return slices.Contains(indexed, at) }), indexed...)
}

// pathOf returns the names that lead from the root to a directory. With fresh it relies on the
// cluster alone.
func (r *Replayer) pathOf(ctx context.Context, dir object.InodeID, fresh bool) (path []object.Spot, err error) {
	for dir != r.Root {
		var names []object.Spot
		if r.locked(func() { names = r.namesOf(dir) }); fresh || len(names) == 0 {
			at, err := r.locate(ctx, dir)
			if err != nil {
				return nil, err
			}
			names = append(names, at)
		}
		if path = append(path, names[len(names)-1]); len(path) > maxDepth {
			return nil, errUnreachable
		}
		dir = path[len(path)-1].Dir
	}
	slices.Reverse(path)
	return path, nil
}

// locate asks the cluster for the name of a directory.
func (r *Replayer) locate(ctx context.Context, dir object.InodeID) (at object.Spot, err error) {
	n, err := r.Cluster.GetAttr(ctx, dir)
	if err == nil && n.Parent != 0 {
		_, err = r.list(ctx, n.Parent, func(e object.DirEntry) bool {
			if e.Inode == dir {
				at = object.Spot{Dir: n.Parent, Name: e.Name}
				r.index.put(at, dentry{ino: dir, isDir: true})
			}
			return e.Inode != dir
		})
	}
	if cluster.IsGone(err) || err == nil && at.Dir == 0 {
		err = errUnreachable
	}
	return at, err
}

// list calls visit, with the lock held, for the first entries of a directory until it returns false.
// whole says that it has reached the end.
func (r *Replayer) list(ctx context.Context, dir object.InodeID, visit func(object.DirEntry) bool) (whole bool, _ error) {
	for page, cursor := 0, ""; page < maxPages; page++ {
		entries, next, err := r.Cluster.ReadDir(ctx, dir, cursor, pageSize, false)
		stopped := false
		r.locked(func() {
			stopped = slices.ContainsFunc(entries, func(e object.DirEntry) bool { return cluster.IsLegalName(e.Name) && !visit(e) })
		})
		if cursor = next; err != nil || stopped || next == "" {
			return err == nil && !stopped, err
		}
	}
	return false, nil
}

// listDirs lists the kernel's directories into the index, unless that was done since a given time.
// Finding them visits every inode, so it gets at most a tenth of the time.
func (r *Replayer) listDirs(ctx context.Context, since time.Time) {
	if r.listedAt.After(since) || wait.Sleep(ctx, time.Until(r.nextList)) != nil {
		return
	}
	r.listedAt = time.Now()
	dirs := r.Mount.Dirs()
	r.locked(func() {
		for _, known := range []map[object.InodeID]bool{r.index.listed, r.index.partial} {
			for dir := range known {
				if !r.Mount.Has(dir) {
					r.index.dropDir(dir)
				}
			}
		}
		dirs = slices.DeleteFunc(dirs, func(dir object.InodeID) bool { return r.index.listed[dir] })
		for _, dir := range dirs {
			r.index.partial[dir] = true
		}
	})
	r.nextList = time.Now().Add(9 * time.Since(r.listedAt))
	for _, dir := range dirs {
		fits := false
		if r.locked(func() { fits = r.index.size < r.MaxNames/2 && len(r.index.listed) < maxListed }); !fits {
			return
		}
		whole, err := r.list(ctx, dir, func(e object.DirEntry) bool { // a directory that refuses is not asked again
			if at := (object.Spot{Dir: dir, Name: e.Name}); r.index.get(at).ino == 0 {
				r.index.put(at, dentry{ino: e.Inode, isDir: e.Type == object.TypeDirectory})
			}
			return r.index.size < r.MaxNames/2
		})
		if ctx.Err() != nil {
			return
		}
		r.locked(func() {
			if r.index.listed[dir] = true; whole || cluster.IsGone(err) || object.IsKind(err, object.KindPermission) {
				delete(r.index.partial, dir)
			}
		})
	}
}
