package fs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/lease"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var errStopped = &object.Error{Kind: object.KindUnavailable, Err: errors.New("the mount is shutting down")}

// filesystem implements fuse.RawFileSystem, with one method per FUSE operation.
//
// go-fuse's node API is not used. Inode IDs are persistent and never reused, so they serve as node
// IDs and no tree has to follow renames. The raw API also exposes lock owners and notifications by
// ID.
type filesystem struct {
	fuse.RawFileSystem // returns ENOSYS for unimplemented operations
	*core

	lastUsage atomic.Pointer[api.Usage] // the fallback for StatFs
}

// core holds the mount's configuration and connects its components, each of which embeds it.
type core struct {
	backend     Backend
	opts        Options
	log         *slog.Logger
	root        object.InodeID
	grantSecret string
	readsAll    bool // the user may read all buckets, and so needs no tickets
	mapsDirect  bool // direct I/O files can be mapped (Linux 6.6); set before the first request

	// Both are nil if the mount uses no delegations. Otherwise backend leads to delegated.
	delegations *delegation.Cache
	delegated   *delegatedBackend
	lostCalls   lostCalls

	nodes     *icache.Table
	cache     *icache.Cache
	handles   *handleTable
	files     *fileTable
	attrs     *attrManager
	dirs      *dirLister
	reader    *fileReader
	writeback *writeback
	space     *spaceReserver
	locks     *lockManager
	inval     *invalidator
	holds     *lease.Holds
	leases    *lease.Session
	atimes    *atimeBatcher
	retries   openRetries
	paths     *pathChecker
	metrics   *metrics

	snapshotNodes *nodeTable[snapshotPath, *snapshotNode]

	ctx  context.Context // ends with the mount
	quit context.CancelFunc
	wg   sync.WaitGroup
}

func newFilesystem(o Options, root object.InodeID, user api.Login) *filesystem {
	c := &core{backend: o.Backend, opts: o, log: o.Logger.With("component", "fs"), root: root, readsAll: user.Role != "",
		nodes: icache.New(), handles: newHandleTable(), grantSecret: newGrantSecret(),
		snapshotNodes: newNodeTable[snapshotPath, *snapshotNode](firstSnapshotNode, statsNode)}
	c.ctx, c.quit = context.WithCancel(context.Background())
	c.ctx = api.WithGrant(c.ctx, c.grantSecret)
	c.nodes.Remember(root) // the kernel references it without a lookup, and never forgets it
	f := &filesystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), core: c}
	c.useDelegations(user)
	f.restrict(user)

	c.cache = icache.NewCache(c.nodes, c.backend, o.CacheTTL)
	c.files = &fileTable{core: c, byID: map[object.InodeID]*file{}}
	c.attrs = &attrManager{core: c}
	c.dirs = &dirLister{core: c, memory: membuf.NewLimiter(o.MemoryBytes / 8)}
	c.reader = &fileReader{core: c, budget: readahead.NewBudget(o.MemoryBytes / 2)}
	c.writeback = newWriteback(c)
	c.space = newSpaceReserver(c)
	c.locks = newLockManager(c)
	c.paths = &pathChecker{core: c, expiring: make(chan struct{}, 1)}
	c.inval = newInvalidator(c, user)
	c.holds = lease.NewHolds(c.backend, c.log)
	c.leases = lease.NewSession(c.backend, c.log, c.locks.revokeAll, c.locks.afterRevoke)
	c.atimes = newAtimeBatcher(c)
	c.metrics = newMetrics(f)
	return f
}

// runHolds maintains the open-file references until the mount ends.
func (c *core) runHolds() {
	c.holds.Run(c.ctx, c.opts.HoldRenew, func() (context.Context, func()) { return c.begin(caller{}) })
}

// start launches the background goroutines.
func (f *filesystem) start() {
	for _, run := range []func(){
		f.runHolds, f.inval.run, f.inval.listen, f.inval.runRecalls, f.inval.runPolls, f.writeback.run, f.atimes.run,
		func() { f.leases.Run(f.ctx) }, f.space.run, f.sweepSillyNames, f.locks.runRecalls,
	} {
		f.wg.Go(run)
	}
}

// stop ends them. Unflushed changes are lost.
func (f *filesystem) stop() {
	f.atimes.flush(atimeShutdownWait)
	f.holds.ReleaseAll(f.beginShutdown)
	f.removeSillyNames()
	if f.delegations != nil {
		f.delegations.Close()
	}
	f.space.returnGrants()
	f.leases.Close(f.beginShutdown)
	f.quit()
	f.wg.Wait()
	f.reader.closeDisk()
}

func (f *filesystem) String() string { return "bucketdb" }

func (f *filesystem) SetDebug(bool) {}

// Init saves the server, for notifications.
func (f *filesystem) Init(s *fuse.Server) { f.inval.kernel = s }

// nodeID returns an inode's FUSE node ID, which is the inode ID except for the root.
func (c *core) nodeID(ino object.InodeID) uint64 {
	if ino == c.root {
		return fuse.FUSE_ROOT_ID
	}
	return uint64(ino)
}

// inodeID is the inverse of nodeID.
func (c *core) inodeID(id uint64) object.InodeID {
	if id == fuse.FUSE_ROOT_ID {
		return c.root
	}
	return object.InodeID(id)
}

// Access is left to the kernel (default_permissions).
func (f *filesystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// Forget drops kernel references to an inode.
func (f *filesystem) Forget(nodeid, nlookup uint64) { f.nodes.Forget(f.inodeID(nodeid), nlookup) }

// raiseReadAhead raises the kernel's readahead from 128 KiB to a whole request. That needs root;
// otherwise sequential reads are smaller requests, served by the mount's own prefetch.
func (f *filesystem) raiseReadAhead(dir string) {
	var st unix.Statx_t // DONT_SYNC avoids a request to this mount
	if os.Geteuid() != 0 || unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return
	}
	path := fmt.Sprintf("/sys/class/bdi/%d:%d/read_ahead_kb", st.Dev_major, st.Dev_minor)
	if err := os.WriteFile(path, []byte(fmt.Sprint(maxRequest>>10)), 0o644); err != nil {
		f.log.Debug("the kernel's read-ahead stays at its default", "error", err)
	}
}
