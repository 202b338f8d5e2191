package fs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
)

// handle is one open of a file: the kernel's fh.
type handle struct {
	*client.Handle
	cached *kernel.File
	flags  uint32 // of its open
	// bypasses the page cache, and with it the kernel's handling of O_SYNC and the size
	direct   bool
	mappable bool   // allows a shared writable mapping
	opener   uint32 // the opening thread; 0 if it is in another PID namespace
	noAtime  bool   // opened with O_NOATIME, or a noncurrent version
	commits  bool   // each change is durable before it returns; see commitsFor
	writes   writeInspector
}

// dirHandle is one open of a directory.
type dirHandle struct {
	*client.Dir
	unmounting bool // opened with OpenToUnmount
}

func newDirHandle(d *client.Dir, flags uint32) dirHandle {
	return dirHandle{d, flags&OpenToUnmount == OpenToUnmount}
}

// handleTable has the open files and directories. Each has the number of the request that opened it,
// which the kernel never uses again.
type handleTable struct {
	journal *journal.Journal

	mu    sync.Mutex // guards the fields below
	m     map[uint64]tableHandle
	saved journal.Opened // reused by add
}

type tableHandle struct {
	open   any
	record journal.Record
}

// add returns the number of a new handle. v has what a successor needs beyond the request's header.
func (t *handleTable) add(in *fuse.InHeader, open any, v journal.Opened) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := tableHandle{open: open}
	t.saved = v
	t.saved.Fh, t.saved.Node, t.saved.Opener = in.Unique, in.NodeId, in.Pid
	t.journal.Put(&h.record, &t.saved)
	t.m[in.Unique] = h
	return in.Unique
}

func (t *handleTable) addDir(in *fuse.OpenIn, d *client.Dir) uint64 {
	return t.add(&in.InHeader, newDirHandle(d, in.Flags), journal.Opened{Dir: true, ID: d.ID, Flags: in.Flags})
}

func (t *handleTable) restore(fh uint64, h tableHandle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.m[fh] = h
}

func (t *handleTable) remove(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.m[fh]
	delete(t.m, fh)
	t.journal.Remove(&h.record)
	return h.open
}

func (t *handleTable) get(fh uint64) any {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[fh].open
}

func (t *handleTable) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.m)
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
		if h, ok := h.open.(H); ok {
			all = append(all, h)
		}
	}
	return all
}
