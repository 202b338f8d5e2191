package chunk

import (
	"bytes"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func except(lost ...int) func(int) bool { return func(n int) bool { return !slices.Contains(lost, n) } }

// badBlock makes one block of a file unreadable.
func badBlock(path string, at int64) func(string, int64, int64) bool {
	return func(p string, from, to int64) bool { return p == path && from < at+blockSize && to > at }
}

// quarantineHas reports whether a file in quarantine contains these bytes.
func quarantineHas(t *testing.T, s *Store, want []byte) (has bool) {
	for _, name := range entries(t, s, "quarantine") {
		editPath(t, s.opts.FS, "/disk/quarantine/"+name, func(b []byte) []byte { has = has || bytes.Contains(b, want); return b })
	}
	return has
}

// evacuate drains /disk into a new disk, and detaches it.
func evacuate(t *testing.T, s *Store) (unreadable int) {
	t.Helper()
	if s.diskAt("/other") == nil {
		must(t, s.Attach("/other", nil))
	}
	unreadable, err := s.Evacuate(ctx, "/disk", func() error { return nil })
	must(t, err)
	s.Detach("/disk", nil)
	return unreadable
}

// interruptedMove returns a disk with the chunks 3 and 4, of which 3 has two live records.
func interruptedMove(t *testing.T) (_ *vfs.PowerCut, paths [2]string, places [2]location) {
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 5)
	must(t, s.DeleteAll(ctx, idsWhere(3, all)))
	paths[0], places[0] = recordOf(t, s, 3)
	faulty.Fail(vfs.WriteOp(OpErase), syscall.ENOSPC)
	if s.Compact(ctx, unpaced) == nil {
		t.Fatal("the old record was erased")
	}
	paths[1], places[1] = recordOf(t, s, 3)
	return disk.Crash(nil), paths, places
}

// The later record is bad for good. The earlier one may be unreadable during the first start.
func TestRecoveryKeepsTheSoundOneOfTwoRecords(t *testing.T) {
	t.Parallel()
	for _, bothBad := range []bool{false, true} {
		disk, paths, places := interruptedMove(t)
		meter := &metered{FS: disk, bad: func(p string, from, _ int64) bool {
			return p == paths[1] && from == int64(places[1].offset) || bothBad && p == paths[0] && from == int64(places[0].offset)
		}}
		must(t, openPacked(t, Options{FS: meter}).Close())
		bothBad = false
		wantExactly(t, openPacked(t, Options{FS: meter}), 5, except(0, 1, 2))
	}
}

// A full copy-on-write filesystem refuses even to overwrite.
func TestOnlyDiskOpensWhenRecoveryCannotWrite(t *testing.T) {
	t.Parallel()
	for _, op := range []vfs.Op{vfs.WriteOp(OpRecover), OpEraseSync, OpRecover} {
		disk, _, _ := interruptedMove(t)
		faulty, rule := vfs.NewFaulty(disk), vfs.Rule{Err: syscall.ENOSPC}
		if op == OpRecover { // the sync, after the listing and the open
			rule.Skip, rule.Times = 2, 1
		}
		faulty.Set(op, rule)
		s := openPacked(t, Options{FS: faulty})
		wantExactly(t, s, 5, except(0, 1, 2))
		must(t, s.Close())
		must(t, openPacked(t, Options{FS: disk}).Delete(ctx, id(3)))
		wantExactly(t, openStore(t, Options{FS: withoutIndex(t, disk)}), 5, except(0, 1, 2, 3))
	}
}

