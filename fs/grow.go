package fs

import (
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// unreadable is a byte that has an address and no value: who reads it faults.
var unreadable = sync.OnceValues(func() ([]byte, error) {
	return unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
})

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
