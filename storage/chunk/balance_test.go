package chunk

import (
	"context"
	"errors"
	"math/rand"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/internal/testkit/spindle"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// lopsided is a store with all its chunks on /old, and an empty /new.
type lopsided struct {
	*Store
	count int
}

// balanced returns the content of a chunk. Every fourth has a file of its own.
func balanced(n int) []byte { return noise(3000+n, int64(n)) }

func openTwoDisks(t *testing.T, fsys vfs.FS, free uint64, dirs ...string) *Store {
	t.Helper()
	s, err := New(Options{FS: spindle.Devices{FS: fsys, Free: map[string]uint64{"/old": free, "/new": free}}, Logger: quiet(), Reserve: -1})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	s.limits = packLimits{packBytes: 7 * blockSize, backlog: 1 << 30, held: 1 << 30}
	for _, dir := range dirs {
		must(t, s.Attach(dir, nil))
	}
	must(t, s.Measure(ctx))
	return s
}

func newLopsided(t *testing.T, fsys vfs.FS, count int) lopsided {
	t.Helper()
	s := openTwoDisks(t, fsys, uint64(count)*2*blockSize, "/old")
	for n := range count {
		s.packing.Store(n%4 != 0)
		mustPut(t, s, id(n), balanced(n))
	}
	must(t, s.Attach("/new", nil))
	must(t, s.Measure(ctx))
	return lopsided{s, count}
}

func (s lopsided) wantAll(t *testing.T) {
	t.Helper()
	for n := range s.count {
		wantChunk(t, s.Store, id(n), balanced(n))
	}
	if n := s.Stats().Corrupt; n > 0 {
		t.Errorf("%d chunks were quarantined", n)
	}
}

func (s lopsided) on(t *testing.T, dir string) (list []int) {
	t.Helper()
	for n := range s.count {
		has, err := s.diskAt(dir).has(id(n))
		if must(t, err); has {
			list = append(list, n)
		}
	}
	return list
}

func TestBalanceGivesANewDiskItsShareAndThenRests(t *testing.T) {
	for _, count := range []int{40, 400} {
		faulty := vfs.NewFaulty(vfs.NewPowerCut())
		s := newLopsided(t, faulty, count)
		if s.Imbalance() == 0 {
			t.Error("the backlog is empty")
		}
		must(t, s.Balance(ctx, unpaced))
		s.wantAll(t)
		stay, moved := s.on(t, "/old"), s.on(t, "/new")
		if len(stay)+len(moved) != count || len(moved) < count*4/10 || len(moved) > count*6/10 || s.Imbalance() != 0 {
			t.Errorf("%d of %d chunks stayed, %d moved, and %d bytes are left", len(stay), count, len(moved), s.Imbalance())
		}
		syncs := syncCount(faulty)
		if must(t, s.Balance(ctx, unpaced)); syncCount(faulty) != syncs {
			t.Error("a second run has written")
		}
	}
}

func TestBalanceMovesChunksOfTheLargestSize(t *testing.T) {
	s, data := openTwoDisks(t, vfs.NewPowerCut(), 4*MaxLength, "/old"), noise(MaxLength, 1)
	for n := range 3 {
		mustPut(t, s, id(n), data)
	}
	must(t, s.Attach("/new", nil))
	must(t, s.Measure(ctx))
	if must(t, s.Balance(ctx, unpaced)); s.diskAt("/new").size() == 0 {
		t.Errorf("none of %d bytes has moved", s.Imbalance())
	}
}

func TestBalanceLeavesDirectoriesOfOneDevice(t *testing.T) {
	s := newLopsided(t, vfs.NewPowerCut(), 40)
	s.diskAt("/new").device = s.diskAt("/old").device
	must(t, s.Balance(ctx, unpaced))
	if moved := s.on(t, "/new"); len(moved) > 0 {
		t.Errorf("chunks %d moved", moved)
	}
}

// The listing has passed the new disk's end when the chunks arrive there.
func TestListingMissesNoChunkThatMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newLopsided(t, vfs.NewPowerCut(), 12*listPage)
		want := collect(t, s.Store, 1, object.ChunkID{})
		var got []object.ChunkID
		var balancing sync.WaitGroup
		must(t, s.Each(ctx, 1, object.ChunkID{}, func(id object.ChunkID) error {
			if got = append(got, id); len(got) == 1 {
				balancing.Go(func() { must(t, s.Balance(ctx, unpaced)) })
				synctest.Wait()
			}
			return nil
		}))
		balancing.Wait()
		if !slices.Equal(got, want) || len(s.on(t, "/new")) == 0 {
			t.Errorf("%d of %d chunks were listed", len(got), len(want))
		}
	})
}

