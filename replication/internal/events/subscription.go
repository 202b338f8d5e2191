package events

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxEvents bounds one batch of events, except that an entry's events are never split.
const maxEvents = 1024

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
	for _, p := range svc.Coord.Partitions() {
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
		for _, p := range svc.Coord.Partitions() {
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
		for _, p := range svc.Coord.Partitions() {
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
		e := h.ring[s.pos%ringLength()]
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
