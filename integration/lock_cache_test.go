package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/fstest"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// cycleLock takes and releases an OFD write lock on one byte.
func cycleLock(f *os.File, at int64) error {
	return errors.Join(fstest.SetLock(f, unix.F_OFD_SETLK, unix.F_WRLCK, at, 1), fstest.SetLock(f, unix.F_OFD_SETLK, unix.F_UNLCK, at, 1))
}

// cacheLock repeats a cycle of locking and unlocking until it sends no request.
func cacheLock(t *testing.T, n *harness.Node, cycle func() error) {
	t.Helper()
	expectRequests(t, map[string]int{}, func(int) map[string]int {
		for range 20 {
			check(t, cycle())
		}
		counts := requestsWhileBusy(t, n, cycle, func() { check(t, cycle()) })
		maps.DeleteFunc(counts, func(route string, _ int) bool { return !strings.Contains(route, "/locks") })
		return counts
	})
}

// awaitNoLocks waits until the cluster has no locks. It recalls none.
func awaitNoLocks(t *testing.T, c *api.Client) {
	t.Helper()
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		list, err := c.ClusterClients(t.Context())
		for _, client := range list.Clients {
			if client.LockedFiles > 0 {
				return fmt.Errorf("client %s has locks on %d files", client.ID, client.LockedFiles)
			}
		}
		return err
	}))
}

// recallSilence is how long a node waits for a mount that does not poll for recalls.
const recallSilence = 2 * time.Second

// recaller makes calls that may recall the cached locks of one file. After a recall has given up on
// a stalled mount, those locks conflict until that mount has returned them.
type recaller struct{ mayHaveGivenUp bool }

// do makes a call, and repeats it on failure only if some call has lasted long enough for that.
func (r *recaller) do(ctx context.Context, call func() error) error {
	start := time.Now()
	err := call()
	r.mayHaveGivenUp = r.mayHaveGivenUp || time.Since(start) >= recallSilence
	if err != nil && r.mayHaveGivenUp {
		return harness.Poll(ctx, time.Minute, call)
	}
	return err
}

func TestCachedLocks(t *testing.T) {
	need.Long(t)
	t.Parallel()
	n, a := mounted(t)
	b, c := mount(t, n, "box", "--no-delegations"), client(t, n, api.ClientOptions{})
	setLock := func(cmd int) func(*os.File) error {
		return func(f *os.File) error { return fstest.SetLock(f, cmd, unix.F_WRLCK, 0, 1) }
	}
	for name, want := range map[string]func(*os.File) error{
		"F_SETLK": setLock(unix.F_SETLK), "F_SETLKW": setLock(unix.F_SETLKW),
		"F_GETLK": func(f *os.File) error {
			if l := conflictOf(t, f, unix.F_WRLCK, 0, 1); l.Type != unix.F_UNLCK {
				return fmt.Errorf("it reports %+v", l)
			}
			return nil
		},
	} {
		for where, m := range map[string]*harness.Mount{"here": a, "elsewhere": b} {
			t.Run(name+" recalls from "+where, func(t *testing.T) {
				holder, other := opened(t, a.Dir+"/"+name+where), opened(t, m.Dir+"/"+name+where)
				cacheLock(t, n, func() error { return cycleLock(holder, 0) })
				done := make(chan error, 1)
				go func() { done <- new(recaller).do(t.Context(), func() error { return want(other) }) }()
				for limit := time.Now().Add(time.Minute); len(done) == 0; { // the cache must not become idle
					if check(t, cycleLock(holder, 5)); time.Now().After(limit) {
						t.Error("the lock was not recalled")
						break
					}
				}
				check(t, <-done)
			})
		}
	}
	t.Run("flock, and what was written under it", func(t *testing.T) {
		holder, other := opened(t, a.Dir+"/flock"), opened(t, b.Dir+"/flock")
		flock := func(f *os.File, how int) error { return unix.Flock(int(f.Fd()), how|unix.LOCK_NB) }
		cacheLock(t, n, func() error { return errors.Join(flock(holder, unix.LOCK_EX), flock(holder, unix.LOCK_UN)) })
		_, err := other.WriteAt([]byte("unlocked"), 0)
		check(t, errors.Join(err, other.Sync(), flock(holder, unix.LOCK_EX)))
		if got, err := io.ReadAll(holder); string(got) != "unlocked" {
			t.Errorf("under a cached lock the file has %q: %v", got, err)
		}
		_, err = holder.WriteString(", locked")
		check(t, errors.Join(err, flock(holder, unix.LOCK_SH)))
		check(t, new(recaller).do(t.Context(), func() error { return flock(other, unix.LOCK_SH) }))
		if got, err := io.ReadAll(other); string(got) != "unlocked, locked" {
			t.Errorf("after a downgrade the other mount reads %q: %v", got, err)
		}
		if err := flock(other, unix.LOCK_EX); !errors.Is(err, syscall.EAGAIN) {
			t.Errorf("a write lock beside a read lock: %v, want EAGAIN", err)
		}
	})
	t.Run("an idle cache ends", func(t *testing.T) {
		f := opened(t, a.Dir+"/idle")
		cacheLock(t, n, func() error { return cycleLock(f, 0) })
		awaitNoLocks(t, c)
	})
	t.Run("a close ends it sooner", func(t *testing.T) {
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			f := opened(t, a.Dir+"/closed")
			cacheLock(t, n, func() error { return cycleLock(f, 0) })
			used := time.Now()
			check(t, errors.Join(cycleLock(f, 0), f.Close()))
			if awaitNoLocks(t, c); time.Since(used) >= time.Second {
				return errors.New("the cache may have ended because it was idle")
			}
			return nil
		}))
	})
	t.Run("--no-delegations", func(t *testing.T) {
		f := opened(t, b.Dir+"/uncached")
		got := requestsOf(t, n, func() {
			for range 30 {
				check(t, cycleLock(f, 0))
			}
		})
		if got["POST /fs/inodes/:inode/locks"] < 29 { // the last may not be counted yet
			t.Errorf("30 locks sent %v", got)
		}
	})
}

