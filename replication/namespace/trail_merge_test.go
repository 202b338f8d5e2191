package namespace

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestFullTrailForgetsNoChangeAndBlamesNoHolder(t *testing.T) {
	for _, rules := range []formats.Feature{formats.Rules24, formats.Rules25} {
		checkFullTrail(t, rules.Protocol())
	}
}

func checkFullTrail(t *testing.T, protocol uint64) {
	holder, other := HolderID{1}, HolderID{2}
	apart := func(i int64) Piece { return Piece{10 * i, 10*i + 1} }

	var r inodeRec
	r.Trail = r.Trail.with(trailItem{last: 50, written: apart(0)}, protocol)
	for i := range byte(2 * maxTrail) { // claims, which have no index
		r.Trail = r.Trail.with(trailItem{author: authorOf(HolderID{3 + i})}, protocol)
	}
	if !r.changedByOthers(Author{Holder: holder}, 10, new(apart(0))) {
		t.Error("later claims have erased another client's write")
	}

	r.Trail = trail{}.with(trailItem{author: authorOf(other), last: 5, written: wholeFile}, protocol)
	for i := range int64(maxTrail - 1) {
		r.Trail = r.Trail.with(trailItem{author: authorOf(holder), last: uint64(20 + i), written: apart(i)}, protocol)
	}
	r.Trail = r.Trail.with(trailItem{last: 50}, protocol)
	if r.changedByOthers(Author{Holder: holder}, 10, &wholeFile) {
		t.Error("another client's chmod has made the holder's writes look foreign")
	}
}

// The other client has filled the file, and goes on writing after the mount has seen that.
func TestTrailKeepsTheLatestChangesApart(t *testing.T) {
	s := &state{mount: 2, protocol: formats.Rules25.Protocol()}
	r := &inodeRec{I: object.Inode{Type: object.TypeRegular}}
	change := func(written Piece) {
		s.index++
		s.extendTrail(r, written)
	}
	for i := range int64(3 * maxTrail) { // by earlier mounts
		s.mount = uint64(100 + i)
		change(Piece{i, i + 1})
	}
	s.mount = 2
	change(Piece{0, 3 * maxTrail})
	seen, end := s.index, int64(3*maxTrail)
	change(Piece{})
	for i := range int64(maxTrail - 2) {
		change(Piece{end + i, end + i + 1})
	}
	if mount := (Author{Mount: 1}); r.changedByOthers(mount, seen, &Piece{0, end}) || !r.changedByOthers(mount, seen, &Piece{end, end + 1}) {
		t.Errorf("the trail confuses the appends with the earlier bytes: %+v", r.Trail.items())
	}
}
