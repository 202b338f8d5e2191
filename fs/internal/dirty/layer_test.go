package dirty

import (
	"bytes"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
)

// model is a file as a byte slice.
type model []byte

func (m *model) grow(size int) {
	if size > len(*m) {
		*m = append(*m, make([]byte, size-len(*m))...)
	}
}

func (m *model) write(off int, p []byte) {
	m.grow(off + len(p))
	copy((*m)[off:], p)
}

func (m *model) truncate(size int) {
	m.grow(size)
	*m = append(model(nil), (*m)[:size]...)
}

// Random changes, partly failed flushes and reads agree with a byte slice, also after a crash.
func TestLayersMatchByteSlice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var want, base model
		file := newJournalFile(t)
		store := NewStore(arena.New(openJournal(t, file)), 1)
		l, flying := store.NewLayer(), (*Layer)(nil)
		send := func(l *Layer) {
			base = flush(base, l, nil)
			l.Drop()
		}
		const extentRange = 3 * PieceSize
		drain := func(to int) { // as admit does
			if flying != nil && int64(to) > min(flying.AppendOffset(), l.AppendOffset()) {
				send(flying)
				flying = nil
			}
			if int64(to) > l.AppendOffset() {
				send(l)
				l = store.NewLayer()
			}
		}
		offset := rapid.OneOf(rapid.IntRange(0, 300), rapid.IntRange(PieceSize-200, PieceSize+200), rapid.IntRange(0, extentRange))
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				off, p := offset.Draw(t, "off"), rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "data")
				drain(off + len(p))
				writeWithin(t, l, int64(off), p, false)
				want.write(off, p)
			},
			"stream": func(t *rapid.T) {
				p := bytes.Repeat(rapid.SliceOfN(rapid.Byte(), 3, 7).Draw(t, "data"), 11<<10)
				if off := int(l.End); off < extentRange {
					drain(off + len(p))
					writeWithin(t, l, int64(off), p, false)
					want.write(off, p)
				}
			},
			"append": func(t *rapid.T) {
				p := rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "data")
				writeWithin(t, l, int64(len(want)), p, true)
				want.write(len(want), p)
			},
			"truncate": func(t *rapid.T) {
				size := rapid.OneOf(rapid.Just(0), offset).Draw(t, "size")
				if size > 0 {
					drain(math.MaxInt)
				}
				l.Truncate(int64(size), 1)
				want.truncate(size)
			},
			"allocate": func(t *rapid.T) {
				drain(math.MaxInt)
				stored := int64(len(base))
				if flying != nil {
					stored = flying.Size(stored)
				}
				from := int(min(stored, l.CutAt())) + rapid.IntRange(0, 300).Draw(t, "gap")
				to, grow := from+rapid.IntRange(0, 300).Draw(t, "length"), rapid.Bool().Draw(t, "grow")
				if grow && to > len(want) || from < min(to, len(want)) {
					l.Allocate(Span{int64(from), int64(to)}, grow, 1)
					if grow {
						want.grow(to)
					}
					clear(want[min(from, len(want)):min(to, len(want))])
				}
			},
			"take": func(t *rapid.T) {
				if flying == nil && !l.HasAppends() {
					flying = l.Take(rapid.Bool().Draw(t, "all"))
				}
			},
			"launch": func(t *rapid.T) {
				if flying == nil {
					flying, l = l, store.NewLayer()
				}
			},
			"succeed": func(t *rapid.T) {
				if flying != nil {
					send(flying)
					flying = nil
				}
			},
			"fail": func(t *rapid.T) {
				if flying != nil {
					sent := rapid.SliceOfN(rapid.Bool(), len(flying.Extents), len(flying.Extents)).Draw(t, "sent")
					cut := rapid.Bool().Draw(t, "cut")
					for i := range flying.Extents {
						sent[i] = sent[i] && !flying.Extents[i].Appended && (cut || flying.Cut < 0)
						flying.Extents[i].Sent = sent[i]
					}
					if cut && flying.Cut >= 0 {
						base = flush(base, flying, sent)
						flying.Cut = -1
					} else if flying.Cut < 0 {
						base = flush(base, flying, sent)
					}
					flying.Merge(l)
					l, flying = flying, nil
				}
			},
			"crash": func(t *rapid.T) {
				c := inheritWhole(t, file)
				store, l, flying = c.Store, c.Top, c.Flushing
			},
			"": func(t *rapid.T) {
				store.Commit(l, flying, nil, time.Now())
				checkLayers(t, want, base, flying, l)
			},
		})
	})
}

