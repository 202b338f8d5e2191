package notify

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxQueued bounds the queue. Inodes without a known name, most of which are outside the mount's
	// directories, may fill only half of it.
	maxQueued = 1 << 14
	// maxEdits bounds the edits of one change.
	maxEdits = 32
	// pairReach is how far apart in the queue the two halves of a rename may be.
	pairReach = 256
)

// logEntry identifies an entry of a partition's log.
type logEntry struct {
	partition object.PartitionID
	index     uint64
}

// change is an item of the queue: the event of a name, or the events of an inode.
type change struct {
	arrived time.Time
	retried bool
	ino     object.InodeID // 0 if the name was removed

	at     object.Spot    // zero for an inode
	above  object.InodeID // the parent of at.Dir, which the kernel may forget when that is removed
	entry  logEntry
	old    object.InodeID // what the name led to, if the event says that it has lost a link
	isDir  bool           // of ino, or else of old, as far as the kernel knew
	own    bool
	source *change // the removal of the old name, once it is known to be a rename

	edits []edit
}

// edit is one event of an inode.
type edit struct {
	logEntry // zero if it is certainly another client's
	content  bool
}

func (c *change) isName() bool { return c.at.Dir != 0 }

// queue has the changes in the order of their events.
type queue struct {
	items  []*change
	merges map[object.InodeID]*change // the item that takes an inode's next edit
	naming map[object.Spot]int        // how many items change each name

	// An entry that changes names also has events for their inodes, which inotify does not report.
	entry    logEntry
	involved map[object.InodeID]bool
}

func newQueue() queue {
	return queue{merges: map[object.InodeID]*change{}, naming: map[object.Spot]int{}}
}

func (q *queue) push(c *change) {
	if q.items = append(q.items, c); c.isName() {
		q.naming[c.at]++
		delete(q.merges, c.ino) // later edits must follow it
	} else {
		q.merges[c.ino] = c
	}
}

// take removes the item at a position.
func (q *queue) take(i int) *change {
	c := q.items[i]
	copy(q.items[1:], q.items[:i])
	q.items[0], q.items = nil, q.items[1:]
	if q.merges[c.ino] == c {
		delete(q.merges, c.ino)
	}
	if q.naming[c.at]--; q.naming[c.at] <= 0 {
		delete(q.naming, c.at)
	}
	return c
}

// involve drops the edits that a log entry makes to inodes whose names it changes.
func (q *queue) involve(entry logEntry, inos ...object.InodeID) {
	if q.entry != entry {
		q.entry, q.involved = entry, map[object.InodeID]bool{}
	}
	for _, ino := range inos {
		if q.involved[ino] = true; q.merges[ino] != nil {
			q.merges[ino].edits = slices.DeleteFunc(q.merges[ino].edits, func(e edit) bool { return e.logEntry == entry })
		}
	}
}

// Observe queues an event, whose invalidations must have been queued. own says that it is known to
// be this mount's. It does not block.
func (r *Replayer) Observe(e api.Event, own bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.breaks && !own {
		r.observeLeases(e)
	}
	switch {
	case !r.Inotify:
		return
	case e.Kind == api.EventGap:
		r.lose("gap")
	case e.Kind == api.EventEntry:
		r.observeName(e, own)
	case e.Kind == api.EventInode && !own:
		r.observeInode(e)
	default:
		return
	}
	if len(r.queue.items) > maxQueued {
		r.lose("overflow")
	}
	r.wake.Notify()
}

// lose discards what depends on a complete series of events. The caller holds the lock.
func (r *Replayer) lose(reason string) {
	r.miss(reason)
	r.queue, r.index = newQueue(), newIndex(r.MaxNames)
}

func (r *Replayer) observeName(e api.Event, own bool) {
	c := &change{arrived: time.Now(), ino: object.InodeID(e.Inode), at: object.Spot{Dir: object.InodeID(e.Dir), Name: string(e.Name)},
		entry: logEntry{e.Partition, e.Index}, old: object.InodeID(cmp.Or(e.Removed, e.Unlinked)), own: own}
	r.queue.involve(c.entry, c.at.Dir, c.ino, c.old)
	switch {
	case !r.Mount.Has(c.at.Dir): // so nobody watches it
		r.index.dropDir(c.at.Dir)
	case cluster.IsLegalName(c.at.Name):
		c.isDir, c.above = r.Mount.HasDir(cmp.Or(c.ino, c.old)), r.parentOf(c.at.Dir)
		r.queue.push(c)
	}
}

func (r *Replayer) observeInode(e api.Event) {
	ino, next := object.InodeID(e.Inode), edit{logEntry{e.Partition, e.Index}, e.Version == e.Index}
	switch c := r.queue.merges[ino]; {
	case r.queue.entry == next.logEntry && r.queue.involved[ino]:
	case c != nil:
		if c.edits = append(slices.DeleteFunc(c.edits, r.isOwn), next); len(c.edits) > maxEdits {
			c.edits = []edit{{content: slices.ContainsFunc(c.edits, func(e edit) bool { return e.content })}}
		}
	case len(r.queue.items) < maxQueued/2 || len(r.namesOf(ino)) > 0:
		r.queue.push(&change{arrived: time.Now(), ino: ino, edits: []edit{next}})
	default:
		r.miss("overflow")
	}
}

// isOwn reports whether an edit is known to be this mount's. The caller holds the lock.
func (r *Replayer) isOwn(e edit) bool {
	return e.index != 0 && (r.Mount.IsOwn(e.partition, e.index) || !e.content && r.ownAttrs.Contains(e.logEntry))
}

// otherHalf returns the position of the item that makes a rename of c, or -1. expected says that one
// may still arrive: a rename between partitions is two log entries, in any order. The caller holds
// the lock.
func (r *Replayer) otherHalf(c *change) (i int, expected bool) {
	if c.ino == 0 && c.old != 0 {
		return -1, false
	}
	for i, other := range r.queue.items[:min(len(r.queue.items), pairReach)] {
		if !other.isName() || other.own || other.retried {
			continue
		}
		removal, put := c, other
		if c.ino != 0 {
			removal, put = other, c
		}
		if removal.ino == 0 && removal.old == 0 && put.ino != 0 && removal.at != put.at &&
			(c == removal && removal.entry == put.entry || slices.Contains(r.namesOf(put.ino), removal.at)) {
			return i, false
		}
		if other.at == c.at {
			return -1, false
		}
	}
	return -1, c.ino == 0 || slices.ContainsFunc(r.namesOf(c.ino), func(at object.Spot) bool { return at != c.at })
}
