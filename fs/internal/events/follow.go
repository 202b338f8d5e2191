// Package events follows the cluster's stream of changes. It recognizes those of this client, and for
// the others invalidates the client's cache and the frontend's.
package events

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxOwnChanges is how many local changes are remembered, to skip their events.
	maxOwnChanges = 4096
	// maxAnnounced bounds the local changes to names that await their events.
	maxAnnounced = 1 << 16
	// unlinkWait bounds the check whether an unlinked file has another name, and maxUnlinked the
	// number of concurrent checks.
	unlinkWait  = 300 * time.Millisecond
	maxUnlinked = 64
	// reconnectDelay is the delay between attempts to open the event stream.
	reconnectDelay = 500 * time.Millisecond
)

// Always is the log index of an invalidation that nothing supersedes.
const Always = math.MaxUint64

// Frontend is the part of client.Frontend that a Follower uses.
type Frontend interface {
	InvalidateName(at object.Spot, removed object.InodeID)
	InvalidateInode(ino object.InodeID, content bool, index uint64)
	InvalidateAll()
}

// Options configure a Follower. All are required.
type Options struct {
	Context  context.Context // ends with the client
	Backend  cluster.Backend
	Bucket   object.InodeID // the root of the mounted bucket; 0 for all buckets
	Root     object.InodeID // the mounted directory
	GetAttr  func(context.Context, object.InodeID) (*object.Inode, error)
	Cache    *metacache.Cache
	Inodes   *inodes.Table
	Frontend Frontend
	Log      *slog.Logger
	// ResponseWait is how long an event waits for a local write's response to claim its version.
	ResponseWait time.Duration
}

// Follower is safe for concurrent use.
type Follower struct {
	Options
	// Observe, if set before Run, gets each event after its invalidations, and a gap for each
	// reconnection. own says that the event is known to be this client's. It must not block.
	Observe func(e api.Event, own bool)

	attempted  chan struct{}       // closed once the first attempt to open the stream has ended
	checking   atomic.Int32        // the checks in dropEntry
	listening  atomic.Bool         // the stream is open, of either kind
	begun      atomic.Bool         // the stream has been open at some time
	linkChecks *semaphore.Weighted // bounds the checks in dropEntry

	scope scope

	mu         sync.Mutex // guards the fields below
	ownChanges *simplelru.LRU[logEntry, struct{}]
	// announced counts local name changes until their events arrive. The frontend has already applied
	// them, and invalidating a directory's name would break getcwd for the processes in it.
	announced map[nameChange]int
}

// New returns a Follower. Call Run.
func New(o Options) *Follower {
	own, _ := simplelru.NewLRU[logEntry, struct{}](maxOwnChanges, nil) // the size is valid
	return &Follower{Options: o, scope: newScope(),
		attempted: make(chan struct{}), ownChanges: own, announced: map[nameChange]int{}, linkChecks: semaphore.NewWeighted(maxUnlinked)}
}

// Run follows the event stream, and reconnects when it breaks.
func (f *Follower) Run() {
	var checks sync.WaitGroup
	defer checks.Wait()
	checks.Go(f.runChecks)
	for first := true; f.Context.Err() == nil; first = false {
		err, delay := f.follow(first), reconnectDelay
		if f.scope.end() {
			continue
		}
		if err != nil && f.Context.Err() == nil {
			f.Log.Debug("the event stream broke; names and attributes expire by TTL until it reconnects", "error", err)
		}
		_ = wait.Sleep(f.Context, delay) // the loop checks ctx
	}
}

// Inherit says that the frontend has what an earlier client has given it, and that events were missed.
func (f *Follower) Inherit() {
	f.begun.Store(true)
	f.Frontend.InvalidateAll()
}

// Attempted is closed once the stream is open, or the first attempt to open it has failed.
func (f *Follower) Attempted() <-chan struct{} { return f.attempted }

func (f *Follower) follow(first bool) error {
	stream, err := f.open()
	if f.listening.Store(err == nil); first {
		close(f.attempted)
	}
	if err != nil {
		return err
	}
	defer stream.Close()
	if f.Observe != nil && !first {
		f.Observe(api.Event{Kind: api.EventGap}, false)
	}
	defer f.listening.Store(false)
	f.Cache.StreamOpen.Store(true)
	defer f.Cache.StreamOpen.Store(false)
	silent := time.AfterFunc(metacache.ShortTTL, f.streamStalled)
	defer func() { silent.Stop(); f.streamStalled() }()
	f.handleGap() // changes before the stream began are unknown
	f.scope.begin()
	f.begun.Store(true)
	f.Cache.StreamCurrent.Store(true)
	for behind := false; ; {
		e, err := stream.Next()
		if err != nil {
			return err
		}
		if e.Kind == api.EventHeartbeat {
			behind = e.Behind
		}
		if silent.Reset(metacache.ShortTTL); behind || f.scope.isOverdue() {
			f.streamStalled()
		} else {
			f.Cache.StreamCurrent.Store(true)
		}
		f.Handle(e)
	}
}

