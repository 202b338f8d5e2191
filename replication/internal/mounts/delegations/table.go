package delegations

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxInodes bounds the directories and files that a node has delegated, maxHolderInodes those
	// of one holder, and maxHolders the holders.
	maxInodes       = 2 << 20
	maxHolderInodes = maxInodes * 5 / 8
	maxHolders      = 16 << 10
	// Once a holder has spanAfter inodes, new files in a directory with spanFiles form a span.
	spanAfter = 192 << 10
	spanFiles = 32 << 10
	// holderIdle is how long a holder keeps its delegations without a request.
	holderIdle = 10 * time.Minute
)

// lendFunc returns the term in which this node leads a partition, and for how long no other node
// will. See group.LendLease.
type lendFunc func(object.PartitionID) (term uint64, left time.Duration)

// table has the delegations that a node has granted. It is safe for concurrent use.
type table struct {
	lend lendFunc // called with mu held, so that no transfer misses a lease

	log     *slog.Logger
	fullLog rate.Sometimes

	mu         sync.Mutex // guards the fields below, and all that they point to
	holders    map[namespace.HolderID]*holder
	partitions map[object.PartitionID]*partition
	inodes     int
	contention contention
	changed    chan struct{} // closed when a wait at the gate or of a grant may be over; nil without waiters
	stats      Stats
}

// holder is one mount at this node.
type holder struct {
	id       namespace.HolderID
	client   Client
	epoch    uint64 // random
	settings grantedSettings
	scope    *Scope // nil if its user may read all buckets
	ended    bool   // it gets no more leases, and is dropped when the last has ended
	// takesLinks says that it accounts for all entries of its own links, unlinks and renames.
	takesLinks bool

	seq        uint64 // the highest number of its requests
	idleSeq    uint64 // the number of the request that last gave up its leases
	lastSeen   time.Time
	proposedAt time.Time // when an entry of its own last reached a gate
	queuedAt   time.Time // the same for a batch of its queue
	shares     map[object.PartitionID]*share
	inodes     int

	recalls    []*delegation // unacknowledged, in order
	lastRecall uint64
	wake       chan struct{} // closed when a recall is added; nil if no renewal waits
}

// share is what one holder has in one partition, in one term.
type share struct {
	holder    *holder
	partition object.PartitionID
	term      uint64
	until     time.Time                      // the end of its lease
	byInode   map[object.InodeID]*delegation // directories, and the files that they cover
	// also has the further delegations that cover a file of byInode.
	also map[object.InodeID][]*delegation
	span span
}

// span covers all inodes from first to last for one very large directory, in constant memory. It
// may include files of other directories, whose changes then recall it needlessly.
type span struct {
	owner       *delegation // nil if there is no span
	first, last object.InodeID
}

// covering returns the delegations that a change of ino recalls.
func (s *share) covering(ino object.InodeID) (all []*delegation) {
	if d := s.byInode[ino]; d != nil {
		all = append(append(all, d), s.also[ino]...)
	}
	if s.span.owner != nil && s.span.first <= ino && ino <= s.span.last {
		all = append(all, s.span.owner)
	}
	return all
}

// extendSpan makes a change of ino recall d, unless another delegation owns the span.
func (p *partition) extendSpan(d *delegation, ino object.InodeID) bool {
	s := d.share
	switch s.span.owner {
	case nil:
		s.span, p.spanning = span{d, ino, ino}, append(p.spanning, s)
	case d:
		s.span = span{d, min(s.span.first, ino), max(s.span.last, ino)}
	}
	return s.span.owner == d
}

// delegation is one directory of one holder, or its branch in another partition.
type delegation struct {
	share  *share
	dir    object.InodeID
	bucket object.InodeID // of a branch
	files  []object.InodeID
	seq    uint64 // of the last request that was granted it

	recall      uint64 // its number, once it is recalled
	recalledAt  time.Time
	deliveredAt time.Time // when the recall was first sent
}

func newTable(lend lendFunc, log *slog.Logger) *table {
	return &table{lend: lend, log: log, fullLog: rate.Sometimes{Interval: time.Minute},
		holders: map[namespace.HolderID]*holder{}, partitions: map[object.PartitionID]*partition{},
		contention: newContention()}
}

// partition returns a partition's record, creating it if needed. The caller holds mu.
func (t *table) partition(id object.PartitionID) *partition {
	p := t.partitions[id]
	if p == nil {
		p = &partition{covered: coverCounts{}, inFlight: map[object.InodeID]int{}, carried: map[namespace.HolderID]uint64{},
			quiesced: map[object.InodeID]quiescence{}, claiming: map[*change][]*object.Inode{}}
		t.partitions[id] = p
	}
	return p
}

// changes returns a channel that is closed by the next call of notify. The caller holds mu.
func (t *table) changes() <-chan struct{} {
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return t.changed
}

func (t *table) notify() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// findHolder returns the holder that may be granted more, creating it if needed, or nil.
func (t *table) findHolder(req *Request, state *control.State, now time.Time) *holder {
	id := req.Holder
	if h := t.holders[id]; h != nil {
		if !h.settings.holdIn(state) || !h.scope.admits(req.Scope) {
			t.end(h, now)
		}
		if t.holders[id] != nil {
			if h.ended {
				return nil
			}
			return h
		}
	}
	if len(t.holders) >= maxHolders && !t.dropIdlest(nil, now) {
		return nil
	}
	h := &holder{id: id, client: req.Client, epoch: rand.Uint64()>>11 + 1, scope: req.Scope,
		lastSeen: now, shares: map[object.PartitionID]*share{}}
	t.holders[id] = h
	return h
}

