package kernel

import (
	"context"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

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
func (k *Kernel) beforeSize(n *object.Inode) {
	fl := k.table.file(n.ID)
	if fl == nil || !k.table.hasPerms(n) {
		return
	}
	if at := fl.permsChangedAt.Load(); at != nil && time.Since(*at) < SizeWait {
		return // an event may have voided that reply, and this is the kernel's retry
	}
	if !k.beforeVersion(fl, n) {
		k.beforeSet(n)
	}
}

// beforeSet is beforeSize for a SETATTR reply, which the kernel never discards.
func (k *Kernel) beforeSet(n *object.Inode) {
	fl := k.table.file(n.ID)
	if fl == nil || fl.stuck.Load() || k.table.raiseSize(n.ID, 0) >= min(n.Size, fl.GrownSize.Load()) {
		return
	}
	ctx, cancel := context.WithTimeout(k.ctx, dropTimeout)
	defer cancel()
	_ = k.refresh(ctx, fl, n, false) // continues in the background after a timeout
}

// refresh returns once the kernel has no attributes, and optionally no pages, older than n, and a
// size no smaller than n's. copy_file_range, splice and mappings stop at that size without
// revalidating it. fl must already have n. No process that waits for the caller may hold a page
// lock; the kernel takes none for OPEN, SETLK, GETATTR and LOOKUP.
func (k *Kernel) refresh(ctx context.Context, fl *File, n *object.Inode, pages bool) error {
	return awaitKernel(ctx, fl, func() {
		least := k.table.raiseSize(n.ID, 0)
		grown := least < n.Size
		if grown {
			// first, because other pages may stay locked beyond the caller's timeout.
			k.dropTail(fl, least)
		}
		k.send(invalidation{ino: n.ID, pages: pages || grown})
		if size := min(n.Size, fl.View().Size); grown {
			k.growSize(n.ID, size)
			k.table.raiseSize(n.ID, size)
		}
	})
}

// dropTail drops the pages from offset size on, and waits until no reader holds the last one.
func (k *Kernel) dropTail(fl *File, size int64) {
	if mark, held := fl.pages.tail(); held {
		k.conn.InvalidateInode(k.NodeID(fl.ID), size, 0)
		fl.pages.awaitReaders(mark, k.Cache.MaxTTL)
	}
}

// BeforeCopy is beforeSize for the reply to a copy that ends at offset end.
func (k *Kernel) BeforeCopy(fl *File, end int64) {
	if _, held := fl.pages.tail(); held && !fl.stuck.Load() {
		if least := k.table.raiseSize(fl.ID, 0); least < end {
			k.beforeReply(fl, func() { k.dropTail(fl, least) })
		}
	}
	k.NoteGrown(fl, end)
}

// DropAttrs returns once the kernel has dropped a file's attributes. It keeps them after a direct
// write, and would execute the new content with the cached setuid bit.
func (k *Kernel) DropAttrs(fl *File) {
	k.beforeReply(fl, func() { k.send(invalidation{ino: fl.ID}) })
}

// beforeReply is awaitKernel bounded by dropTimeout, after which notify continues in the
// background.
func (k *Kernel) beforeReply(fl *File, notify func()) {
	ctx, cancel := context.WithTimeout(k.ctx, dropTimeout)
	defer cancel()
	_ = awaitKernel(ctx, fl, notify)
}

// NeedsLookup reports whether the kernel must look a file up again before opening it for writing.
// After a remote truncation its size may be too large, and it would refuse a copy within the file
// whose ranges overlap only past the real end. Only a reply can lower the size, and no late
// event, poll or recall may void that reply.
func (k *Kernel) NeedsLookup(ctx context.Context, n *object.Inode, flags uint32) bool {
	if flags&syscall.O_ACCMODE == syscall.O_RDONLY || flags&(syscall.O_TRUNC|syscall.O_APPEND) != 0 || !k.table.lowerSize(n.ID, k.Overlay(n).Size) {
		return false
	}
	k.table.expectGetattr(n.ID) // first, so that no invalidation starts behind the one that supersede awaits
	k.BeforeKernelDrop(ctx, n)
	return true
}

// awaitKernel runs notify in a goroutine, because waits in the kernel cannot be interrupted, and
// waits for it until ctx ends.
func awaitKernel(ctx context.Context, fl *File, notify func()) error {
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
func (k *Kernel) growSize(ino object.InodeID, size int64) {
	if size == 0 {
		return
	}
	last, err := unreadable()
	if err == nil {
		err = k.conn.Store(k.NodeID(ino), size-1, last)
	}
	if err != syscall.EFAULT && err != syscall.ENOENT {
		k.Log.Warn("cannot update a file's size in the kernel; stat it before copying or mapping it", "inode", ino, "error", err)
	}
}
