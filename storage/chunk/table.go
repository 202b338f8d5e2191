package chunk

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/internal/ordered"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// errIndexClosed means that the table was replaced, or that its disk is no longer used.
var errIndexClosed = errors.New("the index of the chunks is closed")

// table is a sorted map from chunk IDs to locations, with its recent changes in memory and the rest
// in runs. The index of a disk's packs is one, and the catalog of its files is another.
type table struct {
	pages sync.Pool    // *runPage
	size  atomic.Int64 // the entries in its runs, deletions included

	files  wait.RWMutex // guards runs and closed; held shared while runs are read; taken before mu
	runs   []*run       // newest first
	closed bool

	mu     sync.Mutex         // guards recent, and the totals of the type that embeds the table
	recent ordered.Set[entry] // what the runs lack; an entry without a location is a deletion
}

func (t *table) init() {
	t.recent = ordered.NewSet(func(a, b entry) bool { return a.id.Compare(b.id) < 0 }, 0)
	t.pages.New = func() any { return new(runPage) }
}

// lookup returns the location of a chunk, or the zero value.
func (t *table) lookup(id object.ChunkID) (location, error) {
	t.files.RLock()
	defer t.files.RUnlock()
	if t.closed {
		return location{}, errIndexClosed
	}
	t.mu.Lock()
	e, ok := t.recent.Get(entry{id: id})
	t.mu.Unlock()
	if ok {
		return e.location, nil
	}
	p := t.pages.Get().(*runPage)
	defer t.pages.Put(p)
	for _, r := range t.runs {
		_, i, end, err := r.seek(p, id)
		if err != nil {
			return location{}, err
		}
		if i < end && p.id(i) == id {
			return p.entry(i).location, nil
		}
	}
	return location{}, nil
}

// list returns up to limit chunks from an ID on.
func (t *table) list(from object.ChunkID, limit int) (list []entry, err error) {
	t.files.RLock()
	defer t.files.RUnlock()
	if t.closed {
		return nil, errIndexClosed
	}
	t.mu.Lock()
	recent := t.recent.Copy()
	t.mu.Unlock()
	err = merge(sourcesFrom(from, recent, t.runs), func(e entry) error {
		if e.exists() {
			list = append(list, e)
		}
		if len(list) == limit {
			return errEnough
		}
		return nil
	})
	return list, err
}

// sourcesFrom returns the entries from an ID on, newest source first. recent must not change.
func sourcesFrom(id object.ChunkID, recent ordered.Set[entry], runs []*run) []source {
	next, more := entry{id: id}, true
	sources := []source{func() (list []entry, _ error) {
		if more {
			more = false
			recent.Ascend(next, func(e entry) bool {
				if next, more = e, len(list) == entriesPerPage; !more {
					list = append(list, e)
				}
				return !more
			})
		}
		return list, nil
	}}
	for _, r := range runs {
		sources = append(sources, r.from(id))
	}
	return sources
}

// all returns all entries, a page at a time. Those that come or go meanwhile may be seen or not.
func (t *table) all() source {
	return pagesOf(t.list, object.ChunkID{}, func(entry) bool { return true })
}

// lister is table.list.
type lister func(from object.ChunkID, limit int) ([]entry, error)

// pagesOf returns the entries from an ID on, up to the first that is not within some range.
func pagesOf(list lister, from object.ChunkID, within func(entry) bool) source {
	more := true
	return func() ([]entry, error) {
		if !more {
			return nil, nil
		}
		page, err := list(from, listPage+1)
		if end := slices.IndexFunc(page, func(e entry) bool { return !within(e) }); end >= 0 {
			page = page[:end]
		}
		if more = len(page) > listPage && err == nil; more {
			from, page = page[listPage].id, page[:listPage]
		}
		return page, err
	}
}

// restOfPartition is pagesOf up to the end of the ID's partition.
func restOfPartition(list lister, from object.ChunkID) source {
	return pagesOf(list, from, func(e entry) bool { return e.id.Owner == from.Owner })
}

// held is the number of entries in memory.
func (t *table) held() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.recent.Len()
}

// tableDir is a directory of runs and their manifest.
type tableDir struct {
	fs   vfs.FS
	path string
	// sync makes the names in the directory durable.
	sync func() error
	// expendable means that nothing depends on its files. All calls then have the label OpCache.
	expendable bool
}

func (dir tableDir) file(name string) string { return filepath.Join(dir.path, name) }

func (dir tableDir) label(op vfs.Op) vfs.Op {
	if dir.expendable {
		return OpCache
	}
	return op
}

