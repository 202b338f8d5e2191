package events

import (
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzFeed(f *testing.F) {
	ask := FeedRequest{Parts: []FeedPart{{ID: 3, Index: 7}}}
	good, err := cbor.Marshal(&feedAnswer{Gaps: []FeedPart{{ID: 3}}, Events: []feedEvent{{Part: 3, Kind: KindInode, Name: []byte{0xff}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	other, _ := cbor.Marshal(&ask)
	f.Add(other)
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := decodeFeedAnswer(b, &ask); err == nil {
			h := newHub()
			h.subs = 1
			h.fed(0, &a)
			for _, e := range h.ring {
				if e.Partition != 3 {
					t.Errorf("%+v", e)
				}
			}
		}
		if a, err := decodeFeedAsk(b); err == nil && len(a.Parts) > object.MaxPartitions {
			t.Error(len(a.Parts))
		}
	})
}

// Who told until now may be cut off from its leader, and then has no news: who leads is asked as
// soon as that is known.
func TestEventsComeFromTheLeader(t *testing.T) {
	t.Parallel()
	can := []string{"a", "b", "c"}
	for _, c := range []struct {
		can                 []string
		leader, until, want string
	}{{can, "c", "b", "c"}, {can, "", "b", "b"}, {can, "shunned", "b", "b"}, {can, "", "", "a"}, {can, "", "shunned", "a"}, {nil, "c", "b", ""}} {
		if got := teller(c.can, c.leader, c.until); got != c.want {
			t.Errorf("of %v, where %q leads and %q told: %q, want %q", c.can, c.leader, c.until, got, c.want)
		}
	}
}

func TestFetchedEventsAreAddedOnce(t *testing.T) {
	t.Parallel()
	const part, seen = 3, 10
	answer := func(index uint64) *feedAnswer {
		return &feedAnswer{Events: []feedEvent{{Part: part, Index: index, Kind: KindEntry}, {Part: part, Index: index, Kind: KindInode}}}
	}
	to := newHub()
	to.subs, to.term = 1, 1
	to.last[part] = seen
	to.fed(1, answer(seen+1))
	to.fed(1, answer(seen+1)) // from another node
	to.fed(2, answer(seen+2)) // for subscribers of another term
	if len(to.ring) != 2 {
		t.Errorf("2 events became %d", len(to.ring))
	}
	to.fed(1, &feedAnswer{Gaps: []FeedPart{{ID: part, Index: seen + 1000}}})
	if e := to.ring[len(to.ring)-1]; e.Kind != KindGap || e.Index != seen+1000 {
		t.Errorf("%+v", e)
	}
}
