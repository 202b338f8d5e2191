package fs_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func ok(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls until check is content.
func eventually(t testing.TB, what string, check func() bool) {
	t.Helper()
	if !within(time.Minute, check) {
		t.Fatal("never: " + what)
	}
}

// inGuest reports whether the test runs in a guest of `make test-kernels`, which is usually emulated.
func inGuest() bool { return os.Getenv("BUCKETDB_TEST_KERNEL") != "" }

// tries counts the attempts to provoke a race. A guest so slow that they take more than 15 s makes
// fewer, but at least a tenth.
func tries(most int) iter.Seq[int] {
	return func(yield func(int) bool) {
		start := time.Now()
		for i := range most {
			if inGuest() && i >= most/10 && time.Since(start) > 15*time.Second || !yield(i) {
				return
			}
		}
	}
}

// within polls a condition until it holds or the time has passed, and reports which. It may be
// called from any goroutine.
func within(limit time.Duration, check func() bool) bool {
	for deadline := time.Now().Add(limit); !check(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// failing makes the named operation of the cluster fail with a kind.
func failing(op string, k object.Kind) func(context.Context, string) error {
	return func(_ context.Context, o string) error {
		if o == op {
			return &object.Error{Kind: k}
		}
		return nil
	}
}

func root(t testing.TB, cluster nodeClient) object.InodeID {
	t.Helper()
	n, err := cluster.Lookup(context.Background(), object.RootInode, "box")
	ok(t, err)
	return n.ID
}

// A file that is copied with its attributes costs a create and a write.
func TestCopiedFileCostsTwoRequests(t *testing.T) {
	// However slow the machine is.
	dir, cluster, s := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	_, err := os.Stat(dir)
	ok(t, err)
	cluster.Calls()
	f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	ok(t, err)
	_, err = f.WriteString("content")
	ok(t, err)
	ok(t, f.Chown(1, 2))
	ok(t, f.Chmod(0o600))
	// cp -a sets an ACL that says no more than a mode.
	acl := object.ACL{{Tag: object.ACLUserObj, Perm: 6}, {Tag: object.ACLGroupObj, Perm: 4}, {Tag: object.ACLOther, Perm: 4}}
	ok(t, unix.Fsetxattr(int(f.Fd()), object.XattrACL, acl.Encode(), 0))
	ok(t, f.Close())
	calls := cluster.Calls()
	for _, background := range []string{"events", "hold", "release"} {
		delete(calls, background)
	}
	if fs.Lacks(s, kernel.KillSuid) { // it precedes chown with a stat, which sends the file
		if calls["getattr"]+calls["setattr"]+calls["setxattr"] <= 4 { // the ACL goes as either of the last two
			for _, op := range []string{"getattr", "setattr", "setxattr"} {
				delete(calls, op)
			}
		}
	}
	if fmt.Sprint(calls) != "map[create:1 lookup:1 write:1]" {
		t.Fatalf("requests: %v", calls)
	}
	n, err := cluster.Lookup(t.Context(), root(t, cluster), "f")
	ok(t, err)
	if n.Mode != 0o644 || n.UID != 1 || n.GID != 2 || n.Size != 7 {
		t.Fatalf("%+v", n)
	}
}

// close and fsync report a failed flush, and the data is sent once the cluster recovers.
func TestFlushErrorIsReportedAndRetried(t *testing.T) {
	dir, cluster, s := mount(t, nil)
	p := filepath.Join(dir, "f")
	f, err := os.Create(p)
	ok(t, err)
	_, err = f.WriteString("keep me")
	ok(t, err)
	cluster.SetBefore(failing("write", object.KindNoSpace))
	if err := f.Sync(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fsync: %v", err)
	}
	if err := s.Sync(t.Context()); !object.IsKind(err, object.KindNoSpace) {
		t.Fatalf("Sync: %v", err)
	}
	cluster.SetBefore(nil)
	ok(t, f.Sync())
	_, err = f.WriteString(" and lose me")
	ok(t, err)
	cluster.SetBefore(failing("write", object.KindUnavailable))
	if err := f.Close(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("close: %v", err)
	}
	cluster.SetBefore(nil)
	eventually(t, "the file holds what fsync confirmed", func() bool {
		b, err := os.ReadFile(p)
		return err == nil && strings.HasPrefix(string(b), "keep me")
	})
}

// Writers wait for memory; they never take more than there is.
func TestWriteMemoryIsBounded(t *testing.T) {
	const memory = 16 << 20
	dir, cluster, s := mount(t, func(o *fs.Options) { o.MemoryBytes = memory })
	var inFlight atomic.Int64
	var begun, overlapped atomic.Bool
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "write" {
			if inFlight.Add(1) > 1 {
				overlapped.Store(true)
			}
			if !begun.Swap(true) { // the first request lasts until another one joins it
				within(20*time.Second, overlapped.Load)
			}
			time.Sleep(time.Millisecond)
			inFlight.Add(-1)
		}
		return nil
	})
	body := bytes.Repeat([]byte("0123456789abcdef"), need.Size(memory, 3*memory)/16)
	errs := make(chan error, 3)
	for i := range 3 {
		go func() { errs <- os.WriteFile(filepath.Join(dir, fmt.Sprint("f", i)), body, 0o600) }()
	}
	for range 3 {
		ok(t, <-errs)
	}
	if _, peak := fs.WriteMemory(s); peak > memory/2+1<<20 {
		t.Fatalf("%d bytes were buffered, %d allowed", peak, memory/2)
	}
	eventually(t, "no bytes are accounted for", func() bool { used, _ := fs.WriteMemory(s); return used == 0 })
	if !overlapped.Load() {
		t.Error("extents were never sent in parallel")
	}
	got, err := os.ReadFile(filepath.Join(dir, "f1"))
	ok(t, err)
	if !bytes.Equal(got, body) {
		t.Fatal("content differs")
	}
}

func TestUnresponsiveClusterTimesOutWithEIO(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout = 5 * time.Second })
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "lookup" {
			<-ctx.Done()
			return ctx.Err()
		}
		return nil
	})
	_, err := os.Stat(filepath.Join(dir, "f"))
	if !errors.Is(err, syscall.EIO) {
		t.Fatalf("stat: %v", err)
	}
	cluster.SetBefore(nil)
}

