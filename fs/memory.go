package fs

import (
	"context"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
)

const (
	// nodeBytes is about what an inode that the kernel knows takes here. A quarter of MemoryBytes more is for those.
	nodeBytes = 400
	// trimEvery is how often memory is given back; pruneBatch is of how many inodes at most.
	trimEvery  = 250 * time.Millisecond
	pruneBatch = 1 << 15
	// prefetchIdle is after how long without a read an open file's window goes to others.
	prefetchIdle = 10 * time.Second
)

// MemoryNeed is how many bytes of Go's memory the mount can do with at present, for debug.SetMemoryLimit: twice MemoryBytes. A quarter
// of MemoryBytes is for the inodes that the kernel knows, an eighth for listings, the rest for requests under way and for garbage. Before
// Linux 6.18 it is more where the kernel knows more inodes: it cannot be asked to forget any.
func (s *Server) MemoryNeed() int64 {
	memory := s.fs.o.MemoryBytes
	if s.fuse.KernelSettings().SupportsNotify(fuse.NOTIFY_PRUNE) {
		return 2 * memory
	}
	return 2*memory + max(0, int64(s.fs.nodes.count())*nodeBytes-memory/4)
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
	used int64         // above limit only by one request larger than it, or by what was taken without asking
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

// put gives n bytes back; negative: it takes so many, whether they are there or not.
func (g *gate) put(n int64) {
	if n == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.used -= n; n < 0 {
		g.peak = max(g.peak, g.used)
		return
	}
	close(g.free)
	g.free = make(chan struct{})
}

// stats are the bytes in use now and the most there were.
func (g *gate) stats() (used, peak int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.used, g.peak
}
