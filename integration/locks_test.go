package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestLocksOfTwoMounts: every kind of lock between two mounts of one node.
func TestLocksOfTwoMounts(t *testing.T) {
	n, a := mounted(t)
	b := mount(t, n, "box")
	fstest.Locks(t, a.Dir, b.Dir)
	t.Run("deadlock", func(t *testing.T) { deadlock(t, a.Dir, b.Dir) })
}

// opened opens a file of a mount, which may have been made on another a moment ago.
func opened(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	check(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

// deadlock: two programs that have what the other one waits for do not wait for ever. One
// is told, and when it gives up what it has the other one goes on.
func deadlock(t *testing.T, a, b string) {
	type end struct {
		has *os.File
		err error
	}
	ends := make(chan end, 2)
	one, two := opened(t, a+"/one"), opened(t, b+"/two")
	check(t, fstest.SetLock(one, unix.F_SETLK, unix.F_WRLCK, 0, 0))
	check(t, fstest.SetLock(two, unix.F_SETLK, unix.F_WRLCK, 0, 0))
	for has, wants := range map[*os.File]*os.File{one: opened(t, a+"/two"), two: opened(t, b+"/one")} {
		go func() { ends <- end{has, fstest.SetLock(wants, unix.F_SETLKW, unix.F_WRLCK, 0, 0)} }()
	}
	first := <-ends
	if !errors.Is(first.err, syscall.EDEADLK) {
		t.Errorf("the first one to go on has %v, want EDEADLK", first.err)
	}
	check(t, fstest.SetLock(first.has, unix.F_SETLK, unix.F_UNLCK, 0, 0))
	if second := <-ends; second.err != nil {
		t.Errorf("the other one: %v", second.err)
	}
}

// mountAnywhere mounts "box" by way of all these endpoints, the first one first.
func mountAnywhere(t *testing.T, endpoints []string, args ...string) *harness.Mount {
	t.Helper()
	m, err := harness.StartMount(t.Context(), bin(t), strings.Join(endpoints, ","), "box", filepath.Join(t.TempDir(), "mnt"), args...)
	check(t, err)
	t.Cleanup(func() {
		if err := m.Detach(); err != nil && !t.Failed() {
			t.Logf("the mount's end: %v", err)
		}
		if t.Failed() {
			t.Logf("the mount's log:\n%s", m.Log(16<<10))
		}
	})
	return m
}

// TestLostMounts: the locks of a mount that was killed, and of one that stands still, go to
// others after its lease. When the latter goes on, its programs are told, and nothing that
// they wrote under the lock goes over what the next owner wrote.
func TestLostMounts(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	nodes := threeServed(t)
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, "http://"+n.proxy.Addr())
	}
	_, err := clientOf(t, nodes).CreateBucket(t.Context(), "box", "")
	check(t, err)
	killed, still, next := mountAnywhere(t, endpoints), mountAnywhere(t, endpoints), mountAnywhere(t, endpoints)

	check(t, fstest.SetLock(opened(t, killed.Dir+"/killed"), unix.F_OFD_SETLK, unix.F_WRLCK, 0, 0))
	lock, data := opened(t, still.Dir+"/lock"), opened(t, still.Dir+"/data")
	check(t, unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	_, err = data.WriteAt([]byte("old owner"), 0)
	check(t, err)
	check(t, killed.Kill())
	check(t, still.Pause())
	lost := time.Now()

	check(t, fstest.SetLock(opened(t, next.Dir+"/killed"), unix.F_OFD_SETLKW, unix.F_WRLCK, 0, 0))
	check(t, unix.Flock(int(opened(t, next.Dir+"/lock").Fd()), unix.LOCK_EX))
	if took := time.Since(lost); took > 5*lease {
		t.Errorf("locks outlived a lease of %v by %v", lease, took-lease)
	}
	check(t, os.WriteFile(next.Dir+"/data", []byte("next owner"), 0o600))
	check(t, still.Resume())
	if _, err := lock.WriteString("x"); !errors.Is(err, syscall.EIO) {
		t.Errorf("a write to the file whose lock was lost: %v, want EIO", err)
	}
	if err := data.Sync(); !errors.Is(err, syscall.EIO) {
		t.Errorf("fsync of what was written under the lock: %v, want EIO", err)
	}
	if err := data.Close(); err != nil {
		t.Errorf("close after the fsync told it: %v", err)
	}
	check(t, os.WriteFile(still.Dir+"/more", []byte("goes on"), 0o600))
	got, err := os.ReadFile(next.Dir + "/data")
	if err != nil || string(got) != "next owner" {
		t.Errorf("the file holds %q, %v", got, err)
	}
}

// try is sh for a goroutine: it returns how the script ended.
func try(ctx context.Context, dir, script string, args ...string) (string, error) {
	out, err := shell(ctx, dir, script, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("in %s: %s\n%w\n%s", dir, firstLine(script), err, tail(string(out), 2<<10))
	}
	return string(out), err
}

// TestWorkOnTwoMounts is what people run over locks, on two mounts that begin with
// different nodes of three, one of which is killed meanwhile: databases with a writer on
// each mount, files to which both append, a repository of which one commits while the
// other one looks, a program that one builds while the other one changes its source.
func TestWorkOnTwoMounts(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	need.Command(t, "git", "sqlite3", "make", "gcc")
	c := newCluster(t, harness.ClusterOptions{Nodes: 3})
	_, err := anywhere(t, c, 0, api.ClientOptions{}).CreateBucket(t.Context(), "box", "")
	check(t, err)
	mounts := []*harness.Mount{mountAnywhere(t, c.Endpoints(1)), mountAnywhere(t, c.Endpoints(2), "--no-leader-hints")}
	fstest.Locks(t, mounts[0].Dir, mounts[1].Dir)

	rounds := need.Size(4, 100)
	modes := []string{"DELETE", "TRUNCATE", "PERSIST"}
	for _, mode := range modes {
		sh(t, mounts[0].Dir, `sqlite3 "$1.db" "PRAGMA journal_mode=$1; CREATE TABLE n(v); INSERT INTO n VALUES(0); CREATE TABLE t(id INTEGER PRIMARY KEY, v BLOB);"`, mode)
	}
	sh(t, mounts[0].Dir, `git init -q -b main repo && cd repo && echo 0 > file && git add file && git commit -qm 0 && git clone -q --no-local . ../clone`)

	g, ctx := errgroup.WithContext(t.Context())
	var killed atomic.Bool
	var appended [4]int
	transactions := map[string]*atomic.Int32{}
	for _, mode := range modes {
		transactions[mode] = new(atomic.Int32)
	}
	for i, m := range mounts {
		for _, mode := range modes {
			g.Go(func() (err error) {
				for n := range across(&killed, rounds) {
					if err = writeDatabase(ctx, m.Dir, mode); err != nil {
						return fmt.Errorf("transaction %d: %w", n, err)
					}
					transactions[mode].Add(1)
				}
				return nil
			})
		}
		for writer := range 2 {
			g.Go(func() (err error) {
				who := 2*i + writer
				appended[who], err = appendLines(filepath.Join(m.Dir, "lines"), who, across(&killed, 10*rounds))
				return err
			})
		}
	}
	g.Go(func() error {
		_, err := try(ctx, mounts[0].Dir+"/repo", `for i in $(seq "$1"); do echo $i > file; echo $i > new$i; git add .; git commit -qm $i; git -C ../clone fetch -q; done`, fmt.Sprint(rounds))
		return err
	})
	g.Go(func() error {
		_, err := try(ctx, mounts[1].Dir+"/repo", `for i in $(seq "$1"); do git --no-optional-locks status --porcelain >/dev/null; git log --oneline >/dev/null; done`, fmt.Sprint(rounds))
		return err
	})
	g.Go(func() error { return buildElsewhere(ctx, mounts[0].Dir, mounts[1].Dir, rounds) })
	underWay := harness.Poll(ctx, 5*time.Minute, func() error { _, err := os.Stat(mounts[0].Dir + "/repo/new2"); return err })
	kinds := map[string]func(f *os.File) error{ // each is held at the node that is killed, and waited for at another
		"flock": func(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) },
		"fcntl": func(f *os.File) error { return fstest.SetLock(f, unix.F_SETLKW, unix.F_WRLCK, 0, 0) },
		"OFD":   func(f *os.File) error { return fstest.SetLock(f, unix.F_OFD_SETLKW, unix.F_WRLCK, 0, 0) },
	}
	var holders []*os.File
	for kind, lock := range kinds {
		holder, waiter := opened(t, mounts[1].Dir+"/"+kind), opened(t, mounts[0].Dir+"/"+kind)
		check(t, lock(holder))
		holders = append(holders, holder)
		g.Go(func() error {
			err := error(unix.EINTR)
			for errors.Is(err, unix.EINTR) {
				err = lock(waiter)
			}
			if got, _ := io.ReadAll(waiter); err == nil && string(got) != "handed over" {
				err = fmt.Errorf("%s was granted with %q in the file", kind, got)
			}
			return err
		})
	}
	err = errors.Join(underWay, c.Nodes[2].Kill())
	killed.Store(true)
	for _, holder := range holders {
		_, written := holder.WriteString("handed over")
		err = errors.Join(err, written, holder.Close())
	}
	check(t, errors.Join(err, g.Wait()))

	for _, m := range mounts {
		for _, mode := range modes {
			want := fmt.Sprintf("ok\n%[1]d\n%[1]d\n", transactions[mode].Load())
			if out := sh(t, m.Dir, `sqlite3 "$1.db" ".timeout 60000" "PRAGMA integrity_check; SELECT v FROM n; SELECT count(*) FROM t;"`, mode); out != want {
				t.Errorf("the database in mode %s says %q, want %q", mode, out, want)
			}
		}
	}
	wantLines(t, filepath.Join(mounts[0].Dir, "lines"), appended[:])
	check(t, harness.Poll(t.Context(), time.Minute, func() error { // names are believed for a second
		out, err := try(t.Context(), mounts[1].Dir+"/repo", `git fsck --strict && git status --porcelain && git -C ../clone fsck --strict && git -C ../clone log -1 --format=%s origin/main`)
		if err == nil && strings.TrimSpace(out) != fmt.Sprint(rounds) {
			err = fmt.Errorf("the other mount says %q", out)
		}
		return err
	}))
}

