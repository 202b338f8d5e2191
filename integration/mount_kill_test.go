package integration

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// A mount is killed while files are written in all kinds of ways, and with more than it has memory for: each is what it was at
// its last fsync or close.
func TestMountKilledWhileWriting(t *testing.T) {
	need.Long(t)
	n, other := mounted(t)
	m, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "box", t.TempDir()+"/mnt", "--memory", "128MiB", "--overwrite-delay", "30m")
	check(t, err)
	defer m.Detach()
	unit := 1 << 20
	if usesHostNode() { // an emulated guest moves few megabytes a second
		unit = 16 << 10
	}
	before, after := make([]byte, 10*unit+1), make([]byte, 21*unit+2)
	_, _ = rand.Read(before)
	_, _ = rand.Read(after)
	check(t, os.WriteFile(m.Dir+"/source", after, 0o644))
	write := func(f *os.File, from, to int) {
		_, err := f.WriteAt(after[from:to], int64(from))
		check(t, err)
	}
	ways := map[string]struct {
		flags  int
		change func(f *os.File)
		makes  []byte
	}{
		"small":    {os.O_TRUNC, func(f *os.File) { write(f, 0, 100) }, after[:100]},
		"anew":     {os.O_TRUNC, func(f *os.File) { write(f, 0, len(after)) }, after},
		"in place": {0, func(f *os.File) { write(f, 5000, len(after)) }, append(before[:5000:5000], after[5000:]...)},
		"cut":      {0, func(f *os.File) { write(f, 0, len(after)); check(t, f.Truncate(int64(unit))) }, after[:unit]},
		"reserved": {os.O_TRUNC, func(f *os.File) {
			check(t, unix.Fallocate(int(f.Fd()), 0, 0, 200))
			write(f, 0, 100)
		}, append(after[:100:100], make([]byte, 100)...)},
		"copied": {os.O_TRUNC, func(f *os.File) {
			src, err := os.Open(m.Dir + "/source")
			check(t, err)
			defer src.Close()
			_, err = io.Copy(f, src) // by copy_file_range
			check(t, err)
		}, after},
	}
	want := map[string][]byte{}
	for way, w := range ways {
		for _, end := range []string{"open", "synced", "closed"} {
			name := "/" + way + ", " + end
			check(t, os.WriteFile(m.Dir+name, before, 0o644))
			f, err := os.OpenFile(m.Dir+name, os.O_RDWR|w.flags, 0)
			check(t, err)
			defer f.Close()
			_, err = f.Stat() // as cp does
			check(t, err)
			w.change(f)
			if got, err := os.ReadFile(m.Dir + name); err != nil || !bytes.Equal(got, w.makes) {
				t.Errorf("%s: its own mount reads %d bytes that are not what was written: %v", name, len(got), err)
			}
			switch want[name] = w.makes; end {
			case "open":
				want[name] = before
			case "synced":
				check(t, f.Sync())
				_, err = f.WriteAt(before, 1)
				check(t, err)
			case "closed":
				check(t, f.Close())
			}
		}
	}
	used, err := m.PeakMemory()
	if t.Logf("the mount's peak memory is %d MiB", used>>20); err != nil || used > 128<<20 {
		t.Errorf("that is more than --memory allows: %v", err)
	}
	check(t, m.Kill())
	for name, body := range want {
		if got, err := os.ReadFile(other.Dir + name); err != nil || !bytes.Equal(got, body) {
			t.Errorf("%s: %d bytes that are not the %d of its last fsync or close: %v", name, len(got), len(body), err)
		}
	}
	cli(t, n, "cluster", "check")
}
