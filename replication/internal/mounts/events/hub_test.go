package events

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A subscriber that starts before a gap is told of it, even after the ring has wrapped.
func TestGapSurvivesRingWraparound(t *testing.T) {
	t.Parallel()
	h := newHub()
	h.Publish(7, []namespace.Event{{Index: 900, Inode: 1}}) // received for an earlier subscriber
	h.subs++                                                // a new first subscriber starts at 1500
	h.resume(7, map[object.PartitionID]uint64{7: 1500})
	if h.lost[7] != 1500 {
		t.Fatal(h.lost[7])
	}
	for i := range uint64(ringSize) { // other partitions fill the ring
		h.Publish(8, []namespace.Event{{Index: i + 1, Inode: 1}})
	}
	if h.lost[7] != 1500 {
		t.Errorf("lost fell from 1500 to %d: a subscriber at 1200 would miss 1201 to 1500 without a gap", h.lost[7])
	}
}