// Nothing tells damage to the last acknowledged record from a torn put.
func TestDamagedLastRecordIsKeptAndNamed(t *testing.T) {
	t.Parallel()
	for _, full := range []bool{false, true} {
		disk := vfs.NewPowerCut()
		path, l := recordOf(t, filledPacks(t, disk, 3), 2)
		editPath(t, disk, path, flipping(int64(l.offset+l.size-1)))
		faulty := vfs.NewFaulty(disk.Crash(nil))
		if full {
			faulty.Fail(OpQuarantine, syscall.ENOSPC)
		}
		var log bytes.Buffer
		s, err := Open(Options{FS: faulty, Dirs: []string{"/disk"}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		must(t, err)
		faulty.Set(OpQuarantine, vfs.Rule{})
		must(t, errors.Join(s.Delete(ctx, id(1)), s.Compact(ctx, unpaced)))
		wantExactly(t, s, 3, except(1, 2))
		if must(t, s.Close()); !quarantineHas(t, s, small(2)[:l.size/2]) || !strings.Contains(log.String(), id(2).String()) {
			t.Errorf("full: %t; the quarantine has %v, and the log %s", full, entries(t, s, "quarantine"), &log)
		}
	}
}

func TestRecordIsQuarantinedWithoutFreeSpace(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 5)
	checkpoint(s)
	path, l := recordOf(t, s, 0)
	editPath(t, disk, path, flipping(int64(l.offset)))
	faulty.Fail(OpQuarantine, syscall.ENOSPC)
	mustPut(t, s, id(0), small(0))
	s = openPacked(t, Options{FS: disk.Crash(nil)})
	must(t, errors.Join(s.DeleteAll(ctx, []object.ChunkID{id(1), id(2)}), s.Compact(ctx, unpaced)))
	if wantExactly(t, s, 5, except(1, 2)); !quarantineHas(t, s, small(0)) {
		t.Error("the damaged record is gone")
	}
}

// Without the index, only the bytes of a chunk show that it was not deleted.
func TestChunkBehindADamagedMarkerIsNeverDiscarded(t *testing.T) {
	t.Parallel()
	for _, data := range [][]byte{noise(100, 1), noise(minPaged, 1)} {
		for _, edit := range []func([]byte) []byte{flipping(3), flipping(20), func(b []byte) []byte { copy(b, noise(markerSize, 2)); return b }} {
			disk := vfs.NewPowerCut()
			s := filledPacks(t, disk, 0)
			mustPut(t, s, id(0), data)
			path, _ := recordOf(t, s, 0)
			editPath(t, disk, path, edit)
			s = openPacked(t, Options{FS: withoutIndex(t, disk)})
			if must(t, s.Compact(ctx, unpaced)); !quarantineHas(t, s, data) {
				t.Errorf("a chunk of %d bytes is gone", len(data))
			}
		}
	}
}

// A deleted chunk whose content is a pack and a chunk file does not look like damage.
func TestErasedContentIsNotTakenForDamage(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 1)
	path, l := recordOf(t, s, 0)
	content := noise(minPaged, 1)
	editPath(t, disk, path, func(b []byte) []byte { copy(content, b); copy(content[2*blockSize:], b[l.offset:]); return b })
	mustPut(t, s, id(1), content)
	mustPut(t, s, id(2), small(2))
	must(t, errors.Join(s.DeleteAll(ctx, idsWhere(2, all)), s.Compact(ctx, unpaced)))
	if packs, kept := entries(t, s, "packs"), entries(t, s, "quarantine"); len(packs) != 1 || len(kept) != 0 {
		t.Errorf("the packs are %v, and the quarantine has %v", packs, kept)
	}
}

// A block is unreadable during a rebuild, and readable later.
func TestChunkOfAnUnreadableBlockReturns(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*Store, *metered) *Store{
		"at a start": func(s *Store, meter *metered) *Store {
			must(t, s.Close())
			meter.bad = nil
			return openPacked(t, Options{FS: meter})
		},
		"while running": func(s *Store, meter *metered) *Store {
			meter.bad = nil
			must(t, s.Compact(ctx, unpaced))
			return s
		},
		"after the rest of its pack has moved": func(s *Store, meter *metered) *Store {
			must(t, errors.Join(s.Delete(ctx, id(1)), s.Compact(ctx, unpaced)))
			mustPut(t, s, id(1), small(1))
			must(t, s.Close())
			meter.bad = nil
			return openPacked(t, Options{FS: meter})
		},
		"after it was fetched again": func(s *Store, meter *metered) *Store {
			mustPut(t, s, id(2), small(2))
			meter.bad = nil
			must(t, errors.Join(s.Compact(ctx, unpaced), s.Delete(ctx, id(2))))
			s = openPacked(t, Options{FS: withoutIndex(t, meter.FS.(*vfs.PowerCut))})
			wantExactly(t, s, 6, except(2))
			mustPut(t, s, id(2), small(2))
			return s
		},
		"in a drain": func(s *Store, meter *metered) *Store {
			meter.bad = nil
			if n := evacuate(t, s); n != 0 {
				t.Errorf("%d chunks are unreadable", n)
			}
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewPowerCut()
			path, l := recordOf(t, filledPacks(t, disk, 6), 2)
			meter := &metered{FS: withoutIndex(t, disk), bad: badBlock(path, l.start())}
			s := openPacked(t, Options{FS: meter})
			wantExactly(t, s, 6, except(2))
			s = then(s, meter)
			if wantExactly(t, s, 6, all); len(s.disks()[0].packs.index.Load().suspects()) != 0 {
				t.Error("the pack is still suspect")
			}
		})
	}
}

func TestDrainReportsWhatPacksHide(t *testing.T) {
	t.Parallel()
	for _, missing := range []bool{false, true} {
		disk := vfs.NewPowerCut()
		s := filledPacks(t, disk, 6)
		if path, l := recordOf(t, s, 2); missing {
			must(t, disk.Remove("edit", path))
		} else {
			s = openPacked(t, Options{FS: &metered{FS: withoutIndex(t, disk), bad: badBlock(path, l.start())}})
		}
		if evacuate(t, s) == 0 {
			t.Errorf("missing: %t; the drain reports no loss", missing)
		}
	}
}

