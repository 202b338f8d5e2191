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
	"net/url"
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

func TestCrashReportsUnflushedData(t *testing.T) {
	n := startNode(t)
	m := keep(t, mount(t, n, ownBucket(t, n), "--overwrite-delay=30m"))
	sh(t, m.Dir, "mkdir d; cd d; echo -n old | tee lost ignored clean target")
	lost, ignored, clean := openUntilEnd(t, m.Dir+"/d/lost", os.O_RDWR), openUntilEnd(t, m.Dir+"/d/ignored", os.O_RDWR), openUntilEnd(t, m.Dir+"/d/clean", os.O_RDWR)
	reader := openUntilEnd(t, lost.Name(), 0)
	for _, f := range []*os.File{lost, ignored, clean} {
		writeText(t, f, "newer")
	}
	check(t, errors.Join(clean.Sync(), lockByte(lost, unix.F_OFD_SETLK, unix.F_WRLCK, 0)))
	m.crash()
	m.upgrade() // the loss outlasts the worker that has found it
	m.crash()

	wantFailure(t, "a rename of the file", os.Rename(lost.Name(), m.Dir+"/d/target"), ioError)
	_, err := lost.WriteString("more")
	wantFailure(t, "write", err, ioError)
	wantFailure(t, "fsync", lost.Sync(), ioError)
	soon(t, "a read to fail", func() bool { _, err := lost.ReadAt(make([]byte, 1), 0); return errors.Is(err, syscall.EIO) })
	wantFailure(t, "unlock", lockByte(lost, unix.F_OFD_SETLK, unix.F_UNLCK, 0), ioError)
	check(t, lockByte(reader, unix.F_OFD_SETLKW, unix.F_RDLCK, 0))
	wantText(t, reader, "old")
	writeText(t, clean, " still")
	check(t, errors.Join(clean.Close(), reader.Close()))
	wantFailure(t, "close", lost.Close(), ioError)
	wantFailure(t, "a removal before the other loss is known", unix.Unlink(m.Dir+"/d/target"), ioError)
	_, err = m.run("sync %s", m.Dir)
	wantFailure(t, "a sync of the mount", err, ioError)
	check(t, unix.Unlink(m.Dir+"/d/target"))
	wantFailure(t, "the close of the other file", ignored.Close(), ioError)
	m.crash()
	_, err = m.run(`"$1" umount %s`, m.Dir)
	if wantFailure(t, "the unmount", err, "not all of its data is stored"); !strings.Contains(m.Log(math.MaxInt), ignored.Name()) {
		t.Error("the log does not name the file")
	}
	cli(t, n, "umount", m.Dir)
	check(t, m.Wait())
}

// interceptor is a proxy that can keep one request, and deliver it later.
type interceptor struct {
	node     *harness.Node
	admin    *api.Client
	selects  atomic.Pointer[func(*http.Request) bool]
	kept     chan func() (status int)
	hasFence atomic.Bool
}

// mountIntercepted mounts the bucket "box" of a new node through an interceptor.
func mountIntercepted(t *testing.T, flags ...string) (keptMount, *interceptor) {
	n := startNode(t, "-require-auth") // as a node behind a proxy must
	n.Root = rootOf(t, n)
	cli(t, n, "mb", "box")
	i := &interceptor{node: n, admin: client(t, n, api.ClientOptions{Authorize: n.Root.Authorize()}), kept: make(chan func() int, 1)}
	i.hasFence.Store(true)
	pass := &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: n.API}) },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Del("Upgrade"); strings.HasSuffix(r.URL.Path, "/fence") && !i.hasFence.Load() {
			r.URL.Path += "-unknown"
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
	for name, hasFence := range map[string]bool{"this release": true, "older nodes": false} {
		t.Run(name, func(t *testing.T) {
			m, i := mountIntercepted(t)
			i.hasFence.Store(hasFence)
			locked := openUntilEnd(t, m.Dir+"/lock", os.O_CREATE|os.O_RDWR)
			check(t, errors.Join(lockByte(locked, unix.F_OFD_SETLK, unix.F_WRLCK, 0), os.WriteFile(m.Dir+"/f", []byte("old"), 0o644)))
			removed := make(chan error)
			i.intercept("DELETE", "")
			go func() { removed <- unix.Unlink(m.Dir + "/f") }()
			deliver := <-i.kept
			m.crash()
			wantFailure(t, "the call in flight", <-removed, ioError)
			if status := deliver(); status < 400 || cli(t, i.node, "cat", "box/f") != "old" {
				t.Errorf("the late request has the status %d", status)
			}
			check(t, os.WriteFile(m.Dir+"/f", []byte("new"), 0o644))
			if _, err := locked.WriteString("x"); (err == nil) != hasFence {
				t.Errorf("a write under the lock: %v", err)
			}
		})
	}
}

