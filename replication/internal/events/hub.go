package events

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ringSize is how many events a node keeps for subscribers that lag.
const ringSize = 1 << 14

// hub keeps the latest events of all partitions in one ring, in arrival order. They come from local
// replicas as entries are applied, and from feeds.
type hub struct {
	mu     sync.Mutex
	ring   []Event // holds positions [next-len(ring), next), each at position % ringSize
	next   uint64
	lost   map[object.PartitionID]uint64 // the highest index whose events are unavailable
	last   map[object.PartitionID]uint64 // the highest index received
	wake   chan struct{}                 // closed and replaced when events are added
	closed bool

	subs       int         // open subscriptions
	generation uint64      // incremented when subs rises from 0
	reassign   wait.Signal // wakes the feeder

	lastFeedFailure time.Time // when a node last failed to serve a partition
}

func newHub() *hub {
	return &hub{lost: map[object.PartitionID]uint64{}, last: map[object.PartitionID]uint64{}, wake: make(chan struct{}), reassign: wait.NewSignal()}
}

// Start records the index at which a newly opened local replica begins to publish.
func (h *hub) Start(p object.PartitionID, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if last, ok := h.last[p]; h.subs > 0 && (!ok || last < applied) { // a feed had not got that far
		h.gapLocked(p, applied)
	}
	h.lost[p] = max(h.lost[p], applied)
	h.last[p] = max(h.last[p], applied)
}

// Gap tells subscribers that a partition's events up to an index are unavailable.
func (h *hub) Gap(p object.PartitionID, applied uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gapLocked(p, applied)
}

func (h *hub) gapLocked(p object.PartitionID, applied uint64) {
	h.lost[p] = max(h.lost[p], applied)
	h.last[p] = max(h.last[p], applied)
	h.add(Event{Partition: p, Index: applied, Kind: KindGap, Time: time.Now()})
	close(h.wake)
	h.wake = make(chan struct{})
}

// Publish adds the events of applied entries, except those that a feed has already delivered. It
// never blocks.
func (h *hub) Publish(p object.PartitionID, events []namespace.Event) {
	if len(events) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	at, added := h.last[p], false
	for _, e := range events {
		if e.Index > at {
			h.add(asEvent(p, e))
			h.last[p], added = e.Index, true
		}
	}
	if added {
		close(h.wake)
		h.wake = make(chan struct{})
	}
}

func (h *hub) add(e Event) {
	if len(h.ring) < ringSize {
		h.ring = append(h.ring, e)
	} else {
		slot := &h.ring[h.next%ringSize]
		// The stream may have restarted at a later index, so lost must not fall.
		h.lost[slot.Partition] = max(h.lost[slot.Partition], slot.Index)
		*slot = e
	}
	h.next++
}

func asEvent(p object.PartitionID, e namespace.Event) Event {
	kind := KindInode
	if e.Dir != 0 {
		kind = KindEntry
	}
	return Event{Partition: p, Index: e.Index, Kind: kind, Dir: e.Dir, Name: e.Name, Inode: e.Inode, Removed: e.Removed, Unlinked: e.Unlinked, Version: e.Version, Time: e.Time}
}

// Close makes Next fail once a subscriber has read all events.
func (h *hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.closed = true
		close(h.wake)
		h.wake = make(chan struct{})
	}
}

// Subscription is an ordered stream of events. It is not safe for concurrent use.
type Subscription struct {
	h      *hub
	pos    uint64
	since  map[object.PartitionID]uint64
	gaps   []Event
	closed bool
}

// Subscribe starts a stream after the given index of each partition, or from the present for
// partitions not in since. The caller must close it.
//
// If events after a position are already lost, a gap comes first. A remote partition that is not in
// since also begins with a gap, because changes may pass before its feed starts.
func (svc *Service) Subscribe(since map[object.PartitionID]uint64) *Subscription {
	local := map[object.PartitionID]uint64{} // the applied index of each local replica
	for _, p := range svc.Coord.Partitions {
		if r := p.Local(); r != nil {
			local[p.ID] = r.Machine.Applied()
		}
	}
	h := svc.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.subs++
	if h.subs == 1 {
		h.generation++
		for _, p := range svc.Coord.Partitions {
			if _, ok := local[p.ID]; !ok {
				h.resume(p.ID, since)
			}
		}
		h.reassign.Notify()
	}
	s := &Subscription{h: h, pos: h.next, since: map[object.PartitionID]uint64{}}
	for p, at := range since {
		s.since[p] = at
		if at < h.lost[p] {
			s.gaps = append(s.gaps, Event{Partition: p, Index: h.lost[p], Kind: KindGap, Time: time.Now()})
		}
	}
	if len(since) > 0 {
		s.pos = h.next - uint64(len(h.ring))
		for _, p := range svc.Coord.Partitions {
			if _, ok := since[p.ID]; ok {
				continue
			}
			if at, ok := local[p.ID]; ok {
				s.since[p.ID] = at
			} else {
				s.since[p.ID] = max(h.lost[p.ID], h.last[p.ID])
			}
		}
	}
	return s
}

// Behind reports whether subscribers may learn of changes late. That is so while a local replica
// has no leader, which happens within two seconds on a node that is cut off, and shortly after a
// feed has failed.
func (svc *Service) Behind() bool {
	svc.hub.mu.Lock()
	lastFeedFailure := time.Since(svc.hub.lastFeedFailure) < avoidFor+assignInterval
	svc.hub.mu.Unlock()
	return lastFeedFailure || slices.ContainsFunc(svc.Coord.Partitions, func(p *coord.Partition) bool {
		r := p.Local()
		if r == nil {
			return false
		}
		_, led := r.Group.Leader()
		return !led
	})
}

// resume sets where a remote partition's feed starts when the first subscriber arrives: after the
// events in the ring, after the requested position, or at the present. The caller holds mu.
func (h *hub) resume(p object.PartitionID, since map[object.PartitionID]uint64) {
	at, named := since[p]
	last, known := h.last[p]
	switch {
	case !named:
		h.lost[p] = max(h.lost[p], last)
		delete(h.last, p)
	case !known || at > last:
		h.last[p], h.lost[p] = at, at
	}
}

// Next waits for at least one event, or until ctx ends. A subscriber that falls behind the ring
// gets a gap for every partition.
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	for {
		list, wake, closed := s.take()
		if len(list) > 0 {
			return list, nil
		}
		if closed {
			return nil, object.Errorf(object.KindUnavailable, "the node is stopping")
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-wake:
		}
	}
}

// maxEvents bounds one batch of events, except that an entry's events are never split.
const maxEvents = 1024

func (s *Subscription) take() (list []Event, wake <-chan struct{}, closed bool) {
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	list, s.gaps = s.gaps, nil
	if oldest := h.next - uint64(len(h.ring)); s.pos < oldest {
		s.pos = oldest
		for p, at := range h.lost {
			list = append(list, Event{Partition: p, Index: at, Kind: KindGap, Time: time.Now()})
		}
	}
	for ; s.pos < h.next; s.pos++ {
		e := h.ring[s.pos%ringSize]
		// Keep an entry's events together, because a position names a whole entry.
		if n := len(list); n >= maxEvents && (list[n-1].Partition != e.Partition || list[n-1].Index != e.Index) {
			break
		}
		if e.Index > s.since[e.Partition] {
			list = append(list, e)
		}
	}
	return list, h.wake, h.closed
}

// Close ends the stream. It is idempotent.
func (s *Subscription) Close() {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.h.subs--
		s.h.reassign.Notify()
	}
}
