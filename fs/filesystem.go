package fs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/lease"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/tracing"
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
	backend    Backend
	opts       Options
	log        *slog.Logger
	root       object.InodeID
	mapsDirect bool // direct I/O files can be mapped (Linux 6.6); set before the first request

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
	metrics   *metrics

	ctx  context.Context // ends with the mount
	quit context.CancelFunc
	wg   sync.WaitGroup
}

func newFilesystem(o Options, root object.InodeID, user api.Login) *filesystem {
	c := &core{backend: o.Backend, opts: o, log: o.Logger.With("component", "fs"), root: root,
		nodes: icache.New(), handles: newHandleTable()}
	c.ctx, c.quit = context.WithCancel(context.Background())
	c.nodes.Remember(root) // the kernel references it without a lookup, and never forgets it
	f := &filesystem{RawFileSystem: fuse.NewDefaultRawFileSystem(), core: c}
	f.restrict(user)

	c.cache = icache.NewCache(c.nodes, c.backend, o.CacheTTL)
	c.files = &fileTable{core: c, byID: map[object.InodeID]*file{}}
	c.attrs = &attrManager{core: c}
	c.dirs = &dirLister{core: c, memory: membuf.NewLimiter(o.MemoryBytes / 8)}
	c.reader = &fileReader{core: c, budget: readahead.NewBudget(o.MemoryBytes / 2)}
	c.writeback = newWriteback(c)
	c.space = &spaceReserver{core: c, lastSpace: make(chan struct{}, 1)}
	c.locks = &lockManager{core: c}
	c.inval = newInvalidator(c)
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
		f.runHolds, f.inval.run, f.inval.listen, f.inval.runRecalls, f.writeback.run, f.atimes.run,
		func() { f.leases.Run(f.ctx) }, f.space.run, f.sweepSillyNames,
	} {
		f.wg.Go(run)
	}
}

// stop ends them. Unflushed changes are lost.
func (f *filesystem) stop() {
	f.atimes.flush(atimeShutdownWait)
	f.holds.ReleaseAll(f.beginShutdown)
	f.removeSillyNames()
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

// begin returns the context of one operation, and the function that ends it. The context expires at
// OpTimeout (EIO), or soon after an interrupt (EINTR).
func (c *core) begin(by caller) (context.Context, func()) {
	start := time.Now()
	c.leases.Current() // expire a stale lease first, for example after the machine was suspended
	ctx, span := traceOp(c.ctx)
	ctx, stop := context.WithCancelCause(ctx)
	ctx, done := context.WithTimeout(ctx, c.opts.OpTimeout)
	if by.interrupted == nil {
		return ctx, func() { c.metrics.observe(ctx, start); span.End(context.Cause(ctx)); done(); stop(nil) }
	}
	// Most operations end before signalAfter, and a goroutine for each would cost more than some of
	// them.
	watch := time.AfterFunc(signalAfter, func() { interruptible(ctx, by, stop) })
	return ctx, func() { c.metrics.observe(ctx, start); span.End(context.Cause(ctx)); watch.Stop(); done(); stop(nil) }
}

// traceOp starts a span named after the function that called begin: a FUSE handler such as Lookup,
// or an internal step.
func traceOp(ctx context.Context) (context.Context, tracing.Span) {
	if !tracing.On() {
		return ctx, tracing.Span{}
	}
	name := "operation"
	if pc, _, _, ok := runtime.Caller(2); ok {
		// package.(*type).name, and .func1 in a closure.
		_, name, _ = strings.Cut(runtime.FuncForPC(pc).Name(), ").")
		name, _, _ = strings.Cut(name, ".")
	}
	return tracing.Root(ctx, tracing.Internal, "mount."+name)
}

// beginShutdown returns the context for cleanup requests at unmount. It has a deadline even if
// OpTimeout is Forever, because the cluster cleans up by itself eventually.
func (c *core) beginShutdown() (context.Context, func()) {
	ctx, done := c.begin(caller{})
	short, stop := context.WithTimeout(ctx, DefaultOpTimeout)
	return short, func() { stop(); done() }
}

// Access is left to the kernel (default_permissions).
func (f *filesystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// Ioctl supports nothing. cp --reflink=auto expects ENOTTY for FICLONE.
func (f *filesystem) Ioctl(<-chan struct{}, *fuse.IoctlIn, []byte, *fuse.IoctlOut, []byte) fuse.Status {
	return fuse.Status(syscall.ENOTTY)
}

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
