package chunk

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/spindle"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// These tests count the work of a node's hard disks at two sizes. docs/reference/performance.md projects from
// what they log.

// shelf is a store with twelve disks and a cache. Its limits are those of a real one divided by 64,
// so that a small store has many packs and runs.
type shelf struct {
	*Store
	disk  *vfs.PowerCut
	meter *spindle.FS
}

func openShelf(t *testing.T, disk *vfs.PowerCut, packs bool) shelf {
	t.Helper()
	var dirs []string
	for i := range 12 {
		dirs = append(dirs, fmt.Sprintf("/disk%d", i))
	}
	meter := spindle.New(disk, dirs...)
	s, err := New(Options{FS: meter, Logger: quiet()})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	s.limits = packLimits{packBytes: 1 << 20, backlog: 64, held: 1 << 20}
	s.EnableCache("/cache", 0)
	if packs {
		s.EnablePacks()
		s.EnableShardPacks()
		s.EnablePages()
	}
	for _, dir := range dirs {
		must(t, s.Attach(dir, nil))
	}
	must(t, s.Measure(ctx))
	sh := shelf{s, disk, meter}
	sh.awaitBackground()
	return sh
}

func (s shelf) awaitBackground() {
	for _, d := range s.disks() {
		d.packs.checkpoints.Wait()
		d.files.background.Wait()
	}
}

// cost returns what work does to the disks.
func (s shelf) cost(work func()) spindle.Counts {
	s.awaitBackground()
	s.meter.Take()
	work()
	return s.meter.Take()
}

// crowded is the n-th of a series of IDs that share four directories on each disk.
func crowded(n int) object.ChunkID {
	c := object.ChunkID{Owner: 1}
	copy(c.Upload[:], noise(16, int64(n)))
	c.Upload[0] %= 4
	return c
}

// atTwoSizes runs a test on stores of files and of packs, with 300 chunks and with ten times as many.
func atTwoSizes(t *testing.T, test func(t *testing.T, s shelf, chunks int, packs bool)) {
	t.Parallel()
	for _, packs := range []bool{false, true} {
		for _, chunks := range []int{300, 3000} {
			t.Run(fmt.Sprintf("%d chunks, packs %t", chunks, packs), func(t *testing.T) {
				s := openShelf(t, vfs.NewPowerCut(), packs)
				for n := range chunks {
					mustPut(t, s.Store, crowded(n), small(n))
					s.awaitBackground()
				}
				test(t, s, chunks, packs)
			})
		}
	}
}

func TestOperationTouchesOneDisk(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, s shelf, chunks int, packs bool) {
		for _, d := range s.disks() {
			d.packs.limits.backlog, d.packs.limits.packBytes = 1<<30, 1<<30 // no checkpoint joins in
		}
		must(t, s.Delete(ctx, crowded(1)))
		for _, op := range []struct {
			name         string
			do           func()
			disks, seeks int
		}{
			{"put", func() { mustPut(t, s.Store, crowded(chunks), small(0)) }, 1, 10},
			{"read", func() { wantChunk(t, s.Store, crowded(7), small(7)) }, 1, 4},
			{"delete", func() { must(t, s.Delete(ctx, crowded(8))) }, 1, 9},
			{"read of an absent chunk", func() { wantKind(t, s.Verify(ctx, crowded(8)), object.KindNotFound) }, 0, 0},
			{"delete of an absent chunk", func() { must(t, s.Delete(ctx, crowded(8))) }, 0, 0},
			{"listing", func() {
				owners, err := s.Partitions()
				must(t, err)
				if listed := collect(t, s.Store, owners[0], object.ChunkID{}); len(listed) != chunks-1 {
					t.Errorf("%d chunks are listed", len(listed))
				}
				if has, err := s.Has(crowded(9)); !has || err != nil {
					t.Error(has, err)
				}
			}, 0, 0},
		} {
			got := s.cost(op.do)
			if t.Logf("%s: %+v", op.name, got); got.Disks != op.disks || got.Seeks > int64(op.seeks) {
				t.Errorf("%s takes %d seeks on %d disks, want at most %d on %d", op.name, got.Seeks, got.Disks, op.seeks, op.disks)
			}
		}
	})
}

