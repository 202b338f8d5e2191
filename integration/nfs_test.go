//go:build guest

package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// nfsClients are clients of two gateways, and a mount that is no gateway. Each path is the same new directory.
type nfsClients struct {
	*gateways
	version      string
	key          string // of the directory
	a, b, direct string
}

// TestNFS uses the kernel's client. The exports squash root, so it acts as nobody.
func TestNFS(t *testing.T) {
	g := startGateways(t)
	direct := mount(t, g.node, g.bucket)
	var all []nfsClients
	for _, version := range []string{"3", "4.1"} {
		key := "v" + version
		c := nfsClients{g, version, key, g.client(t, version, "a") + "/" + key, g.client(t, version, "b") + "/" + key, direct.Dir + "/" + key}
		check(t, errors.Join(os.Mkdir(c.a, 0o777), os.Chmod(c.a, 0o777)))
		all = append(all, c)
		t.Run(version, func(t *testing.T) {
			t.Run("listing", c.listing)
			t.Run("close to open", c.closeToOpen)
			t.Run("locks", c.locks)
			t.Run("programs", c.programs)
			t.Run("quota", c.quota)
		})
	}
	t.Run("handover", func(t *testing.T) { replaceGatewayWorker(t, g, all) })
	t.Run("restart", func(t *testing.T) { restartGateway(t, g, all) })
}

func expectContent(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %d bytes, %.20q, want %d, %.20q: %v", path, len(got), got, len(want), want, err)
	}
}

func (c nfsClients) closeToOpen(t *testing.T) {
	for i, writer := range []string{c.b, c.direct} {
		name := fmt.Sprint("/file", i)
		if _, err := os.ReadFile(c.a + name); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("before the file exists: %v", err)
		}
		for _, data := range []string{"one", "two", "six", string(testrand.Bytes(1, 3<<20)), "short"} {
			check(t, os.WriteFile(writer+name, []byte(data), 0o644))
			expectContent(t, c.a+name, data)
			expectContent(t, c.a+name, data) // a second open may get a delegation
		}
		check(t, errors.Join(os.WriteFile(writer+"/new", []byte("other"), 0o644), os.Rename(writer+"/new", writer+name)))
		expectContent(t, c.a+name, "other")
		admin := client(t, c.node, api.ClientOptions{})
		file, err := admin.Resolve(t.Context(), c.bucket, c.key+name)
		check(t, errors.Join(err, os.Remove(writer+name)))
		if _, err := os.ReadFile(c.a + name); !errors.Is(err, os.ErrNotExist) {
			// An NFS client that still refers to a file renames it to .nfs…, and removes that later.
			names, _ := admin.LatestNames(t.Context(), file.ID)
			t.Errorf("after %s was removed: %v; its latest names are %v", writer+name, err, names)
		}
	}
}

// locker opens a file, and returns a function that sets a lock of that descriptor.
func locker(t *testing.T, path string) (*os.File, func(cmd int, kind int16) error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o666)
	check(t, err)
	t.Cleanup(func() { f.Close() })
	return f, func(cmd int, kind int16) error { return unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: kind}) }
}

func (c nfsClients) locks(t *testing.T) {
	first, others := c.a, []string{c.b, c.direct}
	if c.version == "3" {
		if _, lock := locker(t, c.a+"/lock"); lock(unix.F_OFD_SETLKW, unix.F_WRLCK) != unix.ENOLCK {
			t.Error("a lock of NFS 3 does not fail with ENOLCK")
		}
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			if !strings.Contains(c.mounts["a"].Log(1<<20), "--local-locks") {
				return errors.New("the mount has not warned of the locks")
			}
			return nil
		}))
		first, others = c.client(t, "3", "local")+"/"+c.key, []string{c.client(t, "3", "local") + "/" + c.key, c.mounts["local"].Dir + "/" + c.key}
	}
	for _, other := range others {
		holder, hold := locker(t, first+"/lock")
		waiter, lock := locker(t, other+"/lock")
		check(t, hold(unix.F_OFD_SETLKW, unix.F_WRLCK))
		if err := lock(unix.F_OFD_SETLK, unix.F_RDLCK); err != unix.EAGAIN {
			t.Fatalf("a second lock, through %s: %v", other, err)
		}
		granted := make(chan error)
		go func() { granted <- lock(unix.F_OFD_SETLKW, unix.F_WRLCK) }()
		_, err := holder.WriteString(other)
		check(t, errors.Join(err, holder.Close(), <-granted))
		if got, err := io.ReadAll(waiter); err != nil || !strings.HasPrefix(string(got), other) {
			t.Errorf("the next owner of the lock reads %q: %v", got, err)
		}
		check(t, errors.Join(lock(unix.F_OFD_SETLK, unix.F_UNLCK), waiter.Close()))
	}
}

// fill makes files whose names take several replies to list.
func (c nfsClients) fill(t *testing.T, dir string, files int) (names []string) {
	check(t, os.Mkdir(c.a+"/"+dir, 0o777))
	admin := client(t, c.node, api.ClientOptions{})
	var g errgroup.Group
	g.SetLimit(8)
	for i := range files {
		name := fmt.Sprintf("%0200d", i)
		names = append(names, name)
		g.Go(func() error {
			_, err := admin.Put(t.Context(), c.bucket, c.key+"/"+dir+"/"+name, bytes.NewReader(nil), api.PutOptions{})
			return err
		})
	}
	check(t, g.Wait())
	return names
}