// buildElsewhere changes a header in one directory, in place and by a rename in turn, and runs make in the other, the
// same one of another mount, until the program says what the header does: within a second it is to know that it has
// changed, and whatever is compiled is what was written.
func buildElsewhere(ctx context.Context, source, build string, rounds int) error {
	if _, err := try(ctx, source, `mkdir build && cd build
		echo "#define N -1" > n.h
		printf '#include "n.h"\nint n(void) { return N; }\n' > n.c
		printf '#include <stdio.h>\nint n(void);\nint main(void) { return printf("%%d\\n", n()) < 0; }\n' > main.c
		printf 'prog: n.o main.o\n\tgcc -o $@ $^\n%%.o: %%.c n.h\n\tgcc -c -o $@ $<\n' > Makefile`); err != nil {
		return err
	}
	for i := range rounds {
		to := []string{"n.h", "new"}[i%2]
		if _, err := try(ctx, source+"/build", `echo "#define N $1" > "$2"; [ "$2" = n.h ] || mv "$2" n.h`, fmt.Sprint(i), to); err != nil {
			return err
		}
		var wrong error // only the version before is waited out
		late := harness.Poll(ctx, time.Minute, func() error {
			out, err := try(ctx, build+"/build", `make -s && ./prog`)
			if err == nil && strings.TrimSpace(out) == fmt.Sprint(i-1) {
				return fmt.Errorf("the program still says %q", out)
			}
			if wrong = err; err == nil && strings.TrimSpace(out) != fmt.Sprint(i) {
				wrong = fmt.Errorf("the program says %q, not %d", out, i)
			}
			return nil
		})
		if err := errors.Join(late, wrong); err != nil {
			return err
		}
	}
	return nil
}

