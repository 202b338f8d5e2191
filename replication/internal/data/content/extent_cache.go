package content

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// windowSize is the unit, in bytes of a file, in which extents are cached.
	windowSize = 4 << 20
	// maxWindows and maxWindowExtents bound the cache, to about 5 MB.
	maxWindows       = 4096
	maxWindowExtents = 4
)

// extentCache remembers the extents of large files for range reads, because listing them costs
// three scans of the store, or calls to the partition's leader. It needs no invalidation: every
// entry that changes a file's extents raises the inode's Change, which is a part of the key.
type extentCache = cache.LRU[window, windowExtents]

// window is an aligned range of one version of a file.
type window struct {
	inode   object.InodeID
	content object.ContentID
	change  uint64
	from    int64
}

// windowExtents has the extents of a window, unless they are too many or embed their data.
type windowExtents struct {
	list   []object.Extent
	cached bool
}

// prefetchWindow is prefetchExtents through the cache. It reports false for a range that the cache
// does not serve.
func (r *Reader) prefetchWindow(v *namespace.View, from, to int64) (bool, error) {
	w := window{r.inode.ID, r.inode.Content, r.inode.Change, from - from%windowSize}
	if r.inode.Size <= windowSize || to > w.from+windowSize {
		return false, nil
	}
	found, ok := r.store.extents.Get(w)
	if !ok {
		list, next, err := v.Extents(w.content, w.change, w.from, w.from+windowSize, maxWindowExtents)
		if err != nil {
			return false, err
		}
		if next < 0 && !slices.ContainsFunc(list, func(e object.Extent) bool { return e.Data != nil }) {
			found = windowExtents{list, true}
		}
		r.store.extents.Add(w, found)
	}
	if found.cached {
		r.prefetched.from, r.prefetched.to, r.prefetched.list = w.from, w.from+windowSize, found.list
	}
	return found.cached, nil
}