// hasRoom reports whether n more inodes may be delegated to h, after dropping idle holders.
func (t *table) hasRoom(h *holder, n int, now time.Time) bool {
	for h.inodes+n <= maxHolderInodes {
		if t.inodes+n <= maxInodes {
			return true
		}
		if !t.dropIdlest(h, now) {
			break
		}
	}
	return false
}

// dropIdlest makes room in a full table: it drops the holder without a lease that was seen longest
// ago, if there is one.
func (t *table) dropIdlest(except *holder, now time.Time) bool {
	t.fullLog.Do(func() {
		t.log.Warn("this node's table of delegations is full, so some mounts lose their caches or get none, and send more requests",
			"mounts", len(t.holders), "max_mounts", maxHolders, "inodes", t.inodes, "max_inodes", maxInodes)
	})
	var idlest *holder
	for _, h := range t.holders {
		if h != except && !h.hasLease(now) && (idlest == nil || h.lastSeen.Before(idlest.lastSeen)) {
			idlest = h
		}
	}
	if idlest != nil {
		t.end(idlest, now)
	}
	return idlest != nil
}

func (h *holder) hasLease(now time.Time) bool {
	for _, s := range h.shares {
		if s.until.After(now) {
			return true
		}
	}
	return false
}

// end takes all of a holder's delegations away. They delay writers until its leases have ended.
func (t *table) end(h *holder, now time.Time) {
	h.ended = true
	h.wakeRenewal()
	if h.hasLease(now) {
		return
	}
	for _, s := range h.shares {
		t.dropShare(s)
	}
	delete(t.holders, h.id)
}

func (h *holder) wakeRenewal() {
	if h.wake != nil {
		close(h.wake)
		h.wake = nil
	}
}

// findShare returns a holder's share in a term, creating it if needed. It returns nil while the
// lease of an earlier term runs.
func (t *table) findShare(h *holder, id object.PartitionID, term uint64, now time.Time) *share {
	if s := h.shares[id]; s != nil {
		if s.term == term {
			return s
		}
		if s.until.After(now) {
			return nil
		}
		t.dropShare(s)
	}
	s := &share{holder: h, partition: id, term: term, byInode: map[object.InodeID]*delegation{}}
	h.shares[id] = s
	t.partition(id).shares = append(t.partition(id).shares, s)
	return s
}

func (t *table) dropShare(s *share) {
	for ino := range s.byInode {
		t.count(s, ino, -1)
		t.countFurther(s, -len(s.also[ino]))
	}
	clear(s.byInode)
	clear(s.also)
	t.dropSpan(s)
	delete(s.holder.shares, s.partition)
	p := t.partition(s.partition)
	p.shares = slices.DeleteFunc(p.shares, func(other *share) bool { return other == s })
}

func (t *table) dropSpan(s *share) {
	p := t.partition(s.partition)
	s.span, p.spanning = span{}, slices.DeleteFunc(p.spanning, func(other *share) bool { return other == s })
}

// count records that a share has gained or lost an inode.
func (t *table) count(s *share, ino object.InodeID, inodes int) {
	t.partition(s.partition).covered.add(ino, inodes)
	s.holder.inodes += inodes
	t.inodes += inodes
}

// countFurther records that a share has gained or lost further covers of its files.
func (t *table) countFurther(s *share, covers int) {
	s.holder.inodes += covers
	t.inodes += covers
}

// cover makes a change of ino recall d, besides the delegations that it recalls already.
func (t *table) cover(d *delegation, ino object.InodeID) {
	s := d.share
	switch first := s.byInode[ino]; {
	case first == d || slices.Contains(s.also[ino], d):
		return
	case first == nil:
		s.byInode[ino] = d
		t.count(s, ino, 1)
	default:
		if s.also == nil {
			s.also = map[object.InodeID][]*delegation{}
		}
		s.also[ino] = append(s.also[ino], d)
		t.countFurther(s, 1)
	}
	if ino != d.dir {
		d.files = append(d.files, ino)
	}
}

// uncover undoes cover, and leaves the other delegations of ino.
func (t *table) uncover(d *delegation, ino object.InodeID) {
	s := d.share
	others := s.also[ino]
	switch i := slices.Index(others, d); {
	case i >= 0:
		others = slices.Delete(others, i, i+1)
	case s.byInode[ino] != d:
		return
	case len(others) == 0:
		delete(s.byInode, ino)
		t.count(s, ino, -1)
		return
	default:
		s.byInode[ino], others = others[0], others[1:]
	}
	t.countFurther(s, -1)
	if s.also[ino] = others; len(others) == 0 {
		delete(s.also, ino)
	}
}

// drop forgets a delegation that its holder no longer uses.
func (t *table) drop(d *delegation) {
	for _, ino := range append(d.files, d.dir) {
		t.uncover(d, ino)
	}
	if d.files = nil; d.share.span.owner == d {
		t.dropSpan(d.share)
	}
	t.notify()
}

// recall asks the holder to return a delegation. It reports false if that was done before.
func (t *table) recall(d *delegation) bool {
	if d.recall != 0 {
		return false
	}
	h := d.share.holder
	h.lastRecall++
	d.recall, d.recalledAt = h.lastRecall, time.Now()
	h.recalls = append(h.recalls, d)
	h.wakeRenewal()
	t.stats.Recalls++
	return true
}

// sweep drops idle and ended holders, and empty shares, whose partitions' entries the gate would
// otherwise keep decoding.
func (t *table) sweep() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for _, h := range t.holders {
		if h.ended || now.Sub(h.lastSeen) > holderIdle {
			t.end(h, now)
		}
		for _, s := range h.shares {
			if len(s.byInode) == 0 && !s.until.After(now) {
				t.dropShare(s)
			}
		}
	}
}