// conflictOf is F_OFD_GETLK.
func conflictOf(t *testing.T, f *os.File, typ int16, start, length int64) unix.Flock_t {
	l := unix.Flock_t{Type: typ, Start: start, Len: length}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l); err != nil {
		t.Error(err)
	}
	return l
}

// Owners on two mounts lock ranges in bursts that are long enough to be cached. Every answer is that
// of a local filesystem.
func TestCachedLocksMatchLocalOnes(t *testing.T) {
	t.Parallel()
	n, a := mounted(t)
	b, local, rng := mount(t, n, "box"), t.TempDir(), testrand.New(t)
	const size = 6
	for round := range need.Size(6, 300) {
		var owners [3][2]*os.File // on a mount, and local
		for i, dir := range []string{a.Dir, b.Dir, a.Dir} {
			owners[i] = [2]*os.File{opened(t, fmt.Sprint(dir, "/", round)), opened(t, fmt.Sprint(local, "/", round))}
		}
		var calls recaller
		for burst, steps := range []int{60, 3, 3, 30, 3} {
			owner := owners[(round+burst)%len(owners)]
			for range steps {
				typ, start := []int16{unix.F_RDLCK, unix.F_WRLCK, unix.F_UNLCK}[rng.IntN(3)], rng.Int64N(size)
				length := rng.Int64N(3)
				want := fstest.SetLock(owner[1], unix.F_OFD_SETLK, typ, start, length)
				check(t, calls.do(t.Context(), func() error {
					got := fstest.SetLock(owner[0], unix.F_OFD_SETLK, typ, start, length)
					if errors.Is(got, want) {
						return nil
					}
					err := fmt.Errorf("round %d: lock type %d of %d bytes at %d: %v, want %v", round, typ, length, start, got, want)
					if !errors.Is(got, unix.EAGAIN) { // a stall explains only extra conflicts
						t.Fatal(err)
					}
					return err
				}))
			}
			other := owners[(round+burst+1)%len(owners)]
			for at := range int64(size + 2) {
				want := conflictOf(t, other[1], unix.F_WRLCK, at, 1)
				check(t, calls.do(t.Context(), func() error {
					got := conflictOf(t, other[0], unix.F_WRLCK, at, 1)
					if got.Type == want.Type {
						return nil
					}
					err := fmt.Errorf("round %d: byte %d has %+v, want %+v", round, at, got, want)
					if got.Type == unix.F_UNLCK {
						t.Fatal(err)
					}
					return err
				}))
			}
		}
		for _, owner := range owners {
			check(t, errors.Join(owner[0].Close(), owner[1].Close()))
		}
	}
	awaitNoLocks(t, client(t, n, api.ClientOptions{}))
}

