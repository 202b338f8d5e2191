// Package notify makes the changes of other clients raise inotify events and break leases. It replays each
// one through the kernel, as a system call that the mount answers without changing anything. See DESIGN.md.
package notify

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// requestTimeout bounds the requests to the cluster for one change. The kernel may hold a
	// directory's lock meanwhile.
	requestTimeout = 5 * time.Second
	// pauseWait bounds how long Pause waits for a call that is blocked by another program's.
	pauseWait = 2 * time.Second
	// poll is the interval at which the replay checks what it waits for.
	poll = time.Millisecond
	// maxOwnAttrs is how many changes NoteOwnAttrs remembers.
	maxOwnAttrs = 4096
)

// Generation is that of every file of the cluster in the kernel. Inode IDs are never reused.
const Generation = 1

// Cluster is what a Replayer reads of the cluster.
type Cluster interface {
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	GetAttr(ctx context.Context, ino object.InodeID) (*object.Inode, error)
	ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)
}

// Mount is what a Replayer needs from the mount. Only Expire, Evict and Exclude may block.
type Mount interface {
	// Has reports whether the kernel may have an inode, and HasDir whether that is a directory. Dirs
	// returns all such directories.
	Has(object.InodeID) bool
	HasDir(object.InodeID) bool
	Dirs() []object.InodeID
	// IsOpen reports whether a file of the cluster is open. OpenFiles returns all such files.
	IsOpen(object.InodeID) bool
	OpenFiles() []object.InodeID
	// NamesOf returns the names under which the kernel was given an inode, the latest last.
	NamesOf(object.InodeID) []object.Spot
	// IsOwn reports whether a response has shown that this mount made a log entry.
	IsOwn(p object.PartitionID, index uint64) bool
	// IsWriting reports whether a write of this mount to a file awaits its response.
	IsWriting(object.InodeID) bool
	// IsSettled reports whether the kernel has received the invalidations of all events so far.
	IsSettled() bool
	// Expire makes the kernel look up a name that no longer exists.
	Expire(context.Context, object.Spot)
	// Evict asks the kernel to drop an inode unless it is in use, and reports whether it could ask.
	Evict(object.InodeID) bool
	// Exclude holds back the notifications that need the locks of these inodes.
	Exclude(...object.InodeID) (end func())
}

// Options configure a Replayer. All are required.
type Options struct {
	Dir     string // the mount point, as an absolute path
	Root    object.InodeID
	Cluster Cluster
	Mount   Mount
	// Inotify and Leases say what the replay is for.
	Inotify, Leases bool
	// ReadOnly says that the mount is. With Leases, Start makes its superblock writable, so the mount itself
	// must refuse all changes.
	ReadOnly bool
	// Begin returns the context of requests to the cluster, which ends with the caller's.
	Begin func(caller context.Context) (context.Context, func())
	// OnThread, if not nil, gets the ID of the replaying thread before that makes a change.
	OnThread func(id uint32)
	MaxNames int // of the index
	Log      *slog.Logger
	Metrics  prometheus.Registerer
}

// Replayer replays changes. It is safe for concurrent use.
type Replayer struct {
	Options
	replayed prometheus.Counter
	missed   *prometheus.CounterVec

	ctx    context.Context // ends with Stop
	stop   context.CancelFunc
	wake   wait.Signal
	thread thread

	// Only run, and the thread on its behalf, use these.
	device   uint64
	listedAt time.Time // when listDirs last began
	nextList time.Time // and when it may again

	mu       sync.Mutex // guards the fields below; taken before the locks of Mount
	queue    queue
	index    index
	rescans  rescans
	breaks   bool // of leases: it is wanted, and has not proved impossible
	stale    map[object.InodeID]*staleLease
	changing map[object.InodeID]int // local requests in flight
	ownAttrs *simplelru.LRU[logEntry, struct{}]
	call     *call // the system call in progress
	pauses   int
	cancel   context.CancelFunc // of the change in progress; nil between changes
}

