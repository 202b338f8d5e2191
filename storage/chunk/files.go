package chunk

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fileSet is the chunk files of one disk, with their catalog. No fault of the catalog fails a
// call: the set starts an empty one, and asks the disk until Measure has completed that.
type fileSet struct {
	disk      *disk
	catalog   atomic.Pointer[catalog]
	measuring chan struct{} // has a token while the directories are compared with the catalog

	saving    wait.Mutex   // held while a catalog is saved or closed
	isSaving  atomic.Bool  // in the background
	postponed atomic.Int64 // the entries that were in memory when a save last failed

	mu           sync.Mutex // orders the start of background work before close
	closing      context.Context
	beginClosing context.CancelFunc
	background   sync.WaitGroup
}

func newFileSet(d *disk) *fileSet {
	set := &fileSet{disk: d, measuring: make(chan struct{}, 1)}
	set.closing, set.beginClosing = context.WithCancel(context.Background())
	set.catalog.Store(newCatalog())
	return set
}

// load takes up the catalog of an earlier process, for the sizes of the files.
func (set *fileSet) load() {
	if dir, ok := set.disk.cached(cachedCatalog); ok {
		set.catalog.Store(readCatalog(dir))
	}
}

// mayHave reports whether it is worth asking the disk for a chunk's file.
func (set *fileSet) mayHave(id object.ChunkID) bool {
	c := set.catalog.Load()
	if !c.complete.Load() {
		return true
	}
	l, err := c.lookup(id)
	if err != nil {
		set.discard(c, err)
	}
	return err != nil || l.exists()
}

// set records that a chunk's file has a size, or noFile. The caller holds the lock of the ID.
func (set *fileSet) set(id object.ChunkID, size int64) {
	c := set.catalog.Load()
	if err := c.set(id, size); err != nil {
		set.discard(c, err)
		return
	}
	limits := set.disk.store.limits
	switch held := int64(c.held()); {
	case held >= int64(limits.held):
		set.discard(c, errors.New("it cannot be written, and has outgrown its memory"))
	case held >= set.postponed.Load()+limits.backlog && !set.isSaving.Swap(true):
		set.inBackground(func() {
			defer set.isSaving.Store(false)
			set.save(set.closing, math.MaxInt64)
		})
	}
}

// recheck records what the disk has, and reports whether the file exists. If the disk cannot tell, the
// file counts as present and empty. The caller holds the lock of the ID.
func (set *fileSet) recheck(id object.ChunkID) (exists bool) {
	var size int64
	if info, err := set.disk.fs.Stat(OpMeasure, set.disk.path(id)); err == nil {
		size = info.Size()
	} else if errors.Is(err, fs.ErrNotExist) {
		size = noFile
	}
	set.set(id, size)
	return size != noFile
}

// discard replaces a catalog that has failed. A change that goes to the old one meanwhile is made on
// the disk already, so the next Measure finds it.
func (set *fileSet) discard(c *catalog, cause error) {
	if errors.Is(cause, errIndexClosed) || !set.catalog.CompareAndSwap(c, newCatalog()) {
		return
	}
	set.postponed.Store(0)
	set.disk.log.Warn("the catalog of the chunk files will be rebuilt", "dir", set.disk.dir, "reason", cause)
	set.inBackground(func() {
		set.saving.Lock()
		defer set.saving.Unlock()
		c.close()
	})
}

func (set *fileSet) inBackground(fn func()) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.closing.Err() == nil {
		set.background.Go(fn)
	}
}

// save writes the catalog to the cache. Without one it uses the disk's tmp/, unless the set is closing.
func (set *fileSet) save(ctx context.Context, maxMerge int64) {
	set.saving.Lock()
	defer set.saving.Unlock()
	c, d := set.catalog.Load(), set.disk
	count, _ := c.totals()
	tmp := expendableDir(d.fs, d.tmp())
	dir, done, lasting := d.cacheFor(cachedCatalog, count*runEntrySize)
	if lasting {
		defer done()
	} else {
		dir = tmp
	}
	old := c.home
	if c.isClosed() || c.held() == 0 && (old == dir.path || old == "") || !lasting && (set.closing.Err() != nil || d.failure() != nil) {
		return
	}
	switch err := c.save(ctx, dir, lasting, maxMerge); {
	case errors.Is(err, errIndexDamaged):
		set.discard(c, err)
	case err != nil:
		set.postponed.Store(int64(c.held()))
		if ctx.Err() == nil {
			d.log.Warn("cannot write the catalog of the chunk files", "dir", d.dir, "err", err)
		}
	default:
		set.postponed.Store(0)
		if cache, ok := d.cached(cachedCatalog); ok {
			cache.removeExcept(func(name string) bool { return lasting && c.needs(name) })
		}
		if old == tmp.path {
			tmp.removeExcept(func(name string) bool { return !strings.HasPrefix(name, runPrefix) || c.needs(name) })
		}
	}
}

func (set *fileSet) close() {
	set.mu.Lock()
	set.beginClosing()
	set.mu.Unlock()
	set.background.Wait()
	set.save(context.Background(), quickMerge)
	set.saving.Lock()
	defer set.saving.Unlock()
	set.catalog.Load().close()
}