// across counts from 0 until a flag is set and at least to a number, and goes on for a quarter of that.
func across(flag *atomic.Bool, least int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, after := 0, 0; after < least/4 && yield(i); i++ {
			if flag.Load() && i >= least*3/4 {
				after++
			}
		}
	}
}

// writeDatabase makes a transaction that reads what it writes, in a process of its own.
func writeDatabase(ctx context.Context, dir, mode string) error {
	_, err := try(ctx, dir, `sqlite3 -bail "$1.db" ".timeout 300000" "PRAGMA journal_mode=$1; BEGIN IMMEDIATE; UPDATE n SET v = v + 1; INSERT INTO t(v) SELECT randomblob(3000) FROM n; COMMIT;" >/dev/null`, mode)
	return err
}

// appendLines appends a line for each number, and returns how many.
func appendLines(path string, who int, numbers iter.Seq[int]) (count int, err error) {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	for i := range numbers {
		_, err := fmt.Fprintf(f, "%d: line %d\n", who, i)
		if err == nil && i%3 == 0 { // else all would be one append
			err = f.Sync()
		}
		if count++; err != nil {
			return count, errors.Join(err, f.Close())
		}
	}
	return count, f.Close()
}

// wantLines checks that a file has each writer's lines, whole, once, and in order.
func wantLines(t *testing.T, path string, counts []int) {
	t.Helper()
	raw, err := os.ReadFile(path)
	check(t, err)
	next := map[string]int{}
	for line := range strings.Lines(string(raw)) {
		who, _, _ := strings.Cut(line, ":")
		if line != fmt.Sprintf("%s: line %d\n", who, next[who]) {
			t.Fatalf("%q comes where line %d of its writer should", line, next[who])
		}
		next[who]++
	}
	for who, count := range counts {
		if n := next[fmt.Sprint(who)]; n != count {
			t.Errorf("writer %d has %d lines, want %d", who, n, count)
		}
	}
}

