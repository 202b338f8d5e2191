package fs_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"golang.org/x/sys/unix"
)

// content is what the cluster holds under a name of the bucket.
func content(t testing.TB, cluster nodeClient, name string) string {
	t.Helper()
	n, err := cluster.Lookup(context.Background(), root(t, cluster), name)
	ok(t, err)
	return string(cluster.Content(n.ID))
}

// appendTo opens a new file for appending and writes a line.
func appendTo(t testing.TB, dir, line string) *os.File {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	ok(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = f.WriteString(line)
	ok(t, err)
	return f
}

// An append that the cluster refused, in a flush that nobody waits for, is
// sent again.
func TestRefusedAppendIsSentAgain(t *testing.T) {
	for _, k := range []object.Kind{object.KindNoSpace, object.KindQuota, object.KindOverload} {
		t.Run(k.String(), func(t *testing.T) {
			dir, cluster, _ := mount(t, func(o *fs.Options) { o.WritebackDelay = time.Hour })
			f := appendTo(t, dir, "line\n")
			cluster.SetBefore(failing("write", k))
			_, err := f.Stat() // flushes, and keeps the error to itself
			ok(t, err)
			cluster.SetBefore(nil)
			ok(t, f.Sync())
			if got := content(t, cluster, "log"); got != "line\n" {
				t.Fatalf("fsync succeeded, the cluster holds %q", got)
			}
		})
	}
}

// An append whose token the cluster may have forgotten is not repeated. The next durability call
// reports it once, and after a close so does Sync; stat does not consume the error.
func TestLostAppendIsReported(t *testing.T) {
	for name, report := range map[string]func(*os.File, *fs.Server) error{
		"fsync": func(f *os.File, _ *fs.Server) error { return f.Sync() },
		"close": func(f *os.File, _ *fs.Server) error { return f.Close() },
		"Sync":  func(_ *os.File, s *fs.Server) error { return s.Sync(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, losesAppends)
			cluster.SetBefore(failingAmidChanges(t, cluster, object.KindUnavailable))
			cluster.Calls()
			f := appendTo(t, dir, "line\n")
			eventually(t, "the flush was tried", func() bool { return cluster.Calls()["write"] > 0 })
			cluster.SetBefore(nil)
			_, err := f.Stat()
			ok(t, err)
			if err := report(f, s); err == nil {
				t.Fatalf("no error, and the cluster holds %q", content(t, cluster, "log"))
			}
			if name == "close" {
				wantLossReported(t, s)
			}
			ok(t, s.Sync(t.Context()))
		})
	}
}

func wantLossReported(t *testing.T, s *fs.Server) {
	t.Helper()
	if s.Sync(t.Context()) == nil {
		t.Error("Sync does not report the loss")
	}
}

// A file that is open here lives on after its last name is gone, for more
// than a lease.
func TestUnlinkedFileOutlivesItsLease(t *testing.T) {
	cluster := newClusterWithLease(t, 8*time.Second) // longer than a busy machine delays a renewal
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.HoldRenew = 200 * time.Millisecond })
	f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_CREATE|os.O_RDWR, 0o600)
	ok(t, err)
	defer f.Close()
	_, err = f.WriteString("kept")
	ok(t, err)
	ok(t, f.Sync())
	ok(t, os.Remove(f.Name()))
	for range 16 {
		// Not a wait for something: leases must have had the time to run out.
		time.Sleep(time.Second)
		_, err := f.WriteAt([]byte("K"), 0)
		ok(t, err)
		ok(t, f.Sync())
	}
	buf := make([]byte, 4)
	if _, err := f.ReadAt(buf, 0); err != nil || string(buf) != "Kept" {
		t.Fatalf("%q, %v", buf, err)
	}
}

func TestFtruncateAppliesToRemoteWrites(t *testing.T) {
	for name, write := range map[string][]string{"": nil, "42\n": {"42\n"}, "ab\x00d": {"ab", "d"}} {
		cluster := newCluster(t)
		d1, _ := mountOn(t, cluster, nil)
		d2, _ := mountOn(t, cluster, nil)
		ok(t, os.WriteFile(filepath.Join(d1, "pid"), nil, 0o600))
		f, err := os.OpenFile(filepath.Join(d1, "pid"), os.O_RDWR, 0)
		ok(t, err)
		ok(t, os.WriteFile(filepath.Join(d2, "pid"), []byte("1234567890\n"), 0o600))
		ok(t, f.Truncate(0))
		off := int64(0)
		for _, w := range write {
			_, err := f.WriteAt([]byte(w), off)
			ok(t, err)
			off += int64(len(w)) + 1
		}
		ok(t, f.Close())
		if got := content(t, cluster, "pid"); got != name {
			t.Fatalf("the file holds %q, want %q", got, name)
		}
	}
}

// elsewhere marks the context of a change that is not the mount's.
type elsewhere struct{}