// The close at a program's exit has no result, so the program succeeds.
func TestNoRenameFollowsAnUnseenLoss(t *testing.T) {
	_, started := mounted(t)
	m := keep(t, started)
	_, err := m.run(`cd %s; echo good >real; dd if=real of=source; sh -c 'echo new; kill -9 %d' >tmp && mv tmp real`, m.Dir, m.Worker())
	wantFailure(t, "the rename", err, ioError)
	if got := sh(t, m.Dir, `! sync tmp 2>/dev/null; rm source; cat real`); got != "good\n" {
		t.Errorf("the file has %q", got)
	}
	_, err = m.run(`"$1" umount %s`, m.Dir)
	wantFailure(t, "the unmount", err, "not all of its data is stored")
}

// The fence may stop a publication between two of its log entries.
func TestSuccessorFinishesAPublication(t *testing.T) {
	m, i := mountIntercepted(t)
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	f, data, synced := openUntilEnd(t, m.Dir+"/f", os.O_RDWR), strings.Repeat("new!", 5<<20), make(chan error)
	writeText(t, f, data)
	i.intercept("POST", "/publish")
	go func() { synced <- f.Sync() }()
	<-i.kept
	m.crash()
	wantFailure(t, "the fsync in flight", <-synced, ioError)
	if wantFailure(t, "the next", f.Sync(), ioError); cli(t, i.node, "cat", "box/f") != data {
		t.Error("the file lacks the change")
	}
}

func TestNoRemovalFollowsALossInACrash(t *testing.T) {
	m, i := mountIntercepted(t, "--writeback")
	sh(t, m.Dir, "mkdir d; echo only >source; for i in $(seq 20); do echo >d/$i; done; sync .")
	clean := openUntilEnd(t, m.Dir+"/clean", os.O_CREATE|os.O_RDWR)
	check(t, errors.Join(os.WriteFile(m.Dir+"/d/first", nil, 0o644), os.WriteFile(m.Dir+"/d/second", nil, 0o644), clean.Sync()))
	i.selects.Store(new(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/batch") && r.ContentLength > 10_000 }))
	for try := 0; len(i.kept) == 0 && i.selects.Load() != nil; try++ { // until a copy is queued
		check(t, os.WriteFile(fmt.Sprint(m.Dir, "/d/copy", try), make([]byte, 10_000), 0o644))
		_, _ = m.run("for i in $(seq 20); do grep -q . %s/.stats; done", m.Dir)
	}
	m.crash()
	m.crash()
	writeText(t, clean, "unharmed")
	check(t, errors.Join(clean.Sync(), clean.Close()))
	wantFailure(t, "the removal of the source", unix.Unlink(m.Dir+"/source"), ioError)
	_, err := m.run("sync %s/d", m.Dir)
	wantFailure(t, "a sync of the directory", err, ioError)
	check(t, unix.Unlink(m.Dir+"/source"))
	_, err = m.run(`"$1" umount %s`, m.Dir)
	if wantFailure(t, "the unmount", err, "not all of its data is stored"); !strings.Contains(m.Log(math.MaxInt), "/d/copy") {
		t.Error("the log does not name the call")
	}
}

// The killed worker cannot exit: it is invalidating a page that a read has locked.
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
	if check(t, <-read); !strings.Contains(m.Log(math.MaxInt), "blocked in the kernel") {
		t.Error("the worker was not blocked")
	}
	soon(t, "its exit", func() bool { return syscall.Kill(worker, 0) == syscall.ESRCH })
}

// The crashed worker was replaying a removal, of a name that exists again.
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
	m.crash()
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
