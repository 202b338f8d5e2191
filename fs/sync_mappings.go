package fs

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// Without kernel.MunmapWaits, a program that has closed a mapped file can exit while its pages are
// still queued in the kernel. They count as clean, so no notification waits for them, and an unmount
// discards them. A sync of the mount therefore waits until they have stopped arriving.

// latePagesGap is the longest expected pause between two requests of that queue.
const latePagesGap = 500 * time.Millisecond

// latePages tracks the writes of such pages. It is safe for concurrent use.
type latePages struct {
	mu      sync.Mutex // guards the fields below
	running int
	bytes   int64     // of those that have ended
	ended   time.Time // when the last one did
}

// begin counts a write until end is called.
func (p *latePages) begin(bytes int) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running, p.bytes, p.ended = p.running-1, p.bytes+int64(bytes), time.Now()
	}
}

// progress returns the bytes so far, and whether more may follow.
func (p *latePages) progress() (bytes int64, arriving bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes, p.running > 0 || time.Since(p.ended) < latePagesGap
}

// mayGetLatePages reports whether the kernel may queue pages of a handle that no call waits for.
func (f *filesystem) mayGetLatePages(h *handle) bool {
	return f.kernel.Lacks(kernel.MunmapWaits) && h.mappable && h.File.State().Closed
}

// awaitLatePages returns once the kernel has sent the pages that it had queued. It releases a handle
// only after the last of them. If the handle stays, a pause shows the end, or else the amount: a page
// is queued twice at most. Before an unmount, it also waits for a first page.
func (f *filesystem) awaitLatePages(ctx context.Context, unmounting bool) error {
	before, _ := f.latePages.progress()
	for start, most := time.Now(), int64(0); ; {
		var size int64
		for _, h := range f.handles.files() {
			if f.mayGetLatePages(h) {
				size += h.File.View().Size
			}
		}
		most = max(most, 2*size)
		bytes, arriving := f.latePages.progress()
		if expected := arriving || unmounting && time.Since(start) < latePagesGap; size == 0 || !expected || bytes-before >= most {
			return nil
		}
		if wait.Sleep(ctx, latePagesGap/50) != nil {
			return context.Cause(ctx)
		}
	}
}