func TestReadsAndDeletesDuringBalance(t *testing.T) {
	s := newLopsided(t, vfs.NewPowerCut(), 400)
	running, stop := context.WithCancel(ctx)
	var others sync.WaitGroup
	others.Go(func() {
		for n := 0; running.Err() == nil; n = (n + 2) % s.count {
			has, err := s.Has(id(n))
			_, readErr := s.ReadAll(ctx, id(n), [32]byte{})
			if err = errors.Join(err, readErr, s.Verify(ctx, id(n))); !has || err != nil {
				t.Errorf("chunk %d: %t, %v", n, has, err)
			}
		}
	})
	others.Go(func() {
		for n := 1; n < s.count; n += 2 {
			if err := s.Delete(ctx, id(n)); err != nil {
				t.Error(err)
			}
		}
	})
	err := s.Balance(ctx, unpaced)
	stop()
	others.Wait()
	must(t, err)
	deleted := func(n int) bool { return n%2 == 1 }
	if left := append(s.on(t, "/old"), s.on(t, "/new")...); len(left) != s.count/2 || slices.ContainsFunc(left, deleted) {
		t.Errorf("the disks have %d", left)
	}
}

// Between a copy and the deletion of the old one, the new disk leaves in one of three ways.
func TestBalanceKeepsOldCopiesWhenTheNewDiskLeaves(t *testing.T) {
	for name, leave := range map[string]func(s lopsided){
		"drained": func(s lopsided) {
			_, err := s.Evacuate(ctx, "/new", func() error { return nil })
			must(t, err)
		},
		"failed":   func(s lopsided) { s.Fail("/new", syscall.EIO) },
		"detached": func(s lopsided) { s.Detach("/new", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			s, left := newLopsided(t, vfs.NewPowerCut(), 40), false
			must(t, s.Balance(ctx, func(_ context.Context, bytes int64) error {
				if bytes == 0 && !left {
					left = true
					leave(s)
				}
				return nil
			}))
			s.Detach("/new", nil)
			if s.wantAll(t); !left {
				t.Error("nothing was copied")
			}
		})
	}
}

func TestBalancePassesOverADamagedChunk(t *testing.T) {
	s := newLopsided(t, vfs.NewPowerCut(), 40)
	files := idsWhere(s.count, func(n int) bool { return n%4 == 0 })
	s.Detach("/new", nil)
	flipBit(t, s.Store, files[0], 2000, 1)
	must(t, s.Attach("/new", nil))
	must(t, s.Measure(ctx))
	must(t, s.Balance(ctx, unpaced))
	if stays, _ := s.diskAt("/old").has(files[0]); !stays || s.Imbalance() != 0 {
		t.Errorf("the damaged chunk stayed: %t; %d bytes are left", stays, s.Imbalance())
	}
}

func TestPowerCutAtEveryStepOfBalance(t *testing.T) {
	need.Long(t)
	const count = 12
	for calls, cut := 1, true; cut; calls++ {
		disk := vfs.NewPowerCut()
		s := newLopsided(t, disk, count)
		disk.CutAt(calls)
		cut = s.Balance(ctx, unpaced) != nil
		for seed := range int64(3) {
			after := lopsided{openTwoDisks(t, disk.Crash(rand.New(rand.NewSource(seed))), count*2*blockSize, "/old", "/new"), count}
			after.wantAll(t)
			after.EnablePacks()
			must(t, after.Balance(ctx, unpaced))
			after.wantAll(t)
			must(t, after.DeleteAll(ctx, idsWhere(count, all)))
			if left := append(after.on(t, "/old"), after.on(t, "/new")...); len(left) > 0 {
				t.Fatalf("after %d calls, chunks %d outlast their deletion", calls, left)
			}
		}
	}
}
