package integration

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// mountMemory bounds what a mount takes, whatever the size of a directory; no buffer is in use.
const mountMemory = 300 << 20

// largeDirectory lists a directory of count files through a mount, looks at each of them,
// and removes them.
func largeDirectory(t *testing.T, n *harness.Node, count int) {
	t.Helper()
	m := mount(t, n, "box")
	dir, err := os.Open(m.Dir)
	check(t, err)
	defer dir.Close()
	var names []string
	for {
		page, err := dir.ReadDir(1000)
		if err == io.EOF {
			break
		}
		check(t, err)
		for _, e := range page {
			info, err := e.Info()
			check(t, err)
			if info.Size() != 8 {
				t.Fatalf("%s has %d bytes, not 8", e.Name(), info.Size())
			}
			names = append(names, e.Name())
		}
	}
	var wg sync.WaitGroup
	const at = 16
	for w := range at {
		wg.Go(func() {
			for i := w; i < len(names); i += at {
				if err := os.Remove(filepath.Join(m.Dir, names[i])); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	left, err := os.ReadDir(m.Dir)
	check(t, err)
	used, err := m.PeakMemory()
	check(t, err)
	t.Logf("%d files listed, stat'ed and removed; the mount's peak memory is %d MB", len(names), used>>20)
	if len(names) != count || len(left) != 0 || used > mountMemory {
		t.Errorf("%d of %d files were listed, and %d are left, with %d MB", len(names), count, len(left), used>>20)
	}
}

// --memory bounds the process, whatever its programs do at the same time.
func TestMemoryOfAMount(t *testing.T) {
	need.Long(t)
	const limit, size, workers = 128 << 20, 24 << 20, 6
	n := exercised(t)
	m := mount(t, n, "box", "--memory", fmt.Sprint(limit))
	noise := make([]byte, size)
	_, _ = rand.Read(noise)
	check(t, os.WriteFile(m.Dir+"/read", noise, 0o644))
	sh(t, m.Dir, `mkdir many && cd many && seq -f "%0200g" 1000 | xargs touch`)
	var kept sync.Map // open until all is done
	open := func(name string, flags int) (*os.File, error) {
		f, err := os.OpenFile(m.Dir+"/"+name, flags, 0o644)
		kept.Store(f, nil)
		return f, err
	}
	jobs := map[string]func(name string) error{
		"stream": func(name string) error { return os.WriteFile(m.Dir+"/"+name, noise, 0o644) },
		"read": func(string) error {
			f, err := open("read", os.O_RDONLY|unix.O_DIRECT)
			for at, buf := int64(0), make([]byte, 1<<20); err == nil && at < size-1<<20; at += 1 << 20 {
				_, err = f.ReadAt(buf, at)
			}
			return err
		},
		"grow": func(name string) (err error) { // just past the sizes at which buffers double
			for i := 0; i < 8 && err == nil; i++ {
				var f *os.File
				f, err = open(fmt.Sprint(name, "-", i), os.O_WRONLY|os.O_CREATE)
				for _, length := range []int{1 << 20, 1 << 20, 1} {
					if err == nil {
						_, err = f.Write(noise[:length])
					}
				}
			}
			return err
		},
		"list": func(string) (err error) {
			for i := 0; i < 50 && err == nil; i++ {
				var f *os.File
				if f, err = open("many", os.O_RDONLY); err == nil {
					_, err = f.Readdirnames(1)
				}
			}
			return err
		},
	}
	var g errgroup.Group
	for name, job := range jobs {
		for w := range workers {
			g.Go(func() error { return job(fmt.Sprint(name, w)) })
		}
	}
	err := g.Wait()
	for f := range kept.Range {
		err = errors.Join(err, f.(*os.File).Close())
	}
	check(t, err)
	used, err := m.PeakMemory()
	if t.Logf("the mount's peak memory is %d MiB", used>>20); err != nil || used > limit {
		t.Errorf("that is more than --memory: %v", err)
	}
}

// A file of 100 GB that is nearly all hole costs what was written.
func TestSparseFile(t *testing.T) {
	const size, piece = 100 << 30, 1 << 20
	n, m := mounted(t)
	before, err := n.ChunkBytes()
	check(t, err)
	f, err := os.Create(m.Dir + "/sparse")
	check(t, err)
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), 0, 0, 1<<49); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("fallocate of more than the disk has: %v", err)
	}
	check(t, f.Truncate(size))
	data := bytes.Repeat([]byte("data"), piece/4)
	offsets := []int64{0, 50<<30 + 12345, size - piece}
	for _, off := range offsets {
		_, err := f.WriteAt(data, off)
		check(t, err)
	}
	check(t, f.Sync())
	var st unix.Stat_t
	check(t, unix.Fstat(int(f.Fd()), &st))
	after, err := n.ChunkBytes()
	check(t, err)
	if st.Size != size || st.Blocks*512 > 16<<20 || after-before > 16<<20 {
		t.Errorf("a file of %d bytes takes %d, on disk %d", st.Size, st.Blocks*512, after-before)
	}
	at := int64(0)
	for _, off := range offsets {
		data, err := unix.Seek(int(f.Fd()), at, unix.SEEK_DATA)
		check(t, err)
		hole, err := unix.Seek(int(f.Fd()), data, unix.SEEK_HOLE)
		check(t, err)
		if data > off || hole < off+piece {
			t.Errorf("data is found in [%d, %d), it is in [%d, %d)", data, hole, off, off+piece)
		}
		at = hole
	}
	got := make([]byte, 2*piece)
	_, err = f.ReadAt(got, offsets[1]-piece)
	check(t, err)
	if !bytes.Equal(got, append(make([]byte, piece), data...)) {
		t.Error("what was written in the middle is not what is read there")
	}
}

// Thousands of files are read when all are open.
func TestManyOpenFiles(t *testing.T) {
	need.Long(t)
	var limit syscall.Rlimit
	check(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	open := min(need.Size(1100, 10_000), int(limit.Cur)-1000) // what this process may; the mount has no such limit
	t.Logf("%d files", open)
	_, m := mounted(t)
	name := func(i int) string { return filepath.Join(m.Dir, strconv.Itoa(i)) }
	var g errgroup.Group
	g.SetLimit(16)
	for i := range open {
		g.Go(func() error { return os.WriteFile(name(i), []byte(strconv.Itoa(i)), 0o644) })
	}
	check(t, g.Wait())
	all := make([]*os.File, 0, open)
	defer func() {
		for _, f := range all {
			f.Close()
		}
	}()
	for i := range open {
		f, err := os.Open(name(i))
		check(t, err)
		all = append(all, f)
	}
	for i, f := range all {
		got, err := io.ReadAll(f)
		if want := strconv.Itoa(i); err != nil || string(got) != want {
			t.Fatal(fmt.Errorf("descriptor %d reads %q, not %q: %w", i, got, want, err))
		}
	}
}

// A small write with its fsync is one entry of the log.
func TestSmallDurableWriteIsOneCommit(t *testing.T) {
	const writes = 50
	n, m := mounted(t)
	c, f := client(t, n, api.ClientOptions{}), opened(t, m.Dir+"/file")
	_, err := f.Write(make([]byte, 8<<20))
	check(t, errors.Join(err, f.Sync()))
	var st unix.Stat_t
	check(t, unix.Fstat(int(f.Fd()), &st))
	single := 0
	for i, before := 0, uint64(0); i <= writes; i++ {
		_, err := f.WriteAt(bytes.Repeat([]byte{1}, 4096), int64(i)<<17)
		check(t, errors.Join(err, f.Sync()))
		now, err := c.GetAttr(t.Context(), object.InodeID(st.Ino))
		check(t, err)
		if now.Change == before+1 { // an index of the partition's log
			single++
		}
		before = now.Change
	}
	if single < writes/2 { // now and then the node has an entry of its own
		t.Errorf("only %d of %d writes were one entry", single, writes)
	}
}
