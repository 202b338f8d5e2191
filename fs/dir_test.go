package fs_test

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
)

// Under memory pressure listing pages are short, but names and positions stay correct.
func TestShortListingPagesKeepPositions(t *testing.T) {
	dir, fake, _ := mount(t, func(o *fs.Options) { o.MemoryBytes = 16 << 20 })
	var want []string
	for i := range 1500 {
		want = append(want, fmt.Sprintf("%04d", i))
		fake.PutRaw(root(t, fake), want[i], nil)
	}
	some := func(fd int) []string { // fewer than the kernel is told at a time
		buf := make([]byte, 1000)
		n, err := unix.Getdents(fd, buf)
		ok(t, err)
		_, _, names := unix.ParseDirent(buf[:n], -1, nil)
		return names
	}
	seek := func(fd int, to int64, whence int) int64 {
		at, err := unix.Seek(fd, to, whence)
		ok(t, err)
		return at
	}
	early := openBare(t, dir, unix.O_RDONLY)
	some(early)
	at, next := seek(early, 0, io.SeekCurrent), some(early)[0]
	for range 50 {
		some(openBare(t, dir, unix.O_RDONLY))
	}
	seek(early, 0, io.SeekStart)
	some(early)
	if seek(early, at, io.SeekStart); some(early)[0] != next {
		t.Errorf("the position before %s leads elsewhere", next)
	}

	var got []string
	fd := openBare(t, dir, unix.O_RDONLY)
	for names := some(fd); len(names) > 0; names = some(fd) {
		for _, name := range names {
			_, _ = fake.Remove(t.Context(), root(t, fake), name) // what comes twice shows below
		}
		got = append(got, names...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d names were listed while they were removed", len(got), len(want))
	}
}
