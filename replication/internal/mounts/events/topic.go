package events

import (
	"math"
	"slices"
)

// topic is a part of the ring's events, and their subscribers. The hub's mutex guards it.
type topic struct {
	subscribers int
	positions   []uint64      // of its events in the ring, ascending
	evicted     int           // since positions was last copied
	complete    uint64        // none of its events from this position on has left the ring
	wake        chan struct{} // nil while nobody waits
}

// topicOf returns the topic that lists an event, or nil if its bucket has no subscribers.
func (h *hub) topicOf(e *Event) *topic {
	if e.Bucket == 0 || e.Kind == KindGap {
		return &h.common
	}
	return h.buckets[e.Bucket]
}

func (h *hub) wakeAll() {
	h.whole.notify()
	for _, t := range h.buckets {
		t.notify()
	}
}

// changes returns a channel that the next call of notify closes.
func (t *topic) changes() <-chan struct{} {
	if t.wake == nil {
		t.wake = make(chan struct{})
	}
	return t.wake
}

func (t *topic) notify() {
	if t.wake != nil {
		close(t.wake)
		t.wake = nil
	}
}

// evict forgets a position that leaves the ring, unless that is older than the topic.
func (t *topic) evict(pos uint64) {
	if len(t.positions) == 0 || t.positions[0] != pos {
		return
	}
	t.positions, t.complete = t.positions[1:], pos+1
	if t.evicted++; t.evicted > len(t.positions) { // free the array of a burst
		t.positions, t.evicted = append([]uint64(nil), t.positions...), 0
	}
}

// cursor has the positions of a topic that a subscriber has yet to read.
type cursor []uint64

func (t *topic) from(pos uint64) cursor {
	i, _ := slices.BinarySearch(t.positions, pos)
	return t.positions[i:]
}

// seek returns the first position from pos on, or else the highest number.
func (c *cursor) seek(pos uint64) uint64 {
	for ; len(*c) > 0; *c = (*c)[1:] {
		if (*c)[0] >= pos {
			return (*c)[0]
		}
	}
	return math.MaxUint64
}