// rewriting makes each read find a file of other content: size bytes of one
// letter. The mount's own writes are refused, so that they stay unflushed.
func rewriting(t *testing.T, cluster nodeClient, ino object.InodeID, size int) {
	var round atomic.Int64
	cluster.SetBefore(func(ctx context.Context, op string) error {
		switch {
		case op == "write" && ctx.Value(elsewhere{}) == nil:
			return &object.Error{Kind: object.KindNoSpace}
		case op != "read":
			return nil
		}
		n := int(round.Add(1))
		body := bytes.Repeat([]byte{byte('a' + n%26)}, size)
		_, _, err := cluster.Write(context.WithValue(ctx, elsewhere{}, true), ino, 0, bytes.NewReader(body), api.WriteOptions{Truncate: true})
		return err
	})
	t.Cleanup(func() { cluster.SetBefore(nil) })
}

// A read returns one version even under a continuous remote writer.
func TestReadIsNotTorn(t *testing.T) {
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.WritebackDelay = time.Hour })
	ino := cluster.PutRaw(root(t, cluster), "f", bytes.Repeat([]byte("."), 4000))
	f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_RDWR, 0)
	ok(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("MINE"), 2000) // two spans must come from the cluster
	ok(t, err)
	rewriting(t, cluster, ino, 4000)
	buf := make([]byte, 4000)
	_, err = f.ReadAt(buf, 0)
	ok(t, err)
	cluster.SetBefore(nil)
	if string(buf[2000:2004]) != "MINE" {
		t.Fatalf("our own write is not seen: %q", buf[2000:2004])
	}
	if others := append(buf[:2000:2000], buf[2004:]...); strings.Trim(string(others), string(others[0])) != "" {
		t.Fatalf("bytes of two versions: %q and %q", others[0], others[len(others)-1])
	}
}

// O_CREAT on a name that somebody else made meanwhile goes through the
// permissions of the file that is there.
func TestCreateRaceKeepsPermissions(t *testing.T) {
	need.Root(t) // to act as somebody else
	dir, cluster, _ := mount(t, func(o *fs.Options) { o.AllowOther = true })
	b := root(t, cluster)
	ok(t, os.Chmod(dir, 0o777))
	ok(t, os.Chmod(filepath.Dir(dir), 0o755))
	cluster.SetBefore(func(_ context.Context, op string) error {
		if op == "create" {
			cluster.SetBefore(nil)
			cluster.PutRaw(b, "f", []byte("root's"))
		}
		return nil
	})
	// Not by cmd.Dir: between fork and exec Go's scheduler may stand still, and this process is who
	// answers.
	cmd := exec.Command("/bin/sh", "-c", `cd "$1" && echo evil > f`, "sh", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := child.Output(cmd); err == nil || !strings.Contains(strings.ToLower(string(out)), "permission denied") {
		t.Errorf("writing root's file as nobody: %v %s", err, out)
	}
	if got := content(t, cluster, "f"); got != "root's" {
		t.Fatalf("root's file holds %q", got)
	}
}

// An ACL's event arrives while the kernel requests the mode. An invalidation then would make it
// discard the reply and use the old mode.
func TestLateACLEventDoesNotDenyAccess(t *testing.T) {
	need.Root(t) // to act as somebody else
	// Under a delegation there is no request to delay.
	dir, cluster, server := mount(t, func(o *fs.Options) { o.AllowOther, o.NoDelegations = true, true })
	ok(t, os.Chmod(dir, 0o701)) // no bits of a group: nobody asks for its ACL
	ok(t, os.Chmod(filepath.Dir(dir), 0o755))
	ok(t, os.Mkdir(dir+"/d", 0o700))
	heard := func() bool { return cluster.Heard() && fs.InvalidationsSent(server) }
	eventually(t, "the events of the start are heard", heard)
	cluster.HoldEvents(true)
	const nobody = 65534
	list := object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 7, ID: nobody}, {Tag: object.ACLGroupObj}, {Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}
	ok(t, unix.Setxattr(dir+"/d", object.XattrACL, list.Encode(), 0))
	came := onNextGetattr(cluster, func() bool {
		cluster.HoldEvents(false)
		return within(20*time.Second, heard)
	})
	cmd := exec.Command("/bin/sh", "-c", `echo hello > "$1/d/f"`, "sh", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if out, err := child.Output(cmd); err != nil {
		t.Errorf("%v %s", err, out)
	}
	if !came.Load() {
		t.Error("the kernel did not ask for the mode: this shows nothing")
	}
}

func TestLateMkdirEventKeepsGetcwd(t *testing.T) {
	dir, cluster, server := mount(t, nil)
	heard := func() bool { return cluster.Heard() && fs.InvalidationsSent(server) }
	eventually(t, "the events of the start are heard", heard)
	cluster.HoldEvents(true)
	_, _, err := cluster.Make(t.Context(), root(t, cluster), "d", api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
	ok(t, err)
	cmd := exec.Command("/bin/sh", "-c", `cd "$1/d" && echo in && read -r line && exec readlink /proc/self/cwd`, "sh", dir)
	in, err := cmd.StdinPipe()
	ok(t, err)
	out, err := cmd.StdoutPipe()
	ok(t, err)
	ok(t, child.Start(cmd))
	_, err = io.ReadFull(out, make([]byte, 3))
	ok(t, err)
	cluster.HoldEvents(false)
	eventually(t, "the event is heard", heard)
	_, err = io.WriteString(in, "\n")
	ok(t, err)
	where, err := io.ReadAll(out)
	ok(t, err)
	if err := cmd.Wait(); err != nil || string(where) != dir+"/d\n" {
		t.Errorf("it is in %q, %v", where, err)
	}
}

// Setting a directory's ACL must not wait for an entry invalidation, which needs the directory's
// lock.
func TestSetACLDoesNotDeadlockWithInvalidation(t *testing.T) {
	dir, cluster, server := mount(t, func(o *fs.Options) { o.OpTimeout = fs.Forever })
	ok(t, os.Mkdir(dir+"/d", 0o700))
	info, err := os.Stat(dir + "/d")
	ok(t, err)
	ino := object.InodeID(info.Sys().(*syscall.Stat_t).Ino)
	cluster.PutRaw(ino, "x", nil)
	eventually(t, "the name shows", func() bool {
		_, err := os.Stat(dir + "/d/x")
		return err == nil && cluster.Heard() && fs.InvalidationsSent(server)
	})
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op != "setxattr" {
			return nil
		}
		if _, err := cluster.Remove(ctx, ino, "x"); err != nil {
			return err
		}
		if !within(20*time.Second, func() bool { return cluster.Heard() && !fs.InvalidationsSent(server) }) {
			return errors.New("the notifier does not wait for the directory: this shows nothing")
		}
		return nil
	})
	done := make(chan error, 1)
	list := object.ACL{{Tag: object.ACLUserObj, Perm: 7}, {Tag: object.ACLUser, Perm: 7, ID: 1}, {Tag: object.ACLGroupObj}, {Tag: object.ACLMask, Perm: 7}, {Tag: object.ACLOther}}
	go func() { done <- unix.Setxattr(dir+"/d", object.XattrACL, list.Encode(), 0) }()
	select {
	case err := <-done:
		ok(t, err)
	case <-time.After(30 * time.Second):
		t.Fatal("it waits")
	}
}