// A process that waits for the cluster can be killed, whatever the deadline.
func TestSignalEndsTheWait(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.OpTimeout = time.Hour })
	asked := make(chan struct{}, 8)
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "lookup" {
			asked <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		}
		return nil
	})
	cmd := exec.Command("/bin/ls", filepath.Join(dir, "f"))
	ok(t, child.Start(cmd))
	<-asked
	ok(t, cmd.Process.Kill())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("a killed process still hangs in the mount")
	}
	cluster.SetBefore(nil)
}

// misnaming is a cluster whose listings have other names in place of some.
type misnaming struct {
	nodeClient
	instead map[string]string
}

func (c misnaming) ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error) {
	entries, next, err := c.nodeClient.ReadDir(ctx, dir, cursor, limit, plus)
	for i, e := range entries {
		entries[i].Name = cmp.Or(c.instead[e.Name], e.Name)
	}
	return entries, next, err
}

// Illegal names, and objects that share a name with a directory, are hidden if a listing has no aliases for them.
func TestUnrepresentableNamesAreHidden(t *testing.T) {
	cluster := misnaming{newCluster(t), map[string]string{"q-r": "q/r", "x-y": "x\x00y"}}
	for _, name := range []string{"q-r", ".", "..", "x-y", strings.Repeat("l", 300), "a", "a/f", "z", "z/f", "plain"} {
		_, err := cluster.Put(t.Context(), "box", name, strings.NewReader("object"), api.PutOptions{})
		ok(t, err)
		cluster.instead[escape.Alias(name, false)] = name
	}
	cluster.Fill(root(t, cluster.nodeClient), "a!%04d", 1200) // between "a" and "a/": on another page
	dir, s := mountOn(t, cluster, func(o *fs.Options) { o.NoDelegations = true })
	entries, err := os.ReadDir(dir)
	ok(t, err)
	count := map[string]int{}
	for _, e := range entries {
		count[e.Name()]++
		if (e.Name() == "a" || e.Name() == "z") && !e.IsDir() {
			t.Errorf("object %q is shown beside its directory", e.Name())
		}
	}
	if len(entries) != 1203 || count["a"] != 1 || count["z"] != 1 || count["plain"] != 1 {
		t.Fatalf("%d entries", len(entries))
	}
	if n := fs.Hidden(s); n != 7 {
		t.Fatalf("%d hidden names counted, want 7", n)
	}
	if _, err := os.OpenFile(filepath.Join(dir, "a"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); !errors.Is(err, iofs.ErrExist) {
		t.Fatalf("creating a beside a/: %v", err)
	}
}

func TestRemoteChangesAppearBeforeTTL(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	b, p := root(t, cluster), filepath.Join(dir, "f")
	eventually(t, "the stream is open", func() bool { return cluster.Calls()["events"] > 0 })
	if _, err := os.Stat(p); !errors.Is(err, iofs.ErrNotExist) {
		t.Fatal(err)
	}
	ino := cluster.PutRaw(b, "f", []byte("one"))
	reads := func(want string) func() bool {
		return func() bool { got, err := os.ReadFile(p); return err == nil && string(got) == want }
	}
	eventually(t, "a new file appears", reads("one"))
	f, err := os.Open(p)
	ok(t, err)
	defer f.Close()
	_, err = io.ReadAll(f)
	ok(t, err)
	_, _, err = cluster.Write(t.Context(), ino, 1, strings.NewReader("NE, and more"), api.WriteOptions{})
	ok(t, err)
	eventually(t, "an open file shows another's write", func() bool {
		buf := make([]byte, 64)
		n, _ := f.ReadAt(buf, 0)
		return string(buf[:n]) == "oNE, and more"
	})
	eventually(t, "the open file is held", func() bool { return cluster.Held() > 0 })
	cluster.PutRaw(b, "f", []byte("replaced"))
	eventually(t, "a replaced file appears", reads("replaced"))
	buf := make([]byte, 64)
	if n, _ := f.ReadAt(buf, 0); string(buf[:n]) != "oNE, and more" {
		t.Fatalf("the handle follows the name: %q", buf[:n])
	}
	_, err = cluster.Remove(t.Context(), b, "f")
	ok(t, err)
	eventually(t, "a removed file goes", func() bool { _, err := os.Stat(p); return errors.Is(err, iofs.ErrNotExist) })
}

func TestLocalDirectoryChangesKeepGetcwd(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	eventually(t, "the stream is open", func() bool { return cluster.Calls()["events"] > 0 })
	// Not by cmd.Dir, as in TestCreateRaceKeepsPermissions.
	cmd := exec.Command("/bin/sh", "-ec", `cd "$1"; mkdir d0; cd d0; mv ../d0 ../d1; for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16; do /bin/pwd -P; done`, "sh", dir)
	if out, err := child.Output(cmd); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestCloseToOpenHoldsWithoutEvents(t *testing.T) {
	cluster := newCluster(t)
	quiet := func(o *fs.Options) { o.CacheTTL = time.Millisecond }
	d1, _ := mountOn(t, cluster, quiet)
	d2, _ := mountOn(t, cluster, quiet)
	cluster.SetBefore(failing("events", object.KindUnavailable))
	cluster.BreakEvents()
	for i := range 50 {
		want := fmt.Sprintf("round %d %s", i, strings.Repeat("x", i*i))
		from, to := d1, d2
		if i%2 == 1 {
			from, to = d2, d1
		}
		ok(t, os.WriteFile(filepath.Join(from, "f"), []byte(want), 0o600))
		time.Sleep(2 * time.Millisecond) // the names' TTL: content has none
		got, err := os.ReadFile(filepath.Join(to, "f"))
		ok(t, err)
		if string(got) != want {
			t.Fatalf("round %d: %.30q is seen, %.30q was closed", i, got, want)
		}
	}
}

func TestConcurrentAppendsFromTwoMountsSurvive(t *testing.T) {
	cluster := newCluster(t)
	d1, _ := mountOn(t, cluster, nil)
	d2, _ := mountOn(t, cluster, nil)
	const rounds = 40
	errs := make(chan error, 2)
	for i, d := range []string{d1, d2} {
		go func() {
			for r := range rounds {
				f, err := os.OpenFile(filepath.Join(d, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
				if err == nil {
					_, err = fmt.Fprintf(f, "%d %d\n", i, r)
					err = errors.Join(err, f.Close())
				}
				if err != nil {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	ok(t, <-errs)
	ok(t, <-errs)
	n, err := cluster.Lookup(t.Context(), root(t, cluster), "log")
	ok(t, err)
	if lines := strings.Count(string(cluster.Content(n.ID)), "\n"); lines != 2*rounds {
		t.Fatalf("%d lines, want %d", lines, 2*rounds)
	}
}

// A small file is opened and read with one request.
func TestSmallFileIsOneRequest(t *testing.T) {
	// However slow the machine is.
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
	body := bytes.Repeat([]byte("x"), 20_000)
	tries := 0
	// The stream's beginning drops pages once.
	eventually(t, "a file is read with one request", func() bool {
		tries++
		name := fmt.Sprint(tries)
		cluster.PutRaw(root(t, cluster), name, body)
		_, err := os.Stat(filepath.Join(dir, name))
		ok(t, err)
		cluster.Calls()
		got, err := os.ReadFile(filepath.Join(dir, name))
		ok(t, err)
		if !bytes.Equal(got, body) {
			t.Fatalf("%d bytes came of %d", len(got), len(body))
		}
		calls := cluster.Calls()
		return calls["open"] == 1 && calls["content"] == 1 && calls["read"]+calls["getattr"] == 0
	})
}

func TestUnchangedFileKeepsPageCache(t *testing.T) {
	dir, cluster, s := mount(t, nil)
	cluster.PutRaw(root(t, cluster), "f", bytes.Repeat([]byte("x"), 50_000))
	reads := func() int {
		_, err := os.ReadFile(filepath.Join(dir, "f"))
		ok(t, err)
		calls := cluster.Calls()
		return calls["read"] + calls["content"]
	}
	// The beginning of the stream, and what it tells of the new file, drop pages.
	eventually(t, "all events are heard", func() bool { return cluster.Heard() && fs.InvalidationsSent(s) })
	fs.WithoutRecalls(s) // so would a late heartbeat
	eventually(t, "the pages are kept", func() bool { return reads() == 0 && fs.InvalidationsSent(s) && reads() == 0 })
	n := 0
	for range 5 {
		n += reads()
	}
	if n != 0 {
		t.Fatalf("%d reads of a file that did not change", n)
	}
}

func TestRootMkdirCreatesBucket(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.Bucket = "" })
	ok(t, os.WriteFile(filepath.Join(dir, "box", "f"), []byte("x"), 0o600))
	ok(t, os.Mkdir(filepath.Join(dir, "new"), 0o755))
	_, err := cluster.Lookup(t.Context(), object.RootInode, "new")
	ok(t, err)
	ok(t, os.Remove(filepath.Join(dir, "new")))
	if err := os.WriteFile(filepath.Join(dir, "f"), nil, 0o600); !errors.Is(err, syscall.EACCES) {
		t.Fatalf("a file beside the buckets: %v", err)
	}
}

func TestMountValidatesAndAppliesOptions(t *testing.T) {
	cluster := newCluster(t)
	b := root(t, cluster)
	cluster.PutRaw(b, "f", []byte("x"))
	for _, c := range []struct {
		o    fs.Options
		want object.Kind
	}{
		{fs.Options{Dir: t.TempDir()}, object.KindInvalid},
		{fs.Options{Backend: cluster}, object.KindInvalid},
		{fs.Options{Backend: cluster, Dir: t.TempDir(), Bucket: "none"}, object.KindBucketNotFound},
		{fs.Options{Backend: cluster, Dir: t.TempDir(), Bucket: "box", Prefix: "x/y"}, object.KindNotFound},
		{fs.Options{Backend: cluster, Dir: t.TempDir(), Bucket: "box", Prefix: "f"}, object.KindNotDirectory},
		{fs.Options{Backend: cluster, Dir: t.TempDir() + "/no", Bucket: "box"}, object.KindNotFound},
		{fs.Options{Backend: cluster, Dir: t.TempDir(), Bucket: "box", UIDs: fs.IDMap{{0, 0, 0}}}, object.KindInvalid},
	} {
		if _, err := fs.Mount(t.Context(), c.o); !object.IsKind(err, c.want) {
			t.Errorf("%+v: %v, want %v", c.o, err, c.want)
		}
	}
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.ReadOnly = true; o.UIDs = fs.IDMap{{1000, 0, 10}} })
	if err := os.WriteFile(filepath.Join(dir, "g"), nil, 0o600); !errors.Is(err, syscall.EROFS) {
		t.Fatalf("writing to a read-only mount: %v", err)
	}
	info, err := os.Stat(filepath.Join(dir, "f"))
	ok(t, err)
	if uid := info.Sys().(*syscall.Stat_t).Uid; uid != 1000 {
		t.Fatalf("uid %d, want the mapped 1000", uid)
	}
}

func TestCopyUpdatesSourceAtime(t *testing.T) {
	dir, _, _ := mount(t, func(o *fs.Options) { o.CacheTTL = -1 })
	ok(t, os.WriteFile(dir+"/from", []byte("content"), 0o600))
	to := openFile(t, dir+"/to")
	for _, flags := range []int{0, syscall.O_NOATIME} {
		ok(t, os.Chtimes(dir+"/from", time.Unix(5, 0), time.Time{}))
		from, err := os.OpenFile(dir+"/from", flags, 0)
		ok(t, err)
		_, err = unix.CopyFileRange(int(from.Fd()), nil, int(to.Fd()), nil, 7, 0)
		var st syscall.Stat_t
		ok(t, errors.Join(err, from.Close(), syscall.Stat(dir+"/from", &st)))
		if st.Atim.Sec == 5 != (flags != 0) {
			t.Errorf("with flags %#o the atime is %d", flags, st.Atim.Sec)
		}
	}
}

// Owners are stored as the maps say, and shown as they were given.
func TestIDsAreMapped(t *testing.T) {
	need.Root(t)
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.UIDs, o.GIDs = fs.IDMap{{0, 5000, 2}}, fs.IDMap{{0, 7000, 2}} })
	want := func(plus uint32) {
		t.Helper()
		n, err := cluster.Lookup(t.Context(), root(t, cluster), "f")
		ok(t, err)
		var st syscall.Stat_t
		ok(t, syscall.Stat(dir+"/f", &st))
		if n.UID != 5000+plus || n.GID != 7000+plus || st.Uid != plus || st.Gid != plus {
			t.Errorf("%d:%d is stored and %d:%d shown", n.UID, n.GID, st.Uid, st.Gid)
		}
	}
	ok(t, os.WriteFile(dir+"/f", []byte("x"), 0o600))
	want(0)
	ok(t, os.Chown(dir+"/f", 1, 1))
	want(1)
	for _, ids := range [][2]int{{2, -1}, {-1, 2}} {
		if err := os.Chown(dir+"/f", ids[0], ids[1]); !errors.Is(err, syscall.EINVAL) {
			t.Errorf("chown to %v, which no range names: %v", ids, err)
		}
	}
	want(1)
}

func TestBusyUnmountFailsButFlushes(t *testing.T) {
	dir, cluster, s := mount(t, nil)
	f, err := os.Create(filepath.Join(dir, "f"))
	ok(t, err)
	_, err = f.WriteString("flushed")
	ok(t, err)
	if err := s.Unmount(); !object.IsKind(err, object.KindBusy) {
		t.Fatalf("unmount with an open file: %v", err)
	}
	n, err := cluster.Lookup(t.Context(), root(t, cluster), "f")
	ok(t, err)
	if string(cluster.Content(n.ID)) != "flushed" {
		t.Fatal("unmount did not flush")
	}
	ok(t, f.Close())
	ok(t, s.Unmount())
	if cluster.Held() != 0 {
		t.Fatal("files are still held after the mount")
	}
}
