package fs

import (
	"context"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	// nodeBytes is about what an inode that the kernel knows takes here. A quarter of MemoryBytes more is for those.
	nodeBytes = 320
	// restBytes is for all that is not counted: requests under way, listings, Go's own.
	restBytes = 48 << 20
	// trimEvery is how often memory is given back; pruneBatch is of how many inodes at most.
	trimEvery  = 250 * time.Millisecond
	pruneBatch = 1 << 15
	// prefetchIdle is after how long without a read an open file's window goes to others.
	prefetchIdle = 10 * time.Second
)

// MemoryNeed is how many bytes of Go's memory the mount can do with at present, for debug.SetMemoryLimit: MemoryBytes,
// 48 MiB, and what it knows of the kernel's inodes, which from Linux 6.18 on is kept to a quarter of MemoryBytes.
func (s *Server) MemoryNeed() int64 {
	return s.fs.o.MemoryBytes + restBytes + max(s.fs.o.MemoryBytes/4, int64(s.fs.nodes.count())*nodeBytes)
}

// trim gives back, until the mount ends, what was prefetched for nobody, and has the kernel forget inodes that nobody
// uses where they are too many. An older kernel does that only when its own memory is short.
func (f *filesystem) trim(kernel *fuse.Server) {
	prunes := kernel.KernelSettings().SupportsNotify(fuse.NOTIFY_PRUNE)
	for pause(f.ctx, trimEvery) {
		if used, _ := f.rmem.stats(); used > 0 {
			for _, h := range f.handles.files() {
				h.ahead.dropIdle()
			}
		}
		if prunes {
			kernel.PruneNotify(f.nodes.beyond(int(f.o.MemoryBytes/4/nodeBytes), pruneBatch)) // what stays is asked for again
		}
	}
}

// gate bounds bytes of memory. It is safe for concurrent use.
type gate struct {
	limit int64

	mu   sync.Mutex    // guards what follows
	used int64         // never above limit, but for one request larger than it
	peak int64         // the most that used has been
	free chan struct{} // closed and replaced when bytes come back
}

func newGate(limit int64) *gate { return &gate{limit: limit, free: make(chan struct{})} }

// try takes n bytes when they are there.
func (g *gate) try(n int64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.tryLocked(n)
}

func (g *gate) tryLocked(n int64) bool {
	if g.used > 0 && g.used+n > g.limit {
		return false
	}
	g.used += n
	g.peak = max(g.peak, g.used)
	return true
}

// wait takes n bytes as soon as they are there; it fails when ctx ends first.
func (g *gate) wait(ctx context.Context, n int64) error {
	for {
		g.mu.Lock()
		ok, free := g.tryLocked(n), g.free
		g.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-free:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// put gives n bytes back.
func (g *gate) put(n int64) {
	if n == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.used -= n
	close(g.free)
	g.free = make(chan struct{})
}

// stats are the bytes in use now and the most there were.
func (g *gate) stats() (used, peak int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.used, g.peak
}
