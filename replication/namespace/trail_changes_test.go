package namespace

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A trail may refuse too much once it is full, but never too little. It never refuses a holder for its own changes
// as long as no other client has made one.
func TestTrailReportsEveryChangeByOthers(t *testing.T) {
	holders := []HolderID{{}, {1}, {2}}
	pieces := rapid.Custom(func(t *rapid.T) Piece {
		from := rapid.Int64Range(0, 40).Draw(t, "from")
		return Piece{from, from + rapid.Int64Range(0, 4).Draw(t, "length")}
	})
	rapid.Check(t, func(t *rapid.T) {
		s, r := &state{holder: holders[1], protocol: rapid.Uint64Range(24, 25).Draw(t, "protocol")}, &inodeRec{}
		s.beginTrail(r)
		authors := rapid.SampledFrom([][]HolderID{holders, holders[1:2]}).Draw(t, "authors")
		var changes []trailItem
		for range rapid.IntRange(0, 30).Draw(t, "changes") {
			s.holder, s.index = rapid.SampledFrom(authors).Draw(t, "holder"), s.index+1
			if !s.holder.IsZero() && rapid.Bool().Draw(t, "claims") {
				s.beginTrail(r)
				continue
			}
			written := pieces.Draw(t, "written")
			s.extendTrail(r, written)
			changes = append(changes, trailItem{authorOf(s.holder), s.index, written})
		}
		seen, within := rapid.Uint64Range(0, s.index).Draw(t, "seen"), rapid.Ptr(pieces, true).Draw(t, "within")
		want := slices.ContainsFunc(changes, func(c trailItem) bool {
			return c.author != authorOf(holders[1]) && c.last > seen && (within == nil || c.written.overlaps(*within))
		})
		got := r.changedByOthers(Author{Holder: holders[1]}, seen, within)
		if want && !got || got && len(authors) == 1 || len(r.Trail.items()) > maxTrail {
			t.Fatalf("got %v, want %v, from %+v", got, want, r.Trail.items())
		}
	})
}
