package chunk

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// withFaultyDisk returns a store whose disk /bad has chunk 0, beside eleven empty ones.
func withFaultyDisk(t *testing.T) (*Store, *vfs.Faulty) {
	base := vfs.NewPowerCut()
	faulty := vfs.NewFaulty(base)
	s := openPacked(t, Options{FS: faulty, Dirs: []string{"/bad"}})
	mustPut(t, s, id(0), small(0))
	s.opts.FS = base
	for i := range 11 {
		must(t, s.Attach(fmt.Sprint("/good", i), nil))
	}
	return s, faulty
}

func TestHungDiskReleasesEveryCaller(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, faulty := withFaultyDisk(t)
		time.Sleep(usageAge)
		resume, began := block(t, faulty, vfs.AnyOp), time.Now()
		var g errgroup.Group
		for n := 1; n < 50; n++ {
			g.Go(func() error { _, err := s.Put(ctx, id(n), small(n)); return err })
		}
		g.Go(func() error { return s.Delete(ctx, id(99)) })
		g.Go(func() error { _, err := s.Has(id(98)); return err })
		g.Go(func() error { _, err := s.Usage(); return err })
		g.Go(func() error { return s.Each(ctx, 1, object.ChunkID{}, func(object.ChunkID) error { return nil }) })
		must(t, g.Wait())
		s.Detach("/bad", ErrHung)
		if took := time.Since(began); took > 7*time.Second {
			t.Errorf("the callers waited for %v", took)
		}
		if err := s.Attach("/bad", nil); !errors.Is(err, ErrHung) {
			t.Fatalf("the disk was attached while its old calls could change it: %v", err)
		}
		resume()
		<-s.Hang("/bad").Ended()
		must(t, s.Attach("/bad", nil))
		for n := range 50 {
			wantChunk(t, s, id(n), small(n))
		}
	})
}

func TestAbandonedReadLeavesTheCallersBufferAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, faulty := withFaultyDisk(t)
		wantChunk(t, s, id(0), small(0))
		resume, dst := block(t, faulty, vfs.ReadOp(OpRead)), make([]byte, len(small(0)))
		if _, err := s.ReadAt(ctx, id(0), [32]byte{}, 0, dst); !errors.Is(err, ErrHung) {
			t.Fatal(err)
		}
		before := slices.Clone(dst)
		resume()
		<-s.Hang("/bad").Ended()
		if !bytes.Equal(dst, before) {
			t.Error("the read wrote to the buffer after it had returned")
		}
	})
}

func TestStallOfAllDisksFailsNone(t *testing.T) {
	for _, dirs := range [][]string{{"/a"}, {"/a", "/b", "/c"}} {
		bubble.Test(t, func(t *testing.T) {
			faulty := vfs.NewFaulty(vfs.NewPowerCut())
			s := openPacked(t, Options{FS: faulty, Dirs: dirs})
			time.AfterFunc(time.Minute, block(t, faulty, vfs.AnyOp))
			mustPut(t, s, id(0), small(0))
			time.Sleep(time.Minute)
			for _, dir := range dirs {
				must(t, s.Failure(dir))
			}
		})
	}
}

// Calls wait for up to 20 seconds in a long queue, but one ends every two seconds.
func TestBusyDiskIsNotAbandoned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := withFaultyDisk(t)
		var g errgroup.Group
		for i := range 10 {
			g.Go(func() error {
				return s.diskAt("/bad").watchdog.run(func() error {
					time.Sleep(time.Duration(i+1) * 2 * time.Second)
					return nil
				})
			})
		}
		must(t, g.Wait())
	})
}

// The disk retries a bad sector, and serves other calls meanwhile.
func TestOneSlowReadAbandonsNoDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, _ := withFaultyDisk(t)
		_, err := s.diskAt("/bad").watchdog.read(nil, func([]byte) (int, error) {
			time.Sleep(20 * time.Second)
			return 0, nil
		})
		must(t, err)
		time.Sleep(time.Second)
		must(t, s.Failure("/bad"))
	})
}

func BenchmarkSeveralDisks(b *testing.B) {
	for _, disks := range []int{1, 12} {
		o := Options{FS: vfs.OS()}
		for range disks {
			o.Dirs = append(o.Dirs, b.TempDir())
		}
		s, data, n := openPacked(b, o), noise(FrameSize, 1), 0
		b.Run(fmt.Sprint("put/", disks), func(b *testing.B) {
			for b.Loop() {
				mustPut(b, s, id(n), data)
				n++
			}
		})
		b.Run(fmt.Sprint("read/", disks), func(b *testing.B) {
			first := id(0)
			for b.Loop() {
				_, err := s.ReadAt(ctx, first, [32]byte{}, 0, data)
				must(b, err)
			}
		})
	}
}
