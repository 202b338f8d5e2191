package chunk

import (
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// openCached opens two disks whose tables spill often, and whose listings rely on them.
func openCached(t *testing.T, o Options, cache bool) *Store {
	t.Helper()
	o.Logger = quiet()
	s, err := New(o)
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	s.limits = packLimits{packBytes: 7 * blockSize, backlog: 4, held: 1 << 20}
	if cache {
		s.EnableCache("/cache", 0)
	}
	must(t, errors.Join(s.Attach("/a", nil), s.Attach("/b", nil)))
	return s
}

// wantModel checks that the store reads and lists just the chunks of a model.
func wantModel(t *testing.T, s *Store, model map[int]bool, count int) {
	t.Helper()
	for n := range count {
		if has, err := s.Has(crowded(n)); err != nil || has != model[n] {
			t.Fatalf("Has of chunk %d is %t, %v", n, has, err)
		}
		if model[n] {
			wantChunk(t, s, crowded(n), small(n))
		}
	}
	var want []object.ChunkID
	for n := range maps.Keys(model) {
		want = append(want, crowded(n))
	}
	if listed := collect(t, s, 1, object.ChunkID{}); !slices.Equal(listed, sortedIDs(want)) {
		t.Fatalf("%d chunks are listed, want %d", len(listed), len(want))
	}
}

// Whatever happens to the cache, or whichever old state it returns to, no chunk is lost, hidden or
// brought back.
func TestCacheIsExpendable(t *testing.T) {
	t.Parallel()
	const count = 40
	for seed := range int64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, disk, model := rand.New(rand.NewSource(seed)), vfs.NewPowerCut(), map[int]bool{}
			faulty := vfs.NewFaulty(disk)
			s := openCached(t, Options{FS: faulty}, true)
			for range 300 {
				switch n, step := rng.Intn(count), rng.Intn(40); {
				case step < 18:
					mustPut(t, s, crowded(n), small(n))
					model[n] = true
				case step < 28:
					must(t, s.Delete(ctx, crowded(n)))
					delete(model, n)
				case step < 32:
					faulty.Clear()
					must(t, s.Measure(ctx))
				case step < 34:
					faulty.Set([]vfs.Op{OpCache, vfs.ReadOp(OpCache), vfs.WriteOp(OpCache)}[n%3], vfs.Rule{Times: 1 + n, Err: syscall.EIO})
				case step < 36:
					shelf{Store: s}.awaitBackground()
					files := slices.DeleteFunc(filesBelow(t, disk, ""), func(path string) bool { return !strings.HasPrefix(path, "/cache") })
					if len(files) > 0 {
						damageFile(t, disk, files[n%len(files)], []string{"halve", "empty", "remove"}[n%3])
					}
				case step < 38:
					shelf{Store: s}.awaitBackground()
					disk = disk.Clone().Crash(rng)
					faulty = vfs.NewFaulty(disk)
					if s = openCached(t, Options{FS: faulty}, n%4 != 0); n%2 == 0 {
						s.EnablePacks()
					}
				default:
					s.EnableCache("/cache", 0)
					wantModel(t, s, model, count)
				}
			}
			wantModel(t, s, model, count)
			must(t, errors.Join(s.Failure("/a"), s.Failure("/b")))
		})
	}
}

func TestMeasureMissesNoConcurrentChange(t *testing.T) {
	t.Parallel()
	disk, model := vfs.NewPowerCut(), map[int]bool{}
	s := openCached(t, Options{FS: disk}, true)
	for n := range 200 {
		mustPut(t, s, crowded(n), small(n))
	}
	must(t, s.Close())
	s = openCached(t, Options{FS: withoutFiles(t, disk, "/cache")}, true)
	var g errgroup.Group
	g.SetLimit(8)
	for n := range 200 {
		if model[200+n] = true; n%10 == 0 {
			g.Go(func() error { return s.Measure(ctx) })
		}
		g.Go(func() error {
			_, err := s.Put(ctx, crowded(200+n), small(200+n))
			return errors.Join(err, s.Delete(ctx, crowded(n)))
		})
	}
	must(t, g.Wait())
	wantModel(t, s, model, 400)
	var want int64
	for _, path := range filesBelow(t, disk, "") {
		if info, err := disk.Stat("ls", path); err == nil && strings.Contains(path, "/chunks/") {
			want += info.Size()
		}
	}
	if size, known := s.Size(); !known || size != want {
		t.Errorf("the size is %d, %t; want %d", size, known, want)
	}
}

