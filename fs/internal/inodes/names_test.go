package inodes

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file's hints include its current name, even if a lookup of an old name completes after a
// rename, or it is renamed again.
func TestHintsSurviveLateLookups(t *testing.T) {
	const ino = 7
	table := New()
	table.PathHints = true
	table.Remember(ino)
	a, b, c := object.Spot{Dir: 1, Name: "f"}, object.Spot{Dir: 2, Name: "f"}, object.Spot{Dir: 3, Name: "f"}
	called := func(at object.Spot) { table.SetName(ino, at, false) }
	want := func(what string, at ...object.Spot) {
		t.Helper()
		if got := table.Hints(ino); !slices.Equal(got, at) {
			t.Errorf("%s: %v, want %v", what, got, at)
		}
	}
	called(a)
	table.BeginRename(a, b, false)
	want("on its way", a, b)
	table.Rename(a, b, false)
	want("renamed", b)
	called(a)
	called(a)
	want("a late answer", a, b)
	table.BeginRename(b, c, false)
	want("on its way again", b, c)
	called(a)
	table.Rename(b, c, false)
	called(c)
	if !slices.Contains(table.Hints(ino), object.Spot{Dir: c.Dir, Name: c.Name}) {
		t.Errorf("renamed again: %v", table.Hints(ino))
	}
	called(b)
	if len(table.Hints(ino)) != 2 || len(table.names) != 2 {
		t.Errorf("%v, %v", table.Hints(ino), table.names)
	}
	table.m[ino].lookups = 0
	table.dropIfUnused(ino, table.m[ino])
	if len(table.names) != 0 {
		t.Errorf("names of what the kernel forgot: %v", table.names)
	}
}
