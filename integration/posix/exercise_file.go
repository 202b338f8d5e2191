package posix

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

func hash(b []byte) uint64 {
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// Offsets reach over the end of a chunk (4 MiB), and over what is kept in the metadata (16 KiB).
const (
	nearStart = 256 << 10
	atChunk   = 4 << 20
	maxOffset = 9 << 20
)

// span is what an operation on a file is about.
type span struct {
	off, to int64 // to is where a copy goes
	data    []byte
}

func (s span) end() int64 { return s.off + int64(len(s.data)) }

// fileOp changes or reads an open file; what it returns is what it read.
type fileOp struct {
	name   string
	weight int
	run    func(f *os.File, s span) ([]byte, error)
}

func fileOps(noZeroRange bool) []fileOp {
	allocate := func(mode uint32) func(f *os.File, s span) ([]byte, error) {
		if noZeroRange {
			mode &^= unix.FALLOC_FL_ZERO_RANGE
		}
		return func(f *os.File, s span) ([]byte, error) {
			return nil, unix.Fallocate(int(f.Fd()), mode, s.off, int64(len(s.data)))
		}
	}
	return []fileOp{
		{"write", 30, func(f *os.File, s span) ([]byte, error) { _, err := f.WriteAt(s.data, s.off); return nil, err }},
		{"read", 30, func(f *os.File, s span) ([]byte, error) {
			got := make([]byte, len(s.data))
			n, err := f.ReadAt(got, s.off)
			if err == io.EOF {
				err = nil
			}
			return got[:n], err
		}},
		{"read between the holes", 2, readSparse},
		{"append", 6, func(f *os.File, s span) ([]byte, error) {
			return nil, withFile(f.Name(), unix.O_WRONLY|unix.O_APPEND, func(fd int) error { _, err := unix.Write(fd, s.data); return err })
		}},
		{"truncate", 6, func(f *os.File, s span) ([]byte, error) { return nil, f.Truncate(s.off) }},
		{"write by a mapping", 8, func(f *os.File, s span) ([]byte, error) {
			return nil, mapped(f, s, unix.PROT_READ|unix.PROT_WRITE, func(b []byte) error {
				copy(b, s.data)
				return nil
			})
		}},
		{"read by a mapping", 8, func(f *os.File, s span) (got []byte, err error) {
			err = mapped(f, s, unix.PROT_READ, func(b []byte) error {
				got = bytes.Clone(b)
				return nil
			})
			return got, err
		}},
		{"punch a hole", 3, allocate(unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE)},
		{"zero", 2, allocate(unix.FALLOC_FL_ZERO_RANGE)},
		{"zero below the end", 1, allocate(unix.FALLOC_FL_ZERO_RANGE | unix.FALLOC_FL_KEEP_SIZE)},
		{"allocate", 2, allocate(0)},
		{"allocate behind the end", 1, allocate(unix.FALLOC_FL_KEEP_SIZE)},
		{"copy", 3, copyWithin},
		{"sync", 2, func(f *os.File, _ span) ([]byte, error) { return nil, f.Sync() }},
	}
}

// readSparse reads as cp and tar do: only what is told to be data. Filesystems may differ in that, but not in what comes of it.
func readSparse(f *os.File, s span) ([]byte, error) {
	got := make([]byte, len(s.data))
	for at := s.off; at < s.end(); {
		from, err := unix.Seek(int(f.Fd()), at, unix.SEEK_DATA)
		if err == unix.ENXIO || from >= s.end() {
			break
		}
		if err == nil {
			at, err = unix.Seek(int(f.Fd()), from, unix.SEEK_HOLE)
		}
		if err != nil || at <= from {
			return nil, fmt.Errorf("data from %d to %d: %v", from, at, err)
		}
		if _, err := f.ReadAt(got[from-s.off:min(at, s.end())-s.off], from); err != nil {
			return nil, err
		}
	}
	return got, nil
}

// mapped gives do the part of the span that the file has, mapped shared.
func mapped(f *os.File, s span, prot int, do func([]byte) error) (err error) {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	end := min(s.end(), info.Size())
	if end <= s.off {
		return nil
	}
	start := s.off &^ int64(os.Getpagesize()-1)
	b, err := unix.Mmap(int(f.Fd()), start, int(end-start), prot, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, unix.Munmap(b)) }() // also after SIGBUS
	return do(b[s.off-start:])
}

