package icache

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// After an open or a lock reveals a new size, the kernel requests it. An invalidation before the
// reply arrives would make it discard the reply and end reads at the old size, so invalidations are
// held back for these periods.
const (
	SizeWait  = 500 * time.Millisecond // for the request
	SizeReply = 50 * time.Millisecond  // for the reply to arrive
)

// NoteEOF records that a version was read to its end.
func (t *Table) NoteEOF(ino object.InodeID, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.eofVersion = version
	}
}

// FullyCachedVersion returns the version that the kernel has read through to the last page, or 0.
// The kernel may have evicted pages since.
func (t *Table) FullyCachedVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil && nd.eofVersion == nd.pageVersion {
		return nd.pageVersion
	}
	return 0
}

// KeepPages records that the page cache and the kernel's size are of version from now on. It
// reports whether the pages already were.
func (t *Table) KeepPages(ino object.InodeID, version uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.ensure(ino)
	same := n.pageVersion == version && version != 0
	n.pageVersion, n.sizeVersion = version, version
	if !same {
		n.eofVersion = 0
	}
	return same
}

// AdvancePages records that a local change took the file and the page cache from one version to
// another, with no remote change in between. With from 0 the pages' version becomes unknown, and
// the next open drops them.
func (t *Table) AdvancePages(ino object.InodeID, from, to uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.advancePages(from, to)
	}
}

func (n *node) advancePages(from, to uint64) {
	if from == 0 || n.pageVersion != from {
		to = 0
	}
	if n.pageVersion = to; n.sizeVersion == from || to == 0 {
		n.sizeVersion = to
	}
}

// NoteReply records attributes that are about to be sent to the kernel, and returns the ctime to
// send.
func (t *Table) NoteReply(i *object.Inode) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	if n == nil {
		return i.Ctime
	}
	n.sizeVersion, n.minSize, n.maxSize = min(n.sizeVersion, i.Version), min(n.minSize, i.Size), max(n.maxSize, i.Size)
	perms := [3]uint32{i.Mode, i.UID, i.GID}
	if n.open != nil && n.perms != perms && n.perms != [3]uint32{} {
		now := time.Now()
		n.open.PermsChangedAt.Store(&now)
	}
	n.perms = perms
	return n.ctime.of(i)
}

// RaiseSize records that the kernel's size is at least size, and returns its lower bound.
func (t *Table) RaiseSize(ino object.InodeID, size int64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.minSize, n.maxSize = max(n.minSize, size), max(n.maxSize, size)
		return n.minSize
	}
	return size
}

// LowerSize records that the kernel's size is, or is about to be, at most size. It reports whether
// it may have been larger.
func (t *Table) LowerSize(ino object.InodeID, size int64) (longer bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		longer = n.maxSize > size
		n.minSize, n.maxSize = min(n.minSize, size), min(n.maxSize, size)
	}
	return longer
}

// NoteShortRead records that a short read may have lowered the kernel's size.
func (t *Table) NoteShortRead(ino object.InodeID, size int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.minSize = min(n.minSize, size)
	}
}

// HasPerms reports whether the kernel was sent i's mode, owner and group.
func (t *Table) HasPerms(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.perms == [3]uint32{i.Mode, i.UID, i.GID}
}

// HasSize reports whether the kernel is certain to have the size of i's version.
func (t *Table) HasSize(i *object.Inode) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[i.ID]
	return n != nil && n.sizeVersion != 0 && n.sizeVersion == i.Version
}

// PageVersion returns the version in the page cache, or 0.
func (t *Table) PageVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.pageVersion
	}
	return 0
}

// SetKernelChange records that the kernel is being brought up to date with an inode's changes up to
// the given log index.
func (t *Table) SetKernelChange(ino object.InodeID, change uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.kernelChange = max(n.kernelChange, change)
	}
}

// ExpectGetattr records that the kernel will request the inode's size and rely on the reply.
func (t *Table) ExpectGetattr(ino object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		n.quietUntil, n.sizeAwaited = time.Now().Add(SizeWait), true
	}
}

// BeginGetattr extends the quiet period by up to timeout when the expected GETATTR arrives.
func (t *Table) BeginGetattr(ino object.InodeID, timeout time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil && n.sizeAwaited && time.Now().Before(n.quietUntil) {
		n.quietUntil = time.Now().Add(timeout)
	}
}

// EndGetattr reports whether this reply is the one that ExpectGetattr announced.
func (t *Table) EndGetattr(ino object.InodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || !n.sizeAwaited {
		return false
	}
	n.quietUntil, n.sizeAwaited = time.Now().Add(SizeReply), false
	return true
}

// QuietFor returns how long invalidations of the inode's attributes must be held back.
func (t *Table) QuietFor(ino object.InodeID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.m[ino]
	if n == nil || n.quietUntil.IsZero() {
		return 0
	}
	left := time.Until(n.quietUntil)
	if left <= 0 {
		n.quietUntil = time.Time{}
	}
	return max(0, left)
}

// KernelChange returns the highest index passed to SetKernelChange, or 0.
func (t *Table) KernelChange(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		return n.kernelChange
	}
	return 0
}
