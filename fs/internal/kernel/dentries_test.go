package kernel

import (
	"maps"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A wrong record would have the mount drop a name that is valid.
func TestDentriesFollowTheKernel(t *testing.T) {
	k := New()
	a, b := object.Spot{Dir: 1, Name: "a"}, object.Spot{Dir: 2, Name: "b"}
	found := func(ino object.InodeID, t object.FileType, at object.Spot) {
		k.BeforeEntry(ino, object.Spot{}, time.Time{}, 0)
		k.NoteDentry(&object.Inode{ID: ino, Type: t}, at)
	}
	type spots = map[object.InodeID]object.Spot
	for _, step := range []struct {
		name string
		do   func()
		want spots
	}{
		{"a lookup", func() { found(7, object.TypeDirectory, a) }, spots{7: a}},
		{"a lookup elsewhere", func() { found(7, object.TypeDirectory, b) }, spots{7: b}},
		{"a rename", func() { k.Renamed(b, a, false) }, spots{7: a}},
		{"a second directory", func() { found(8, object.TypeDirectory, b) }, spots{7: a, 8: b}},
		{"an exchange", func() { k.Renamed(a, b, true) }, spots{7: b, 8: a}},
		{"a file under a directory's name", func() { found(9, object.TypeRegular, a) }, spots{7: b}},
		{"an exchange with that file", func() { k.Renamed(a, b, true) }, spots{7: a}},
		{"a replayed move", func() { k.Moved(7, b) }, spots{7: b}},
		{"a rename over a directory", func() { found(8, object.TypeDirectory, a); k.Renamed(a, b, false) }, spots{8: b}},
		{"a removal", func() { k.Removed(b) }, spots{}},
		{"the last reference", func() { found(10, object.TypeDirectory, a); k.Forget(10, 1) }, spots{}},
	} {
		if step.do(); !maps.Equal(k.table.spotOf, step.want) || len(k.table.dirAt) != len(step.want) {
			t.Fatalf("after %s, the table has %v and %v, want %v", step.name, k.table.spotOf, k.table.dirAt, step.want)
		}
	}
}
