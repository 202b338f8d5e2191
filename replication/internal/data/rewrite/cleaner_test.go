package rewrite

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A round can take minutes. Without enough to pay for its region, each piece would move by itself.
func TestSharesPayForARegionThatDiedFurtherSinceTheSurvey(t *testing.T) {
	t.Parallel()
	const page, length = 4 << 10, 4 << 20
	region := object.Extent{Length: length, ChunkLength: length}
	s := shares{used: usedBytes{region.Chunk: length / 2}, ends: map[object.ChunkID]int64{}}
	paid := int64(0)
	for at := int64(0); at < length; at += 8 * page {
		if paid += s.of(region.Piece(at, at+page)); paid < at+page || paid > at+2*page {
			t.Fatalf("the extents up to %d pay for %d bytes", at+page, paid)
		}
	}
}
