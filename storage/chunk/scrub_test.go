package chunk

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// scrubbed returns the result for each chunk that a scrub of /disk reports.
func scrubbed(t *testing.T, s *Store) map[object.ChunkID]error {
	results := map[object.ChunkID]error{}
	must(t, s.Scrub(ctx, "/disk", ScrubCursor{}, Scrubber{Pace: unpaced, Reached: func(ScrubCursor) {},
		Verified: func(id object.ChunkID, err error) { results[id] = err }}))
	return results
}

func TestScrubFindsDamageAnywhereInARecord(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(b []byte, l location) []byte{
		"marker":        func(b []byte, l location) []byte { b[l.start()+12] ^= 1; return b },
		"zeroed marker": func(b []byte, l location) []byte { clear(b[l.start():][:markerSize]); return b },
		"header":        func(b []byte, l location) []byte { b[l.offset+20] ^= 1; return b },
		"last byte":     func(b []byte, l location) []byte { b[l.offset+l.size-1] ^= 1; return b },
	} {
		disk := vfs.NewPowerCut()
		s := filledPacks(t, disk, 12)
		path, l := recordOf(t, s, 5)
		editPath(t, disk, path, func(b []byte) []byte { return edit(b, l) })
		results := scrubbed(t, s)
		for n := range 12 {
			if err, seen := results[id(n)]; !seen || object.IsKind(err, object.KindCorrupt) != (n == 5) {
				t.Errorf("%s: chunk %d: %t, %v", name, n, seen, err)
			}
		}
		wantExactly(t, s, 12, func(n int) bool { return n != 5 })
	}
}

func TestScrubRecomputesTheHash(t *testing.T) {
	t.Parallel()
	s := openStore(t, Options{})
	for n := range 2 {
		_, err := s.PutHash(ctx, id(n), small(n), [32]byte{1})
		must(t, err)
		s.EnablePacks()
	}
	results := scrubbed(t, s)
	wantKind(t, results[id(0)], object.KindCorrupt)
	wantKind(t, results[id(1)], object.KindCorrupt)
}

func TestInterruptedScrubGoesOnAtItsCursor(t *testing.T) {
	t.Parallel()
	s, err := New(Options{FS: vfs.NewPowerCut(), Logger: quiet()})
	must(t, err)
	s.limits = tiny()
	must(t, s.Attach("/disk", nil))
	t.Cleanup(func() { must(t, s.Close()) })
	for n := range 60 {
		if mustPut(t, s, id(n), small(n)); n == 19 {
			s.EnablePacks()
		}
	}
	var cursor ScrubCursor
	verified, runs := map[object.ChunkID]bool{}, 0
	for err = context.Canceled; errors.Is(err, context.Canceled) && runs < 60; runs++ {
		run, stop := context.WithCancel(ctx)
		left := 8
		err = s.Scrub(run, "/disk", cursor, Scrubber{
			Pace: func(ctx context.Context, _ int64) error {
				if left--; left < 0 {
					stop()
				}
				return ctx.Err()
			},
			Verified: func(id object.ChunkID, err error) { verified[id] = err == nil },
			Reached:  func(c ScrubCursor) { cursor = c }})
		stop()
	}
	for n := range 60 {
		if err != nil || !verified[id(n)] || runs > 16 {
			t.Fatalf("after %d runs of 8 chunks: chunk %d is verified: %t; %v", runs, n, verified[id(n)], err)
		}
	}
}

func TestScrubTakesConcurrentDeletionsForNoDamage(t *testing.T) {
	t.Parallel()
	s, next := filledPacks(t, vfs.NewPowerCut(), 40), 0
	must(t, s.Scrub(ctx, "/disk", ScrubCursor{}, Scrubber{Reached: func(ScrubCursor) {},
		Pace: func(ctx context.Context, _ int64) error {
			next += 2
			return errors.Join(s.Delete(ctx, id(next%40)), s.Compact(ctx, unpaced))
		},
		Verified: func(id object.ChunkID, err error) {
			if err != nil && !object.IsKind(err, object.KindNotFound) {
				t.Error(err)
			}
		}}))
	if corrupt := s.Stats().Corrupt; corrupt > 0 {
		t.Errorf("%d chunks were quarantined", corrupt)
	}
}

func TestScrubKeepsItsCursorBeforeAnUnreadableDirectory(t *testing.T) {
	t.Parallel()
	faulty := vfs.NewFaulty(vfs.NewPowerCut())
	s := openStore(t, Options{FS: faulty})
	for n := range 40 {
		if mustPut(t, s, id(n), small(n)); n == 29 {
			s.EnablePacks()
		}
	}
	var cursor ScrubCursor
	verified := map[object.ChunkID]bool{}
	with := Scrubber{Pace: unpaced, Verified: func(id object.ChunkID, _ error) { verified[id] = true }, Reached: func(c ScrubCursor) { cursor = c }}
	faulty.Set(OpList, vfs.Rule{Skip: 3, Times: 1, Err: syscall.EIO})
	if err := s.Scrub(ctx, "/disk", cursor, with); !errors.Is(err, syscall.EIO) || len(verified) < 30 {
		t.Fatalf("%d chunks were verified: %v", len(verified), err)
	}
	if must(t, s.Scrub(ctx, "/disk", cursor, with)); len(verified) != 40 {
		t.Errorf("%d of 40 chunks were verified", len(verified))
	}
}