func TestReadWhileAPackIsAwayForgetsNothing(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 6)
	path, _ := recordOf(t, s, 0)
	must(t, disk.Rename("edit", path, "/away"))
	if _, err := s.Stat(ctx, id(0)); err == nil || s.Verify(ctx, id(1)) == nil {
		t.Fatal("no error")
	}
	mustPut(t, s, id(2), small(2))
	must(t, disk.Rename("edit", "/away", path))
	wantExactly(t, s, 6, all)
	must(t, s.Close())
	must(t, openStore(t, Options{FS: disk}).Delete(ctx, id(2)))
	wantExactly(t, openStore(t, Options{FS: withoutIndex(t, disk)}), 6, except(2))
}

// A new pack must not take the number of one that may return.
func TestLastPackThatGoesAndReturns(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 6)
	path, _ := recordOf(t, s, 5)
	must(t, errors.Join(s.Close(), disk.Rename("edit", path, "/away")))
	s = openPacked(t, Options{FS: disk})
	mustPut(t, s, id(6), small(6))
	must(t, errors.Join(s.Close(), disk.Rename("edit", "/away", path)))
	wantExactly(t, openStore(t, Options{FS: disk}), 7, all)
}

func TestOneUnreadablePackDoesNotCostTheDisk(t *testing.T) {
	t.Parallel()
	sound := vfs.NewPowerCut()
	path, _ := recordOf(t, filledPacks(t, sound, 6), 0)
	for _, opens := range []bool{false, true} {
		disk := withoutIndex(t, sound)
		faulty := vfs.NewFaulty(&metered{FS: disk, bad: func(p string, _, _ int64) bool { return opens && p == path }})
		if !opens {
			faulty.Set(OpRecover, vfs.Rule{Skip: 1, Times: 1, Err: syscall.EIO})
		}
		s := openPacked(t, Options{FS: faulty})
		mustPut(t, s, id(6), small(6))
		wantExactly(t, s, 7, except(0, 1, 2, 3))
		must(t, s.Close())
		wantExactly(t, openStore(t, Options{FS: disk}), 7, all)
	}
}

func TestFailedRebuildIsNotRepeatedByEachLookup(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(disk)
	s := filledPacks(t, faulty, 2)
	checkpoint(s)
	editPath(t, disk, s.disks()[0].packs.index.Load().runs[0].file.Name(), flipping(40))
	faulty.Fail(OpRecover, syscall.EMFILE)
	before := faulty.Count(OpRecover)
	const lookups = 20
	for range lookups {
		if _, err := s.Has(id(0)); !errors.Is(err, syscall.EMFILE) {
			t.Fatal(err)
		}
	}
	if n := faulty.Count(OpRecover) - before; n > lookups/2 {
		t.Errorf("%d rebuilds were begun", n)
	}
}

func TestDamagedNoteLeavesNoPhantom(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 4)
	checkpoint(s)
	must(t, s.Delete(ctx, id(1)))
	editPath(t, disk, filepath.Join("/disk/index", s.disks()[0].packs.notes.name), flipping(5))
	s = openStore(t, Options{FS: disk.Crash(nil)})
	if has, err := s.Has(id(1)); has || err != nil {
		t.Errorf("the deleted chunk: %t, %v", has, err)
	}
}

func TestPackThatCannotBeCompactedLetsTheOthersGo(t *testing.T) {
	t.Parallel()
	faulty := vfs.NewFaulty(vfs.NewPowerCut())
	s := filledPacks(t, faulty, 12)
	stuck, _ := recordOf(t, s, 0)
	other, _ := recordOf(t, s, 4)
	must(t, s.DeleteAll(ctx, idsWhere(8, all)))
	faulty.Set(OpCompact, vfs.Rule{Times: 1, Err: syscall.EIO})
	if s.Compact(ctx, unpaced) == nil {
		t.Fatal("no error")
	}
	must(t, s.Compact(ctx, unpaced))
	if packs := entries(t, s, "packs"); !slices.Contains(packs, filepath.Base(stuck)) || slices.Contains(packs, filepath.Base(other)) {
		t.Errorf("the packs are %v", packs)
	}
}

// A read-only disk cannot write runs, so its index is cut short. A drain still finds every chunk.
func TestIndexOfAFailedDiskIsBounded(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	filledPacks(t, disk, 40)
	s := openPacked(t, Options{FS: withoutIndex(t, disk), Dirs: []string{"/other"}})
	s.limits.held = 8
	must(t, s.Attach("/disk", syscall.EROFS))
	if held := s.diskAt("/disk").packs.index.Load().recent.Len(); held > 12 {
		t.Errorf("%d entries are in memory", held)
	}
	if n := evacuate(t, s); n != 0 {
		t.Errorf("%d chunks are unreadable", n)
	}
	wantExactly(t, s, 40, all)
}
