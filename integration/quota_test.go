package integration

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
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
	check(t, hasSize(m.Dir, 8<<20))
	path := filepath.Join(m.Dir, "file")
	f, err := os.Create(path)
	check(t, err)
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), 0, 0, 9<<20); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("fallocate of more than the quota: %v", err)
	}
	check(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, 8<<20))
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
	check(t, errors.Join(f.Truncate(0), unix.Fallocate(int(f.Fd()), 0, 0, written))) // the old bytes make room for the new
	_, err = f.WriteAt(make([]byte, written), 0)
	check(t, errors.Join(err, f.Sync()))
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

// What one mount has not sent yet has its room, whoever else asks for it, at whatever node.
func TestQuotaOfTwoMounts(t *testing.T) { // not in parallel: each process that another test starts would flush the open files
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	cli(t, c.Nodes[0], "mb", "box")
	cli(t, c.Nodes[0], "bucket", "quota", "box", "--bytes", "8M")
	here, there := mount(t, c.Nodes[0], "box").Dir, mount(t, c.Nodes[1], "box").Dir
	for _, dir := range []string{there, mount(t, c.Nodes[2], "box").Dir} {
		check(t, harness.Poll(t.Context(), settleTime, func() error { return hasSize(dir, 8<<20) })) // its node knows of the quota
	}
	a, b := opened(t, here+"/a"), opened(t, there+"/b")
	_, err := a.Write(make([]byte, 6<<20))
	check(t, err)
	third := client(t, c.Nodes[2], api.ClientOptions{})
	if _, err = third.Put(t.Context(), "box", "c", bytes.NewReader(make([]byte, 3<<20)), api.PutOptions{Size: 3 << 20}); !object.IsKind(err, object.KindQuota) {
		t.Errorf("a PUT: %v", err)
	}
	if _, err = b.Write(make([]byte, 6<<20)); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("the write on the other mount: %v", err)
	}
	check(t, errors.Join(b.Close(), a.Close()))

	check(t, errors.Join(os.Remove(here+"/a"), os.Remove(there+"/b")))
	if sum := fillTogether(t, syscall.EDQUOT, 64<<10, here, there); sum > 8<<20 || sum < 7<<20 {
		t.Errorf("together they wrote %d bytes", sum)
	}
}

// The room of unsent bytes is kept from a copy on the same mount, and goes with the mount to another node.
func TestReservationOutlivesItsNode(t *testing.T) { // not in parallel: each process that another test starts would flush the open files
	need.Long(t)
	need.FUSE(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	cli(t, c.Nodes[2], "mb", "box")
	cli(t, c.Nodes[2], "bucket", "quota", "box", "--bytes", "10M")
	m, other := mountAnywhere(t, c.Endpoints(2)), mount(t, c.Nodes[0], "box")
	from, to, unsent := opened(t, m.Dir+"/from"), opened(t, m.Dir+"/to"), opened(t, m.Dir+"/unsent")
	_, err := from.Write(make([]byte, 3<<20))
	check(t, errors.Join(err, from.Sync()))
	_, err = unsent.Write(make([]byte, 6<<20))
	check(t, err)
	if _, err := unix.CopyFileRange(int(from.Fd()), new(int64), int(to.Fd()), new(int64), 3<<20, 0); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("the copy: %v", err)
	}
	check(t, harness.Poll(t.Context(), settleTime, func() error { return hasSize(other.Dir, 10<<20) })) // the next node has heard of it
	check(t, errors.Join(c.Nodes[2].Kill(), unsent.Close()))
}

// hasSize tells why df does not show a size.
func hasSize(dir string, size int64) error {
	var at syscall.Statfs_t
	if err := syscall.Statfs(dir, &at); err != nil {
		return err
	}
	if total := int64(at.Blocks) * at.Bsize; total != size {
		return fmt.Errorf("df shows %d bytes, not %d", total, size)
	}
	return nil
}

// fillTogether writes a file in each directory at once until write(2) says full. What that took must be stored; it returns how much.
func fillTogether(t *testing.T, full error, block int, dirs ...string) (sum int64) {
	t.Helper()
	taken := make([]int64, len(dirs))
	var all sync.WaitGroup
	for i, dir := range dirs {
		f := opened(t, fmt.Sprint(dir, "/fill", i))
		all.Go(func() {
			var err error
			for data := make([]byte, block); err == nil && taken[i] < 1<<30; {
				_, _ = rand.Read(data)
				var n int
				n, err = f.Write(data)
				taken[i] += int64(n)
			}
			if closed := f.Close(); !errors.Is(err, full) || closed != nil {
				t.Errorf("after %d bytes write says %v, and close %v", taken[i], err, closed)
			}
		})
	}
	all.Wait()
	for i, dir := range dirs {
		if info, err := os.Stat(fmt.Sprint(dir, "/fill", i)); err != nil || info.Size() != taken[i] {
			t.Errorf("%d bytes were taken: %v, %v", taken[i], info, err)
		}
		sum += taken[i]
	}
	return sum
}

// df and ENOSPC go by the disks of all nodes, not by those of the one that a mount asks.
func TestCapacityOfACluster(t *testing.T) {
	need.Long(t)
	t.Parallel() // it waits most of the time
	need.FUSE(t)
	need.Root(t)
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	for i, n := range c.Nodes {
		check(t, n.Stop())
		sh(t, n.Dir, `mv "$1" old; mkdir "$1"; mount -t tmpfs -o size=$2 tmpfs "$1"; cp -a old/. "$1"`, n.Storage(), []string{"8m", "128m", "128m"}[i])
		t.Cleanup(func() { check(t, syscall.Unmount(n.Storage(), syscall.MNT_DETACH)) })
		check(t, n.Start(t.Context()))
	}
	check(t, c.Settled(t.Context(), c.Nodes[0], 3, settleTime))
	cli(t, c.Nodes[0], "mb", "box")
	cli(t, c.Nodes[0], "mb", "single", "--scheme", "replicated:1")
	atFull, beside, single := mount(t, c.Nodes[0], "box").Dir, mount(t, c.Nodes[1], "box").Dir, mount(t, c.Nodes[2], "single").Dir
	check(t, harness.Poll(t.Context(), settleTime, func() error {
		return errors.Join(hasSize(atFull, 128<<20), hasSize(beside, 128<<20), hasSize(single, 264<<20))
	}))
	check(t, os.WriteFile(atFull+"/first", make([]byte, 1<<20), 0o600))
	if sum := fillTogether(t, syscall.ENOSPC, 1<<20, atFull, beside); sum < 32<<20 {
		t.Errorf("together they wrote %d bytes", sum)
	}
}

// takeGrace keeps all that a new quota allows for accepted data, until the test ends, so that a mount gets none.
func takeGrace(t *testing.T, c *api.Client, bucket object.InodeID) {
	take := func() error {
		return errorOf(c.ReserveFiles(t.Context(), bucket, api.ReserveRequest{Least: 1 << 30, Most: 1 << 30, Accepted: true}))
	}
	check(t, take())
	var renewing sync.WaitGroup
	t.Cleanup(renewing.Wait)
	renewing.Go(func() {
		for wait.Sleep(t.Context(), time.Second) == nil {
			_ = take() // the test fails if the grant lapses
		}
	})
}
