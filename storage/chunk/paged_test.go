package chunk

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func openPaged(t testing.TB, o Options) *Store {
	s := openStore(t, o)
	s.EnablePages()
	return s
}

func TestOnlyLargeUncompressedChunksArePaged(t *testing.T) {
	t.Parallel()
	enabled, disabled := openPaged(t, Options{Compression: S2}), openStore(t, Options{})
	for i, c := range []struct {
		s     *Store
		data  []byte
		paged bool
	}{
		{enabled, noise(minPaged, 1), true},
		{enabled, noise(minPaged-1, 1), false},
		{enabled, make([]byte, minPaged), false},
		{disabled, noise(minPaged, 1), false},
	} {
		mustPut(t, c.s, id(i), c.data)
		if h, err := parseHeader(fileOf(t, c.s, id(i))); err != nil || h.paged != c.paged {
			t.Errorf("case %d: paged is %v, %v", i, h.paged, err)
		}
	}
}

func TestPagedChunksServeEveryRange(t *testing.T) {
	t.Parallel()
	s, rng := openPaged(t, Options{}), rand.New(rand.NewPCG(1, 2))
	// The table of the last one is longer than the first read of a file.
	for i, size := range []int{minPaged, minPaged + 1, 5*FrameSize - 1, 8<<20 + 777} {
		data := noise(size, int64(i))
		ref, err := s.PutPieces(ctx, id(i), slices.Collect(slices.Chunk(data, FrameSize)))
		must(t, err)
		must(t, s.Verify(ctx, id(i)))
		nearPage := func(limit int) int { return max(0, rng.IntN(limit/pageSize+2)*pageSize+rng.IntN(3)-1) }
		for range 200 {
			off := max(0, size/pageSize*pageSize-nearPage(minPaged))
			dst := make([]byte, nearPage([]int{2 * pageSize, 3 * FrameSize}[rng.IntN(2)]))
			want := data[off:min(off+len(dst), size)]
			n, err := s.ReadAt(ctx, id(i), ref.SHA256, int64(off), dst)
			if !bytes.Equal(dst[:n], want) || err != nil && err != io.EOF || (err == io.EOF) != (n < len(dst)) {
				t.Fatalf("%d bytes at %d of %d: got %d, %v", len(dst), off, size, n, err)
			}
		}
	}
}

// A read depends on its own pages and on no others.
func TestSmallReadVerifiesOnlyItsPages(t *testing.T) {
	t.Parallel()
	const bad = 5 * pageSize
	s, data := openPaged(t, Options{}), noise(minPaged, 1)
	for i, off := range []int{bad - 10, bad - pageSize, bad, bad + 10} {
		mustPut(t, s, id(i), data)
		flipBit(t, s, id(i), pageSize+bad+pageSize-1, 0)
		dst := make([]byte, 2*pageSize)
		for _, neighbor := range []int64{bad - pageSize, bad + pageSize} {
			_, err := s.ReadAt(ctx, id(i), [32]byte{}, neighbor, dst[:pageSize])
			must(t, err)
		}
		n, err := s.ReadAt(ctx, id(i), [32]byte{}, int64(off), dst)
		wantKind(t, err, object.KindCorrupt)
		if n != max(0, bad-off) || !bytes.Equal(dst[:n], data[off:off+n]) {
			t.Errorf("a read at %d returned %d bytes", off, n)
		}
	}
}

func TestFlippedBitsInAPagedChunk(t *testing.T) {
	t.Parallel()
	s, data := openPaged(t, Options{}), noise(minPaged+100, 1)
	const tableEnd = headerSize + pageSumSize*(minPaged/pageSize+1)
	for i, at := range []int64{9, 14, 47, headerSize, tableEnd - 1, tableEnd, pageSize - 1, pageSize, pageSize + minPaged + 99} {
		mustPut(t, s, id(0), data)
		flipBit(t, s, id(0), at, uint(i%8))
		_, err := s.ReadAt(ctx, id(0), [32]byte{}, 0, make([]byte, len(data)))
		wantKind(t, err, object.KindCorrupt)
		if n := len(entries(t, s, "quarantine")); n != i+1 {
			t.Fatalf("byte %d: %d files in quarantine", at, n)
		}
	}
}

// Never regenerate the fixture: it is the header and table that builds of this format version write.
func TestFormatVersion2IsStable(t *testing.T) {
	t.Parallel()
	data := bytes.Repeat([]byte("paged"), 60_000)
	s := openPaged(t, Options{})
	mustPut(t, s, id(0), data)
	head, err := os.ReadFile("testdata/chunk-2.head")
	must(t, err)
	if !bytes.Equal(fileOf(t, s, id(0)), append(head, data...)) {
		t.Error("the file differs from the fixture")
	}
	wantChunk(t, openStore(t, Options{FS: s.opts.FS}), id(0), data)
}

func TestTornPagedRecordIsRefused(t *testing.T) {
	t.Parallel()
	s, data := openPaged(t, Options{}), noise(maxPacked, 1)
	mustPut(t, s, id(0), data)
	image := fileOf(t, s, id(0))
	if _, ok := parseImage(image); !ok {
		t.Fatal("a whole record is refused")
	}
	image[len(image)-1] ^= 1
	if _, ok := parseImage(image); ok {
		t.Error("a torn record is accepted")
	}
}
