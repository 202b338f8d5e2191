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
	if fl == nil || !t.f.nodes.hasRights(n) {
		return
	}
	if at := fl.rightsAt.Load(); at != nil && time.Since(*at) < sizeWait {
		return // an event may have spoilt that answer, and the kernel asks again
	}
	t.beforeSet(n)
}

// beforeSet is beforeSize for the answer to a SETATTR, which the kernel always takes.
func (t *notifier) beforeSet(n *object.Inode) {
	fl := t.f.nodes.file(n.ID)
	if fl == nil || t.f.o.Debug || fl.stuck.Load() || t.f.nodes.reaches(n.ID, 0) >= min(n.Size, fl.outgrown.Load()) {
		return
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
		least := t.f.nodes.reaches(n.ID, 0)
		grown := least < n.Size
		if grown {
			t.dropTail(fl, least) // first: other pages may stay locked for longer than anybody waits
		}
		t.send(note{ino: n.ID, pages: pages || grown})
		if size := min(n.Size, fl.now().Size); grown {
			t.grow(n.ID, size)
			t.f.nodes.reaches(n.ID, size)
		}
	})
}

// dropTail returns when nobody has the last page of a file in hand, which the kernel takes to end at size or behind it.
func (t *notifier) dropTail(fl *file, size int64) {
	if mark, held := fl.pages.tail(); held {
		t.kernel.InodeNotify(t.f.node(fl.ino), size, 0)
		fl.pages.letGo(mark, t.f.o.CacheTTL)
	}
}

// beforeCopy is beforeSize for the answer to a copy into a file, which ends at end.
func (t *notifier) beforeCopy(fl *file, end int64) {
	if _, held := fl.pages.tail(); held && !fl.stuck.Load() {
		if least := t.f.nodes.reaches(fl.ino, 0); least < end {
			t.beforeAnswer(fl, func() { t.dropTail(fl, least) })
		}
	}
	t.f.nodes.reaches(fl.ino, end)
}

// privGone returns when the kernel has dropped a file's attributes. It does not by itself after a write past its pages, and would
// run what was written with the setuid bit that it remembers.
func (t *notifier) privGone(fl *file) { t.beforeAnswer(fl, func() { t.send(note{ino: fl.ino}) }) }

// beforeAnswer is awaitKernel for dropPatience; after that it goes on by itself.
func (t *notifier) beforeAnswer(fl *file, tell func()) {
	ctx, cancel := context.WithTimeout(t.f.ctx, dropPatience)
	defer cancel()
	_ = awaitKernel(ctx, fl, tell)
}

// shrinks reports whether the kernel has to look a file up again before it is opened with flags. It may take the file to be longer
// than others have left it, and would refuse a copy within it whose ranges overlap only behind the end. No notification makes a
// size smaller, only an answer does; and no late event may spoil that one.
func (t *notifier) shrinks(ctx context.Context, n *object.Inode, flags uint32) bool {
	if flags&syscall.O_ACCMODE == syscall.O_RDONLY || flags&(syscall.O_TRUNC|syscall.O_APPEND) != 0 || !t.f.nodes.cut(n.ID, t.f.seen(n).Size) {
		return false
	}
	t.forgotten(ctx, n)
	return true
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
