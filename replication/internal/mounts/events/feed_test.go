package events

import (
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzFeed(f *testing.F) {
	req := FeedRequest{Parts: []FeedPart{{ID: 3, Index: 7}}}
	good, err := cbor.Marshal(&feedResponse{Gaps: []FeedPart{{ID: 3}},
		Events: []feedEvent{{Part: 3, Kind: KindInode, Name: []byte{0xff}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	other, _ := cbor.Marshal(&req)
	f.Add(other)
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, err := decodeFeedResponse(b, &req); err == nil {
			h := newHub()
			h.subs = 1
			h.ingest(0, &a)
			for _, e := range h.ring {
				if e.Partition != 3 {
					t.Errorf("%+v", e)
				}
			}
		}
		if a, err := decodeFeedRequest(b); err == nil && len(a.Parts) > object.MaxPartitions {
			t.Error(len(a.Parts))
		}
	})
}

// The current source may be cut off from its leader, so the leader is preferred once it is known.
func TestEventsComeFromTheLeader(t *testing.T) {
	t.Parallel()
	candidates := []string{"a", "b", "c"}
	for _, c := range []struct {
		candidates            []string
		leader, current, want string
	}{{candidates, "c", "b", "c"}, {candidates, "", "b", "b"}, {candidates, "avoided", "b", "b"}, {candidates, "", "",
		"a"}, {candidates, "", "avoided", "a"}, {nil, "c", "b", ""}} {
		if got := pickSource(c.candidates, c.leader, c.current); got != c.want {
			t.Errorf("candidates %v, leader %q, current %q: got %q, want %q", c.candidates, c.leader, c.current, got, c.want)
		}
	}
}

func TestFetchedEventsAreAddedOnce(t *testing.T) {
	t.Parallel()
	const part, seen = 3, 10
	resp := func(index uint64) *feedResponse {
		return &feedResponse{Events: []feedEvent{{Part: part, Index: index, Kind: KindEntry},
			{Part: part, Index: index, Kind: KindInode}}}
	}
	to := newHub()
	to.subs, to.generation = 1, 1
	to.last[part] = seen
	to.ingest(1, resp(seen+1))
	to.ingest(1, resp(seen+1)) // from another node
	to.ingest(2, resp(seen+2)) // for another generation of subscribers
	if len(to.ring) != 2 {
		t.Errorf("2 events became %d", len(to.ring))
	}
	to.ingest(1, &feedResponse{Gaps: []FeedPart{{ID: part, Index: seen + 1000}}})
	if e := to.ring[len(to.ring)-1]; e.Kind != KindGap || e.Index != seen+1000 {
		t.Errorf("%+v", e)
	}
}
