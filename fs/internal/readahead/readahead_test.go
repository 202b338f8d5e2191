package readahead

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/fingerprint"
	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// measure runs reads on one file. It returns the requests and bytes fetched, and the most segments
// that were ahead of the readers.
func measure(t *testing.T, size int64, do func(read func(off, n int64))) (requests, bytes int64, most int) {
	t.Helper()
	src, budget := &countingSource{}, NewBudget(128<<20)
	r, inode := NewReader(budget, src), &object.Inode{ID: 42, Version: 1, Change: 1, Size: size}
	buf := make([]byte, maxRead)
	do(func(off, n int64) {
		var loan Loan
		defer loan.Return()
		if err := r.Read(t.Context(), off, buf[:min(n, size-off)], inode, &loan); err != nil {
			t.Fatalf("%d bytes at %d: %v", n, off, err)
		}
		ahead := 0
		for _, st := range r.streams {
			for _, s := range st.segs {
				if s.off >= st.next {
					ahead++
				}
			}
		}
		most = max(most, ahead)
	})
	r.Drop()
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
		if used, _ := budget.Stats(); used == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("memory of prefetched bytes never came back")
		}
	}
	return src.requests.Load(), src.bytes.Load(), most
}

// Sequential reads of any size are prefetched in large requests and fetch no byte twice, even if
// they arrive out of order.
func TestSequentialReadsArePrefetched(t *testing.T) {
	const size = 64<<20 + 777
	for _, n := range []int64{4 << 10, 128 << 10, 1 << 20} {
		requests, bytes, most := measure(t, size, func(read func(off, n int64)) {
			for off := int64(0); off < size; off += 2 * n {
				if off+n < size {
					read(off+n, n)
				}
				read(off, n)
			}
		})
		t.Logf("reads of %d KiB: %d requests, up to %d ahead, %.3f bytes fetched for each one read", n>>10, requests, most, float64(bytes)/size)
		if requests > size/segmentSize+24 || bytes > size+size/50 || most < 8 {
			t.Error("too many, or too few ahead")
		}
	}
}

func TestShortFileTakesOneRequest(t *testing.T) {
	const n = 16 << 10
	for _, size := range []int64{n, SmallFile + 1, shortFile} {
		requests, bytes, _ := measure(t, size, func(read func(off, n int64)) {
			for off := int64(0); off < size; off += n {
				read(off, n)
			}
		})
		if requests != 1 || bytes != size {
			t.Errorf("%d requests fetched %d bytes of %d", requests, bytes, size)
		}
	}
	if _, bytes, _ := measure(t, shortFile+1, func(read func(off, n int64)) { read(0, n) }); bytes > 3*n {
		t.Errorf("the head of a longer file has cost %d bytes", bytes)
	}
}

// A long stream asks for whole chunks.
func TestLongStreamsUseLongSegments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size = 256 << 20
		requests, bytes, _ := measure(t, size, func(read func(off, n int64)) {
			for off := int64(0); off < size; off += maxRead {
				read(off, maxRead)
				synctest.Wait() // prefetches that lag keep their memory, which shortens later segments
			}
		})
		if requests > size/longSegment+24 || bytes != size {
			t.Errorf("%d requests fetched %d bytes of %d", requests, bytes, size)
		}
	})
}

// Random reads fetch little more than they read.
func TestRandomReadsAreNotPrefetched(t *testing.T) {
	const size, reads, n = 64 << 20, 2000, 4 << 10
	rnd := rand.New(rand.NewPCG(1, 2))
	for what, offset := range map[string]func(i int64) int64{
		"anywhere":                    func(int64) int64 { return rnd.Int64N(size/n) * n },
		"anywhere, each read twice":   func(i int64) int64 { return (i / 2 * 7919) % (size / n) * n },
		"one page of each 64 KiB":     func(i int64) int64 { return i * (64 << 10) % size },
		"backwards":                   func(i int64) int64 { return size - (i+1)*n },
		"the first page, and another": func(i int64) int64 { return i % 2 * rnd.Int64N(size/n) * n },
	} {
		requests, bytes, _ := measure(t, size, func(read func(off, n int64)) {
			for i := range int64(reads) {
				read(offset(i), n)
			}
		})
		t.Logf("%s: %d requests, %.3f bytes fetched for each one read", what, requests, float64(bytes)/(reads*n))
		if bytes > reads*n*3/2 {
			t.Errorf("%s: %d bytes were fetched for %d", what, bytes, reads*n)
		}
	}
}

