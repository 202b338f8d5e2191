package namespace

import "testing"

func TestFullTrailForgetsNoChangeAndBlamesNoHolder(t *testing.T) {
	holder, other := HolderID{1}, HolderID{2}
	apart := func(i int64) Piece { return Piece{10 * i, 10*i + 1} }

	var r inodeRec
	r.Trail = r.Trail.with(trailItem{last: 50, written: apart(0)})
	for i := range byte(2 * maxTrail) { // claims, which have no index
		r.Trail = r.Trail.with(trailItem{author: authorOf(HolderID{3 + i})})
	}
	if !r.changedByOthers(holder, 10, new(apart(0))) {
		t.Error("later claims have erased another client's write")
	}

	r.Trail = trail{}.with(trailItem{author: authorOf(other), last: 5, written: wholeFile})
	for i := range int64(maxTrail - 1) {
		r.Trail = r.Trail.with(trailItem{author: authorOf(holder), last: uint64(20 + i), written: apart(i)})
	}
	if r.Trail = r.Trail.with(trailItem{last: 50}); r.changedByOthers(holder, 10, &wholeFile) {
		t.Error("another client's chmod has made the holder's writes look foreign")
	}
}
