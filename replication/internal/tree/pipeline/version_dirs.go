package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file finds the directories that have the noncurrent versions of keys.

// VersionDirCache has the version directories that earlier requests have found. Those are never renamed,
// so an entry is right for as long as its directory exists. It is safe for concurrent use.
type VersionDirCache struct {
	ids cache.LRU[dirPath, object.InodeID] // by bucket and prefix
}

// NewVersionDirCache returns a cache whose keys take at most 4 MiB.
func NewVersionDirCache() VersionDirCache {
	return VersionDirCache{cache.NewLRU[dirPath, object.InodeID](4 << 20 / object.MaxKey)}
}

func (c VersionDirCache) add(at dirPath, id object.InodeID) {
	if len(at.path) <= object.MaxKey {
		c.ids.Add(dirPath{at.below, strings.Clone(at.path)}, id) // the path is part of a longer string
	}
}

// versionDir is the deepest directory that exists on the path to a key's versions, and the names below it.
type versionDir struct {
	id      object.InodeID
	missing []string
}

// dirPath is a path below a directory.
type dirPath struct {
	below object.InodeID
	path  string
}

// unmadeDirs is the path to the versions of a key, of which the entry can create only the last few.
type unmadeDirs struct {
	of     *paths.Location
	except int
}

// versionDirs finds version directories in one view of each partition.
type versionDirs struct {
	coordinator *txn.Coordinator
	cache       VersionDirCache
	views       map[object.PartitionID]*namespace.View
	found       map[dirPath]versionDir // by bucket and prefix
	planned     map[dirPath]bool       // those that are missing, and will be created
	unmade      []unmadeDirs
}

func (p *Pipeline) newVersionDirs() versionDirs {
	return versionDirs{coordinator: p.Coord, cache: p.VersionDirs, views: map[object.PartitionID]*namespace.View{},
		found: map[dirPath]versionDir{}, planned: map[dirPath]bool{}}
}

func (d *versionDirs) view(ctx context.Context, id object.PartitionID) (v *namespace.View, err error) {
	if v = d.views[id]; v == nil {
		if v, err = d.coordinator.View(ctx, id); err == nil {
			d.views[id] = v
		}
	}
	return v, err
}

func (d *versionDirs) closeViews() {
	for _, v := range d.views {
		v.Close()
	}
	clear(d.views)
}

// dirOf returns the directory of a key's versions.
func (d *versionDirs) dirOf(ctx context.Context, bucket object.InodeID, key string) (dir versionDir, err error) {
	prefix := key[:strings.LastIndexByte(key, '/')+1]
	at := dirPath{bucket, prefix}
	dir, known := d.found[at]
	if known {
		return dir, nil
	}
	if dir.id, err = d.cached(ctx, at); err != nil {
		return dir, err
	} else if dir.id != 0 {
		d.found[at] = dir
		return dir, nil
	}
	dir, name := versionDir{id: bucket}, paths.VersionsDir
	if parent, nested := strings.CutSuffix(prefix, "/"); nested {
		if dir, err = d.dirOf(ctx, bucket, parent); err != nil {
			return dir, err
		}
		name = parent[strings.LastIndexByte(parent, '/')+1:]
	}
	e, err := d.lookup(ctx, dir, name, true)
	if err != nil {
		return dir, err
	}
	if e != nil {
		dir.id = e.Inode
		d.cache.add(at, dir.id)
	} else {
		dir.missing = append(slices.Clip(dir.missing), name)
	}
	d.found[at] = dir
	return dir, nil
}

// cached returns a directory that is in the cache and still has its name, or 0. It reads only the
// partition of that directory, where a walk reads that of each ancestor.
func (d *versionDirs) cached(ctx context.Context, at dirPath) (object.InodeID, error) {
	id, ok := d.cache.ids.Get(at)
	if !ok {
		return 0, nil
	}
	var dir *namespace.HintedInode
	v, err := d.view(ctx, id.Partition())
	if err == nil {
		dir, err = v.HintedInode(id)
	}
	if dir == nil || dir.Dying {
		d.cache.ids.Remove(at)
		return 0, err
	}
	return id, nil
}

// lookup finds a name in a version directory. One that is missing, or went with its last version, is empty.
func (d *versionDirs) lookup(ctx context.Context, dir versionDir, name string, isDir bool) (*namespace.Entry, error) {
	for id := dir.id; len(dir.missing) == 0; {
		id = d.coordinator.FragmentOf(id, name)
		v, err := d.view(ctx, id.Partition())
		if err != nil {
			return nil, err
		}
		if e, err := v.LookupOne(id, name, isDir); !d.coordinator.Redirected(err) {
			return e, types.IgnoreStale(err)
		}
		d.closeViews() // the fragment must be read no earlier than the redirection
	}
	return nil, nil
}
