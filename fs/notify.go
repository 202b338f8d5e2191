package fs

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// ownMemory is how many changes of our own are remembered, to skip them in
	// the stream.
	ownMemory = 4096
	// maxNotes bounds the queue to the kernel; what does not fit is right again
	// when its TTL has passed, or is recalled.
	maxNotes = 1 << 16
	// sizeWait is how long the kernel may take to ask for the size of a file that a lock or an open made known to be
	// another, and sizeAnswer how long the answer may take to reach it. Told meanwhile that the attributes have changed,
	// it throws the answer away, and ends a read at the old size. What is held back for that is of other changes.
	sizeWait   = 500 * time.Millisecond
	sizeAnswer = 50 * time.Millisecond
	// unlinkWait is for how long it is looked whether a file that lost a name has another, and maxUnlinked of how many at a time.
	unlinkWait  = 300 * time.Millisecond
	maxUnlinked = 64
	// reconnectDelay is between two attempts to open the stream.
	reconnectDelay = 500 * time.Millisecond
)

// note is one thing that the kernel is to drop: a name of a directory, or (name
// "") an inode's attributes and, where pages is set, its content.
type note struct {
	ino     object.InodeID
	name    string
	removed object.InodeID // what the name led to, if that has no name any more
	pages   bool
	again   bool // the kernel did not have the inode when it was told first
}

// always is the change of a note that is to be told whatever the kernel was told before.
const always = math.MaxUint64

// telling is a note on its way into the kernel.
type telling struct {
	ino  object.InodeID
	done chan struct{}
}

// change names one entry of a partition's log.
type change struct {
	partition object.PartitionID
	index     uint64
}

// named is a name of a directory that a request of ours puts, or takes away.
type named struct {
	dir  object.InodeID
	name string
	gone bool
}

// notifier keeps the kernel's caches in step with what others change. The
// kernel is told from a goroutine of its own: to tell it takes locks there that
// a process may hold which waits for a request of ours.
type notifier struct {
	f       *filesystem
	kernel  *fuse.Server
	live    atomic.Bool         // the stream is open
	prompt  atomic.Bool         // and has told something within unheardTTL, and its node is not behind
	begun   atomic.Bool         // it has been so
	wake    chan struct{}       // has room for one
	doubted chan struct{}       // likewise
	asking  *semaphore.Weighted // whether files have a name still

	mu    sync.Mutex      // guards what follows
	queue map[note]uint64 // with the change that each is of; always: of any
	busy  *telling        // what the kernel is being told from the queue
	own_  map[change]struct{}
	ring  []change // the same, in order of arrival
	at    int      // the oldest in the ring, when that is full

	// expected holds the names that we change ourselves until the stream tells of
	// them. The kernel did the same already, and to drop a directory that some
	// process is in would take its getcwd away.
	expected map[named]int
}

func newNotifier(f *filesystem) *notifier {
	return &notifier{f: f, wake: make(chan struct{}, 1), doubted: make(chan struct{}, 1), queue: map[note]uint64{}, own_: map[change]struct{}{},
		expected: map[named]int{}, asking: semaphore.NewWeighted(maxUnlinked)}
}

// own notes a change of our own by the record that it left.
func (t *notifier) own(n *object.Inode) {
	t.f.epoch.Add(1)
	c := change{n.ID.Partition(), n.Change}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.own_[c]; ok {
		return
	}
	if len(t.ring) < ownMemory {
		t.ring = append(t.ring, c)
	} else {
		delete(t.own_, t.ring[t.at])
		t.ring[t.at] = c
		t.at = (t.at + 1) % ownMemory
	}
	t.own_[c] = struct{}{}
}

func (t *notifier) isOwn(c change) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, ok := t.own_[c]
	return ok
}

// expect announces a change of a name, before the request; undo takes that back
// when nothing was changed. An announcement that the stream never answers can
// hide one change of that name by others, for as long as its TTL.
func (t *notifier) expect(dir object.InodeID, name string, gone bool) (undo func()) {
	t.f.nodes.naming(dir, name)
	if !t.live.Load() {
		return func() {}
	}
	k := named{dir, name, gone}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.expected) >= maxNotes {
		clear(t.expected)
	}
	t.expected[k]++
	return func() { t.met(k) }
}

// met reports whether a change was announced, and counts it off.
func (t *notifier) met(k named) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.expected[k]
	if n <= 1 {
		delete(t.expected, k)
	} else {
		t.expected[k] = n - 1
	}
	return n > 0
}

// pages has the kernel drop an inode's content and attributes.
func (t *notifier) pages(ino object.InodeID) { t.tell(note{ino: ino, pages: true}, always) }

