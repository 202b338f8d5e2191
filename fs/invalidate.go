package fs

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxOwnChanges is how many local changes are remembered, to skip their events.
	maxOwnChanges = 4096
	// maxQueued bounds the invalidation queue. What overflows expires by its TTL, or is recalled.
	maxQueued = 1 << 16
	// unlinkWait bounds the check whether an unlinked file has another name, and maxUnlinked the
	// number of concurrent checks.
	unlinkWait  = 300 * time.Millisecond
	maxUnlinked = 64
	// reconnectDelay is the delay between attempts to open the event stream.
	reconnectDelay = 500 * time.Millisecond
	// refusedDelay replaces it after a node, which may be older, refused a stream of names.
	refusedDelay = 30 * time.Second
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

// always is the log index of an invalidation that nothing supersedes.
const always = math.MaxUint64

// delivery is an invalidation that is being sent.
type delivery struct {
	ino  object.InodeID
	done chan struct{}
}

// logEntry identifies an entry of a partition's log.
type logEntry struct {
	partition object.PartitionID
	index     uint64
}

// nameChange is a name that this mount creates or removes.
type nameChange struct {
	dir     object.InodeID
	name    string
	removed bool
}

// invalidator keeps the kernel's caches coherent with remote changes. It never notifies the kernel
// from a handler's goroutine: a notification takes kernel locks, which a process may hold while it
// waits for a handler. It is safe for concurrent use.
type invalidator struct {
	*core
	kernel       *fuse.Server
	device       syscall.RawConn     // for expiring names; nil if the kernel cannot
	namesOnly    bool                // the user's stream reports only changes to names
	listening    atomic.Bool         // the stream is open, of either kind
	begun        atomic.Bool         // the stream has been open at some time
	wake         wait.Signal         // the queue has work
	recallNeeded wait.Signal         // events were lost
	stalled      wait.Signal         // events are late
	tracksPages  bool                // see tracksPages
	responseWait atomic.Int64        // a time.Duration; only tests change it
	linkChecks   *semaphore.Weighted // bounds the checks in dropEntry

	mu         sync.Mutex              // guards the fields below
	queue      map[invalidation]uint64 // with the log index of each one's change
	busy       *delivery               // the queued invalidation being sent
	ownChanges *simplelru.LRU[logEntry, struct{}]

	// announced counts local name changes until their events arrive. The kernel has already applied
	// them, and invalidating a directory's name would break getcwd for the processes in it.
	announced map[nameChange]int
}

func newInvalidator(c *core, user api.Login) *invalidator {
	own, _ := simplelru.NewLRU[logEntry, struct{}](maxOwnChanges, nil) // the size is valid
	iv := &invalidator{core: c, wake: wait.NewSignal(), recallNeeded: wait.NewSignal(), queue: map[invalidation]uint64{}, ownChanges: own,
		announced: map[nameChange]int{}, linkChecks: semaphore.NewWeighted(maxUnlinked), stalled: wait.NewSignal(),
		tracksPages: tracksPages(c.opts, user), namesOnly: getsOnlyNames(user)}
	iv.responseWait.Store(int64(responseWait))
	return iv
}

// noteOwn records a local change by the inode that it returned.
func (iv *invalidator) noteOwn(n *object.Inode) {
	iv.cache.Invalidate(icache.Listings)
	c := logEntry{n.ID.Partition(), n.Change}
	iv.mu.Lock()
	defer iv.mu.Unlock()
	if !iv.ownChanges.Contains(c) {
		iv.ownChanges.Add(c, struct{}{})
	}
}

func (iv *invalidator) isOwn(c logEntry) bool {
	iv.mu.Lock()
	defer iv.mu.Unlock()
	return iv.ownChanges.Contains(c)
}

// announce records a name change before its request; call undo if it fails. An announcement whose
// event never arrives can hide one remote change of that name, for one TTL.
func (iv *invalidator) announce(dir object.InodeID, name string, removed bool) (undo func()) {
	if !iv.listening.Load() {
		return func() {}
	}
	k := nameChange{dir, name, removed}
	iv.mu.Lock()
	defer iv.mu.Unlock()
	if len(iv.announced) >= maxQueued {
		clear(iv.announced)
	}
	iv.announced[k]++
	return func() { iv.consume(k) }
}

// consume removes one announcement of k, and reports whether there was any.
func (iv *invalidator) consume(k nameChange) bool {
	iv.mu.Lock()
	defer iv.mu.Unlock()
	n := iv.announced[k]
	if n <= 1 {
		delete(iv.announced, k)
	} else {
		iv.announced[k] = n - 1
	}
	return n > 0
}

// dropPages queues an invalidation of an inode's pages and attributes.
func (iv *invalidator) dropPages(ino object.InodeID) {
	iv.enqueue(invalidation{ino: ino, pages: true}, always)
}

