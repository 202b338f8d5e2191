package integration

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestQuotaOnMount: a program on a mount hears from write(2) that its bucket is full, and
// what was written before is there.
func TestQuotaOnMount(t *testing.T) {
	need.FUSE(t)
	n := startNode(t)
	cli(t, n, "mb", "box")
	if out := cli(t, n, "bucket", "quota", "box", "--bytes", "8M", "--files", "3"); !strings.Contains(out, "0 B of 8") {
		t.Errorf("the quota is shown as %q", out)
	}
	m := mount(t, n, "box")
	var at syscall.Statfs_t
	check(t, syscall.Statfs(m.Dir, &at))
	if size := at.Blocks * uint64(at.Bsize); size != 8<<20 {
		t.Errorf("df shows %d bytes", size)
	}
	path := filepath.Join(m.Dir, "file")
	f, err := os.Create(path)
	check(t, err)
	defer f.Close()
	block := make([]byte, 64<<10)
	written := int64(0)
	for err == nil && written < 16<<20 {
		var k int
		k, err = f.Write(block)
		written += int64(k)
	}
	if !errors.Is(err, syscall.EDQUOT) || written != 8<<20 {
		t.Fatalf("%d bytes were taken, then %v", written, err)
	}
	check(t, f.Sync())
	check(t, f.Close())
	f, err = os.OpenFile(mount(t, n, "box").Dir+"/file", os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	if _, err = f.WriteAt(block, written); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("the first write of who opens it later: %v", err)
	}
	_, err = f.WriteAt(block, 1<<20) // over what is there
	check(t, err)
	check(t, f.Sync())
	if info, err := os.Stat(path); err != nil || info.Size() != 8<<20 {
		t.Errorf("%v, %v", info, err)
	}
	check(t, os.Mkdir(filepath.Join(m.Dir, "dir"), 0o755))
	check(t, os.Mkdir(filepath.Join(m.Dir, "dir", "sub"), 0o755))
	if err := os.Mkdir(filepath.Join(m.Dir, "dir", "more"), 0o755); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("one directory more: %v", err)
	}
	check(t, f.Truncate(20<<20))
	if _, err = f.WriteAt(block, 10<<20); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("a write into a hole: %v", err)
	}
	_, err = f.WriteAt(block, 0) // where there is none
	check(t, errors.Join(err, f.Sync(), f.Truncate(1<<20)))
	_, err = f.WriteAt(block, 1<<20) // there is room again
	check(t, err)
	check(t, f.Sync())
	for range 2 { // the second time there is no room for both versions
		check(t, os.WriteFile(path, make([]byte, 7<<20), 0o644))
		check(t, os.RemoveAll(filepath.Join(m.Dir, "dir", "sub")))
	}
	check(t, os.Mkdir(filepath.Join(m.Dir, "dir", "sub"), 0o755))
	if out := cli(t, n, "bucket", "quota", "box", "--none"); !strings.Contains(out, "no quota") {
		t.Errorf("without a quota: %q", out)
	}
	check(t, os.Mkdir(filepath.Join(m.Dir, "dir", "more"), 0o755))
}

// What one file has not sent yet has its room all the same.
func TestQuotaOfTwoFiles(t *testing.T) {
	n, m := mounted(t)
	cli(t, n, "bucket", "quota", "box", "--bytes", "8M")
	a, b := opened(t, m.Dir+"/a"), opened(t, m.Dir+"/b")
	_, err := a.Write(make([]byte, 6<<20))
	check(t, err)
	if _, err = b.Write(make([]byte, 6<<20)); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("the second write: %v", err)
	}
	check(t, errors.Join(b.Close(), a.Close()))
}

// What another file overwrites needs no room.
func TestQuotaBesideAnOverwrite(t *testing.T) {
	n, m := mounted(t)
	cli(t, n, "bucket", "quota", "box", "--bytes", "10M")
	check(t, os.WriteFile(m.Dir+"/a", make([]byte, 4<<20), 0o600))
	_, err := opened(t, m.Dir+"/a").Write(make([]byte, 4<<20))
	check(t, errors.Join(err, os.WriteFile(m.Dir+"/b", make([]byte, 3<<20), 0o600)))
}

// A program on a mount hears from write(2) that the disks are full, and what was taken before is stored.
func TestFullDiskOnMount(t *testing.T) {
	need.FUSE(t)
	need.Root(t)
	n := newNode(t)
	sh(t, n.Dir, `mkdir -p "$1"; mount -t tmpfs -o size=96m tmpfs "$1"`, n.Storage())
	t.Cleanup(func() { check(t, syscall.Unmount(n.Storage(), syscall.MNT_DETACH)) })
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	f, err := os.Create(mount(t, n, "box").Dir + "/file")
	check(t, err)
	defer f.Close()
	block, written := make([]byte, 1<<20), 0
	for ; written < 96 && err == nil; written++ {
		_, _ = rand.Read(block)
		_, err = f.Write(block)
	}
	if written--; !errors.Is(err, syscall.ENOSPC) || written == 0 {
		t.Fatalf("%d MiB were taken, then %v", written, err)
	}
	check(t, f.Close())
	if got := len(cli(t, n, "cat", "box/file")); got != written<<20 {
		t.Errorf("%d bytes are stored of %d MiB", got, written)
	}
}
