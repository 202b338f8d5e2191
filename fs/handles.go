package fs

import (
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
)

// handle is one open of a file: the kernel's fh.
type handle struct {
	*client.Handle
	cached *kernel.File
	// bypasses the page cache, and with it the kernel's handling of O_SYNC and the size
	direct   bool
	mappable bool   // allows a shared writable mapping
	opener   uint32 // the opening thread; 0 if it is in another PID namespace
	noAtime  bool   // opened with O_NOATIME, or a noncurrent version
	commits  bool   // each change is durable before it returns; see commitsFor
}

// dirHandle is one open of a directory.
type dirHandle struct {
	*client.Dir
	unmounting bool // opened with OpenToUnmount
}

// handleTable assigns numbers to open files and directories.
type handleTable struct {
	mu   sync.Mutex // guards the fields below
	next uint64
	m    map[uint64]any
}

func (t *handleTable) add(h any) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.next++; t.m == nil {
		t.m = map[uint64]any{}
	}
	t.m[t.next] = h
	return t.next
}

func (t *handleTable) remove(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.m[fh]
	delete(t.m, fh)
	return h
}

func (t *handleTable) get(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[fh]
}

// file returns the handle of an open file, or nil.
func (t *handleTable) file(fh uint64) *handle {
	h, _ := t.get(fh).(*handle)
	return h
}

// files returns the handles of all open files.
func (t *handleTable) files() []*handle { return handlesOf[*handle](t) }

// handlesOf returns all handles of one type.
func handlesOf[H any](t *handleTable) (all []H) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.m {
		if h, ok := h.(H); ok {
			all = append(all, h)
		}
	}
	return all
}
