package chunk

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

func TestOneIOErrorFailsADiskUnlessItIsTheLast(t *testing.T) {
	faulty := vfs.NewFaulty(vfs.NewPowerCut())
	s := openStore(t, Options{FS: faulty, Dirs: []string{"/a", "/b"}})
	data := []byte("content")
	_, err := s.Put(ctx, id(0), data)
	must(t, err)
	bad, good := s.rank(id(0))[0].dir, s.rank(id(0))[1].dir

	faulty.Set(vfs.ReadOp(OpRead), vfs.Rule{Times: 1, Err: syscall.EIO})
	if err := s.Verify(ctx, id(0)); !errors.Is(err, syscall.EIO) || s.Failure(bad) == nil {
		t.Fatalf("%v, %v", err, s.Failure(bad))
	}
	wantChunk(t, s, id(0), data)
	if has, err := s.Has(id(0)); has || err != nil {
		t.Fatalf("the copy on the failed disk counts: %v, %v", has, err)
	}

	faulty.Set(OpCreate, vfs.Rule{Times: 1, Err: syscall.EIO})
	if _, err := s.Put(ctx, id(0), data); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	_, err = s.Put(ctx, id(0), data)
	must(t, err)
	if info, err := s.Stat(ctx, id(0)); err != nil || info.Dir != good {
		t.Fatalf("%+v, %v", info, err)
	}
	must(t, s.Delete(ctx, id(0)))
}

func TestEvacuationMissesNoConcurrentPut(t *testing.T) {
	disk := vfs.NewPowerCut()
	s := openStore(t, Options{FS: disk, Dirs: []string{"/a", "/b"}})
	s.EnablePacks()
	const chunks = 200
	var g errgroup.Group
	g.SetLimit(8)
	for n := range chunks {
		g.Go(func() error {
			_, err := s.Put(ctx, id(n), []byte{byte(n)})
			return err
		})
		if n == chunks/2 {
			g.Go(func() error {
				_, err := s.Evacuate(ctx, "/a", func() error { return nil })
				s.Detach("/a", nil)
				return err
			})
		}
	}
	must(t, g.Wait())
	_, err := s.Evacuate(ctx, "/b", func() error { return nil })
	wantKind(t, err, object.KindNoSpace)
	s = openStore(t, Options{FS: disk.Crash(nil), Dirs: []string{"/b"}})
	for n := range chunks {
		wantChunk(t, s, id(n), []byte{byte(n)})
	}
}

// A disk that comes back read-only after a power cut cannot replay its journal.
func TestEvacuationCopiesWhatOnlyTheJournalHas(t *testing.T) {
	contents := [][]byte{{1}, text(100<<10, 1), noise(100<<10, 2), noise(1<<20, 3)}
	disk := diskWithSegment(t, "/a", segmentOf(t, contents...))
	s := openStore(t, Options{FS: disk, Dirs: []string{"/b"}})
	must(t, s.Attach("/a", syscall.EROFS))
	if unreadable, err := s.Evacuate(ctx, "/a", func() error { return nil }); unreadable > 0 || err != nil {
		t.Fatal(unreadable, err)
	}
	s = openStore(t, Options{FS: disk.Crash(nil), Dirs: []string{"/b"}})
	for n, data := range contents {
		wantChunk(t, s, id(n), data)
	}
}

// A disk that comes back read-only after a power cut is recovered in memory.
func TestEvacuationCopiesThePacksOfAReadOnlyDisk(t *testing.T) {
	disk := vfs.NewPowerCut()
	s := openPacked(t, Options{FS: disk, Dirs: []string{"/a"}})
	for n := range 20 {
		if mustPut(t, s, id(n), small(n)); n == 9 {
			checkpoint(s)
		}
	}
	must(t, s.DeleteAll(ctx, []object.ChunkID{id(0), id(19)}))
	disk = disk.Crash(nil)
	s = openPacked(t, Options{FS: disk, Dirs: []string{"/b"}})
	disk.OnOp(func(_ int, op vfs.Op, name string) {
		if strings.HasPrefix(name, "/a") {
			t.Errorf("%s changes %s", op, name)
		}
	})
	must(t, s.Attach("/a", syscall.EROFS))
	if unreadable, err := s.Evacuate(ctx, "/a", func() error { return nil }); unreadable > 0 || err != nil {
		t.Fatal(unreadable, err)
	}
	must(t, s.Close())
	wantExactly(t, openStore(t, Options{FS: disk.Crash(nil), Dirs: []string{"/b"}}), 20, func(n int) bool { return n != 0 && n != 19 })
}