func TestStartSeeksForNoChunk(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, s shelf, chunks int, packs bool) {
		want, _ := s.Size()
		start := func(after string, disk *vfs.PowerCut, most int64) {
			again := openShelf(t, disk, packs)
			got := again.meter.Take()
			if t.Logf("after %s: %+v", after, got); got.Seeks > 12*most {
				t.Errorf("a start after %s takes %d seeks for each disk, want at most %d", after, got.Seeks/12, most)
			}
			if size, known := again.Size(); !known || size != want {
				t.Errorf("the size after %s is %d, %t; want %d", after, size, known, want)
			}
			wantChunk(t, again.Store, crowded(chunks-1), small(chunks-1))
		}
		start("a crash", s.disk.Clone().Crash(nil), 40+2*s.limits.backlog)
		must(t, s.Close())
		start("a stop", s.disk, 40)
	})
}

func TestScrubReadsPacksInOrder(t *testing.T) {
	atTwoSizes(t, func(t *testing.T, s shelf, chunks int, packs bool) {
		verified, packCount := 0, 0
		got := s.cost(func() {
			for _, d := range s.disks() {
				packCount += d.packs.index.Load().packCount()
				must(t, s.Scrub(ctx, d.dir, ScrubCursor{}, Scrubber{Pace: unpaced, Reached: func(ScrubCursor) {},
					Verified: func(_ object.ChunkID, err error) { must(t, err); verified++ }}))
			}
		})
		size, _ := s.Size()
		t.Logf("%d packs, %d bytes: %+v", packCount, size, got)
		if verified != chunks || packs && (got.Seeks > int64(12+2*packCount) || got.Read > size) {
			t.Errorf("%d of %d chunks were verified with %+v", verified, chunks, got)
		}
	})
}

func TestDefaultShardIsPackedAndLoadedInOneRead(t *testing.T) {
	t.Parallel()
	s := openShelf(t, vfs.NewPowerCut(), true)
	for n, length := range []int{8<<10 + 64, 100<<10 + 64, 1<<20 + 64} {
		data, got := noise(length, 1), make([]byte, length)
		ref, err := s.Put(ctx, id(n), data)
		must(t, err)
		cost := s.cost(func() {
			l := s.Load(id(n), int64(length)+4*blockSize)
			if l == nil {
				t.Fatalf("a chunk of %d bytes has no record", length)
			}
			defer l.Close()
			_, err = l.ReadAt(ctx, id(n), ref.SHA256, 0, got)
		})
		if err != nil || string(got) != string(data) || cost.Reads != 1 {
			t.Errorf("%d bytes: %v, %+v", length, err, cost)
		}
	}
	wantChunk(t, openShelf(t, withoutFiles(t, s.disk.Crash(nil), "/index/"), true).Store, id(2), noise(1<<20+64, 1))
}

// withoutFiles removes the files whose paths contain a text.
func withoutFiles(t *testing.T, disk *vfs.PowerCut, text string) *vfs.PowerCut {
	for _, path := range filesBelow(t, disk, "") {
		if strings.Contains(path, text) {
			must(t, disk.Remove("edit", path))
		}
	}
	return disk
}

func filesBelow(t *testing.T, disk vfs.FS, dir string) (paths []string) {
	list, err := disk.ReadDir("ls", dir+"/")
	must(t, err)
	for _, e := range list {
		if path := dir + "/" + e.Name(); e.IsDir() {
			paths = append(paths, filesBelow(t, disk, path)...)
		} else {
			paths = append(paths, path)
		}
	}
	return paths
}

// unequalDisks has 8 TB free on /new, and 2 TB on every other disk.
type unequalDisks struct{ vfs.FS }

func (unequalDisks) Usage(_ vfs.Op, dir string) (vfs.Usage, error) {
	u := vfs.Usage{Device: uint64(dir[1]), TotalBytes: 8e12, FreeBytes: 2e12}
	if dir == "/new" {
		u.FreeBytes = u.TotalBytes
	}
	return u, nil
}

func TestEmptyDiskGetsMoreChunksUnlessItIsBusy(t *testing.T) {
	t.Parallel()
	s := openPacked(t, Options{FS: unequalDisks{vfs.NewPowerCut()}, Dirs: []string{"/a", "/b", "/new"}})
	share := func(from int) (onNew int) {
		for n := from; n < from+600; n++ {
			mustPut(t, s, crowded(n), []byte{1})
			info, err := s.Stat(context.Background(), crowded(n))
			if must(t, err); info.Dir == "/new" {
				onNew++
			}
		}
		return onNew
	}
	if got := share(0); got < 360 || got > 440 {
		t.Errorf("the disk with two thirds of the free space got %d of 600 chunks", got)
	}
	s.diskAt("/new").puts.Add(deepQueue)
	if got := share(600); got > 0 {
		t.Errorf("a busy disk got %d chunks while others were idle", got)
	}
}
