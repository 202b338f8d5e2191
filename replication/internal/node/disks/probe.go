package disks

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// paths returns all paths that the node may use. It forgets those that were added to another copy of
// the metadata.
func (inv *inventory) paths(d *datadir.Dir) (paths []string, _ error) {
	for _, path := range d.StoragePaths {
		if slices.Contains(paths, absolute(path)) {
			return nil, object.Errorf(object.KindInvalid, "the storage path %s is given twice", path)
		}
		paths = append(paths, absolute(path))
	}
	here := absolute(d.MetadataPath)
	for _, r := range inv.Disks {
		r.Added = r.Added && inv.Metadata == here
		if r.Added && r.Role != removed && !slices.Contains(paths, r.Path) {
			paths = append(paths, r.Path)
		}
	}
	inv.Metadata = here
	return paths, nil
}

// storeDir returns the chunk store's name for a path. That name orders the disks for each chunk.
func (set *Set) storeDir(path string) string {
	for _, given := range set.dir.StoragePaths {
		if absolute(given) == path {
			return given
		}
	}
	return path
}

// look probes all paths at once, so that the waits for several hung disks do not add up.
func (set *Set) look(ctx context.Context, inv *inventory) ([]*sighting, error) {
	paths, err := inv.paths(set.dir)
	if err != nil {
		return nil, err
	}
	lockChecks := map[string]func() error{}
	for _, a := range set.attached {
		lockChecks[a.path] = a.checkLock
	}
	seen := make([]*sighting, len(paths))
	var all sync.WaitGroup
	for i, path := range paths {
		all.Go(func() {
			probed := &sighting{path: path} // a probe that hangs keeps it
			seen[i] = probed
			if set.stillHangs(set.storeDir(path)) || !set.dir.Within(ctx, path, func() { set.probe(probed, lockChecks[path]) }) {
				seen[i] = &sighting{path: path, err: datadir.ErrNoResponse}
			}
		})
	}
	all.Wait()
	for _, s := range seen {
		if s.err != nil && !chunk.IsDiskFault(s.err) && !s.damaged() {
			return nil, s.err // it says nothing about the disk
		}
	}
	return seen, ctx.Err()
}

// probe fills a sighting. checkLock is nil unless the node has locked the path.
func (set *Set) probe(s *sighting, checkLock func() error) {
	fsys := set.store.FS(set.storeDir(s.path))
	s.identity, s.err = datadir.ReadIdentity(fsys, s.path)
	if checkLock != nil {
		s.lockErr = checkLock()
	}
	if s.identity == nil {
		s.lostIdentity = object.IsKind(s.err, object.KindCorrupt) || s.err == nil && hasChunks(fsys, s.path)
		return
	}
	if f, err := fsys.OpenFile(opProbe, filepath.Join(s.path, meta.LockName), os.O_WRONLY, 0); err == nil {
		_ = f.Close() // nothing was written
	} else if errors.Is(err, syscall.EROFS) {
		s.readOnly = err
	}
}
