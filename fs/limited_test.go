package fs

import (
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestNamesOfLateLookups: a file is told by the name that it has, also when a lookup of an old one is answered after a rename, and when it is renamed again.
func TestNamesOfLateLookups(t *testing.T) {
	const ino = 7
	table := newNodeTable()
	table.guided = true
	table.remember(ino)
	a, b, c := spot{1, "f"}, spot{2, "f"}, spot{3, "f"}
	called := func(at spot) { table.called(ino, spot{at.dir, at.name}, false) }
	want := func(what string, at ...spot) {
		t.Helper()
		var ways []object.Spot
		for _, s := range at {
			ways = append(ways, object.Spot{Dir: s.dir, Name: s.name})
		}
		if got := table.ways(ino); !slices.Equal(got, ways) {
			t.Errorf("%s: %v, want %v", what, got, ways)
		}
	}
	called(a)
	table.moving(a, b, false)
	want("on its way", a, b)
	table.renamed(a, b, false)
	want("renamed", b)
	called(a)
	called(a)
	want("a late answer", a, b)
	table.moving(b, c, false)
	want("on its way again", b, c)
	called(a)
	table.renamed(b, c, false)
	called(c)
	if !slices.Contains(table.ways(ino), object.Spot{Dir: c.dir, Name: c.name}) {
		t.Errorf("renamed again: %v", table.ways(ino))
	}
	called(b)
	if len(table.ways(ino)) != 2 || len(table.names) != 2 {
		t.Errorf("%v, %v", table.ways(ino), table.names)
	}
	table.m[ino].lookups = 0
	table.tidy(ino, table.m[ino])
	if len(table.names) != 0 {
		t.Errorf("names of what the kernel forgot: %v", table.names)
	}
}