// copyWithin copies all of the span that is there: one call may copy less.
func copyWithin(f *os.File, s span) ([]byte, error) {
	from, to, left := s.off, s.to, len(s.data)
	for left > 0 {
		n, err := unix.CopyFileRange(int(f.Fd()), &from, int(f.Fd()), &to, left, 0)
		if err != nil || n == 0 {
			return nil, err
		}
		left -= n
	}
	return nil, nil
}

// span is a random one, whose data is a piece of noise: to make each anew took as long as the operation.
func (x *exercise) span(noise []byte) span {
	offset := func() int64 {
		switch x.rng.IntN(10) {
		case 0:
			return x.rng.Int64N(maxOffset)
		case 1, 2, 3:
			return atChunk - nearStart/4 + x.rng.Int64N(nearStart/2)
		}
		return x.rng.Int64N(nearStart)
	}
	s := span{off: offset(), to: offset()}
	n := 1 + x.rng.IntN([]int{100, 5000, 5000, 20_000, 200_000}[x.rng.IntN(5)])
	s.data = noise[x.rng.IntN(len(noise)-n):][:n]
	return s
}

// life is how many operations a file has before another one takes its place: what random offsets leave behind in the
// metadata of a file makes each further operation on it dearer, until it is compacted.
const life = 1000

// File exercises the content of one file, and then of the next. It is opened anew now and
// then, and whenever another mount takes its turn.
func (e Exercise) File(t testing.TB) {
	x := e.start(t)
	ops, noise := fileOps(e.NoZeroRange), testrand.Bytes(e.Seed, 4<<20)
	name := "/exercised0"
	want := x.reopen(nil, e.Control+name)
	var got *os.File
	defer func() { got.Close(); want.Close() }()
	for n, last := range x.operations {
		dir, changed := x.turn(n)
		if n > 0 && n%life == 0 {
			x.same("", "", os.Remove(got.Name()), os.Remove(e.Control+name))
			name, changed = fmt.Sprint("/exercised", n/life), true
			x.note("go on with %s", name)
			want = x.reopen(want, e.Control+name)
		}
		if got == nil || changed || x.rng.IntN(100) == 0 {
			x.note("open it anew in %s", dir)
			got = x.reopen(got, dir+name)
		}
		op := ops[pick(x.rng, len(ops), func(i int) int { return ops[i].weight })]
		s := x.span(noise)
		x.note("%s [%d, %d) %d", op.name, s.off, s.end(), s.to)
		a, gotErr := op.run(got, s)
		b, wantErr := op.run(want, s)
		x.same("", "", gotErr, wantErr)
		if !bytes.Equal(a, b) {
			x.differ(firstDifference(a, b), "the same bytes")
		}
		if x.rng.IntN(10) == 0 { // a stat may send what was written: not after each write
			x.same(size(got), size(want), nil, nil)
		}
		if n%life == life-1 || last {
			x.compareFiles(got, want)
		}
	}
}

func size(f *os.File) string {
	info, err := f.Stat()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(info.Size(), " bytes")
}

func firstDifference(a, b []byte) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("%#x where %#x is, at byte %d of %d", a[i], b[i], i, len(b))
		}
	}
	return fmt.Sprintf("%d bytes where %d are", len(a), len(b))
}

// reopen closes a file and opens it, or another one, by its path.
func (x *exercise) reopen(f *os.File, path string) *os.File {
	x.t.Helper()
	if f != nil {
		if err := f.Close(); err != nil {
			x.differ(err, "a close without an error")
		}
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		x.differ(err, "a file that can be opened")
	}
	return f
}

func (x *exercise) compareFiles(got, want *os.File) {
	x.t.Helper()
	x.note("the whole file")
	a, gotErr := os.ReadFile(got.Name())
	b, wantErr := os.ReadFile(want.Name())
	if gotErr != nil || wantErr != nil || !bytes.Equal(a, b) {
		x.differ(fmt.Sprint(firstDifference(a, b), " ", gotErr), fmt.Sprint("the same bytes ", wantErr))
	}
}