// flush applies a layer to base, as a cluster would that received the cut and the extents marked in
// sent (nil for all).
func flush(base model, l *Layer, sent []bool) model {
	if l.Cut >= 0 {
		base.truncate(int(l.Cut))
	}
	for i, e := range l.Extents {
		if sent == nil || sent[i] {
			base.write(int(e.Off), e.Data)
		}
	}
	if sent == nil {
		base.grow(int(l.Grow))
	}
	return base
}

func checkLayers(t *rapid.T, want, base model, flying, l *Layer) {
	size := int64(len(base))
	if flying != nil {
		size = flying.Size(size)
	}
	if size = l.Size(size); size != int64(len(want)) {
		t.Fatalf("size %d, want %d", size, len(want))
	}
	sum := int64(0)
	for i, e := range l.Extents {
		sum += int64(len(e.Data))
		if len(e.Data) == 0 || i > 0 && l.Extents[i-1].End() > e.Off || i > 0 && l.Extents[i-1].Appended && !e.Appended {
			t.Fatalf("extent %d [%d,%d) is empty or out of order", i, e.Off, e.End())
		}
		if !e.Appended && e.Off/PieceSize != (e.End()-1)/PieceSize || len(e.Data) > PieceSize {
			t.Fatalf("extent %d [%d,%d) is across pieces, or too long", i, e.Off, e.End())
		}
	}
	if sum != l.Bytes {
		t.Fatalf("%d bytes counted, %d there", l.Bytes, sum)
	}
	for _, w := range []Span{{0, min(size, 1000)}, {max(0, size-1000), size}, {min(size, PieceSize-500), min(size, PieceSize+500)}} {
		buf := bytes.Repeat([]byte{0xEE}, int(w.To-w.From))
		missing := l.Fill(w.From, buf, []Span{w})
		if flying != nil {
			missing = flying.Fill(w.From, buf, missing)
		}
		for _, s := range Clip(missing, int64(len(base)), w.From, buf) {
			copy(buf[s.From-w.From:], base[s.From:s.To])
		}
		if !bytes.Equal(buf, want[w.From:w.To]) {
			t.Fatalf("bytes [%d,%d) differ", w.From, w.To)
		}
	}
}

// A lost append leaves no hole at the end of the file.
func TestLostAppendLeavesNoHole(t *testing.T) {
	l := NewStore(arena.New(nil), 1).NewLayer()
	l.Write(10, []byte("mine\n"), true, 1)
	l.Extents[0].Sent = true
	l.Merge(l.store.NewLayer())
	if size := l.Size(10); size != 10 {
		t.Fatalf("the file is shown with %d bytes, and has 10", size)
	}
}

// writeWithin writes, and checks the layer's memory accounting against its Cost.
func writeWithin(t *rapid.T, l *Layer, off int64, p []byte, tail bool) {
	most, sum := l.Memory+l.Cost(off, len(p), tail), int64(0)
	l.Write(off, p, tail, 1)
	for _, e := range l.Extents {
		sum += e.memory()
	}
	if l.Memory != sum || sum > most && len(p) <= PieceSize {
		t.Fatalf("the layer takes %d bytes, says %d, and had foretold %d", sum, l.Memory, most)
	}
}