// drop is renew for who opens or locks a file, after which the kernel asks for its attributes.
func (t *notifier) drop(ctx context.Context, fl *file, n *object.Inode, pages bool) error {
	if err := t.overtake(ctx, n); err != nil {
		return err
	}
	t.f.nodes.expect(n.ID)
	return t.renew(ctx, fl, n, pages)
}

// forgotten is called before the answer to a request after which the kernel drops an inode's attributes by itself, as it does
// with an ACL: it asks for the mode next, to judge by it, and an event of the same change must not spoil that answer.
func (t *notifier) forgotten(ctx context.Context, n *object.Inode) {
	err := t.overtake(ctx, n)
	if v := t.f.nodes.cachedVersion(n.ID); err == nil && v != 0 && v != n.Version {
		t.pages(n.ID) // of somebody else's write, whose event overtake has silenced
	}
}

// overtake is called by who is about to tell the kernel what all changes of an inode up to n
// come to. Events of these are late then, and nobody tells the kernel of them any more when it
// returns: the kernel throws away an answer about attributes if it is told that they changed
// since it asked. It would read on with the size that it had, and miss the end of what was written.
func (t *notifier) overtake(ctx context.Context, n *object.Inode) error {
	t.f.nodes.tellKernel(n.ID, n.Change)
	for {
		t.mu.Lock()
		busy := t.busy
		t.mu.Unlock()
		if busy == nil || busy.ino != n.ID {
			return nil
		}
		select {
		case <-busy.done:
		case <-ctx.Done():
			t.pages(n.ID) // the caller tells nothing, and what was queued is dropped
			return context.Cause(ctx)
		}
	}
}

// tell queues what the kernel is to be told because of a change.
func (t *notifier) tell(n note, of uint64) {
	t.mu.Lock()
	_, fits := t.queue[n]
	if fits = fits || len(t.queue) < maxNotes; fits {
		t.queue[n] = max(t.queue[n], of)
	}
	t.mu.Unlock()
	if !fits {
		t.recallSoon()
	}
	t.stir()
}

// stir has run look at the queue.
func (t *notifier) stir() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// run tells the kernel.
func (t *notifier) run() {
	for {
		select {
		case <-t.f.ctx.Done():
			return
		case <-t.wake:
		}
		for t.next() && t.f.ctx.Err() == nil {
		}
	}
}

// next tells the kernel one thing of the queue; false: there is none.
func (t *notifier) next() bool {
	t.mu.Lock()
	var n note
	found, later := false, time.Duration(0)
	for k, of := range t.queue {
		found = k.name != "" || of > t.f.nodes.kernelTold(k.ino)
		if found && k.name == "" {
			if left := t.f.nodes.expected(k.ino); left > 0 {
				if later == 0 || left < later {
					later = left
				}
				found = false
				continue
			}
		}
		delete(t.queue, k)
		if found {
			n = k
			break
		}
	}
	if !found {
		t.mu.Unlock()
		if later > 0 {
			time.AfterFunc(later, t.stir)
		}
		return false
	}
	now := &telling{n.ino, make(chan struct{})}
	if n.name != "" {
		now.ino = 0 // it tells nothing of attributes, and waits for a directory's lock, which may wait for who overtakes
	}
	t.busy = now
	t.mu.Unlock()
	t.send(n)
	t.mu.Lock()
	t.busy = nil
	t.mu.Unlock()
	close(now.done)
	return true
}

// send tells the kernel one thing; what it does not know (ENOENT) is fine.
func (t *notifier) send(n note) {
	switch {
	case n.removed != 0: // who sleeps in inotify on the file wakes up
		t.kernel.DeleteNotify(t.f.node(n.ino), t.f.node(n.removed), n.name)
		t.kernel.EntryNotify(t.f.node(n.ino), n.name) // where the name led elsewhere for the kernel
	case n.name != "":
		t.kernel.EntryNotify(t.f.node(n.ino), n.name)
	default:
		from := int64(-1)
		if n.pages {
			from = 0
		}
		if t.kernel.InodeNotify(t.f.node(n.ino), from, 0) == fuse.ENOENT && t.f.lasting() && !n.again && t.f.knows(n.ino) {
			// The first answer that tells of it is on its way, and would be believed for long.
			time.AfterFunc(sizeWait, func() { t.tell(note{ino: n.ino, again: true}, always) })
		}
	}
}

// listen follows the stream of changes, and opens it anew when it breaks.
func (t *notifier) listen() {
	for t.f.ctx.Err() == nil {
		if err := t.follow(); err != nil && t.f.ctx.Err() == nil {
			t.f.log.Debug("the stream of changes broke; names and attributes are revalidated by time meanwhile", "error", err)
		}
		select {
		case <-t.f.ctx.Done():
		case <-time.After(reconnectDelay):
		}
	}
}

