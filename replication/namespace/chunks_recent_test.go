package namespace

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestRecentChunksAreCompleteOrForgotten(t *testing.T) {
	rng, m := rand.New(rand.NewPCG(1, 2)), &Machine{}
	const start = 100
	m.created.reset(start)
	var all []createdChunk
	last := uint64(start)
	for len(all) < 2*maxRecentChunks {
		last += 1 + rng.Uint64N(3)
		batch := make([]createdChunk, rng.IntN(1500))
		for i := range batch {
			batch[i] = createdChunk{last, object.ChunkID{Ordinal: uint32(len(all) + i)}}
		}
		m.created.note(batch, last)
		all = append(all, batch...)
	}
	remembered := 0
	for after := uint64(start - 1); after <= last+1; after++ {
		var got, want []object.ChunkID
		page := RecentChunks{Through: after, More: true}
		for page.More {
			page = m.ChunksAfter(page.Through, 1000)
			got = append(got, page.IDs...)
		}
		for _, c := range all {
			if c.index > after && !page.Forgotten {
				want = append(want, c.id)
			}
		}
		if page.Through != last || !slices.Equal(got, want) || !page.Forgotten && (after < start || after > last) {
			t.Fatalf("after %d of %d: %d of %d chunks through %d", after, last, len(got), len(want), page.Through)
		}
		remembered = max(remembered, len(got))
	}
	if remembered < maxRecentChunks/2 || remembered > maxRecentChunks {
		t.Errorf("%d chunks are remembered", remembered)
	}
}