// handleGap invalidates the pages and attributes of open files after events were lost. Other
// content is revalidated at open; other names and attributes expire within a second, or are
// recalled.
func (f *Follower) handleGap() {
	f.invalidateAll()
	f.forgetAnnounced()
	f.scope.doubt(f.Cache.Stamp())
	open := f.Inodes.NoteGap()
	for _, ino := range open {
		f.DistrustPages(ino)
	}
	if f.scope.verify(open...); f.Root != f.Bucket {
		f.scope.verify(f.Root)
	}
}

// Handle processes one event.
func (f *Follower) Handle(e api.Event) {
	ino, dir := object.InodeID(e.Inode), object.InodeID(e.Dir)
	if e.Kind == api.EventLeft {
		f.handleDeparture(ino)
		return
	}
	at := object.Spot{Dir: dir, Name: string(e.Name)}
	own := f.isOwn(logEntry{e.Partition, e.Index})
	found := false // the frontend already has the name, and dropping it would break getcwd
	if e.Kind == api.EventEntry {
		found = ino != 0 && f.Inodes.HasDentry(ino, at)
		own = f.consume(nameChange{at, ino == 0}) || own
	}
	if f.Observe != nil {
		defer f.Observe(e, own)
	}
	survive := e.Kind == api.EventInode && f.pagesSurvive(e) // local events count too
	switch {
	case e.Kind == api.EventGap:
		simhook.Reach(simhook.EventGap)
		f.handleGap()
	case e.Kind == api.EventHeartbeat || own:
	case e.Kind == api.EventEntry && !f.Inodes.Has(dir):
		f.Cache.Drop(dir)
	case e.Kind == api.EventEntry:
		f.Cache.NoteNameChange(at)
		if cluster.IsLegalName(string(e.Name)) && !found {
			f.dropEntry(at, object.InodeID(e.Removed), object.InodeID(e.Unlinked))
		}
		for _, isDir := range []bool{false, true} {
			if alias := (object.Spot{Dir: dir, Name: escape.Alias(at.Name, isDir)}); f.Inodes.HasName(alias) {
				f.Frontend.InvalidateName(alias, 0)
			}
		}
		index := e.Index
		if e.Partition != dir.Partition() { // it is split, and its Change is from another log
			index = Always
		}
		f.Frontend.InvalidateInode(dir, false, index)
	case e.Kind == api.EventInode:
		f.Cache.NoteChange(ino, e.Index) // the inode's first response may be in flight
		if !f.Inodes.NoteEvent(ino, e.Index) {
			return
		}
		if survive {
			f.Frontend.InvalidateInode(ino, false, e.Index) // attributes only
			return
		}
		if e.Index > f.Inodes.Refreshed(ino) {
			f.Inodes.AdvancePages(ino, 0, 0)
		}
		f.Frontend.InvalidateInode(ino, true, e.Index)
	}
}

// dropEntry invalidates a name, as a deletion if the file has no other name. removed is known to
// have none. For unlinked, it first checks briefly with the cluster, because the frontend finds the
// file through this name.
func (f *Follower) dropEntry(at object.Spot, removed, unlinked object.InodeID) {
	// For an open file the frontend would wait for the inode lock, and would not notify inotify
	// before the last close anyway.
	watched := func(ino object.InodeID) bool { return f.Inodes.Has(ino) && !f.Inodes.IsOpen(ino) }
	if !watched(removed) {
		removed = 0
	}
	if !watched(unlinked) || !f.linkChecks.TryAcquire(1) {
		f.Frontend.InvalidateName(at, removed)
		return
	}
	f.checking.Add(1)
	go func() {
		defer f.checking.Add(-1)
		defer f.linkChecks.Release(1)
		// No program is reading, so the remover keeps its claims. What it has queued will raise events too.
		ctx, cancel := context.WithTimeout(api.WithCommitted(f.Context), unlinkWait)
		defer cancel()
		for {
			i, err := f.GetAttr(ctx, unlinked)
			if (cluster.IsGone(err) || err == nil && i.Nlink == 0) && watched(unlinked) {
				removed = unlinked
			}
			// The one link may still be this name.
			if err != nil || i.Nlink != 1 && !i.IsDir() || removed != 0 || wait.Sleep(ctx, unlinkWait/10) != nil {
				break
			}
		}
		f.Frontend.InvalidateName(at, removed)
	}()
}

// IsIdle reports whether the frontend has been given the invalidations of all events so far.
func (f *Follower) IsIdle() bool { return f.checking.Load() == 0 }

// streamStalled is called when events stop arriving on time.
func (f *Follower) streamStalled() {
	switch {
	case !f.Cache.StreamCurrent.Swap(false):
	case f.Cache.LongTTL():
		f.invalidateAll()
	default:
		f.Frontend.InvalidateAll()
	}
}

// invalidateAll clears the client's cache and then the frontend's.
func (f *Follower) invalidateAll() {
	f.Cache.InvalidateAll()
	if f.Inodes.NoteStall(); f.begun.Load() { // otherwise no long TTL has been issued yet
		f.Frontend.InvalidateAll()
	}
}
