package chunk

import (
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// imageReader reads the bytes of a chunk file, wherever they are kept.
type imageReader interface {
	io.ReaderAt
	io.Closer
}

// chunkFile is an open chunk with its parsed header. Chunks are immutable, so
// one may be shared and kept for as long as the file is.
type chunkFile struct {
	imageReader
	header
	checksums
	disk *disk

	users  int  // guarded by the cache's mu
	cached bool // likewise
}

// fileCache keeps the most recently read files open. A file that leaves the cache is closed when
// its last user releases it.
type fileCache struct {
	limit int

	mu    sync.Mutex                                     // guards what follows
	files simplelru.LRUCache[object.ChunkID, *chunkFile] // an interface: see cache.LRU
	// evictions counts calls of evict. A file opened before one may belong to a deleted chunk, so
	// add does not cache it.
	evictions uint64
}

func newFileCache(limit int) *fileCache {
	// add evicts by itself, so that it can close the file outside the lock.
	files, _ := simplelru.NewLRU[object.ChunkID, *chunkFile](max(limit, 0)+1, nil) // the size is positive
	return &fileCache{limit: limit, files: files}
}

// get returns the cached file of id, in use until release. On a miss it returns the mark to pass
// to add.
func (c *fileCache) get(id object.ChunkID) (*chunkFile, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, ok := c.files.Get(id)
	if !ok {
		return nil, c.evictions
	}
	f.users++
	return f, 0
}

// add caches a file that was opened after get returned mark. It is in use until release.
func (c *fileCache) add(f *chunkFile, mark uint64) {
	c.mu.Lock()
	f.users++
	var out *chunkFile
	if c.limit > 0 && mark == c.evictions && !c.files.Contains(f.id) {
		f.cached = true
		c.files.Add(f.id, f)
		if c.files.Len() > c.limit {
			_, oldest, _ := c.files.GetOldest()
			out = c.remove(oldest)
		}
	}
	c.mu.Unlock()
	if out != nil {
		out.Close()
	}
}

// remove drops f from the cache, and returns it if the caller must close it.
func (c *fileCache) remove(f *chunkFile) *chunkFile {
	c.files.Remove(f.id)
	f.cached = false
	if f.users > 0 {
		return nil
	}
	return f
}

// release ends one use of f.
func (c *fileCache) release(f *chunkFile) {
	c.mu.Lock()
	f.users--
	done := f.users == 0 && !f.cached
	c.mu.Unlock()
	if done {
		f.Close() // only ever read: nothing is lost by an error
	}
}

// evict forgets id, whose file is gone from its place.
func (c *fileCache) evict(id object.ChunkID) {
	c.mu.Lock()
	c.evictions++
	var out *chunkFile
	if f, ok := c.files.Peek(id); ok {
		out = c.remove(f)
	}
	c.mu.Unlock()
	if out != nil {
		out.Close()
	}
}

func (c *fileCache) len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.files.Len()
}

func (c *fileCache) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evictions++
	var errs []error
	for _, f := range c.files.Values() {
		if c.remove(f) != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}
