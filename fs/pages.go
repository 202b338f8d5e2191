package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unreadable is a byte that has an address and no value: who reads it faults.
var unreadable = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
})

// dropPatience bounds what an answer waits for the kernel to drop pages, which may be locked for reads from a silent cluster.
const dropPatience = 5 * time.Second

// beforeSize is called before an answer tells the kernel a record. Where others have made an open file longer, the kernel
// would take the size first and drop its pages then: who reads in between gets the zeros behind the old end for content.
//
// It throws that answer away then, and has the size from grow alone. So this is left out where the answer changes who may use the file.
func (t *notifier) beforeSize(n *object.Inode) {
	fl := t.f.nodes.file(n.ID)
	if fl == nil || t.f.o.Debug || fl.stuck.Load() || t.f.nodes.reaches(n.ID, 0) >= min(n.Size, fl.outgrown.Load()) || !t.f.nodes.hasRights(n) {
		return
	}
	if at := fl.rightsAt.Load(); at != nil && time.Since(*at) < sizeWait {
		return // an event may have spoilt that answer, and the kernel asks again
	}
	ctx, cancel := context.WithTimeout(t.f.ctx, dropPatience)
	defer cancel()
	_ = t.renew(ctx, fl, n, false) // it goes on by itself
}

// renew returns when the kernel has no attributes, and if wanted no pages, that are older than n, which fl has learned, and takes
// the file to be no shorter: copy_file_range, splice and mappings end at the size that it has, without a question. Call it where
// no process can hold a page's lock that waits for the caller: for OPEN, SETLK, GETATTR and LOOKUP the kernel takes none.
func (t *notifier) renew(ctx context.Context, fl *file, n *object.Inode, pages bool) error {
	return awaitKernel(ctx, fl, func() {
		grown := t.f.nodes.reaches(n.ID, 0) < n.Size
		t.send(note{ino: n.ID, pages: pages || grown})
		if size := min(n.Size, fl.now().Size); grown {
			t.grow(n.ID, size)
			t.f.nodes.reaches(n.ID, size)
		}
	})
}

// beforeAppend is beforeSize for the answer to a write at off that passes the kernel's pages by, and has none of them locked.
func (t *notifier) beforeAppend(fl *file, off int64) {
	if fl.stuck.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(t.f.ctx, dropPatience)
	defer cancel()
	_ = awaitKernel(ctx, fl, func() { t.kernel.InodeNotify(t.f.node(fl.ino), off, 0) }) // it goes on by itself
}

// awaitKernel has a goroutine tell the kernel of a file, since nothing ends a wait in there, and waits for it until ctx ends.
func awaitKernel(ctx context.Context, fl *file, tell func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		tell()
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		fl.stuck.Store(true)
		go func() { <-done; fl.stuck.Store(false) }()
		return context.Cause(ctx)
	}
}

// grow makes the size that the kernel has of a file at least size. It waits for the lock of the last page.
//
// The only message that sets a size unasked is FUSE_NOTIFY_STORE, with at least the last byte; but a byte of ours could undo
// what a program writes there in the same moment. Linux sets the size before it copies (fuse_notify_store), so it is given one
// that cannot be copied. TestCallsThatDoNotAskForTheSize tells when a kernel does otherwise.
func (t *notifier) grow(ino object.InodeID, size int64) {
	if size == 0 || t.f.o.Debug { // go-fuse would read the byte for its log
		return
	}
	last, err := unreadable()
	if err == nil {
		err = syscall.Errno(t.kernel.InodeNotifyStoreCache(t.f.node(ino), size-1, last))
	}
	if err != syscall.EFAULT && err != syscall.ENOENT {
		t.f.log.Warn("the kernel was not told a file's size: stat it before it is copied or mapped", "inode", ino, "error", err)
	}
}

// fetching notes that the kernel reads a range, as it is now. The lock is held.
func (fl *file) fetching(s span) {
	if fl.fetched.to > 0 {
		s = span{min(s.from, fl.fetched.from), max(s.to, fl.fetched.to)}
	}
	fl.fetched = s
}

// written is called when a write by way of the kernel's pages is in the layer. The kernel let go of them before it told us: they may
// have been dropped and read again since, without that write. Then they are dropped once more, which the writer cannot wait
// for, since he may have the last one locked. The file's lock is held.
func (t *notifier) written(fl *file, s span) {
	s = span{max(s.from, fl.fetched.from), min(s.to, fl.fetched.to)}
	fl.fetched = span{} // the kernel begins a file's next write after the answer to this one
	if s.from >= s.to {
		return
	}
	before, done := fl.mending, make(chan struct{})
	fl.mending, fl.mendBy = done, time.Now().Add(dropPatience)
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		t.kernel.InodeNotify(t.f.node(fl.ino), s.from, s.to-s.from)
	}()
}

// mended waits for what written has begun. Each answer with attributes does: the kernel reads nothing after a write until it has one.
func (t *notifier) mended(ino object.InodeID) {
	fl := t.f.nodes.file(ino)
	if fl == nil {
		return
	}
	fl.mu.Lock()
	done, by := fl.mending, fl.mendBy
	fl.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(time.Until(by)):
	}
}
