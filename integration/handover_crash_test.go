package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/inotify"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

const ioError = "input/output error"

// interceptor is a proxy that can keep one request, and deliver it later.
type interceptor struct {
	node    *harness.Node
	admin   *api.Client
	selects atomic.Pointer[func(*http.Request) bool]
	kept    chan func() (status int)
	// refusesContent has it refuse the writes to files.
	refusesContent atomic.Bool
	// isDown has it fail every request.
	isDown atomic.Bool
}

// mountIntercepted mounts the bucket "box" of a new node through an interceptor.
func mountIntercepted(t *testing.T, flags ...string) (keptMount, *interceptor) {
	n := startNode(t, "-require-auth") // as a node behind a proxy must
	n.Root = rootOf(t, n)
	cli(t, n, "mb", "box")
	i := &interceptor{node: n, admin: client(t, n, api.ClientOptions{Authorize: n.Root.Authorize()}), kept: make(chan func() int, 1)}
	pass := &httputil.ReverseProxy{FlushInterval: -1, Rewrite: inspectedTo(n.API),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i.isDown.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		r.Header.Del("Upgrade")
		if i.refusesContent.Load() && r.Method != "GET" && strings.HasSuffix(r.URL.Path, "/content") {
			r.URL.Path = "/inodes/0/content" // which the node refuses
		}
		selects := i.selects.Load()
		if selects == nil || !(*selects)(r) || !i.selects.CompareAndSwap(selects, nil) {
			pass.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		late := r.Clone(t.Context())
		i.kept <- func() int {
			response := httptest.NewRecorder()
			late.Body = io.NopCloser(bytes.NewReader(body))
			pass.ServeHTTP(response, late)
			return response.Code
		}
		select {
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(proxy.Close)
	key := filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(key, []byte(n.Root.Text()), 0o600))
	return keep(t, mount(t, &harness.Node{Binary: n.Binary, API: proxy.Listener.Addr().String()}, "box", append(flags, "--credentials-file", key)...)), i
}

// intercept keeps the next request with a method, and a text in its URL.
func (i *interceptor) intercept(method, text string) {
	i.selects.Store(new(func(r *http.Request) bool { return r.Method == method && strings.Contains(r.URL.String(), text) }))
}

func TestCrashedWorkerIsFenced(t *testing.T) {
	m, i := mountIntercepted(t)
	locked := openUntilEnd(t, m.Dir+"/lock", os.O_CREATE|os.O_RDWR)
	check(t, errors.Join(lockByte(locked, unix.F_OFD_SETLK, unix.F_WRLCK, 0), os.WriteFile(m.Dir+"/f", []byte("old"), 0o644)))
	removed := make(chan error)
	i.intercept("DELETE", "")
	go func() { removed <- unix.Unlink(m.Dir + "/f") }()
	deliver := <-i.kept
	m.crash()
	check(t, <-removed)
	check(t, os.WriteFile(m.Dir+"/f", []byte("new"), 0o644))
	if status := deliver(); cli(t, i.node, "cat", "box/f") != "new" {
		t.Errorf("the late request has the status %d", status)
	}
	if _, err := locked.WriteString("x"); err != nil {
		t.Errorf("a write under the lock: %v", err)
	}
}

// blockedMessage is what a keeper logs of a worker that it has replaced before that could exit.
const blockedMessage = "blocked in the kernel"

// The killed worker is invalidating a page that a read has locked. It cannot exit, unless the kernel is one
// in which a kill ends that wait.
func TestCrashOfABlockedWorker(t *testing.T) {
	m, i := mountIntercepted(t)
	_, err := i.admin.Put(t.Context(), "box", "f", bytes.NewReader(make([]byte, 2<<20)), api.PutOptions{})
	check(t, err)
	file, err := i.admin.Resolve(t.Context(), "box", "f")
	check(t, err)
	f, read, worker := openUntilEnd(t, m.Dir+"/f", 0), make(chan error), m.Worker()
	i.intercept("GET", "/content")
	go func() { _, err := f.ReadAt(make([]byte, 1), 1<<20); read <- err }()
	<-i.kept
	_, _, err = i.admin.Write(t.Context(), file.ID, 0, strings.NewReader("x"), api.WriteOptions{})
	check(t, err)
	soon(t, "the invalidation to block", func() bool {
		_, err := m.run(`for i in 1 2 3 4 5; do grep -qs "^State:.D" /proc/%d/task/*/status || exit; done`, worker)
		return err == nil
	})
	m.crash()
	check(t, <-read)
	symbols, _ := os.ReadFile("/proc/kallsyms") // without it, the wait counts as one that no kill ends
	killable := bytes.Contains(symbols, []byte("invalidate_inode_pages2_range_killable"))
	if blocked := strings.Contains(m.Log(math.MaxInt), blockedMessage); blocked == killable {
		t.Errorf("the worker has stayed blocked: %t; a kill ends the wait: %t", blocked, killable)
	}
	soon(t, "its exit", func() bool { return syscall.Kill(worker, 0) == syscall.ESRCH })
}

// The crashed worker was replaying a removal, of a name that exists again. That is a call on its own mount, so
// in any kernel it cannot exit before its successor has replied.
func TestCrashDuringAReplayRemovesNothing(t *testing.T) {
	m, i := mountIntercepted(t, "--notify", "--no-delegations")
	put := func(name string) {
		_, err := i.admin.Put(t.Context(), "box", name, strings.NewReader("text"), api.PutOptions{})
		check(t, err)
	}
	check(t, os.WriteFile(m.Dir+"/victim", nil, 0o644))
	i.intercept("GET", "victim")
	cli(t, i.node, "rm", "box/victim")
	<-i.kept
	put("victim")
	worker := m.Worker()
	m.crash()
	if !strings.Contains(m.Log(math.MaxInt), blockedMessage) {
		t.Error("the worker was not blocked")
	}
	soon(t, "its exit", func() bool { return syscall.Kill(worker, 0) == syscall.ESRCH })
	m.upgrade()
	watch, count := inotify.Watch(t, m.Dir), 0
	soon(t, "a replay of the successor", func() bool {
		count++
		put(fmt.Sprint("later", count))
		return strings.Contains(strings.Join(watch.Pending(), " "), "CREATE later")
	})
	cli(t, i.node, "cat", "box/victim")
}

func TestCrashDuringAnOutage(t *testing.T) {
	n := startNode(t)
	m := keep(t, mount(t, n, ownBucket(t, n), "--op-timeout=2s"))
	f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR)
	const show = "stat --cached=never -c %%a %[1]s && stat -f -c %%b %[1]s"
	var before string
	check(t, os.Chmod(m.Dir, 0o710))
	soon(t, "the new mode", func() bool { before, _ = m.run(show, m.Dir); return strings.HasPrefix(before, "710") })
	check(t, errors.Join(lockByte(f, unix.F_OFD_SETLK, unix.F_WRLCK, 0), n.Kill()))
	m.crash()
	if after, err := m.run(show, m.Dir); after != before {
		t.Errorf("the last known values were %q, and are %q: %v", before, after, err)
	}
	wantFailure(t, "a call in the outage", os.Mkdir(m.Dir+"/d", 0o755), ioError)
	check(t, n.Start(t.Context()))
	soon(t, "a change", func() bool { return os.MkdirAll(m.Dir+"/d", 0o755) == nil })
	check(t, m.tryUpgrade("--op-timeout=1m"))
	writeText(t, f, "locked")
	check(t, f.Sync())
}

func TestKeeperGivesUp(t *testing.T) {
	need.FUSE(t)
	n := startNode(t)
	for flag, c := range map[string]struct {
		restarts    int
		exit, cause string
	}{"--max-restarts=2": {2, "exit status 1", "after 2 restarts in 10 minutes (--max-restarts); the last process ended with: signal: killed"}, "--no-keeper": {0, "killed", ""}} {
		started, err := harness.StartMount(t.Context(), n.Binary, n.URL(), "", filepath.Join(t.TempDir(), "mnt"), flag)
		check(t, err)
		defer started.Detach()
		m := keep(t, started)
		for range c.restarts {
			m.crash()
		}
		check(t, syscall.Kill(m.Worker(), syscall.SIGKILL))
		wantFailure(t, flag, m.Wait(), c.exit)
		wantFailure(t, "its upgrade", m.tryUpgrade(""), "no keeper")
		if err := unix.Statfs(m.Dir, new(unix.Statfs_t)); err != unix.ENOTCONN || !strings.Contains(m.Log(math.MaxInt), c.cause) {
			t.Errorf("statfs returns %v, and the log has:\n%s", err, m.Log(math.MaxInt))
		}
	}
}

// A terminal and systemd signal both processes, which must not count as a second signal.
func TestSignalToKeeperAndWorkerUnmounts(t *testing.T) {
	n, started := mounted(t)
	m := keep(t, started)
	m.upgrade()
	f := openUntilEnd(t, m.Dir+"/f", os.O_CREATE|os.O_RDWR)
	check(t, errors.Join(syscall.Kill(m.Pid(), syscall.SIGINT), syscall.Kill(m.Worker(), syscall.SIGINT)))
	soon(t, "the attempt", func() bool { return strings.Contains(m.Log(math.MaxInt), "waiting for the programs") })
	m.crash() // the successor goes on with that
	writeText(t, f, "last")
	if check(t, errors.Join(f.Close(), m.Wait())); harness.Mounted(m.Dir) || cli(t, n, "cat", "box/f") != "last" {
		t.Error("the mount is left, or the file is not stored")
	}
}
