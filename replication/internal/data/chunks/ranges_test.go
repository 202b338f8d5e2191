package chunks

import (
	"bytes"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func FuzzRanges(f *testing.F) {
	s := &rangeSums{epoch: 7}
	s.add(object.ChunkID{Owner: 1, Ordinal: 3})
	f.Add(s.encode())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := decodeRanges(b); err == nil && !bytes.Equal(s.encode(), b) {
			t.Fatalf("%x became %+v", b, s)
		}
	})
}

func TestStartingLeaderVoidsItsDigests(t *testing.T) {
	t.Parallel()
	layout, err := placement.NewLayout([]placement.Node{{ID: "a", Weight: 1}, {ID: "b", Weight: 1}, {ID: "c", Weight: 1}}, 3, 4, 7)
	if err != nil {
		t.Fatal(err)
	}
	c := namespace.ChunkRef{ID: object.ChunkID{Owner: 1}, Scheme: object.DefaultScheme}
	for _, starting := range []bool{false, true} {
		var p Placement
		p.Adopt(layout)
		p.starting.Store(starting)
		sums := rangeSums{epoch: p.epoch()}
		sums.addIfStored(&p, "a", c)
		if valid, counted := sums.epoch == p.epoch(), sums.ranges[0].count == 1; valid == starting || counted == starting {
			t.Errorf("starting: %v, but the digests are valid: %v, and have the chunk: %v", starting, valid, counted)
		}
	}
}
