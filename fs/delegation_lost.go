package fs

import (
	"context"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A deferred create can fail after it has returned. Its file then fails with EIO. If another client
// took the name, the file may be a lock that its program believes it holds. So the mount's changes
// since the create are dropped too and, after O_EXCL, all changes fail until the file is closed.

var errCreateLost = object.Errorf(object.KindInternal, "a new file could not be committed; the mount's log has the cause")

// lostCreates remembers deferred creates that have failed. It is safe for concurrent use.
type lostCreates struct {
	last atomic.Uint64                // the inode of the latest
	dir  atomic.Uint64                // its directory, until an fsync of that has reported it
	lock atomic.Pointer[object.Inode] // the lock file that is still open
}

func (l *lostCreates) blocked() error {
	if l.lock.Load() != nil {
		return errCreateLost
	}
	return nil
}

// createLost handles a deferred create that the cluster has refused.
func (c *core) createLost(lost delegation.Lost) {
	ino := lost.Inode.ID
	c.log.Error("a new file could not be committed; programs get EIO until they reopen their files",
		"directory", lost.At.Dir, "name", lost.At.Name, "error", lost.Cause)
	c.lostCreates.last.Store(uint64(ino))
	c.lostCreates.dir.Store(uint64(lost.At.Dir))
	taken := object.IsKind(lost.Cause, object.KindExists)
	if fl := c.files.get(ino); fl == nil {
		c.writeback.dropped.add(lost.Cause)
	} else {
		c.failFile(fl)
		if taken && fl.exclusive.Load() {
			c.lostCreates.lock.Store(lost.Inode)
			c.afterClose(ino) // in case it was closed meanwhile
		}
	}
	if taken {
		c.dropChangesSince(lost.Inode.Ctime)
	}
	c.inval.consume(nameChange{lost.At.Dir, lost.At.Name, false})
	c.inval.enqueue(invalidation{ino: lost.At.Dir, name: lost.At.Name}, always)
}

// failFile fails an open file whose create is lost.
func (c *core) failFile(fl *file) {
	c.writeback.dropChanges(fl, errCreateLost, func(h *handle) bool { return h.write })
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.lost, fl.losses = errCreateLost, fl.losses+1 // also if it had no content
}

// dropChangesSince fails the files with unsent changes that are not older than a time.
func (c *core) dropChangesSince(at int64) {
	for _, fl := range c.files.all() {
		fl.mu.Lock()
		since := fl.isDirty() && fl.view().Ctime >= at
		fl.mu.Unlock()
		if since {
			c.writeback.dropChanges(fl, errCreateLost, func(h *handle) bool { return h.write })
		}
	}
}

// afterClose allows changes again once a lost lock file is closed.
func (c *core) afterClose(ino object.InodeID) {
	if lock := c.lostCreates.lock.Load(); lock != nil && lock.ID == ino && c.files.get(ino) == nil {
		c.dropChangesSince(lock.Ctime)
		c.lostCreates.lock.CompareAndSwap(lock, nil)
	}
}

// commitFile makes a file's create durable, if that was deferred. closing says that it may stay
// queued.
func (c *core) commitFile(ctx context.Context, ino object.InodeID, closing bool) error {
	switch {
	case c.opts.Writeback && closing:
		return nil
	case c.opts.Writeback:
		return c.syncQueue(ctx)
	}
	err := c.commitCreates(ctx, ino)
	if err == nil && c.lostCreates.last.Load() == uint64(ino) {
		return errCreateLost
	}
	return err
}

// commitDir makes a directory's entries durable, and reports once if one was lost.
func (c *core) commitDir(ctx context.Context, dir object.InodeID) error {
	err := c.commitCreates(ctx)
	if err == nil && c.lostCreates.dir.CompareAndSwap(uint64(dir), 0) {
		return errCreateLost
	}
	return err
}