func (c nfsClients) listing(t *testing.T) {
	want := c.fill(t, "many", need.Size(60, 2_000))
	if got := strings.Fields(sh(t, c.b, "ls many")); !slices.Equal(got, want) {
		t.Errorf("ls shows %d of %d names", len(got), len(want))
	}
	dir, err := os.Open(c.b + "/many")
	check(t, err)
	defer dir.Close()
	var got []string
	for names, err := dir.Readdirnames(1); err != io.EOF; names, err = dir.Readdirnames(1) {
		check(t, err)
		if got = append(got, names[0]); len(got)%2 == 0 {
			check(t, os.Remove(c.b+"/many/"+names[0]))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d of %d names were listed while half were removed", len(got), len(want))
	}
	sh(t, c.b, "rm -r many")
}

func (c nfsClients) programs(t *testing.T) {
	need.Command(t, "git", "sqlite3", "setpriv")
	locking := c.a
	if c.version == "3" {
		locking = c.client(t, "3", "local") + "/" + c.key
	}
	const script = `export HOME=$(mktemp -d); cd; mkdir -p tree/dir; seq 5000 >tree/dir/long; echo 1 >tree/short
		ln -s short tree/link; ln tree/short tree/hard; chmod 444 tree/dir/long; touch -d 2001-02-03 tree/short
		describe() { (cd "$1"; find tree -type f -printf '%p %m %n %U %s %T@\n' | sort); }
		cp -a tree "$1"; diff -r tree "$2/tree"; diff <(describe .) <(describe "$2")
		cd "$1/tree"; git init -q --template=; git add .; git commit -qm first; cd "$2/tree"; git fsck; test -z "$(git status --short)"
		sqlite3 "$3/db" 'create table t(x); insert into t values(1)'; sqlite3 "$3/db" 'insert into t values(2); select sum(x) from t'`
	if got := sh(t, "/", `setpriv --reuid 1000 --regid 1000 --clear-groups bash -euo pipefail -c "$1" sh "${@:2}"`, script, c.a, c.b, locking); got != "3\n" {
		t.Errorf("the programs print %q", got)
	}
}

func (c nfsClients) quota(t *testing.T) {
	admin := client(t, c.node, api.ClientOptions{})
	_, err := admin.SetQuota(t.Context(), c.bucket, api.Quota{Bytes: 4 << 20})
	check(t, err)
	if err := os.WriteFile(c.a+"/large", make([]byte, 8<<20), 0o644); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("a file beyond the quota: %v", err)
	}
	check(t, os.Remove(c.a+"/large"))
	_, err = admin.SetQuota(t.Context(), c.bucket, api.Quota{})
	check(t, err)
}

// replaceGatewayWorker upgrades a mount and kills its worker, while the server keeps running.
func replaceGatewayWorker(t *testing.T, g *gateways, all []nfsClients) {
	m := keep(t, g.mounts["b"])
	var files []*os.File
	for _, c := range all {
		f, lock := locker(t, c.b+"/kept")
		if files = append(files, f); c.version != "3" {
			check(t, lock(unix.F_OFD_SETLKW, unix.F_WRLCK))
		}
	}
	for _, step := range []func(){func() {}, m.upgrade, m.crash} {
		step()
		for _, f := range files {
			writeText(t, f, "x")
			check(t, f.Sync())
		}
	}
	for i, c := range all {
		other, lock := locker(t, c.direct+"/kept")
		if c.version != "3" && lock(unix.F_OFD_SETLK, unix.F_WRLCK) != unix.EAGAIN {
			t.Error("the client's lock is gone")
		}
		check(t, errors.Join(files[i].Close(), lock(unix.F_OFD_SETLKW, unix.F_WRLCK)))
		wantText(t, other, "xxx")
	}
}

// restartGateway kills a mount under clients that have a file and a listing open.
func restartGateway(t *testing.T, g *gateways, all []nfsClients) {
	_, err := client(t, g.node, api.ClientOptions{}).SetVersioning(t.Context(), g.bucket, true)
	check(t, err)
	var afterwards []func()
	for _, c := range all {
		want := c.fill(t, "listed", 60)
		dir, err := os.Open(c.b + "/listed")
		check(t, err)
		defer dir.Close()
		got, err := dir.Readdirnames(1)
		check(t, errors.Join(err, os.MkdirAll(c.b+"/deep/dir", 0o755)))
		f, _ := locker(t, c.b+"/deep/dir/file")
		_, err = f.WriteString("before")
		check(t, errors.Join(err, f.Sync(), f.Chmod(0o640), os.Rename(c.direct+"/deep", c.direct+"/moved")))
		afterwards = append(afterwards, func() {
			if info, err := os.Stat(c.direct + "/moved/dir/file"); err != nil || info.Mode() != 0o640 {
				t.Errorf("the mode is lost: %v, %v", info, err)
			}
			_, err := f.WriteString(" after")
			check(t, errors.Join(err, f.Close()))
			expectContent(t, c.a+"/moved/dir/file", "before after")
			if got := sh(t, c.a, "cat moved/dir/.versions/file/*"); got != "before" {
				t.Errorf("NFS %s: the versions are %q", c.version, got)
			}
			rest, err := dir.Readdirnames(0)
			if got = append(got, rest...); err != nil || !slices.Equal(got, want) {
				t.Errorf("NFS %s: %d of %d names were listed: %v", c.version, len(got), len(want), err)
			}
		})
	}
	check(t, g.mounts["b"].Kill())
	g.stop()
	check(t, harness.Detach(g.mounts["b"].Dir))
	g.mount("b")
	g.start()
	for _, check := range afterwards {
		check()
	}
}
