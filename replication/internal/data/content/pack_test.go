package content

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const page = 4 << 10

// A file that was filled by diverted writes must not stay a chunk for each page.
func TestRunOfTinyChunksIsPacked(t *testing.T) {
	t.Parallel()
	store := &Store{Deps: Deps{ChunkSize: 4 << 20}}
	for chunkLength, want := range map[int64]int{page: 1, MaxInlineRanges: 1, 1 << 20: 0} {
		run := make([]object.Extent, 100)
		for i := range run {
			run[i] = object.Extent{Offset: int64(i) * page, Length: page, ChunkLength: chunkLength}
		}
		if parts := store.paidRuns(run); len(parts) != want || want == 1 && len(parts[0]) != len(run) {
			t.Errorf("pages in chunks of %d bytes make %d runs, not %d whole ones", chunkLength, len(parts), want)
		}
	}
}

// Re-encoding would otherwise take a file for done that still has chunks of the old scheme.
func TestRebaseReportsWhatItLeavesBehind(t *testing.T) {
	t.Parallel()
	old := object.Extent{Length: 4 << 20, ChunkLength: 4 << 20, Chunk: object.ChunkID{Ordinal: 1}}
	copied := old
	copied.Chunk.Ordinal++
	for writes, want := range map[int64]bool{10: true, 100: false} {
		var current []object.Extent
		for i := range writes {
			current = append(current, old.Piece(2*i*page, (2*i+1)*page),
				object.Extent{Offset: (2*i + 1) * page, Length: page, Data: make([]byte, page)})
		}
		current = append(current, old.Piece(2*writes*page, old.Length))
		list, whole := rebase(current, []object.Extent{old}, []object.Extent{copied})
		if whole != want || whole != (list[len(list)-1].End() == old.Length) {
			t.Errorf("after %d writes, %d of %d extents count as whole: %v", writes, len(list), len(current), whole)
		}
	}
}
