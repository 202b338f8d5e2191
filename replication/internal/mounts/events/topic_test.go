package events

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

const ourBucket, otherBucket = 100, 200

// drain returns the kinds of the events that a subscriber has yet to read.
func drain(s *Subscription) (kinds []Kind, wake <-chan struct{}) {
	wake, _ = s.Read(func(e *Shared) bool { kinds = append(kinds, e.Kind); return true })
	return kinds, wake
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestBucketSubscriberWakesOnlyForItsEvents(t *testing.T) {
	t.Parallel()
	publish := func(e namespace.Event, times uint64) func(*hub) {
		return func(h *hub) {
			for e.Index = 1; e.Index <= times; e.Index++ {
				h.Publish(1, []namespace.Event{e})
			}
		}
	}
	for name, c := range map[string]struct {
		change        func(*hub)
		bucket, whole Kind // the first event of each subscriber
	}{
		"its bucket":            {publish(namespace.Event{Bucket: ourBucket}, 1), KindInode, KindInode},
		"another bucket":        {publish(namespace.Event{Bucket: otherBucket}, 1), "", KindInode},
		"no certain bucket":     {publish(namespace.Event{}, 1), KindInode, KindInode},
		"a departure":           {publish(namespace.Event{Bucket: ourBucket, Left: true}, 1), KindLeft, ""},
		"another's departure":   {publish(namespace.Event{Bucket: otherBucket, Left: true}, 1), "", ""},
		"a gap":                 {func(h *hub) { h.GapIn(otherBucket, 1, 1) }, KindGap, KindGap},
		"a flood in its bucket": {publish(namespace.Event{Bucket: ourBucket}, ringSize+1), KindGap, KindGap},
		"a flood in another":    {publish(namespace.Event{Bucket: otherBucket}, ringSize+1), "", KindGap},
		"a flood in no bucket":  {publish(namespace.Event{}, ringSize+1), KindGap, KindGap},
	} {
		h := newHub()
		narrow, whole := h.join(ourBucket), h.join(0)
		_, wake := drain(narrow)
		if c.change(h); isClosed(wake) != (c.bucket != "") {
			t.Errorf("%s wakes the subscriber: %t", name, isClosed(wake))
		}
		for s, want := range map[*Subscription]Kind{narrow: c.bucket, whole: c.whole} {
			kinds, _ := drain(s)
			if first := append(kinds, "")[0]; first != want {
				t.Errorf("%s: the subscriber of %d gets %q, want %q", name, s.bucket, first, want)
			}
			s.Close()
		}
		if len(h.buckets) > 0 {
			t.Errorf("%s: a topic outlives its subscribers", name)
		}
	}
}

func TestSubscribersShareEncodedEventsInOrder(t *testing.T) {
	t.Parallel()
	h, encodings := newHub(), 0
	subscribers := []*Subscription{h.join(0), h.join(ourBucket), h.join(ourBucket)}
	h.Publish(1, []namespace.Event{{Index: 1, Bucket: ourBucket}, {Index: 2}, {Index: 3, Bucket: ourBucket}})
	for _, s := range subscribers {
		var got []byte
		_, err := s.Read(func(e *Shared) bool {
			got = append(got, e.Encoded(func(e *Event) []byte { encodings++; return []byte{byte(e.Index)} })...)
			return true
		})
		if err != nil || !slices.Equal(got, []byte{1, 2, 3}) || encodings != 3 {
			t.Errorf("got %v after %d encodings: %v", got, encodings, err)
		}
	}
}