// The owner of such a file opens what is there; O_EXCL is refused.
func TestCreateRaceOpensOrRefuses(t *testing.T) {
	for flag, want := range map[int]error{0: nil, os.O_EXCL: os.ErrExist} {
		dir, cluster, _ := mount(t, nil)
		b := root(t, cluster)
		cluster.SetBefore(func(_ context.Context, op string) error {
			if op == "create" {
				cluster.SetBefore(nil)
				cluster.PutRaw(b, "f", []byte("there"))
			}
			return nil
		})
		f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_CREATE|os.O_RDWR|flag, 0o600)
		if !errors.Is(err, want) {
			t.Fatalf("flag %#x: %v, want %v", flag, err, want)
		}
		if err != nil {
			continue
		}
		got, err := io.ReadAll(f)
		ok(t, errors.Join(err, f.Close()))
		if string(got) != "there" {
			t.Fatalf("%q", got)
		}
	}
}

// The last close of a file sends what an earlier close could not, whatever the
// handle was opened for.
func TestLastCloseFlushes(t *testing.T) {
	dir, cluster, s := mount(t, func(o *fs.Options) { o.WritebackDelay = time.Hour })
	p := filepath.Join(dir, "f")
	w, err := os.Create(p)
	ok(t, err)
	r, err := os.Open(p)
	ok(t, err)
	_, err = w.WriteString("late")
	ok(t, err)
	ok(t, w.Chmod(0o640))
	cluster.SetBefore(failing("write", object.KindPermission))
	if err := w.Close(); !errors.Is(err, syscall.EACCES) {
		t.Fatalf("close: %v", err)
	}
	eventually(t, "the writer's handle is released", func() bool { return fs.Writers(s) == 0 })
	cluster.SetBefore(nil)
	ok(t, r.Close())
	eventually(t, "the cluster has it", func() bool {
		n, err := cluster.Lookup(t.Context(), root(t, cluster), "f")
		return err == nil && n.Mode&0o777 == 0o640 && string(cluster.Content(n.ID)) == "late"
	})
}

func TestReadOnlyOpenWithOTruncTruncates(t *testing.T) {
	dir, cluster, _ := mount(t, nil)
	cluster.PutRaw(root(t, cluster), "f", []byte("old"))
	f, err := os.OpenFile(filepath.Join(dir, "f"), os.O_RDONLY|os.O_TRUNC, 0)
	ok(t, err)
	ok(t, f.Close())
	if got := content(t, cluster, "f"); got != "" {
		t.Fatalf("the cluster holds %q", got)
	}
}

// Open-file references live in one node's memory, so they are sent again after a failover.
func TestOpenFilesAreReportedToTheNextNode(t *testing.T) {
	cluster := newCluster(t)
	dir, _ := mountOn(t, cluster, func(o *fs.Options) { o.HoldRenew = time.Hour })
	f, err := os.Create(filepath.Join(dir, "f"))
	ok(t, err)
	defer f.Close()
	eventually(t, "the file is held", func() bool { return cluster.Held() == 1 })
	cluster.FailOver()
	eventually(t, "the file is held there", func() bool { return cluster.Held() == 1 })
}
