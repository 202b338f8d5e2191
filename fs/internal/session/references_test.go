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
	session object.ClientID
	hold    func([]object.InodeID) error
	release func(object.ClientID, []object.InodeID) error
}

func (s *stub) Hold(_ context.Context, inos []object.InodeID) error { return s.hold(inos) }

func (s *stub) Session() object.ClientID { return s.session }

func (s *stub) ReleaseOf(_ context.Context, session object.ClientID, inos []object.InodeID) error {
	return s.release(session, inos)
}

// The cluster would keep a reference for a day, so no release may be left out, and none may come too early.
func TestReferencesOfAFormerSessionAreReleasedOnceTakenAgain(t *testing.T) {
	const open, closed = object.InodeID(1), object.InodeID(2)
	former, down := object.ClientID{1}, &object.Error{Kind: object.KindUnavailable}
	type reference struct {
		session object.ClientID
		ino     object.InodeID
	}
	cluster := map[reference]bool{}
	var holdErr, releaseErr error
	b := &stub{session: former}
	b.hold = func(inos []object.InodeID) error {
		for _, ino := range inos {
			cluster[reference{b.session, ino}] = holdErr == nil
		}
		return holdErr
	}
	b.release = func(session object.ClientID, inos []object.InodeID) error {
		for _, ino := range inos {
			if releaseErr == nil {
				delete(cluster, reference{session, ino})
			}
		}
		return releaseErr
	}
	r := NewReferences(b, slog.New(slog.DiscardHandler))
	round := func() { // as in Run
		resend := r.resend.Swap(false)
		if r.step(func() (context.Context, func()) { return t.Context(), func() {} }, map[object.InodeID]bool{}, resend) != nil {
			r.resend.Store(resend)
		}
	}
	r.Add(open)
	r.Add(closed)
	if err := r.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	holdErr, releaseErr = down, down
	r.Remove(closed)
	round()
	b.session = object.ClientID{2}
	r.MoveFrom(former)
	releaseErr = nil
	if round(); !cluster[reference{former, open}] || cluster[reference{former, closed}] {
		t.Fatalf("before the new session has the open file, the cluster has %v", cluster)
	}
	holdErr = nil
	if round(); len(cluster) != 1 || !cluster[reference{b.session, open}] {
		t.Fatalf("in the end, the cluster has %v", cluster)
	}
}

func TestReferenceWhoseResponseWasLostIsReleased(t *testing.T) {
	const ino = object.InodeID(1)
	var released []object.InodeID
	r := NewReferences(&stub{
		hold: func([]object.InodeID) error { return &object.Error{Kind: object.KindTimeout} },
		release: func(_ object.ClientID, inos []object.InodeID) error {
			released = append(released, inos...)
			return nil
		},
	}, slog.New(slog.DiscardHandler))
	round := func() {
		if err := r.step(func() (context.Context, func()) { return t.Context(), func() {} }, map[object.InodeID]bool{}, false); err != nil {
			t.Fatal(err)
		}
	}
	if r.Add(ino); r.Sync(t.Context()) == nil {
		t.Fatal("the failure is not reported")
	}
	if round(); len(released) > 0 {
		t.Fatal("an open file was released")
	}
	r.Remove(ino)
	if round(); !slices.Equal(released, []object.InodeID{ino}) {
		t.Fatalf("after the close, %v are released", released)
	}
}