// The cached locks of a frozen mount pass when its lease ends. Its programs held none, so they lose
// nothing, but cannot take the cached lock again.
func TestCachedLockOfFrozenMount(t *testing.T) {
	t.Parallel()
	n, a := mounted(t)
	b := mount(t, n, "box")
	holder, other := opened(t, a.Dir+"/f"), opened(t, b.Dir+"/f")
	cacheLock(t, n, func() error { return cycleLock(holder, 0) })
	check(t, a.Pause())
	var err error
	if need.Size(true, false) { // instead of waiting for 30 s
		err = evictLockers(t.Context(), client(t, n, api.ClientOptions{}))
	}
	check(t, errors.Join(err, fstest.SetLock(other, unix.F_OFD_SETLKW, unix.F_WRLCK, 0, 1), a.Resume()))
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		if !strings.Contains(a.Log(16<<10), "session expired") {
			return errors.New("the mount has not noticed the end of its lease")
		}
		return nil
	}))
	if err := fstest.SetLock(holder, unix.F_OFD_SETLK, unix.F_WRLCK, 0, 1); !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("locking what has passed to another mount: %v, want EAGAIN", err)
	}
	check(t, errors.Join(fstest.SetLock(other, unix.F_OFD_SETLK, unix.F_UNLCK, 0, 1), cycleLock(holder, 0)))
}

// evictLockers ends every client lease.
func evictLockers(ctx context.Context, c *api.Client) error {
	list, err := c.ClusterClients(ctx)
	for _, client := range list.Clients {
		if id, _ := object.ParseClientID(client.ID); client.Lease == "active" {
			_, failed := c.EvictClient(ctx, id)
			err = errors.Join(err, failed)
		}
	}
	return err
}

// sqliteShell starts sqlite3 on a database, and returns a function that runs statements in it.
func sqliteShell(t *testing.T, path string) (run func(statements string) error) {
	cmd := exec.Command("sqlite3", "-bail", "-cmd", ".timeout 300000", path)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, errors.Join(err, cmd.Start()))
	t.Cleanup(func() { check(t, errors.Join(in.Close(), cmd.Wait())) })
	lines := bufio.NewReader(out)
	return func(statements string) error {
		_, err := fmt.Fprintln(in, statements+"\n.print done")
		if err == nil {
			_, err = lines.ReadString('\n')
		}
		return err
	}
}

func TestSQLiteWithCachedLocks(t *testing.T) {
	need.Long(t)
	need.Command(t, "sqlite3")
	t.Parallel()
	n, a := mounted(t)
	b := mount(t, n, "box")
	const transaction = "INSERT INTO t VALUES(randomblob(100));\n"
	first, rows := sqliteShell(t, a.Dir+"/db"), 0
	check(t, first("CREATE TABLE t(v);"))
	// Each transaction creates its journal, writes it, rewrites its header, writes the database,
	// and removes the journal.
	const writes = "writes"
	want := map[string]int{routeCreate: 5, writes: 15, "DELETE /fs/dirs/:inode/entry": 5}
	query := func() error { return first("SELECT v FROM t WHERE rowid = 0;") } // it locks, and prints nothing
	expectRequests(t, want, func(int) map[string]int {
		rows += 10
		check(t, first(strings.Repeat(transaction, 5)))
		got := map[string]int{}
		for route, count := range requestsWhileBusy(t, n, query, func() { check(t, first(strings.Repeat(transaction, 5))) }) {
			switch {
			case strings.HasSuffix(route, "/content") && !strings.HasPrefix(route, "GET"):
				got[writes] += count
			case !strings.Contains(route, "/fs/sessions/") && route != "POST /fs/hold": // polls and renewals
				got[route] = count
			}
		}
		return got
	})

	var writers errgroup.Group
	each := need.Size(25, 2000)
	for _, run := range []func(string) error{first, sqliteShell(t, b.Dir+"/db")} {
		writers.Go(func() error { return run(strings.Repeat(transaction, each)) })
	}
	check(t, writers.Wait())
	for _, m := range []*harness.Mount{a, b} {
		want := fmt.Sprintf("ok\n%d\n", rows+2*each)
		if out := sh(t, m.Dir, `sqlite3 db "PRAGMA integrity_check; SELECT count(*) FROM t;"`); out != want {
			t.Errorf("SQLite says %q, want %q", out, want)
		}
	}
}
