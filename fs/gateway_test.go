package fs_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	mapfs "testing/fstest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func export(o *fs.Options) { o.Export = true }

func TestExportWarnings(t *testing.T) {
	for _, c := range []struct {
		versions, threads string
		localLocks        bool
		want              string
	}{
		{},
		{versions: "+3 -4 -4.1", threads: "8", localLocks: true},
		{versions: "-3 +4 +4.1", threads: "8"},
		{versions: "+3 +4 +4.1", threads: "0"},
		{versions: "+3 +4 +4.1", threads: "8", want: "--local-locks"},
	} {
		proc := mapfs.MapFS{}
		if c.versions != "" {
			proc["fs/nfsd/versions"], proc["fs/nfsd/threads"] = &mapfs.MapFile{Data: []byte(c.versions + "\n")}, &mapfs.MapFile{Data: []byte(c.threads + "\n")}
		}
		got := fs.ExportWarningsOf(fs.Options{Export: true, LocalLocks: c.localLocks}, proc)
		if len(got) != min(1, len(c.want)) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%+v: %q", c, got)
		}
		if got := fs.ExportWarningsOf(fs.Options{}, proc); got != nil {
			t.Errorf("a mount that is no export: %q", got)
		}
	}
}

func TestExportRefusesWeakerModes(t *testing.T) {
	cluster := newCluster(t)
	for cause, o := range map[string]fs.Options{"writeback": {Writeback: true}, "cache-ttl": {CacheTTL: time.Second}} {
		o.Backend, o.Dir, o.Export = cluster, t.TempDir(), true
		if _, err := fs.Mount(t.Context(), o); !object.IsKind(err, object.KindInvalid) || !strings.Contains(err.Error(), "omit "+cause) {
			t.Errorf("%s: %v", cause, err)
		}
	}
}

func TestExportIsPOSIX(t *testing.T) {
	need.Long(t)
	need.Root(t)
	dir, _, _ := mount(t, export)
	fstest.POSIX(t, dir)
}

// An NFS server keeps a file open, and its client reads after it has seen a new ctime.
func TestExportShowsChangesWithoutEvents(t *testing.T) {
	need.Root(t)
	dir, cluster, _ := mount(t, export)
	other, _ := mountOn(t, cluster.Another(), nil)
	mtime := time.Unix(1e9, 0)
	ok(t, os.WriteFile(other+"/f", []byte("0"), 0o644))
	fd, buf := openBare(t, dir+"/f", unix.O_RDONLY), make([]byte, 1)
	cluster.HoldEvents(true)
	defer cluster.HoldEvents(false)
	var before, after unix.Stat_t
	for i := range 5 {
		ok(t, os.WriteFile(other+"/f", fmt.Append(nil, i), 0o644))
		ok(t, os.Chtimes(other+"/f", mtime, mtime)) // only the ctime shows the change
		ok(t, unix.Fstat(fd, &after))
		_, err := unix.Pread(fd, buf, 0)
		if ok(t, err); after.Ctim == before.Ctim || string(buf) != fmt.Sprint(i) {
			t.Errorf("after write %d the file has %q, and the ctime went from %v to %v", i, buf, before.Ctim, after.Ctim)
		}
		before = after
	}
}

