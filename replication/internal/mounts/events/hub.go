package events

import (
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ringSize is how many events a node keeps for subscribers that lag.
const ringSize = 1 << 14

func ringLength() uint64 { return simhook.Size(simhook.EventRing, uint64(ringSize)) }

// hub keeps the latest events of all partitions in one ring, in arrival order. They come from local
// replicas as entries are applied, and from feeds.
type hub struct {
	mu     sync.Mutex
	ring   []*Shared // holds positions [next-len(ring), next), each at position % ringSize
	next   uint64
	lost   map[object.PartitionID]uint64 // the highest index whose events are unavailable
	last   map[object.PartitionID]uint64 // the highest index received
	closed bool

	whole   topic                     // lists no positions, because it has all
	common  topic                     // the events for all buckets; it has no subscribers of its own
	buckets map[object.InodeID]*topic // those with subscribers

	subs       int         // open subscriptions
	generation uint64      // incremented when subs rises from 0
	reassign   wait.Signal // wakes the feeder

	lastFeedFailure time.Time // when a node last failed to serve a partition
}

func newHub() *hub {
	return &hub{lost: map[object.PartitionID]uint64{}, last: map[object.PartitionID]uint64{},
		buckets: map[object.InodeID]*topic{}, reassign: wait.NewSignal()}
}

// Start records the index at which a newly opened local replica begins to publish.
func (h *hub) Start(p object.PartitionID, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if last, ok := h.last[p]; h.subs > 0 && (!ok || last < applied) { // a feed had not got that far
		h.gapLocked(0, p, applied)
	}
	h.lost[p] = max(h.lost[p], applied)
	h.last[p] = max(h.last[p], applied)
}

// Gap tells subscribers that a partition's events up to an index are unavailable.
func (h *hub) Gap(p object.PartitionID, applied uint64) { h.GapIn(0, p, applied) }

// GapIn is Gap for changes that only readers of a bucket need to hear of.
func (h *hub) GapIn(bucket object.InodeID, p object.PartitionID, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gapLocked(bucket, p, applied)
}

func (h *hub) gapLocked(bucket object.InodeID, p object.PartitionID, applied uint64) {
	h.lost[p] = max(h.lost[p], applied)
	h.last[p] = max(h.last[p], applied)
	h.add(Event{Partition: p, Index: applied, Kind: KindGap, Bucket: bucket, Time: time.Now()})
}

// Publish adds the events of applied entries, except those that a feed has already delivered. It
// never blocks.
func (h *hub) Publish(p object.PartitionID, events []namespace.Event) {
	if len(events) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	at := h.last[p]
	for _, e := range events {
		if e.Index > at && !e.Mirrored {
			h.add(asEvent(p, e))
			h.last[p] = e.Index
		}
	}
}

// add appends an event to the ring, and wakes those who get it.
func (h *hub) add(e Event) {
	if uint64(len(h.ring)) < ringLength() {
		h.ring = append(h.ring, nil)
	}
	slot := &h.ring[h.next%ringLength()]
	if old := *slot; old != nil {
		// The stream may have restarted at a later index, so lost must not fall.
		h.lost[old.Partition] = max(h.lost[old.Partition], old.Index)
		if t := h.topicOf(&old.Event); t != nil {
			t.evict(h.next - ringLength())
		}
	}
	*slot = &Shared{Event: e}
	t := h.topicOf(&e)
	if t != nil {
		t.positions = append(t.positions, h.next)
		t.notify()
	}
	if h.whole.notify(); t == &h.common {
		h.wakeAll()
	}
	h.next++
}

func asEvent(p object.PartitionID, e namespace.Event) Event {
	kind := KindInode
	if e.Dir != 0 {
		kind = KindEntry
	} else if e.Left {
		kind = KindLeft
	}
	return Event{Partition: p, Index: e.Index, Kind: kind, Dir: e.Dir, Name: e.Name, Inode: e.Inode, Removed: e.Removed,
		Unlinked: e.Unlinked, Bucket: e.Bucket, Version: e.Version, Time: e.Time}
}

// Close makes Next fail once a subscriber has read all events.
func (h *hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	h.wakeAll()
}
