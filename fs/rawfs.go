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

	"github.com/skshohagmiah/bucketdb/fs/diskcache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/tracing"
)

var errStopped = &object.Error{Kind: object.KindUnavailable, Err: errors.New("the mount is ending")}

// filesystem is the RawFileSystem: one method per FUSE operation, in the file
// of its family. Locks are taken in the order leases.mu, nodes.mu, file.mu; none is held
// during a request to the cluster or a notification of the kernel.
type filesystem struct {
	fuse.RawFileSystem // answers ENOSYS to what is not done here

	b    Backend
	o    Options
	log  *slog.Logger
	root object.InodeID

	nodes    *nodeTable
	handles  *handleTable
	wmem     *gate         // unflushed writes
	rmem     *gate         // prefetched reads
	lmem     *gate         // pages of open directories
	pieces   buffers       // of unflushed writes
	segments buffers       // of prefetched reads
	sending  chan struct{} // bounds the write requests under way
	holds    *holder
	notes    *notifier
	leases   *leases
	atimes   *atimes
	walks    *walks
	rooms    rooms
	retries  retries
	exits    exits
	dropped  droppedFiles
	disk     *diskcache.Cache // keeps what was read; nil: nothing does
	// mapsDirect: the kernel maps files that are open past its pages (Linux 6.6). Set before the first request.
	mapsDirect bool
	hidden     atomic.Int64 // entries that no path can name, met in listings
	metrics    *metrics
	// lastRoot and lastUsage are what was known last of the mounted directory, and of the space there is.
	lastRoot  atomic.Pointer[object.Inode]
	lastUsage atomic.Pointer[api.Usage]

	// epoch counts changes, ours and others'. A page of a listing that was asked
	// for in an older one tells no attributes any more.
	epoch atomic.Uint64

	sentAt    atomic.Pointer[time.Time] // when the cluster last took bytes
	bodyLimit atomic.Int64              // the most bytes that one write request carries
	failures  atomic.Uint64             // flushes that failed
	tight     chan struct{}             // taken by the writer that looks whether the last room is his
	turn      chan struct{}             // taken by the writer that gets memory next
	queued    atomic.Int32              // writers that wait for memory
	freedAt   atomic.Int64              // ns since 1970

	ctx  context.Context // ends with the mount
	quit context.CancelFunc
	wg   sync.WaitGroup
}

func newFilesystem(o Options, root object.InodeID) *filesystem {
	ctx, quit := context.WithCancel(context.Background())
	f := &filesystem{
		RawFileSystem: fuse.NewDefaultRawFileSystem(),
		b:             o.Backend, o: o, log: o.Logger.With("component", "fs"), root: root,
		nodes: newNodeTable(), handles: newHandleTable(),
		wmem: newGate(o.MemoryBytes / 2), rmem: newGate(o.MemoryBytes / 2), lmem: newGate(o.MemoryBytes / 8),
		pieces: buffers{size: pieceSize}, segments: buffers{size: segmentSize},
		sending: make(chan struct{}, maxSending), tight: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		ctx: ctx, quit: quit,
	}
	f.nodes.remember(root) // the kernel has it without a lookup, and never forgets it
	f.bodyLimit.Store(pieceSize)
	f.holds = newHolder(f)
	f.notes = newNotifier(f)
	f.metrics = newMetrics(f)
	f.leases = newLeases(f)
	f.atimes = newAtimes(f)
	f.walks = &walks{f: f, dirs: map[object.InodeID]*walk{}}
	return f
}

// start begins the work that no request asks for.
func (f *filesystem) start() {
	for _, run := range []func(){f.holds.run, f.notes.run, f.notes.listen, f.notes.recall, f.writeback, f.atimes.run, f.leases.run, f.renewRooms, f.dropAsides} {
		f.wg.Add(1)
		go func() { defer f.wg.Done(); run() }()
	}
}

// stop ends it. What is still dirty is lost.
func (f *filesystem) stop() {
	f.atimes.flush(atimeLast)
	f.holds.releaseAll()
	f.dropLastAsides()
	f.leases.close()
	f.quit()
	f.wg.Wait()
	f.closeDisk()
}

