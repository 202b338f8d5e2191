package chunk

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestDamageCostsOnlyTheRecordThatItHits(t *testing.T) {
	t.Parallel()
	sound := vfs.NewPowerCut()
	s := filledPacks(t, sound, 6)
	path, l := recordOf(t, s, 1)
	must(t, s.Close())
	for at := l.start(); at < int64(l.offset+l.size); at += 1 + (at-l.start())/16 {
		disk := sound.Clone()
		editPath(t, disk, path, flipping(at))
		for _, rebuilt := range []bool{true, false} {
			o := Options{FS: disk}
			if rebuilt {
				o.FS = withoutIndex(t, disk)
			}
			s := openPacked(t, o)
			_, err := s.ReadAll(ctx, id(1), [32]byte{})
			if rebuilt && at < int64(l.offset) {
				wantKind(t, err, object.KindNotFound)
			} else if wantKind(t, err, object.KindCorrupt); len(entries(t, s, "quarantine")) != 1 {
				t.Fatalf("byte %d: the record is not in quarantine", at)
			}
			wantExactly(t, s, 6, func(n int) bool { return n != 1 })
			mustPut(t, s, id(1), small(1))
			wantExactly(t, s, 6, all)
		}
	}
}

func TestLostStartOrEndOfAPack(t *testing.T) {
	t.Parallel()
	for lost, edit := range map[int]func([]byte) []byte{
		0: func(b []byte) []byte { clear(b[:blockSize]); return b },
		3: func(b []byte) []byte { return b[:6*blockSize+100] },
	} {
		disk := vfs.NewPowerCut()
		s := filledPacks(t, disk, 6)
		path, _ := recordOf(t, s, lost)
		editPath(t, disk, path, edit)
		for _, s := range []*Store{openStore(t, Options{FS: withoutIndex(t, disk)}), s} {
			if s.Verify(ctx, id(lost)) == nil {
				t.Fatal("no error")
			}
			wantExactly(t, s, 6, func(n int) bool { return n != lost })
		}
	}
}

func TestPackThatGoesAndReturns(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 8)
	path, _ := recordOf(t, s, 0)
	must(t, disk.Rename("edit", path, "/away"))
	if has, err := s.Has(id(0)); has || err != nil || slices.Contains(collect(t, s, id(0).Owner, object.ChunkID{}), id(0)) {
		t.Errorf("a chunk of a missing pack counts: %t, %v", has, err)
	}
	mustPut(t, s, id(1), small(1))
	must(t, s.Close())
	s = openStore(t, Options{FS: disk})
	wantExactly(t, s, 8, func(n int) bool { return n == 1 || n >= 4 })
	must(t, s.Close())
	must(t, disk.Rename("edit", "/away", path))
	wantExactly(t, openStore(t, Options{FS: disk}), 8, all)
}

// A pack that is stored as an object has markers with the right salt at block boundaries.
func TestContentCannotImitateARecord(t *testing.T) {
	t.Parallel()
	disk := vfs.NewPowerCut()
	s := filledPacks(t, disk, 1)
	path, _ := recordOf(t, s, 0)
	content := make([]byte, minPaged)
	editPath(t, disk, path, func(b []byte) []byte { copy(content, b); return b })
	mustPut(t, s, id(1), content)
	must(t, s.DeleteAll(ctx, idsWhere(2, all)))
	wantExactly(t, openStore(t, Options{FS: withoutIndex(t, disk)}), 2, func(int) bool { return false })
}

func TestDamagedIndexIsRebuilt(t *testing.T) {
	t.Parallel()
	const chunks = entriesPerPage + 30
	sound := vfs.NewPowerCut()
	s := filledPacks(t, sound, chunks)
	checkpoint(s)
	must(t, s.Delete(ctx, id(5)))
	must(t, s.Close())
	names := entries(t, s, "index")
	if len(names) != 3 {
		t.Fatalf("the index consists of %v", names)
	}
	for _, name := range names {
		path := filepath.Join("/disk/index", name)
		for _, damage := range []func(*vfs.PowerCut) vfs.FS{
			func(d *vfs.PowerCut) vfs.FS { editPath(t, d, path, flipping(9)); return d },
			func(d *vfs.PowerCut) vfs.FS { editPath(t, d, path, flipping(40)); return d },
			func(d *vfs.PowerCut) vfs.FS {
				editPath(t, d, path, func(b []byte) []byte { return b[:len(b)/2] })
				return d
			},
			func(d *vfs.PowerCut) vfs.FS { must(t, d.Remove("edit", path)); return d },
			func(d *vfs.PowerCut) vfs.FS {
				return &metered{FS: d, bad: func(p string, _, _ int64) bool { return p == path }}
			},
		} {
			disk := sound.Clone()
			s := openPacked(t, Options{FS: damage(disk)})
			wantExactly(t, s, chunks, func(n int) bool { return n != 5 })
			must(t, s.Delete(ctx, id(6)))
			mustPut(t, s, id(5), small(5))
			wantExactly(t, openStore(t, Options{FS: disk.Crash(nil)}), chunks, func(n int) bool { return n != 6 })
		}
	}
}

func TestCompactionQuarantinesDamageAndMovesTheRest(t *testing.T) {
	t.Parallel()
	for _, inMarker := range []bool{false, true} {
		disk := vfs.NewPowerCut()
		s := filledPacks(t, disk, 6)
		path, l := recordOf(t, s, 0)
		editPath(t, disk, path, flipping(map[bool]int64{false: int64(l.offset) + 200, true: 3}[inMarker]))
		must(t, s.DeleteAll(ctx, []object.ChunkID{id(1), id(2)}))
		must(t, s.Compact(ctx, unpaced))
		if _, err := disk.Stat("test", path); inMarker { // which only the scrub finds
			must(t, err)
			wantKind(t, s.Verify(ctx, id(0)), object.KindCorrupt)
			must(t, s.Compact(ctx, unpaced))
		}
		if _, err := disk.Stat("test", path); err == nil || !slices.Equal(entries(t, s, "quarantine"), []string{id(0).String() + ".0"}) {
			t.Errorf("the pack: %v; the quarantine: %v", err, entries(t, s, "quarantine"))
		}
		wantExactly(t, s, 6, func(n int) bool { return n >= 3 })
	}
}

func TestUnreadableRecordIsReplaced(t *testing.T) {
	t.Parallel()
	meter := &metered{FS: vfs.NewPowerCut()}
	s := filledPacks(t, meter, 4)
	path, l := recordOf(t, s, 2)
	meter.bad = func(p string, from, to int64) bool { return p == path && from < l.start()+blockSize && to > l.start() }
	err := s.Verify(ctx, id(2))
	if !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	must(t, s.Quarantine(ctx, id(2), err))
	mustPut(t, s, id(2), small(2))
	wantChunk(t, s, id(2), small(2))
}

func TestNewerPackOrIndexIsRefused(t *testing.T) {
	t.Parallel()
	sound := vfs.NewPowerCut()
	s := filledPacks(t, sound, 1)
	pack, _ := recordOf(t, s, 0)
	must(t, s.Close())
	for path, disk := range map[string]*vfs.PowerCut{pack: withoutIndex(t, sound), "/disk/index/" + manifestName: sound} {
		editPath(t, disk, path, func(b []byte) []byte {
			end := map[bool]int{true: markerSize, false: len(b)}[path == pack] - 4
			b[9] = max(packVersion, indexVersion) + 1
			binary.BigEndian.PutUint32(b[end:], castagnoli(b[:end]))
			return b
		})
		_, err := openLimited(disk, tiny())
		wantKind(t, err, object.KindVersion)
	}
}