// refreshForOpen is refresh for an open or a lock, after which the kernel requests the attributes.
func (iv *invalidator) refreshForOpen(ctx context.Context, fl *file, n *object.Inode, pages bool) error {
	if err := iv.supersede(ctx, n); err != nil {
		return err
	}
	iv.nodes.ExpectGetattr(n.ID)
	return iv.refresh(ctx, fl, n, pages)
}

// beforeKernelDrop precedes a reply after which the kernel drops the inode's attributes by itself,
// as it does for an ACL. The kernel then requests the mode for a permission check, and the change's
// event must not void that reply.
func (iv *invalidator) beforeKernelDrop(ctx context.Context, n *object.Inode) {
	err := iv.supersede(ctx, n)
	v := iv.nodes.PageVersion(n.ID)
	if err != nil || v == n.Version {
		return
	}
	// supersede has suppressed the event of a remote write. In the queue, an open file's
	// invalidation could void that reply just as the event would.
	switch fl := iv.files.get(n.ID); {
	case fl != nil && !fl.stuck.Load():
		fl.drops.Add(1)
		iv.beforeReply(fl, func() { iv.send(invalidation{ino: n.ID, pages: true}) })
	case fl != nil || v != 0:
		iv.dropPages(n.ID)
	}
}

// supersede suppresses the events for all changes up to n, because the caller is about to bring the
// kernel up to date. Once it returns, none of them is sent. The kernel discards a GETATTR reply if
// an invalidation arrived since its request, and would then cut reads short at the old size.
func (iv *invalidator) supersede(ctx context.Context, n *object.Inode) error {
	iv.nodes.SetKernelChange(n.ID, n.Change)
	for {
		iv.mu.Lock()
		busy := iv.busy
		iv.mu.Unlock()
		if busy == nil || busy.ino != n.ID {
			return nil
		}
		select {
		case <-busy.done:
		case <-ctx.Done():
			// The caller will send nothing, and the queued invalidations are suppressed.
			iv.dropPages(n.ID)
			return context.Cause(ctx)
		}
	}
}

// enqueue queues an invalidation for the change at a log index.
func (iv *invalidator) enqueue(n invalidation, index uint64) {
	// Nothing else drops the pages of an open file, and those files are few.
	needed := n.pages && iv.files.get(n.ino) != nil
	iv.mu.Lock()
	_, fits := iv.queue[n]
	if fits = fits || needed || len(iv.queue) < maxQueued; fits {
		iv.queue[n] = max(iv.queue[n], index)
	}
	iv.mu.Unlock()
	if !fits {
		iv.recallSoon()
	}
	iv.wake.Notify()
}

// run delivers queued invalidations until the mount ends.
func (iv *invalidator) run() {
	for {
		select {
		case <-iv.ctx.Done():
			return
		case <-iv.wake:
		}
		for iv.sendNext() && iv.ctx.Err() == nil {
		}
	}
}

// sendNext sends one queued invalidation, and reports whether any was ready.
func (iv *invalidator) sendNext() bool {
	iv.mu.Lock()
	var n invalidation
	found, later := false, time.Duration(0)
	for k, index := range iv.queue {
		found = k.name != "" || index > iv.nodes.KernelChange(k.ino)
		if found && k.name == "" {
			if left := iv.nodes.QuietFor(k.ino); left > 0 {
				if later == 0 || left < later {
					later = left
				}
				found = false
				continue
			}
		}
		delete(iv.queue, k)
		if found {
			n = k
			break
		}
	}
	if !found {
		iv.mu.Unlock()
		if later > 0 {
			time.AfterFunc(later, iv.wake.Notify)
		}
		return false
	}
	now := &delivery{n.ino, make(chan struct{})}
	if n.name != "" {
		// Supersede must not wait for it: it needs the directory's lock, which supersede's caller
		// may hold.
		now.ino = 0
	}
	iv.busy = now
	iv.mu.Unlock()
	if fl := iv.files.get(n.ino); fl != nil && n.pages {
		fl.drops.Add(1)
	}
	iv.send(n)
	iv.mu.Lock()
	iv.busy = nil
	iv.mu.Unlock()
	close(now.done)
	return true
}

// send notifies the kernel. ENOENT means that nothing was cached.
func (iv *invalidator) send(n invalidation) {
	switch {
	case n.removed != 0: // wakes inotify watchers of the file
		iv.kernel.DeleteNotify(iv.nodeID(n.ino), iv.nodeID(n.removed), n.name)
		// In case the kernel has another inode under the name.
		iv.sendName(icache.Dentry{Dir: n.ino, Name: n.name})
	case n.name != "":
		iv.sendName(icache.Dentry{Dir: n.ino, Name: n.name})
	default:
		from := int64(-1)
		if n.pages {
			from = 0
		}
		if iv.kernel.InodeNotify(iv.nodeID(n.ino), from, 0) == fuse.ENOENT && iv.cache.LongTTL() && !n.again && iv.kernelMayCache(n.ino) {
			// The inode's first reply is still in flight, and carries a long TTL.
			time.AfterFunc(icache.SizeWait, func() { iv.enqueue(invalidation{ino: n.ino, again: true}, always) })
		}
	}
}
