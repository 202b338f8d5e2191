package dirty

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
)

// tester is a testing.T or a rapid.T.
type tester interface {
	Fatal(args ...any)
	Cleanup(func())
}

func newJournalFile(t tester) int {
	file, err := shm.Create("journal")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = unix.Ftruncate(file, 0) // its mappings last until a garbage collection
		unix.Close(file)
	})
	return file
}

func openJournal(t tester, file int) *journal.Journal {
	j, err := journal.Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return j
}

// inheritWhole returns what a successor finds of file 1.
func inheritWhole(t tester, file int) *Changes {
	a := arena.New(openJournal(t, file))
	c := Inherit(a)[1]
	if a.Journal().IsDamaged() {
		t.Fatal("the journal is damaged")
	}
	if c == nil {
		s := NewStore(a, 1)
		return &Changes{Store: s, Top: s.NewLayer()}
	}
	return c
}

func TestCrashBeforeACommitLeavesOnlyOverwrittenBytes(t *testing.T) {
	file := newJournalFile(t)
	c := inheritWhole(t, file)
	c.Top.Write(0, []byte("abcdef"), false, 1)
	c.Store.Commit(c.Top, nil, nil, time.Now())
	c.Top.Write(4, []byte("EFGH"), false, 2)
	c.Top.Write(100, []byte("far"), false, 2)
	for range 2 { // the second successor checks the bytes again
		if got := inheritWhole(t, file).Top; len(got.Extents) != 1 || string(got.Extents[0].Data) != "abcdEF" || got.End != 6 {
			t.Errorf("the layer is %+v", got)
		}
	}
}

func TestChangedBytesAreDamage(t *testing.T) {
	file := newJournalFile(t)
	c := inheritWhole(t, file)
	c.Top.Write(0, []byte("abcdef"), false, 1)
	c.Top.Write(2, []byte("C"), false, 1)
	c.Store.Commit(c.Top, nil, nil, time.Now())
	c.Top.Extents[0].Data[5]++
	a := arena.New(openJournal(t, file))
	if Inherit(a); !a.Journal().IsDamaged() {
		t.Error("nothing was noticed")
	}
}

func TestLongListsOutliveAWorker(t *testing.T) {
	file, since := newJournalFile(t), time.Now().Add(-time.Minute)
	c, draft := inheritWhole(t, file), &Draft{ID: 7, Shape: Layer{Cut: -1}}
	for i := range int64(3 * spansPerRecord) {
		c.Top.Punch(Span{3000 - 3*i, 3001 - 3*i}, 1)
		draft = draft.With(c.Store.NewLayer(), Span{5 * i, 5*i + 2})
		c.Top.Write(4000+1000*i, bytes.Repeat([]byte{1}, 1000), true, 1)
		c.Store.Commit(c.Top, nil, draft, since)
	}
	got := inheritWhole(t, file)
	if !slices.Equal(got.Top.Holes, c.Top.Holes) || !slices.Equal(got.Top.Extents[0].breaks, c.Top.Extents[0].breaks) || len(got.Top.Extents[0].breaks) == 0 {
		t.Errorf("it has %d holes and the breaks %d", len(got.Top.Holes), got.Top.Extents[0].breaks)
	}
	if d := got.Draft; d.ID != 7 || !slices.Equal(d.Spans, draft.Spans) || d.Shape.Bytes != draft.Shape.Bytes || d.Shape.End != draft.Shape.End || d.Shape.Cut != -1 {
		t.Errorf("the draft has %d spans and the shape %+v", len(d.Spans), d.Shape)
	}
	if got.Since.Sub(since).Abs() > time.Second {
		t.Errorf("the timer has started at %v, want %v", got.Since, since)
	}
	if got.Drop(); len(Inherit(arena.New(openJournal(t, file)))) != 0 {
		t.Error("records are left")
	}
}
