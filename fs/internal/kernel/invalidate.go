package kernel

import (
	"cmp"
	"context"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// invalidation tells the kernel to expire a name in directory ino or, if name is empty, the
// attributes of ino and optionally its pages.
type invalidation struct {
	ino     object.InodeID
	name    string
	removed object.InodeID // the inode that the name led to, if it has no links left
	pages   bool
	again   bool // a retry: the kernel did not have the inode the first time
}

// delivery is an invalidation that is being sent.
type delivery struct {
	ino  object.InodeID
	done chan struct{}
}

// dropPages queues an invalidation of an inode's pages and attributes.
func (k *Kernel) dropPages(ino object.InodeID) {
	k.enqueue(invalidation{ino: ino, pages: true}, events.Always)
}

// refreshForOpen is refresh for an open or a lock, after which the kernel requests the attributes.
func (k *Kernel) refreshForOpen(ctx context.Context, fl *File, n *object.Inode, pages bool) error {
	if err := k.supersede(ctx, n); err != nil {
		return err
	}
	k.table.expectGetattr(n.ID)
	return k.refresh(ctx, fl, n, pages)
}

// BeforeKernelDrop precedes a reply after which the kernel drops the inode's attributes by itself,
// as it does for an ACL. The kernel then requests the mode for a permission check, and the change's
// event must not void that reply.
func (k *Kernel) BeforeKernelDrop(ctx context.Context, n *object.Inode) {
	err := k.supersede(ctx, n)
	v := k.Inodes.PageVersion(n.ID)
	if err != nil || v == n.Version {
		return
	}
	// supersede has suppressed the event of a remote write. In the queue, an open file's
	// invalidation could void that reply just as the event would.
	switch fl := k.table.file(n.ID); {
	case fl != nil && !fl.stuck.Load():
		k.noteDropped(fl)
		k.beforeReply(fl, func() { k.send(invalidation{ino: n.ID, pages: true}) })
	case fl != nil || v != 0:
		k.dropPages(n.ID)
	}
}

// supersede suppresses the events for all changes up to n, because the caller is about to bring the
// kernel up to date. Once it returns, none of them is sent. The kernel discards a GETATTR reply if
// an invalidation arrived since its request, and would then cut reads short at the old size.
func (k *Kernel) supersede(ctx context.Context, n *object.Inode) error {
	k.Inodes.NoteRefreshed(n.ID, n.Change)
	for {
		k.mu.Lock()
		busy := k.busy
		k.mu.Unlock()
		if busy == nil || busy.ino != n.ID {
			return nil
		}
		select {
		case <-busy.done:
		case <-ctx.Done():
			// The caller will send nothing, and the queued invalidations are suppressed.
			k.dropPages(n.ID)
			return context.Cause(ctx)
		}
	}
}

// enqueue queues an invalidation for the change at a log index.
func (k *Kernel) enqueue(n invalidation, index uint64) {
	// Nothing else drops the pages of an open file, and those files are few.
	needed := n.pages && k.Inodes.IsOpen(n.ino)
	k.mu.Lock()
	_, fits := k.queue[n]
	if fits = fits || needed || len(k.queue) < maxQueued; fits {
		k.queue[n] = max(k.queue[n], index)
		k.saveQueued(n)
	}
	k.mu.Unlock()
	if !fits {
		k.recallSoon()
	}
	k.wake.Notify()
}

// run delivers queued invalidations until the mount ends.
func (k *Kernel) run() {
	for {
		select {
		case <-k.ctx.Done():
			return
		case <-k.wake:
		}
		for k.sendNext() && k.ctx.Err() == nil {
		}
	}
}

// sendNext sends one queued invalidation, and reports whether any was ready.
func (k *Kernel) sendNext() bool {
	k.mu.Lock()
	var n invalidation
	found, later := false, time.Duration(0)
	for next, index := range k.queue {
		found = next.name != "" || index > k.Inodes.Refreshed(next.ino)
		if left := k.heldBack(next); found && left > 0 {
			later, found = min(cmp.Or(later, left), left), false
			continue
		}
		delete(k.queue, next)
		if found {
			n = next
			break
		}
	}
	if !found {
		k.mu.Unlock()
		if later > 0 {
			time.AfterFunc(later, k.wake.Notify)
		}
		return false
	}
	now := &delivery{n.ino, make(chan struct{})}
	if n.name != "" {
		// Supersede must not wait for it: it needs the directory's lock, which supersede's caller
		// may hold.
		now.ino = 0
	}
	k.busy = now
	k.mu.Unlock()
	if fl := k.table.file(n.ino); fl != nil && n.pages {
		k.noteDropped(fl)
	}
	k.send(n)
	k.mu.Lock()
	k.busy = nil
	k.saveQueued(n)
	k.mu.Unlock()
	close(now.done)
	return true
}

// heldBack returns how long an invalidation must stay queued. Waiting at the gate would delay all others.
func (k *Kernel) heldBack(n invalidation) time.Duration {
	switch {
	case n.name == "":
		return k.table.quietFor(n.ino)
	case k.Gate.isClosed(n.ino, cmp.Or(n.removed, n.ino)):
		return gateRetry
	}
	return 0
}

// send notifies the kernel. ENOENT means that nothing was cached.
func (k *Kernel) send(n invalidation) {
	switch {
	case n.removed != 0: // wakes inotify watchers of the file
		end := k.Gate.pass(n.ino, n.removed)
		k.conn.Delete(k.NodeID(n.ino), k.NodeID(n.removed), n.name)
		end()
		// In case the kernel has another inode under the name.
		k.ExpireName(object.Spot{Dir: n.ino, Name: n.name})
	case n.name != "":
		k.ExpireName(object.Spot{Dir: n.ino, Name: n.name})
	default:
		from := int64(-1)
		if n.pages {
			from = 0
		}
		if k.conn.InvalidateInode(k.NodeID(n.ino), from, 0) == syscall.ENOENT && k.Cache.LongTTL() && !n.again && k.Inodes.Has(n.ino) {
			// The inode's first reply is still in flight, and carries a long TTL.
			time.AfterFunc(SizeWait, func() { k.enqueue(invalidation{ino: n.ino, again: true}, events.Always) })
		}
	}
}

// IsIdle reports whether every invalidation so far has been sent.
func (k *Kernel) IsIdle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.queue) == 0 && k.busy == nil
}