func TestMeasureFindsWhatWasRemovedOrRestoredByHand(t *testing.T) {
	t.Parallel()
	for _, packs := range []bool{false, true} {
		var losses atomic.Int64
		disk := vfs.NewPowerCut()
		s := openCached(t, Options{FS: disk, OnPackRemoved: func() { losses.Add(1) }}, true)
		if packs {
			s.EnablePacks()
		}
		mustPut(t, s, crowded(0), small(0))
		must(t, s.Measure(ctx))
		path := findFile(t, disk, "/", map[bool]string{false: "/*/chunks/*/*/*", true: "/*/packs/*"}[packs])
		must(t, disk.Rename("edit", path, "/away"))
		must(t, s.Measure(ctx))
		if wantModel(t, s, nil, 1); losses.Load() != 1 {
			t.Errorf("packs %t: %d losses were reported", packs, losses.Load())
		}
		must(t, disk.Rename("edit", "/away", path))
		must(t, s.Measure(ctx))
		wantModel(t, s, map[int]bool{0: true}, 1)
	}
}

func TestCatalogNeedsBoundedMemoryWithoutACache(t *testing.T) {
	t.Parallel()
	s, model := openCached(t, Options{FS: vfs.NewPowerCut()}, false), map[int]bool{}
	must(t, s.Measure(ctx))
	for n := range 100 {
		mustPut(t, s, crowded(n), small(n))
		model[n] = true
		shelf{Store: s}.awaitBackground()
		if held := s.disks()[0].files.catalog.Load().held(); held > 4 {
			t.Fatalf("%d entries are in memory", held)
		}
	}
	wantModel(t, s, model, 100)
	s.EnableCache("/cache", 0)
	must(t, s.Measure(ctx))
	shelf{Store: s}.awaitBackground()
	if left := entries(t, s, "tmp"); len(left) > 0 {
		t.Errorf("the catalog has moved to the cache, and left %v", left)
	}
	wantModel(t, s, model, 100)
}

func TestCacheLeavesItsReserve(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := openCached(t, Options{FS: disk}, false)
	s.EnableCache("/cache", 1<<40)
	for n := range 40 {
		if mustPut(t, s, crowded(n), small(n)); n == 20 {
			s.EnablePacks()
		}
	}
	must(t, errors.Join(s.Measure(ctx), s.Close()))
	if path := findFile(t, disk, "/", "/cache/*/*"); path != "" {
		t.Errorf("%s was written", path)
	}
}

// dwindling has a number of bytes free outside the disks.
type dwindling struct {
	vfs.FS
	free *atomic.Uint64
}

func (d dwindling) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := d.FS.Usage(op, dir)
	if dir == "/" {
		u.FreeBytes = d.free.Load()
	}
	return u, err
}

func TestCacheSharesItsRoomAndGivesItBack(t *testing.T) {
	t.Parallel()
	var free atomic.Uint64
	free.Store(1 << 30)
	disk, model := vfs.NewPowerCut(), map[int]bool{}
	s := openCached(t, Options{FS: dwindling{disk, &free}}, false)
	s.EnableCache("/cache", 1<<20)
	s.EnablePacks()
	_, done, ok := s.disks()[0].cacheFor(cachedRuns, 1<<29)
	if _, _, both := s.disks()[1].cacheFor(cachedRuns, 1<<29); !ok || both {
		t.Fatalf("of two disks that need half of the space each, the first got it: %t, and the second: %t", ok, both)
	}
	done()
	for n := range 40 {
		mustPut(t, s, crowded(n), small(n))
		model[n] = true
	}
	for _, want := range []bool{true, false} {
		shelf{Store: s}.awaitBackground()
		must(t, s.Measure(ctx))
		if path := findFile(t, disk, "/", "/cache/*.packs/run-*"); (path != "") != want {
			t.Errorf("with %d bytes free, the cache has %q", free.Load(), path)
		}
		wantModel(t, s, model, 40)
		free.Store(1 << 19)
	}
}