// Sequential readers of one file keep their windows, even among random reads.
func TestInterleavedReadersGetOwnWindows(t *testing.T) {
	const size, readers, n = 64 << 20, 4, 128 << 10
	rnd := rand.New(rand.NewPCG(1, 2))
	other := int64(0)
	requests, bytes, most := measure(t, size, func(read func(off, n int64)) {
		for off := int64(0); off < size/readers; off += n {
			for r := range int64(readers) {
				read(r*size/readers+off, n)
			}
			read(rnd.Int64N(size/4096)*4096, 4096)
			other++
		}
	})
	t.Logf("%d requests, up to %d ahead, %.3f bytes fetched for each one read", requests, most, float64(bytes)/size)
	if requests-other > size/segmentSize+24*readers || bytes > size+size/10 || most < 8 {
		t.Error("too many, or too few ahead")
	}
}

type countingSource struct{ requests, bytes atomic.Int64 }

func (s *countingSource) Fetch(_ context.Context, _ int64, dst []byte, _ *object.Inode) ([]byte, error) {
	s.requests.Add(1)
	s.bytes.Add(int64(len(dst)))
	return dst, nil
}
func (*countingSource) BeginPrefetch() (context.Context, func()) {
	return context.Background(), func() {}
}
func (*countingSource) Fingerprints(context.Context, *object.Inode, int64, int64) []fingerprint.Sum {
	return nil
}
func (*countingSource) Store(*object.Inode, int64, []byte)            {}
func (*countingSource) IsCurrent(context.Context, *object.Inode) bool { return true }

// Lent bytes stay valid, and their memory counts, until they are returned.
func TestLoanOutlivesItsSegment(t *testing.T) {
	budget, inode := NewBudget(1<<20), &object.Inode{ID: 42, Version: 1, Size: 8}
	r := NewReader(budget, &countingSource{})
	r.Seed([]byte("01234567"), inode.Version, time.Hour)
	var loan Loan
	buf := []byte("....")
	if err := r.Read(t.Context(), 4, buf, inode, &loan); err != nil || string(buf) != "...." {
		t.Fatalf("the read has copied %q: %v", buf, err)
	}
	r.Drop()
	if used, _ := budget.Stats(); string(loan.Data) != "4567" || used == 0 {
		t.Errorf("%q is lent, in %d bytes", loan.Data, used)
	}
	loan.Return()
	if used, _ := budget.Stats(); used != 0 {
		t.Errorf("%d bytes are left", used)
	}
}

// changingSource is a file whose every version has rewritten one block. A byte is the version that wrote it.
type changingSource struct {
	countingSource
	changed func(version uint64) (block int64)
}

func (s *changingSource) writer(block int64, version uint64) byte {
	for version > 1 && s.changed(version) != block {
		version--
	}
	return byte(version)
}

func (s *changingSource) Fetch(ctx context.Context, off int64, dst []byte, of *object.Inode) ([]byte, error) {
	for rest := dst; len(rest) > 0; {
		n := min(int64(len(rest)), fingerprint.BlockBytes()-off%fingerprint.BlockBytes())
		rest[0], rest, off = s.writer(off/fingerprint.BlockBytes(), of.Version), rest[n:], off+n
	}
	return s.countingSource.Fetch(ctx, off, dst, of)
}

func (s *changingSource) Fingerprints(_ context.Context, of *object.Inode, off, end int64) (sums []fingerprint.Sum) {
	for block := off / fingerprint.BlockBytes(); block*fingerprint.BlockBytes() < end; block++ {
		sums = append(sums, fingerprint.Sum{byte(block), s.writer(block, of.Version)})
	}
	return sums
}

func TestPrefetchOutlivesChangesOfOtherBlocks(t *testing.T) {
	const blocks = 64
	for name, c := range map[string]struct {
		changed func(version uint64) int64
		most    int64
	}{
		"the last block":         {func(uint64) int64 { return blocks - 1 }, blocks + maxWindow>>20 + 8},
		"the block that is next": {func(version uint64) int64 { return int64(version) - 1 }, 5 * blocks},
	} {
		bubble.Test(t, func(t *testing.T) {
			src, buf := &changingSource{changed: c.changed}, make([]byte, fingerprint.BlockBytes())
			r := NewReader(NewBudget(128<<20), src)
			defer r.Drop()
			for block := range int64(blocks) {
				of := &object.Inode{ID: 42, Version: uint64(block) + 1, Size: blocks * int64(len(buf))}
				if err := r.Read(t.Context(), block*int64(len(buf)), buf, of, nil); err != nil || buf[0] != src.writer(block, of.Version) {
					t.Fatalf("%s: block %d is of version %d: %v", name, block, buf[0], err)
				}
				synctest.Wait()
			}
			if fetched := src.bytes.Load() / int64(len(buf)); fetched > c.most {
				t.Errorf("%s: %d blocks were fetched", name, fetched)
			}
		})
	}
}
