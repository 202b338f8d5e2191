package session

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Renewal covers every open file in bounded batches. A missing file is not requested again, and
// does not affect the others.
func TestRenewalCoversEveryOpenFile(t *testing.T) {
	const files, missing = referenceBatch + 500, object.InodeID(77)
	renewed := map[object.InodeID]bool{}
	lost := false
	h := NewReferences(&stub{hold: func(inos []object.InodeID) error {
		if len(inos) > referenceBatch {
			t.Errorf("%d files in one request", len(inos))
		}
		if lost && slices.Contains(inos, missing) {
			return &object.Error{Kind: object.KindStale}
		}
		for _, ino := range inos {
			renewed[ino] = true
		}
		return nil
	}}, slog.New(slog.DiscardHandler))
	begin := func() (context.Context, func()) { return t.Context(), func() {} }
	for ino := object.InodeID(1); ino <= files; ino++ {
		h.Add(ino)
	}
	if err := h.Sync(t.Context()); err != nil || len(renewed) != files {
		t.Fatalf("%d files are held: %v", len(renewed), err)
	}
	lost = true
	for range 2 {
		clear(renewed)
		if err := h.step(begin, map[object.InodeID]bool{}, true); err != nil {
			t.Fatal(err)
		}
		if len(renewed) != files-1 || renewed[missing] {
			t.Fatalf("%d of %d files are renewed", len(renewed), files-1)
		}
	}
	if hold, _ := h.diff(); len(hold) > 0 {
		t.Fatalf("%v is asked for again", hold)
	}
}

type stub struct {
	ReferenceBackend
	hold func([]object.InodeID) error
}

func (s *stub) Hold(_ context.Context, inos []object.InodeID) error { return s.hold(inos) }
