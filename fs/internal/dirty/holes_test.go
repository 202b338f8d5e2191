package dirty

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
)

func TestHolesAndWritesMatchByteSlice(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		const size = 64
		under, l := bytes.Repeat([]byte{0xff}, size), NewStore(arena.New(nil), 1).NewLayer()
		want := slices.Clone(under)
		span := func() Span {
			from := rapid.Int64Range(0, size-1).Draw(t, "from")
			return Span{from, rapid.Int64Range(from+1, min(size, from+16)).Draw(t, "to")}
		}
		for step := range byte(12) {
			if s := span(); rapid.Bool().Draw(t, "hole") {
				l.Punch(s, 1)
				clear(want[s.From:s.To])
			} else {
				data := bytes.Repeat([]byte{step + 1}, int(s.To-s.From))
				l.Write(s.From, data, false, 1)
				copy(want[s.From:], data)
			}
		}
		switch rapid.IntRange(0, 2).Draw(t, "then") {
		case 1:
			l.Merge(l.store.NewLayer())
		case 2:
			l = l.Take(true)
		}
		s, got := span(), bytes.Repeat([]byte{0xee}, size)
		for _, m := range l.Fill(0, got, []Span{s}) {
			copy(got[m.From:m.To], under[m.From:m.To])
		}
		if !bytes.Equal(got[s.From:s.To], want[s.From:s.To]) {
			t.Fatalf("%v reads %x, want %x", s, got[s.From:s.To], want[s.From:s.To])
		}
	})
}

func TestBatchesRespectLimits(t *testing.T) {
	t.Parallel()
	var extents []Extent
	for i, size := range []int{1, 1, 1, 1, 8, 1, 5, 5, 1, 1} {
		extents = append(extents, Extent{Off: int64(100 * i), Data: make([]byte, size)})
	}
	d := &Draft{Spans: []Span{{810, 811}, {820, 821}}}
	var sizes []int
	for _, batch := range d.Batches(extents, BatchLimit{Extents: 3, Spans: 4, Bytes: 10, Large: 8}) {
		sizes = append(sizes, len(batch))
	}
	if want := []int{3, 1, 1, 2, 2, 1}; !slices.Equal(sizes, want) {
		t.Errorf("batches of %v extents, want %v", sizes, want)
	}
}
