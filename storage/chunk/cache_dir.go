package chunk

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// cacheDir is a directory on a fast device, from which lookups and listings are served:
//
//	<hash of a disk's path>.packs/  copies of the runs of its index
//	<hash of a disk's path>.files/  its catalog
//
// Any of it may be missing, damaged or out of date, or come from another disk at the same path.
type cacheDir struct {
	path    string
	reserve uint64
	writing atomic.Int64 // the bytes that all disks are about to add
}

// EnableCache lets the store keep what it knows of its disks in a directory on a faster device, so
// that finding a chunk takes no seek. It writes there only while reserve bytes stay free, and
// Measure gives space back if fewer are. Call it before Attach, or else the disks are measured as if
// the directory were empty.
func (s *Store) EnableCache(dir string, reserve int64) {
	s.cache.CompareAndSwap(nil, &cacheDir{path: dir, reserve: uint64(max(reserve, 0))})
}

const (
	cachedRuns    = ".packs"
	cachedCatalog = ".files"
)

func (d *disk) cacheName(kind string) string {
	h := fnv.New64a()
	h.Write([]byte(d.dir))
	return fmt.Sprintf("%016x%s", h.Sum64(), kind)
}

// cached returns one of the disk's directories in the cache, if the store has a cache.
func (d *disk) cached(kind string) (_ tableDir, ok bool) {
	c := d.store.cache.Load()
	if c == nil {
		return tableDir{}, false
	}
	return expendableDir(d.store.opts.FS, filepath.Join(c.path, d.cacheName(kind))), true
}

func expendableDir(fsys vfs.FS, path string) tableDir {
	return tableDir{fs: fsys, path: path, expendable: true, sync: func() error { return fsys.SyncDir(OpCache, path) }}
}

// cacheFor is cached for a caller that will write so many bytes there. It makes the directory. Unless
// it fails, the caller must call done when it has written them.
func (d *disk) cacheFor(kind string, bytes int64) (_ tableDir, done func(), ok bool) {
	dir, ok := d.cached(kind)
	if !ok {
		return dir, nil, false
	}
	c := d.store.cache.Load()
	done = func() { c.writing.Add(-bytes) }
	if ok = c.hasRoom(dir.fs, c.writing.Add(bytes)); ok {
		if _, err := dir.fs.Stat(OpCache, dir.path); err != nil {
			ok = errors.Join(dir.fs.MkdirAll(OpCache, dir.path, 0o755),
				dir.fs.SyncDir(OpCache, c.path), dir.fs.SyncDir(OpCache, filepath.Dir(c.path))) == nil
		}
	}
	if !ok {
		done()
	}
	return dir, done, ok
}

func (c *cacheDir) hasRoom(fsys vfs.FS, bytes int64) bool {
	u, err := fsys.Usage(OpCache, filepath.Dir(c.path))
	return err == nil && u.FreeBytes >= c.reserve+uint64(bytes) && !u.LacksInodes(cacheSpareInodes)
}

// cacheSpareInodes is the number of inodes that the cache leaves to the other users of its device.
const cacheSpareInodes = 2048

// openCopy lets a run use the copy that an earlier process made.
func (d *disk) openCopy(r *run) {
	dir, ok := d.cached(cachedRuns)
	if !ok {
		return
	}
	f, err := dir.fs.OpenFile(OpCache, dir.file(runFileName(r.name)), os.O_RDONLY, 0)
	if err != nil {
		return
	}
	r.cached.Store(&f)
	if _, err := r.readFrom(f, new(runPage), r.pages()-1); err != nil { // a crash has cut it off
		r.dropCopy()
	}
}

// cacheRuns gives each run of the index a copy, and removes the copies of other runs. A run for which
// that fails is read from its own disk. The caller holds ps.maintaining.
func (ps *packSet) cacheRuns(ctx context.Context) {
	dir, ok := ps.disk.cached(cachedRuns)
	if !ok || ps.closed.Load() {
		return
	}
	x := ps.index.Load()
	if !ps.disk.store.cache.Load().hasRoom(dir.fs, 0) {
		for _, r := range x.runs {
			r.dropCopy()
		}
		dir.removeExcept(func(string) bool { return false })
		return
	}
	dir.removeExcept(x.needs)
	for _, r := range x.runs {
		if r.cached.Load() != nil {
			continue
		}
		_, done, ok := ps.disk.cacheFor(cachedRuns, r.pages()*blockSize)
		if !ok {
			continue
		}
		if err := r.copyTo(ctx, dir); err != nil && ctx.Err() == nil {
			ps.disk.log.Warn("cannot cache the index of the packs; lookups may be slower", "dir", ps.disk.dir, "err", err)
		}
		done()
	}
}

// copyTo does not sync the copy, because every page has a checksum and an original.
func (r *run) copyTo(ctx context.Context, dir tableDir) error {
	const step = 256 * blockSize
	path := dir.file(runFileName(r.name))
	f, err := dir.fs.OpenFile(OpCache, path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	size := r.pages() * blockSize
	buf := make([]byte, min(size, step))
	for at := int64(0); at < size && err == nil; at += step {
		if err = ctx.Err(); err == nil {
			_, err = io.CopyBuffer(f, io.NewSectionReader(r.file, at, min(step, size-at)), buf)
		}
	}
	if err != nil {
		_, _ = f.Close(), dir.fs.Remove(OpCache, path)
		return err
	}
	dropCache(r.file, 0) // the page cache need not have both
	r.cached.Store(&f)
	return nil
}

// trimCache removes the directories of disks that the store has given up.
func (s *Store) trimCache() {
	c := s.cache.Load()
	if c == nil || s.away.Load() {
		return
	}
	root := expendableDir(s.opts.FS, c.path)
	root.removeExcept(func(name string) bool {
		inUse := slices.ContainsFunc(s.disks(), func(d *disk) bool { return name == d.cacheName(filepath.Ext(name)) })
		if !inUse {
			expendableDir(s.opts.FS, root.file(name)).removeExcept(func(string) bool { return false })
		}
		return inUse
	})
}
