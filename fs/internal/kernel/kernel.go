// Package kernel tracks what Linux has cached of a FUSE mount, and keeps that coherent with the
// client: names, attributes, sizes and pages.
package kernel

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/device"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxQueued bounds the invalidation queue. What overflows expires by its TTL, or is recalled.
const maxQueued = 1 << 16

// Core is the part of a client.Client that a Kernel uses.
type Core struct {
	Root   object.InodeID
	Inodes *inodes.Table
	Cache  *metacache.Cache
	Events *events.Follower
	Credit *credit.Account
	// Overlay is that of content.Table, and the others are the client's.
	Overlay func(*object.Inode) *object.Inode
	Resolve func(context.Context, object.Spot) (object.InodeID, error)
	Poll    func(context.Context, *content.File) error
}

// Kernel is the client.Frontend of a FUSE mount. It never notifies the kernel from a handler's
// goroutine: a notification takes kernel locks, which a process may hold while it waits for a
// handler. It is safe for concurrent use.
type Kernel struct {
	// Set these before the first request.
	Core
	Log *slog.Logger
	// TracksPages says that the mount, and not the kernel, decides when cached pages are stale. That
	// needs events, and a TTL that allows for the time it takes to notice their absence.
	TracksPages bool
	// Gate is needed if a thread of this process makes calls on the mount, and is otherwise nil.
	Gate *Gate
	// NoRecalls is for tests, which a recall of everything would disturb.
	NoRecalls atomic.Bool

	Paths *Paths
	table *table

	conn    notifier
	missing Features
	ctx     context.Context // ends with Stop
	stop    context.CancelFunc
	wg      sync.WaitGroup

	wake         wait.Signal // the queue has work
	recallNeeded wait.Signal // events were lost
	stalled      wait.Signal // events are late

	mu    sync.Mutex                      // guards the fields below
	queue map[invalidation]uint64         // with the log index of each one's change
	saved map[invalidation]journal.Record // those of names, until they have been sent
	busy  *delivery                       // the queued invalidation being sent
}

// New returns a Kernel that has nothing cached.
func New() *Kernel {
	k := &Kernel{table: newTable(), wake: wait.NewSignal(), recallNeeded: wait.NewSignal(), stalled: wait.NewSignal(),
		queue: map[invalidation]uint64{}, saved: map[invalidation]journal.Record{}}
	k.ctx, k.stop = context.WithCancel(context.Background())
	k.Paths = &Paths{core: &k.Core, table: k.table, names: k, expiring: make(chan struct{}, 1)}
	return k
}

// Attach names the connection that gets the notifications, before it serves a request. The kernel is
// treated as if it lacked the masked features too.
func (k *Kernel) Attach(c *device.Conn, masked Features) {
	k.conn, k.missing = notifier{c, k.Credit}, Missing(c.Kernel())|masked
}

// Start launches the background work.
func (k *Kernel) Start() {
	for _, run := range []func(){k.run, k.runRecalls, k.runPolls} {
		k.wg.Go(run)
	}
}

// Stop ends it.
func (k *Kernel) Stop() {
	k.stop()
	k.wg.Wait()
}

// NodeID returns an inode's FUSE node ID, which is the inode ID except for the root.
func (c *Core) NodeID(ino object.InodeID) uint64 {
	if ino == c.Root {
		return fuse.FUSE_ROOT_ID
	}
	return uint64(ino)
}

// InodeID is the inverse of NodeID.
func (c *Core) InodeID(id uint64) object.InodeID {
	if id == fuse.FUSE_ROOT_ID {
		return c.Root
	}
	return object.InodeID(id)
}

// InvalidateName implements client.Frontend.
func (k *Kernel) InvalidateName(at object.Spot, removed object.InodeID) {
	k.enqueue(invalidation{ino: at.Dir, name: at.Name, removed: removed}, events.Always)
}

// InvalidateInode implements client.Frontend.
func (k *Kernel) InvalidateInode(ino object.InodeID, pages bool, index uint64) {
	k.enqueue(invalidation{ino: ino, pages: pages}, index)
}

// InvalidateAll implements client.Frontend.
func (k *Kernel) InvalidateAll() {
	k.stalled.Notify()
	k.recallSoon()
}

// NamesOf implements client.Frontend.
func (k *Kernel) NamesOf(ino object.InodeID) []object.Spot { return k.table.issuedNames(ino) }

// Revalidate implements client.Frontend.
func (k *Kernel) Revalidate(ctx context.Context, n *object.Inode) error {
	if err := k.Paths.expireNames(ctx); err != nil {
		return err
	}
	k.awaitProof(ctx, n)
	if k.Inodes.HasSize(n) && k.Inodes.PageVersion(n.ID) == n.Version {
		return nil
	}
	k.Inodes.AdvancePages(n.ID, 0, 0)
	if err := k.refreshForOpen(ctx, k.table.file(n.ID), n, true); err != nil {
		return err
	}
	k.Inodes.KeepPages(n.ID, n.Version)
	return nil
}
