package fs_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestOrderingOperationsFlushFirst(t *testing.T) {
	for name, c := range map[string]struct {
		flags int
		then  func(path string) error
	}{
		"a synchronous append": {os.O_APPEND | syscall.O_DSYNC, func(string) error { return nil }},
		"link":                 {0, func(p string) error { return os.Link(p, p+"2") }},
		"rename":               {0, func(p string) error { return os.Rename(p, p+"2") }},
		"the end of a lock of a reader": {0, func(p string) error {
			r, err := os.Open(p)
			if err != nil {
				return err
			}
			defer r.Close()
			return unix.FcntlFlock(r.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_RDLCK})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.CacheTTL = time.Hour })
			f, ino := openLog(t, dir, cluster, []byte("old"), c.flags)
			line(t, f, "new")
			ok(t, c.then(dir+"/log"))
			if got := string(cluster.Content(ino)); got[len(got)-3:] != "new" {
				t.Errorf("the cluster has %q", got)
			}
		})
	}
}

// Data that the cluster refused when its lock ended is never sent later.
func TestNoWriteOutlivesItsLock(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, []byte("old"), 0)
	other, err := os.OpenFile(dir+"/log", os.O_WRONLY, 0)
	ok(t, err)
	defer other.Close()
	ok(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	line(t, f, "new")
	cluster.SetBefore(failing("write", object.KindPermission))
	if f.Close() == nil {
		t.Error("close tells no error")
	}
	cluster.SetBefore(nil)
	if err, got := other.Sync(), string(cluster.Content(ino)); err == nil || got != "old" {
		t.Errorf("fsync says %v, and the cluster has %q", err, got)
	}
}

func TestDirectAppenderReadsRemoteAppends(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	ino := cluster.PutRaw(root(t, cluster), "log", []byte("old"))
	f, err := os.OpenFile(dir+"/log", os.O_RDWR|os.O_APPEND, 0)
	ok(t, err)
	defer f.Close()
	appendElsewhere(t, cluster, ino, "new")
	eventually(t, "it is read", func() bool { n, _ := f.ReadAt(make([]byte, 3), 3); return n == 3 })
}

func TestRemovedFIFOKeepsAttributes(t *testing.T) {
	dir, _, _ := mount(t, nil)
	ok(t, unix.Mkfifo(dir+"/p", 0o600))
	f, err := os.OpenFile(dir+"/p", os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	ok(t, os.Remove(dir+"/p"))
	if info, err := f.Stat(); err != nil || info.Mode().Type() != os.ModeNamedPipe {
		t.Errorf("%v, %v", info, err)
	}
}

func TestDirectoryPositionSurvivesRewind(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	cluster.Fill(root(t, cluster), "%04d", 3000)
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	ok(t, err)
	defer unix.Close(fd)
	from := func(pos int64) (names string, next int64) {
		_, err := unix.Seek(fd, pos, io.SeekStart)
		ok(t, err)
		buf := make([]byte, 2400) // 100 of them
		n, err := unix.ReadDirent(fd, buf)
		ok(t, err)
		_, _, list := unix.ParseDirent(buf[:n], 1, nil)
		next, err = unix.Seek(fd, 0, io.SeekCurrent)
		ok(t, err)
		return fmt.Sprint(list), next
	}
	far := int64(0)
	for far < 2200 {
		_, far = from(far)
	}
	want, _ := from(far)
	from(0)
	if got, _ := from(far); got != want {
		t.Errorf("%s stands where %s stood", got, want)
	}
}

// This runs the real programs on a fresh mount, since ls also requests ACLs and labels.
func TestDfAndLsSurviveUnresponsiveCluster(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout, o.CacheTTL = fs.Forever, -1 })
	defer stallCluster(cluster)()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, args := range [][]string{{"df", dir}, {"ls", "-ld", dir}} {
		if out, err := child.Output(exec.CommandContext(ctx, args[0], args[1:]...)); err != nil {
			t.Errorf("%s: %v: %s", args[0], err, out)
		}
	}
}

func TestReadAndFsyncTimeOutWithEIO(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout = 5 * time.Second })
	cluster.PutRaw(root(t, cluster), "f", make([]byte, 1<<20))
	f, err := os.OpenFile(dir+"/f", os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	line(t, f, "new")
	defer stallCluster(cluster)()
	_, err = f.ReadAt(make([]byte, 10), 500_000)
	for _, err := range []error{err, f.Sync()} {
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("%v, not EIO", err)
		}
	}
}

