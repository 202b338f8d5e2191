// Package blocks keeps cached content valid for as long as its extents are, whatever else happens to its
// file. It tells that by the fingerprints of the file's blocks. See "Caches" in fs/DESIGN.md.
package blocks

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxWindows bounds the windows in memory, to about 4 MB.
const maxWindows = 1024

// Options configure a Map.
type Options struct {
	// Fetch is api.Client.Fingerprints.
	Fetch func(ctx context.Context, ino object.InodeID, version uint64, off int64) ([]byte, error)
	Ops   *op.Runner
	Disk  *diskcache.Cache // nil if there is none
}

// Map has the fingerprints of recently read versions. It is safe for concurrent use.
type Map struct {
	Options
	windows cache.LRU[windowID, *window]
}

// New returns an empty Map.
func New(o Options) *Map {
	return &Map{Options: o, windows: cache.NewLRU[windowID, *window](maxWindows)}
}

// Key returns the name of an inode's current version in the disk cache. The times distinguish clusters,
// which all count from 1, and a store from an older copy of itself.
func Key(n *object.Inode) diskcache.Content {
	return diskcache.Content{Inode: uint64(n.ID), Version: n.Version, Size: n.Size, Born: n.Btime, Mtime: n.Mtime}
}

type windowID struct {
	file  diskcache.Content
	index int64
}

// window is one window of one version.
type window struct {
	windowID
	sums    lazy[[]fingerprint.Sum]   // may lack the last blocks
	earlier lazy[*record]             // what the disk had when the window was first used; may be nil
	current lazy[*record]             // see Map.homes
	missed  atomic.Int64              // the bytes that were read while current was not set
	keptAt  atomic.Pointer[time.Time] // when Map.keep last looked at the disk
}

func (m *Map) window(of *object.Inode, off int64) *window {
	id := windowID{Key(of), off / fingerprint.WindowBytes()}
	w, ok := m.windows.Get(id)
	if ok {
		return w
	}
	w = &window{windowID: id}
	if first, ok, _ := m.windows.PeekOrAdd(id, w); ok {
		return first
	}
	return w
}

// hasFingerprints reports whether a version is worth a request for them. One block is fetched as fast.
func hasFingerprints(of *object.Inode) bool {
	return of.Size > fingerprint.BlockBytes() && 0 < of.Version && of.Version < inodes.Provisional
}

// Fingerprints returns those of the blocks that overlap [off, end) in an inode's version, or nil if it cannot
// get all of them.
func (m *Map) Fingerprints(ctx context.Context, of *object.Inode, off, end int64) (list []fingerprint.Sum) {
	if !hasFingerprints(of) {
		return nil
	}
	for off -= off % fingerprint.BlockBytes(); off < end; off += fingerprint.BlockBytes() {
		sums := m.sums(ctx, m.window(of, off))
		if blockIn(off) >= len(sums) {
			return nil
		}
		list = append(list, sums[blockIn(off)])
	}
	return list
}

// blockIn returns the index of an offset's block in its window.
func blockIn(off int64) int { return int(off % fingerprint.WindowBytes() / fingerprint.BlockBytes()) }

// sums returns a window's fingerprints. After an error it has none, and the read that follows reports that.
func (m *Map) sums(ctx context.Context, w *window) []fingerprint.Sum {
	return w.sums.get(ctx, func() (sums []fingerprint.Sum, final bool) {
		raw, err := m.Fetch(ctx, object.InodeID(w.file.Inode), w.file.Version, w.index*fingerprint.WindowBytes())
		for ; len(raw) >= fingerprint.Size && len(sums) < fingerprint.WindowBlocks; raw = raw[fingerprint.Size:] {
			sums = append(sums, fingerprint.Sum(raw))
		}
		return sums, err == nil || ctx.Err() == nil && !cluster.IsOutage(err)
	})
}

// lazy is a value that the first caller computes while the others wait. The zero lazy has none yet.
type lazy[T any] struct {
	mu      sync.Mutex // guards the fields below
	value   T
	set     bool
	running chan struct{} // closed when the computation ends; nil if there is none
}

// peek returns the value if it is set.
func (l *lazy[T]) peek() (_ T, set bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value, l.set
}

// get returns the value, or the zero value if ctx ends first. A result that is not final is computed again.
func (l *lazy[T]) get(ctx context.Context, compute func() (_ T, final bool)) (zero T) {
	l.mu.Lock()
	for l.running != nil {
		running := l.running
		l.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
			return zero
		}
		l.mu.Lock()
	}
	defer l.mu.Unlock()
	if !l.set {
		l.running = make(chan struct{})
		l.mu.Unlock()
		value, final := compute()
		l.mu.Lock()
		close(l.running)
		l.value, l.set, l.running = value, final, nil
	}
	return l.value
}