func (f *filesystem) String() string { return "bucketdb" }

func (f *filesystem) SetDebug(bool) {}

// Init notes the server, for notifications.
func (f *filesystem) Init(s *fuse.Server) { f.notes.kernel = s }

// node is the FUSE node id of an inode: the number itself, but for the root.
func (f *filesystem) node(ino object.InodeID) uint64 {
	if ino == f.root {
		return fuse.FUSE_ROOT_ID
	}
	return uint64(ino)
}

// inode is node's inverse.
func (f *filesystem) inode(id uint64) object.InodeID {
	if id == fuse.FUSE_ROOT_ID {
		return f.root
	}
	return object.InodeID(id)
}

// begin makes the context of one request: it ends at the deadline (EIO), and
// soon after the kernel's interrupt (EINTR). The caller calls the function.
func (f *filesystem) begin(by caller) (context.Context, func()) {
	start := time.Now()
	f.leases.current() // after a suspended machine wakes up, say, this is not asked for under a session that was ended
	ctx, span := traceOp(f.ctx)
	ctx, stop := context.WithCancelCause(ctx)
	ctx, done := context.WithTimeout(ctx, f.o.OpTimeout)
	if by.interrupted == nil {
		return ctx, func() { f.metrics.observe(ctx, start); span.End(context.Cause(ctx)); done(); stop(nil) }
	}
	// Nearly all end before: a goroutine for each would cost more than some of them do.
	watch := time.AfterFunc(signalAfter, func() { interruptible(ctx, by, stop) })
	return ctx, func() { f.metrics.observe(ctx, start); span.End(context.Cause(ctx)); watch.Stop(); done(); stop(nil) }
}

// traceOp begins the span of an operation, named after the function that called begin: Lookup, Open and the like are the kernel's
// requests, others what the mount does about them.
func traceOp(ctx context.Context) (context.Context, tracing.Span) {
	if !tracing.On() {
		return ctx, tracing.Span{}
	}
	name := "operation"
	if pc, _, _, ok := runtime.Caller(2); ok {
		_, name, _ = strings.Cut(runtime.FuncForPC(pc).Name(), ").") // package.(*type).name, and .func1 in a closure
		name, _, _ = strings.Cut(name, ".")
	}
	return tracing.Root(ctx, tracing.Internal, "mount."+name)
}

// ending makes the context of what is told to the cluster at the end of the mount. That ends
// by itself there, too, so a mount that waits for ever for its programs does not wait for this.
func (f *filesystem) ending() (context.Context, func()) {
	ctx, done := f.begin(caller{})
	short, stop := context.WithTimeout(ctx, DefaultOpTimeout)
	return short, func() { stop(); done() }
}

// Access is the kernel's affair: the mount has default_permissions.
func (f *filesystem) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.ENOSYS }

// Ioctl knows none; ENOTTY is what cp --reflink=auto expects of FICLONE.
func (f *filesystem) Ioctl(<-chan struct{}, *fuse.IoctlIn, []byte, *fuse.IoctlOut, []byte) fuse.Status {
	return fuse.Status(syscall.ENOTTY)
}

// Forget is told by the kernel that it dropped an inode from its caches.
func (f *filesystem) Forget(nodeid, nlookup uint64) { f.nodes.forget(f.inode(nodeid), nlookup) }

// raiseReadAhead lets the kernel read ahead a whole request instead of 128 KiB.
// Only root may; for others sequential reads are smaller requests, answered
// from our own prefetch.
func (f *filesystem) raiseReadAhead(dir string) {
	var st unix.Statx_t // without a question to ourselves
	if os.Geteuid() != 0 || unix.Statx(unix.AT_FDCWD, dir, unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return
	}
	path := fmt.Sprintf("/sys/class/bdi/%d:%d/read_ahead_kb", st.Dev_major, st.Dev_minor)
	if err := os.WriteFile(path, []byte(fmt.Sprint(maxRequest>>10)), 0o644); err != nil {
		f.log.Debug("the kernel's read-ahead stays at its default", "error", err)
	}
}