// New returns a Replayer that queues events. Call Start once the mount serves requests.
func New(o Options) *Replayer {
	r := &Replayer{Options: o, wake: wait.NewSignal(), queue: newQueue(), index: newIndex(o.MaxNames), changing: map[object.InodeID]int{},
		breaks: o.Leases, stale: map[object.InodeID]*staleLease{},
		replayed: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_notify_calls_total",
			Help: "System calls that reported another client's change to inotify."}),
		missed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_mount_notify_missed_total",
			Help: "Times that inotify missed changes: events were lost (gap), too many were waiting (overflow), a file had no known name (unnamed), its directory was gone (removed), or one could not be replayed (error)."}, []string{"reason"})}
	r.ownAttrs, _ = simplelru.NewLRU[logEntry, struct{}](maxOwnAttrs, nil) // the size is valid
	r.ctx, r.stop = context.WithCancel(context.Background())
	for _, reason := range []string{"gap", "overflow", "unnamed", "removed", "error"} {
		r.missed.WithLabelValues(reason) // start at 0, so that the first is an increase
	}
	if o.Inotify {
		o.Metrics.MustRegister(r.replayed, r.missed)
	}
	return r
}

// Start launches the thread. With Inotify, it fails unless the mount can recognize that thread's requests.
// If it cannot break leases it only warns, since the machine may grant none.
func (r *Replayer) Start() error {
	r.thread.start()
	err := r.thread.do(r.probe)
	if r.Leases {
		r.startLeases(err)
	}
	if err != nil {
		if r.thread.stop(); !r.Inotify {
			return nil
		}
		return fmt.Errorf("cannot replay changes for inotify: %w", err)
	}
	if r.OnThread != nil {
		r.OnThread(r.thread.id.Load())
	}
	go func() {
		defer r.thread.stop()
		r.run()
	}()
	return nil
}

// Stop ends the replay, without waiting for it.
func (r *Replayer) Stop() { r.stop() }

// Pause abandons the change in progress, and starts no other until resume is called. It waits
// briefly until the thread has closed its descriptors.
func (r *Replayer) Pause() (resume func()) {
	r.mu.Lock()
	if r.pauses++; r.cancel != nil {
		r.cancel()
	}
	r.mu.Unlock()
	r.await(time.Now().Add(pauseWait), func() bool { return r.cancel == nil })
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.pauses--
		r.wake.Notify()
	}
}

// BeginChange precedes a local request that changes an inode, whose event may overtake its response.
func (r *Replayer) BeginChange(ino object.InodeID) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changing[ino]++
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.changing[ino]--; r.changing[ino] == 0 {
			delete(r.changing, ino)
		}
	}
}

// isChanging reports whether a local request on an inode awaits its response. Ask this before isOwn, which
// knows of the change by the time that this ends. The caller holds the lock.
func (r *Replayer) isChanging(ino object.InodeID) bool {
	return r.changing[ino] > 0 || r.Mount.IsWriting(ino)
}

// NoteOwnAttrs follows a local change of attributes whose response did not identify its log entry.
// If another client's has come since, the local one is reported in its place.
func (r *Replayer) NoteOwnAttrs(caller context.Context, ino object.InodeID) {
	if !r.Inotify { // a lease is not worth a request
		return
	}
	ctx, done := r.Begin(caller)
	defer done()
	if n, err := r.Cluster.GetAttr(ctx, ino); err == nil {
		r.locked(func() { r.ownAttrs.Add(logEntry{ino.Partition(), n.Change}, struct{}{}) })
	}
}

// BeginRevision precedes a local request that saves a version of a file. Its response does not identify
// its log entry, but that is the one which leaves the ctime.
func (r *Replayer) BeginRevision(ctx context.Context, ino object.InodeID) (end func()) {
	endChange := r.BeginChange(ino)
	before, err := r.Cluster.GetAttr(ctx, ino)
	return func() {
		defer endChange()
		if err != nil {
			return
		}
		if n, err := r.Cluster.GetAttr(ctx, ino); err == nil && n.Change != before.Change && n.Ctime == before.Ctime {
			r.locked(func() { r.ownAttrs.Add(logEntry{ino.Partition(), n.Change}, struct{}{}) })
		}
	}
}

func (r *Replayer) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// await polls a condition, with the lock held, until a deadline.
func (r *Replayer) await(deadline time.Time, holds func() bool) {
	for done := false; ; {
		r.locked(func() { done = holds() })
		if done || !time.Now().Before(deadline) || wait.Sleep(r.ctx, poll) != nil {
			return
		}
	}
}