func (dir tableDir) openRun(name uint64, entries int64) (*run, error) {
	f, err := dir.fs.OpenFile(dir.label(OpIndexRead), dir.file(runFileName(name)), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	r := &run{file: f, name: name, entries: entries}
	r.makePivots()
	return r, nil
}

func (dir tableDir) readFile(name string) ([]byte, error) {
	f, err := dir.fs.OpenFile(dir.label(OpIndexRead), dir.file(name), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// writeManifest replaces the manifest. commit is given the last step, and may refuse it.
func (dir tableDir) writeManifest(b []byte, commit func(func() error) error) error {
	tmp := dir.file(manifestName + vfs.TempSuffix)
	if err := writeSynced(dir.fs, dir.label(OpIndex), dir.label(OpIndexSync), tmp, b); err != nil {
		return err
	}
	return commit(func() error {
		if err := dir.fs.Rename(dir.label(OpIndexRename), tmp, dir.file(manifestName)); err != nil {
			return err
		}
		return dir.sync()
	})
}

// removeExcept removes the directory's files, but for those to keep. What it cannot remove is
// harmless, and left for the next call.
func (dir tableDir) removeExcept(keep func(name string) bool) {
	files, _ := dir.fs.ReadDir(dir.label(OpIndexRead), dir.path)
	for _, f := range files {
		if !keep(f.Name()) {
			_ = dir.fs.Remove(dir.label(OpIndexRemove), dir.file(f.Name()))
		}
	}
}

// needs reports whether a file is the manifest or one of the runs. Only the caller of flush may call it.
func (t *table) needs(name string) bool {
	return name == manifestName || slices.ContainsFunc(t.runs, func(r *run) bool { return runFileName(r.name) == name })
}

// runsToMerge returns how many of the newest runs a flush of n entries should rewrite: each that is
// at most twice as large as what precedes it, up to maxBytes in all.
func (t *table) runsToMerge(n, maxBytes int64) (count int) {
	for _, r := range t.runs {
		if maxBytes -= r.pages() * blockSize; r.entries > 2*n || maxBytes < 0 {
			break
		}
		n, count = n+r.entries, count+1
	}
	return count
}

// flush writes a copy of the recent entries and the newest merged runs as one run, and frees their
// memory. publish must make the new list of runs durable. After an error the table is unchanged.
// Calls must not overlap with each other or with close.
func (t *table) flush(ctx context.Context, dir tableDir, recent ordered.Set[entry], merged int, publish func([]*run) error) error {
	r := &run{name: rand.Uint64()}
	path := dir.file(runFileName(r.name))
	var err error
	if r.file, err = dir.fs.OpenFile(dir.label(OpIndex), path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644); err != nil {
		return err
	}
	w, runs := newRunWriter(r), slices.Clone(t.runs[merged:])
	err = merge(sourcesFrom(object.ChunkID{}, recent, t.runs[:merged]), func(e entry) error {
		if err := ctx.Err(); err != nil || !e.exists() && len(runs) == 0 { // no older entry is left to hide
			return err
		}
		return w.add(e)
	})
	if err == nil && r.entries > 0 {
		err, runs = w.finish(dir.label(OpIndexSync)), slices.Insert(runs, 0, r)
	}
	if err == nil {
		err = publish(runs)
	}
	if err != nil || r.entries == 0 {
		// If a manifest names the run all the same, the next start rebuilds the table.
		_, _ = r.file.Close(), dir.fs.Remove(dir.label(OpIndexRemove), path)
	}
	if err == nil {
		t.install(recent, runs, t.runs[:merged])
	}
	return err
}

func (t *table) install(flushed ordered.Set[entry], runs, replaced []*run) {
	t.files.Lock()
	defer t.files.Unlock()
	closeRuns(replaced)
	t.setRuns(runs)
	t.mu.Lock()
	defer t.mu.Unlock()
	flushed.Scan(func(e entry) bool {
		if now, _ := t.recent.Get(e); now == e {
			t.recent.Delete(e)
		}
		return true
	})
}

func (t *table) setRuns(runs []*run) {
	var entries int64
	for _, r := range runs {
		entries += r.entries
	}
	t.runs = runs
	t.size.Store(entries)
}

func (t *table) close() {
	t.files.Lock()
	defer t.files.Unlock()
	closeRuns(t.runs)
	t.runs, t.closed = nil, true
}

func (t *table) isClosed() bool {
	t.files.RLock()
	defer t.files.RUnlock()
	return t.closed
}

func closeRuns(runs []*run) {
	for _, r := range runs {
		r.dropCopy()
		_ = r.file.Close() // it was synced, or is not used
	}
}
