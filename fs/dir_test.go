package fs_test

import (
	"fmt"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Under memory pressure listing pages are short, but names and positions stay correct.
func TestShortListingPagesKeepPositions(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.MemoryBytes = 16 << 20 })
	box := root(t, cluster)
	want := cluster.Fill(box, "%04d", 1500)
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
		cluster.forEach(names, func(name string) error {
			_, _ = cluster.Remove(t.Context(), box, name) // what comes twice shows below
			return nil
		})
		got = append(got, names...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d names were listed while they were removed", len(got), len(want))
	}
}

func TestListingsCarryAttributesWhereTheyAreUsed(t *testing.T) {
	cluster := newCluster(t)
	for _, files := range []int{900, 2100} {
		d, _, err := cluster.Make(t.Context(), root(t, cluster), fmt.Sprint(files), api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
		ok(t, err)
		cluster.Fill(d.ID, "%04d", files)
	}
	withAndWithoutDelegations(t, func(t *testing.T, delegated bool) { testListingsCarryAttributes(t, cluster, delegated) })
}

func testListingsCarryAttributes(t *testing.T, cluster nodeClient, delegated bool) {
	// list mounts the directory with that many files, and lists it, calling each for every name.
	list := func(files int, each func(dir, name string)) *fs.Server {
		dir, s := mountOn(t, cluster, func(o *fs.Options) {
			o.CacheTTL = time.Hour // however slow the machine is
			o.Prefix, o.NoDelegations = fmt.Sprint(files), !delegated
		})
		eventually(t, "events come", func() bool { return fs.UsesFullTTL(s) })
		cluster.Calls()
		fd, buf, listed := openBare(t, dir, unix.O_RDONLY), make([]byte, 4096), 0
		for n := 1; n > 0; {
			var err error
			n, err = unix.Getdents(fd, buf)
			ok(t, err)
			_, _, names := unix.ParseDirent(buf[:n], -1, nil)
			for _, name := range names {
				listed++
				each(dir, name)
			}
		}
		if listed != files {
			t.Fatalf("%d of %d names were listed", listed, files)
		}
		return s
	}
	skip := func(_, _ string) {}
	// A stall of the event stream invalidates listings, and then the case is repeated.
	eventually(t, "the kernel has the root and every file of a single page", func() bool {
		return fs.Inodes(list(900, skip)) == 1+900
	})
	if s := list(2100, skip); fs.Inodes(s) > 1000 {
		t.Errorf("a listing of names left %d inodes in the kernel, want only the first page", fs.Inodes(s))
	}
	eventually(t, "listing with stat costs one listing and one lookup for each page", func() bool {
		list(2100, func(dir, name string) { ok(t, unix.Stat(dir+"/"+name, new(unix.Stat_t))) })
		calls := cluster.Calls()
		if delegated { // a delegation answers the lookups
			return calls["readdir"] == 3 && calls["lookup"] == 0
		}
		return calls["readdir"] == 3 && calls["lookup"] == 3 // the probe, and the last name of two pages
	})
}

func TestListingOmitsTheNamesThatItsMountAdds(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	const files = 1100 // two pages
	cluster.Fill(root(t, cluster), "f%04d", files)
	d, err := os.Open(dir)
	ok(t, err)
	defer d.Close()
	names, err := d.Readdirnames(1)
	ok(t, err)
	ok(t, os.WriteFile(dir+"/new", nil, 0o600))
	ok(t, os.Mkdir(dir+"/newdir", 0o700))
	ok(t, os.Link(dir+"/f0000", dir+"/linked"))
	ok(t, os.Rename(dir+"/f0001", dir+"/moved"))
	ok(t, os.Rename(dir+"/f0002", dir+"/f1099"))
	rest, err := d.Readdirnames(0)
	ok(t, err)
	if names = append(names, rest...); len(names) != files || names[len(names)-1] != "f1099" {
		t.Errorf("the listing has %d names, want %d; it ends with %q", len(names), files, names[len(names)-5:])
	}
	_, err = d.Seek(0, 0)
	ok(t, err)
	if names, err = d.Readdirnames(0); err != nil || len(names) != files+2 {
		t.Errorf("after a rewind it has %d names, want %d: %v", len(names), files+2, err)
	}
}

// readAsServer opens a directory, reads one buffer from a position, and closes it, as an NFS server does.
func readAsServer(t *testing.T, dir string, from int64) (names []string, next int64, end bool) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	ok(t, err)
	defer unix.Close(fd)
	_, err = unix.Seek(fd, from, io.SeekStart)
	ok(t, err)
	buf := make([]byte, 4096)
	n, err := unix.Getdents(fd, buf)
	ok(t, err)
	_, _, names = unix.ParseDirent(buf[:n], -1, nil)
	next, err = unix.Seek(fd, 0, io.SeekCurrent)
	ok(t, err)
	return names, next, n == 0
}

func TestListingWithAnOpenForEachBuffer(t *testing.T) {
	need.Long(t)
	withAndWithoutDelegations(t, testListingWithAnOpenForEachBuffer)
}

func testListingWithAnOpenForEachBuffer(t *testing.T, delegated bool) {
	cluster := newCluster(t)
	box := root(t, cluster)
	want := cluster.Fill(box, "file-%06d", need.Size(2500, 100_000))
	dir, _ := mountOn(t, cluster, func(o *fs.Options) {
		o.NoDelegations = !delegated
		o.MemoryBytes = need.Size[int64](16<<20, fs.DefaultMemoryBytes) // too little to keep all pages
	})
	for _, removes := range []bool{false, true} {
		var got []string
		for names, at, end := readAsServer(t, dir, 0); !end && len(got) <= len(want); names, at, end = readAsServer(t, dir, at) {
			got = append(got, names...)
			if removes {
				cluster.forEach(names, func(name string) error { _, err := cluster.Remove(t.Context(), box, name); return err })
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("removes=%v: %d of %d names were listed", removes, len(got), len(want))
		}
	}
}
