package events

import (
	"cmp"
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxEvents bounds one batch of events, except that an entry's events are never split.
const maxEvents = 1024

// Subscription is an ordered stream of events. It is not safe for concurrent use.
type Subscription struct {
	h      *hub
	bucket object.InodeID // 0 for the whole stream
	topic  *topic
	pos    uint64
	since  map[object.PartitionID]uint64
	gaps   []*Shared
	closed bool
}

// Subscribe starts a stream after the given index of each partition, or from the present for
// partitions not in since. The caller must close it.
//
// If events after a position are already lost, a gap comes first. A remote partition that is not in
// since also begins with a gap, because changes may pass before its feed starts.
func (svc *Service) Subscribe(since map[object.PartitionID]uint64) *Subscription {
	return svc.subscribe(0, since)
}

// SubscribeBucket starts the stream of the bucket with a root directory, from the present. The
// caller must close it.
func (svc *Service) SubscribeBucket(root object.InodeID) *Subscription {
	return svc.subscribe(root, nil)
}

func (svc *Service) subscribe(bucket object.InodeID, since map[object.PartitionID]uint64) *Subscription {
	local := map[object.PartitionID]uint64{} // the applied index of each local replica
	for _, p := range svc.Coord.Partitions() {
		if r := p.Local(); r != nil {
			local[p.ID] = r.Machine.Applied()
		}
	}
	h := svc.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.join(bucket)
	if h.subs == 1 {
		h.generation++
		for _, p := range svc.Coord.Partitions() {
			if _, ok := local[p.ID]; !ok {
				h.resume(p.ID, since)
			}
		}
		h.reassign.Notify()
	}
	for p, at := range since {
		s.since[p] = at
		if at < h.lost[p] {
			s.gaps = append(s.gaps, newGap(p, h.lost[p]))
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

// join adds a subscriber at the present. The caller holds mu.
func (h *hub) join(bucket object.InodeID) *Subscription {
	t := &h.whole
	if bucket != 0 {
		t = cmp.Or(h.buckets[bucket], &topic{})
		h.buckets[bucket] = t
	}
	h.subs++
	t.subscribers++
	return &Subscription{h: h, bucket: bucket, topic: t, pos: h.next, since: map[object.PartitionID]uint64{}}
}

func newGap(p object.PartitionID, index uint64) *Shared {
	return &Shared{Event: Event{Partition: p, Index: index, Kind: KindGap, Time: time.Now()}}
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
func (s *Subscription) Next(ctx context.Context) (list []Event, err error) {
	for {
		wake, err := s.Read(func(e *Shared) bool {
			// Keep an entry's events together, because a position names a whole entry.
			if n := len(list); n >= maxEvents && (list[n-1].Partition != e.Partition || list[n-1].Index != e.Index) {
				return false
			}
			list = append(list, e.Event)
			return true
		})
		if len(list) > 0 || err != nil {
			return list, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-wake:
		}
	}
}

// Read is Next without waiting or copying. It offers events to take, which must not block, until
// that declines one. If none is left, it returns a channel that is closed when there may be more.
func (s *Subscription) Read(take func(*Shared) bool) (wake <-chan struct{}, err error) {
	h := s.h
	h.mu.Lock()
	defer h.mu.Unlock()
	s.skipLost()
	if h.closed && len(s.gaps) == 0 && s.pos == h.next {
		return nil, object.Errorf(object.KindUnavailable, "the node is stopping")
	}
	for ; len(s.gaps) > 0; s.gaps = s.gaps[1:] {
		if !take(s.gaps[0]) {
			return nil, nil
		}
	}
	s.gaps = nil
	for own, common := s.topic.from(s.pos), h.common.from(s.pos); ; s.pos++ {
		if s.bucket != 0 {
			s.pos = min(own.seek(s.pos), common.seek(s.pos), h.next)
		}
		if s.pos == h.next {
			break
		}
		e := h.ring[s.pos%ringLength()]
		if e.Index > s.since[e.Partition] && (e.Kind != KindLeft || s.bucket != 0) && !take(e) {
			return nil, nil
		}
	}
	if wake = s.topic.changes(); h.closed {
		s.topic.notify() // the next call reports it
	}
	return wake, nil
}

// skipLost replaces the subscriber's events that have left the ring by gaps. The caller holds mu.
func (s *Subscription) skipLost() {
	h := s.h
	oldest := h.next - uint64(len(h.ring))
	if s.pos >= oldest || s.bucket != 0 && s.pos >= max(s.topic.complete, h.common.complete) {
		return
	}
	s.pos, s.gaps = oldest, nil
	for p, at := range h.lost {
		s.gaps = append(s.gaps, newGap(p, at))
	}
}

// Audience returns how many subscriptions get the same events, including this one.
func (s *Subscription) Audience() int {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	return s.topic.subscribers
}

// Close ends the stream. It is idempotent.
func (s *Subscription) Close() {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if !s.closed {
		s.closed = true
		s.h.subs--
		if s.topic.subscribers--; s.topic.subscribers == 0 {
			delete(s.h.buckets, s.bucket)
		}
		s.h.reassign.Notify()
	}
}
