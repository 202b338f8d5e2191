package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unreadable is a mapped byte that faults when read.
var unreadable = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
})

// dropTimeout bounds how long a reply waits for the kernel to drop pages, which may be locked by
// reads from an unresponsive cluster.
const dropTimeout = 5 * time.Second

// beforeSize precedes a reply that carries attributes. If an open file has grown remotely, the
// kernel would adopt the size first and drop its pages afterwards, and a reader in between would
// get the zeros past the old end.
//
// The invalidation makes the kernel discard the reply, and take the size from growSize alone. So
// this is skipped if the reply changes the permissions.
func (iv *invalidator) beforeSize(n *object.Inode) {
	fl := iv.files.get(n.ID)
	if fl == nil || !iv.nodes.HasPerms(n) {
		return
	}
	if at := fl.cached.PermsChangedAt.Load(); at != nil && time.Since(*at) < icache.SizeWait {
		return // an event may have voided that reply, and this is the kernel's retry
	}
	if !iv.beforeVersion(fl, n) {
		iv.beforeSet(n)
	}
}

// beforeSet is beforeSize for a SETATTR reply, which the kernel never discards.
func (iv *invalidator) beforeSet(n *object.Inode) {
	fl := iv.files.get(n.ID)
	if fl == nil || iv.opts.Debug || fl.stuck.Load() || iv.nodes.RaiseSize(n.ID, 0) >= min(n.Size, fl.grownSize.Load()) {
		return
	}
	ctx, cancel := context.WithTimeout(iv.ctx, dropTimeout)
	defer cancel()
	_ = iv.refresh(ctx, fl, n, false) // continues in the background after a timeout
}

// refresh returns once the kernel has no attributes, and optionally no pages, older than n, and a
// size no smaller than n's. copy_file_range, splice and mappings stop at that size without
// revalidating it. fl must already have n. No process that waits for the caller may hold a page
// lock; the kernel takes none for OPEN, SETLK, GETATTR and LOOKUP.
func (iv *invalidator) refresh(ctx context.Context, fl *file, n *object.Inode, pages bool) error {
	return awaitKernel(ctx, fl, func() {
		least := iv.nodes.RaiseSize(n.ID, 0)
		grown := least < n.Size
		if grown {
			// first, because other pages may stay locked beyond the caller's timeout.
			iv.dropTail(fl, least)
		}
		iv.send(invalidation{ino: n.ID, pages: pages || grown})
		if size := min(n.Size, fl.lockedView().Size); grown {
			iv.growSize(n.ID, size)
			iv.nodes.RaiseSize(n.ID, size)
		}
	})
}

// dropTail drops the pages from offset size on, and waits until no reader holds the last one.
func (iv *invalidator) dropTail(fl *file, size int64) {
	if mark, held := fl.pages.tail(); held {
		iv.kernel.InodeNotify(iv.nodeID(fl.ino), size, 0)
		fl.pages.awaitReaders(mark, iv.opts.CacheTTL)
	}
}

// beforeCopy is beforeSize for the reply to a copy that ends at offset end.
func (iv *invalidator) beforeCopy(fl *file, end int64) {
	if _, held := fl.pages.tail(); held && !fl.stuck.Load() {
		if least := iv.nodes.RaiseSize(fl.ino, 0); least < end {
			iv.beforeReply(fl, func() { iv.dropTail(fl, least) })
		}
	}
	iv.nodes.RaiseSize(fl.ino, end)
}

// dropAttrs returns once the kernel has dropped a file's attributes. It keeps them after a direct
// write, and would execute the new content with the cached setuid bit.
func (iv *invalidator) dropAttrs(fl *file) {
	iv.beforeReply(fl, func() { iv.send(invalidation{ino: fl.ino}) })
}

// beforeReply is awaitKernel bounded by dropTimeout, after which notify continues in the
// background.
func (iv *invalidator) beforeReply(fl *file, notify func()) {
	ctx, cancel := context.WithTimeout(iv.ctx, dropTimeout)
	defer cancel()
	_ = awaitKernel(ctx, fl, notify)
}

// needsLookup reports whether the kernel must look a file up again before opening it for writing.
// After a remote truncation its size may be too large, and it would refuse a copy within the file
// whose ranges overlap only past the real end. Only a reply can lower the size, and no late event
// may void that reply.
func (iv *invalidator) needsLookup(ctx context.Context, n *object.Inode, flags uint32) bool {
	if flags&syscall.O_ACCMODE == syscall.O_RDONLY || flags&(syscall.O_TRUNC|syscall.O_APPEND) != 0 || !iv.nodes.LowerSize(n.ID, iv.files.overlay(n).Size) {
		return false
	}
	iv.beforeKernelDrop(ctx, n)
	return true
}

// awaitKernel runs notify in a goroutine, because waits in the kernel cannot be interrupted, and
// waits for it until ctx ends.
func awaitKernel(ctx context.Context, fl *file, notify func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		notify()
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

// growSize raises the kernel's size of a file. It waits for the lock of the last page.
//
// Only FUSE_NOTIFY_STORE sets a size, and it must store at least the last byte, which could undo a
// concurrent write. Linux sets the size before it copies (fuse_notify_store), so this passes a byte
// that cannot be copied. TestSendfileAndCopySeeRemoteAppends detects a kernel that behaves
// differently.
func (iv *invalidator) growSize(ino object.InodeID, size int64) {
	if size == 0 || iv.opts.Debug { // go-fuse would read the byte to log it
		return
	}
	last, err := unreadable()
	if err == nil {
		err = syscall.Errno(iv.kernel.InodeNotifyStoreCache(iv.nodeID(ino), size-1, last))
	}
	if err != syscall.EFAULT && err != syscall.ENOENT {
		iv.log.Warn("cannot update a file's size in the kernel; stat it before copying or mapping it", "inode", ino, "error", err)
	}
}