func TestHandlesEndAtTheMountedDirectory(t *testing.T) {
	need.Root(t)
	whole, cluster, _ := mount(t, nil)
	want := map[string]error{"in/a/b/file": nil, "in/a/b": nil, "in/top": nil, "out/file": unix.ESTALE, "out": unix.ESTALE, "out/linked": nil}
	ok(t, os.MkdirAll(whole+"/in/a/b", 0o755))
	ok(t, os.Mkdir(whole+"/out", 0o755))
	for _, name := range []string{"in/a/b/file", "in/top", "out/file", "in/link"} {
		ok(t, os.WriteFile(whole+"/"+name, []byte("data"), 0o644))
	}
	ok(t, os.Link(whole+"/in/link", whole+"/out/linked"))
	part, _ := mountOn(t, cluster.Another(), func(o *fs.Options) { o.Prefix = "in" })
	at := openBare(t, part, unix.O_RDONLY)
	for name, want := range want {
		h, _, err := unix.NameToHandleAt(unix.AT_FDCWD, whole+"/"+name, 0)
		ok(t, err)
		fd, err := unix.OpenByHandleAt(at, h, unix.O_RDONLY|unix.O_CLOEXEC)
		if err != want {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
		if err == nil {
			f := os.NewFile(uintptr(fd), name)
			if data, err := io.ReadAll(f); name != "in/a/b" && string(data) != "data" {
				t.Errorf("%s has %q: %v", name, data, err)
			}
			ok(t, f.Close())
		}
	}
}

// The kernel reports either error as ESTALE to a program, and only its NFS server tells them apart.
func TestOutageDoesNotMakeAHandleStale(t *testing.T) {
	_, cluster, s := mount(t, func(o *fs.Options) { o.NoDelegations = true })
	ino := cluster.PutRaw(root(t, cluster), "f", nil)
	if st := fs.LookUpHandle(s, ino+1<<20); st != syscall.ESTALE {
		t.Errorf("an inode that does not exist: %v", st)
	}
	cluster.SetBefore(func(context.Context, string) error { return &object.Error{Kind: object.KindUnavailable} })
	defer cluster.SetBefore(nil)
	if st := fs.LookUpHandle(s, ino); st != syscall.ETIMEDOUT {
		t.Errorf("in an outage: %v", st)
	}
}

// serverThread returns a thread that has no memory of its own, like those of the kernel.
func serverThread(t *testing.T) int {
	zombie := exec.Command("true")
	ok(t, zombie.Start())
	t.Cleanup(func() { ok(t, zombie.Wait()) })
	eventually(t, "it exits", func() bool {
		return unix.Waitid(unix.P_PID, zombie.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == nil
	})
	return zombie.Process.Pid
}

func TestNFSServerGetsNoOutdatedRoot(t *testing.T) {
	need.Root(t)
	server := serverThread(t)
	_, cluster, s := mount(t, func(o *fs.Options) { o.Export, o.NoDelegations = true, true })
	cluster.SetBefore(func(context.Context, string) error { return &object.Error{Kind: object.KindUnavailable} })
	defer cluster.SetBefore(nil)
	if program, server := fs.StatRootAs(s, os.Getpid()), fs.StatRootAs(s, server); program != 0 || server != syscall.EIO {
		t.Errorf("in an outage, a program gets %v and the server %v", program, server)
	}
}

func TestNFSServerNeverWaitsForALock(t *testing.T) {
	need.Root(t)
	server := serverThread(t)
	dir, cluster, s := mount(t, export)
	cluster.PutRaw(root(t, cluster), "f", nil)
	ok(t, unix.FcntlFlock(uintptr(openBare(t, dir+"/f", unix.O_RDWR)), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if st := fs.AwaitLockAs(s, server, ctx.Done()); st != syscall.EAGAIN {
		t.Errorf("a lock that is taken: %v", st)
	}
}

// The writes of an NFS server take the same way as those with O_SYNC past the page cache.
func TestRefusedSynchronousWriteLeavesNothing(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.DirectIO = true })
	buffered, _ := openLog(t, dir, cluster, []byte("stored"), 0)
	fd := openBare(t, dir+"/log", unix.O_WRONLY|unix.O_SYNC)
	refused := func() {
		refuseWrites(cluster)
		if _, err := unix.Pwrite(fd, []byte("refused"), 6); err != unix.EDQUOT {
			t.Fatalf("the write: %v", err)
		}
	}
	refused()
	if got, err := os.ReadFile(dir + "/log"); err != nil || string(got) != "stored" {
		t.Errorf("the file has %q: %v", got, err)
	}
	if err := os.Truncate(dir+"/log", 5); err != nil {
		t.Errorf("making room: %v", err)
	}

	line(t, buffered, "STORE")
	refused()
	cluster.SetBefore(nil)
	ok(t, buffered.Sync())
	if got := content(t, cluster, "log"); !strings.HasPrefix(got, "STORE") {
		t.Errorf("an accepted write was discarded with the refused one: %q", got)
	}
}