// reportOpenFiles makes a mount report its open files now, as it does before it removes one of them.
func reportOpenFiles(t *testing.T, mount string) {
	t.Helper()
	f, err := os.CreateTemp(mount, "open")
	check(t, err)
	check(t, errors.Join(os.Remove(f.Name()), f.Close()))
}

// A file lives while any mount has it open, even one that is silent, until that is evicted.
func TestOpenFileOfAnotherMount(t *testing.T) {
	need.Long(t)
	need.FUSE(t)
	t.Parallel() // it waits for leases
	n, holder := mounted(t)
	c, other := client(t, n, api.ClientOptions{}), mountAnywhere(t, []string{n.URL()})
	content := bytes.Repeat([]byte("content\n"), 1<<17)
	check(t, errors.Join(os.WriteFile(other.Dir+"/held", content, 0o600), os.WriteFile(other.Dir+"/lapsed", content, 0o600)))
	held, lapsed := opened(t, holder.Dir+"/held"), opened(t, other.Dir+"/lapsed")
	var st unix.Stat_t
	check(t, unix.Fstat(int(lapsed.Fd()), &st))
	reportOpenFiles(t, holder.Dir)
	check(t, errors.Join(os.Remove(other.Dir+"/held"), os.Remove(other.Dir+"/lapsed"), other.Kill()))
	var dead object.ClientID
	check(t, harness.Poll(t.Context(), 5*time.Minute, func() error {
		list, err := c.ClusterClients(t.Context())
		i := slices.IndexFunc(list.Clients, func(c api.ClusterClient) bool { return c.KeptFiles > 0 })
		if i < 0 {
			return fmt.Errorf("no client has kept files: %v", err)
		}
		dead, err = object.ParseClientID(list.Clients[i].ID)
		return err
	}))
	_, err := c.GetAttr(t.Context(), object.InodeID(st.Ino))
	check(t, err)
	_, err = c.EvictClient(t.Context(), dead)
	check(t, err)
	check(t, harness.Poll(t.Context(), 5*time.Minute, func() error {
		if _, err := c.GetAttr(t.Context(), object.InodeID(st.Ino)); !object.IsKind(err, object.KindStale) {
			return fmt.Errorf("the dead mount's file is not gone: %v", err)
		}
		return nil
	}))
	if got, err := io.ReadAll(held); err != nil || !bytes.Equal(got, content) {
		t.Errorf("a lease later the open file has %d bytes: %v", len(got), err)
	}
}