func (t *notifier) follow() error {
	stream, err := t.f.b.Events(t.f.ctx)
	if err != nil {
		return err
	}
	defer stream.Close()
	t.live.Store(true)
	defer t.live.Store(false)
	silent := time.AfterFunc(unheardTTL, t.hush)
	defer func() { silent.Stop(); t.hush() }()
	t.gap() // what happened before the stream began is unknown
	t.begun.Store(true)
	t.prompt.Store(true)
	for behind := false; ; {
		e, err := stream.Next()
		if err != nil {
			return err
		}
		if e.Kind == api.EventHeartbeat {
			behind = e.Behind
		}
		if silent.Reset(unheardTTL); behind {
			t.hush()
		} else {
			t.prompt.Store(true)
		}
		t.handle(e)
	}
}

// gap drops what was cached across a loss of events: the content and the
// attributes of open files. Other content is revalidated at open; other names
// and attributes expire within a second, or are recalled.
func (t *notifier) gap() {
	t.doubt()
	t.mu.Lock()
	clear(t.expected)
	t.mu.Unlock()
	for _, fl := range t.f.nodes.files() {
		t.f.nodes.cacheMoved(fl.ino, 0, 0)
		t.pages(fl.ino)
	}
}

// handle takes in one event.
func (t *notifier) handle(e api.Event) {
	ino, dir := object.InodeID(e.Inode), object.InodeID(e.Dir)
	own := t.isOwn(change{e.Partition, e.Index})
	found := false // nothing is new to the kernel, and who is in the directory would lose its getcwd
	if e.Kind == api.EventEntry {
		found = ino != 0 && t.f.nodes.found(ino, dir, string(e.Name))
		own = t.met(named{dir, string(e.Name), ino == 0}) || own
	}
	switch {
	case e.Kind == api.EventGap:
		t.gap()
	case e.Kind == api.EventHeartbeat || own:
	case e.Kind == api.EventEntry && t.f.knows(dir):
		t.f.epoch.Add(1)
		t.f.nodes.disturbed(dir)
		if legalName(string(e.Name)) && !found {
			t.entry(note{ino: dir, name: string(e.Name)}, object.InodeID(e.Removed), object.InodeID(e.Unlinked))
		}
		for _, isDir := range []bool{false, true} {
			if alias := escape.Alias(string(e.Name), isDir); t.f.nodes.named(spot{dir, alias}) {
				t.tell(note{ino: dir, name: alias}, always)
			}
		}
		t.tell(note{ino: dir}, e.Index)
	case e.Kind == api.EventInode:
		t.f.nodes.moved(ino, e.Index) // the first answer that tells of it may be on its way
		if !t.f.knows(ino) {
			return
		}
		t.f.epoch.Add(1)
		if e.Version == 0 || e.Version == t.f.nodes.cachedVersion(ino) {
			t.tell(note{ino: ino}, e.Index) // attributes only
			return
		}
		if e.Index > t.f.nodes.kernelTold(ino) {
			t.f.nodes.cacheMoved(ino, 0, 0)
		}
		t.tell(note{ino: ino, pages: true}, e.Index)
	}
}

// entry has the kernel drop a name, and tells it where the file has no other. removed is known to have none; of unlinked the cluster
// is asked first, for a moment: the kernel finds the file by that name.
func (t *notifier) entry(n note, removed, unlinked object.InodeID) {
	// Of an open file the kernel would wait for the lock, and tell inotify at the last close at the earliest.
	watched := func(ino object.InodeID) bool { return t.f.knows(ino) && t.f.nodes.file(ino) == nil }
	if watched(removed) {
		n.removed = removed
	}
	if !watched(unlinked) || !t.asking.TryAcquire(1) {
		t.tell(n, always)
		return
	}
	go func() {
		defer t.asking.Release(1)
		ctx, cancel := context.WithTimeout(t.f.ctx, unlinkWait)
		defer cancel()
		for {
			i, err := t.f.b.GetAttr(ctx, unlinked)
			if (gone(err) || err == nil && i.Nlink == 0) && watched(unlinked) {
				n.removed = unlinked
			}
			if err != nil || i.Nlink != 1 && !i.IsDir() || n.removed != 0 || !pause(ctx, unlinkWait/10) { // the one may be this one still
				break
			}
		}
		t.tell(n, always)
	}()
}

// knows reports whether the kernel may have something of the inode cached.
func (f *filesystem) knows(ino object.InodeID) bool { return ino == f.root || f.nodes.known(ino) }