// The mount asks the kernel to evict inodes beyond its memory budget.
func TestInodesAreBounded(t *testing.T) {
	need.Long(t)
	dir, cluster, s := mount(t, func(o *fs.Options) { o.MemoryBytes, o.CacheTTL = 16<<20, time.Hour })
	if !fs.Prunes(s) {
		need.Skip(t, "the kernel cannot be asked to forget inodes: that came with Linux 6.18")
	}
	for d := range 160 {
		ok(t, os.Mkdir(fmt.Sprint(dir, "/", d), 0o755))
		n, err := cluster.Lookup(t.Context(), root(t, cluster), fmt.Sprint(d))
		ok(t, err)
		cluster.Fill(n.ID, "%d", 100)
	}
	ok(t, child.Run(exec.Command("du", "-s", dir)))
	eventually(t, "the kernel forgets some", func() bool { return fs.Inodes(s) < 11_000 })
}

func TestUnsentAppendsDoNotHideRemoteOnes(t *testing.T) {
	dir, cluster, _ := mount(t, slowWriteback)
	f, ino := openLog(t, dir, cluster, nil, os.O_RDWR|os.O_APPEND)
	line(t, f, "aa\n")
	appendElsewhere(t, cluster, ino, "bbbbbb\n")
	buf, n := make([]byte, 20), 0
	eventually(t, "more is read", func() bool { n, _ = unix.Pread(int(f.Fd()), buf, 0); return n > 3 })
	if got := string(buf[:n]); got != "bbbbbb\naa\n" {
		t.Errorf("%q was read", got)
	}
}

// A closed file's lock does not conflict, although RELEASE arrives after close returns.
func TestClosedLockIsNotFound(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	f, _ := openLog(t, dir, cluster, nil, 0)
	other := openBare(t, f.Name(), unix.O_RDWR)
	l := unix.Flock_t{Type: unix.F_WRLCK}
	ok(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &l))
	delayOps(cluster, 200*time.Millisecond, "unlock")
	ok(t, f.Close())
	ok(t, unix.FcntlFlock(uintptr(other), unix.F_OFD_GETLK, &l))
	if l.Type != unix.F_UNLCK {
		t.Errorf("%+v is in the way", l)
	}
}

// The kernel tries an open only twice, yet a lock file that others keep creating and removing
// opens.
func TestCreateSucceedsOnContestedName(t *testing.T) {
	for _, found := range []bool{false, true} {
		cluster := newCluster(t)
		cluster.HoldEvents(true)
		// A delegation would make the lookups needless.
		dir, _ := mountOn(t, &contested{nodeClient: cluster, found: found}, func(o *fs.Options) { o.CacheTTL, o.NoDelegations = time.Hour, true })
		if err := os.WriteFile(dir+"/lock", []byte("x"), 0o644); err != nil {
			t.Errorf("where lookups find it (%v): %v", found, err)
		}
		if !found && content(t, cluster, "lock") != "x" {
			t.Error("it was not written")
		}
	}
}

// contested is a cluster in which others remove a name after each lookup that found it, or else
// make it before each create.
type contested struct {
	nodeClient
	found bool
	made  atomic.Int32 // it stays from the third time on
}

func (c *contested) put(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	uid := uint32(os.Getuid())
	return c.SetAttr(hookContext{ctx}, c.PutRaw(dir, name, nil), api.SetAttr{UID: &uid})
}

func (c *contested) Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error) {
	switch {
	case name != "lock" || c.made.Load() >= 3:
		return c.nodeClient.Lookup(ctx, dir, name)
	case !c.found:
		return nil, &object.Error{Kind: object.KindNotFound}
	}
	n, err := c.put(ctx, dir, name)
	if err == nil {
		err = c.Hold(ctx, []object.InodeID{n.ID})
	}
	_, gone := c.Remove(hookContext{ctx}, dir, name)
	return n, errors.Join(err, gone)
}

func (c *contested) Make(ctx context.Context, dir object.InodeID, name string, node api.NewNode) (_, _ *object.Inode, err error) {
	if _, err := c.put(ctx, dir, name); err != nil {
		return nil, nil, err
	}
	c.made.Add(1)
	return c.nodeClient.Make(ctx, dir, name, node)
}
