package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var requestCounter = regexp.MustCompile(`(?m)^bucketdb_http_requests_total\{method="(\w+)",route="(/fs/[^"]*)",status="..."\} (\S+)$`)

// requestsOf returns the requests by inode ID that a node serves while work runs, by method and
// route. It omits those that a mount sends on its own schedule.
func requestsOf(t *testing.T, n *harness.Node, work func()) map[string]int {
	t.Helper()
	counts := map[string]int{}
	add := func(sign int) {
		resp, err := http.Get(n.URL() + "/metrics")
		check(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		check(t, err)
		for _, m := range requestCounter.FindAllStringSubmatch(string(text), -1) {
			count, err := strconv.ParseFloat(m[3], 64)
			check(t, err)
			counts[m[1]+" "+m[2]] += sign * int(count)
		}
	}
	add(-1)
	work()
	add(1)
	maps.DeleteFunc(counts, func(route string, count int) bool {
		return count == 0 || strings.HasSuffix(route, "/renew") || strings.HasSuffix(route, "/unclaim") ||
			strings.HasSuffix(route, "/accessed") || strings.HasSuffix(route, "/usage")
	})
	return counts
}

// expectRequests repeats an attempt until it sends exactly these requests. A stalled machine makes
// leases lapse and deferred creates fall due, which costs more.
func expectRequests(t *testing.T, want map[string]int, attempt func(i int) map[string]int) {
	t.Helper()
	i := 0
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		i++
		if got := attempt(i); !maps.Equal(got, want) {
			return fmt.Errorf("the requests were %v, want %v", got, want)
		}
		return nil
	}))
}

const (
	routeDelegate = "GET /fs/dirs/:inode/delegation"
	routeCreate   = "PUT /fs/dirs/:inode/delegation"
)

// The kernel caches nothing here, so that every call reaches the mount.
func TestDelegatedRequestCounts(t *testing.T) {
	t.Parallel()
	n, src := startNode(t), t.TempDir()
	cli(t, n, "mb", "box")
	m := mount(t, n, "box", "--cache-ttl", "0")
	sh(t, src, `for d in a b; do mkdir $d; for i in $(seq 10 21); do echo $d$i > $d/$i; done; done; ln -s a link`)
	sh(t, m.Dir, `cp -a "$1" tree`, src)

	t.Log("a warm walk")
	const walk = `find . -size +1; [ ! -e tree/a/missing ]; [ -z "$(rsync -ai "$1/" tree/)" ]; diff -r "$1" tree`
	cached := mount(t, n, "box")
	expectRequests(t, map[string]int{}, func(int) map[string]int {
		return requestsOf(t, n, func() { sh(t, cached.Dir, walk, src); sh(t, m.Dir, `find . -size +1; [ ! -e tree/a/missing ]`) })
	})

	t.Log("a cold read of a directory: its listing, the first file, and the others together")
	expectRequests(t, map[string]int{routeDelegate: 1, "GET /fs/inodes/:inode": 1, "GET /fs/contents": 1}, func(int) map[string]int {
		cold := mount(t, n, "box/tree/a")
		sh(t, cold.Dir, `stat .`)
		return requestsOf(t, n, func() { sh(t, cold.Dir, `[ "$(cat * | wc -l)" = 12 ]`) })
	})

	t.Log("a new directory, and copies of small files")
	expectRequests(t, map[string]int{routeCreate: 1}, func(i int) map[string]int {
		sh(t, cached.Dir, `ls`)
		return requestsOf(t, n, func() { check(t, os.Mkdir(filepath.Join(cached.Dir, fmt.Sprint("empty", i)), 0o755)) })
	})
	expectRequests(t, map[string]int{routeCreate: 12}, func(i int) map[string]int {
		dir := fmt.Sprint("copy", i)
		sh(t, cached.Dir, `mkdir $1; touch $1/first`, dir) // which reserves inode IDs
		counts := requestsOf(t, n, func() { sh(t, cached.Dir, `cp -a "$1"/a/* $2/`, src, dir) })
		sh(t, m.Dir, `diff -r -x first "$1/a" $2; [ "$(stat -c '%a %y' "$1/a/10")" = "$(stat -c '%a %y' $2/10)" ]`, src, dir)
		return counts
	})
}

func TestDelegatedMountSeesEveryChangeAtOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	cli(t, n, "mb", "box")
	m, other := mount(t, n, "box", "--cache-ttl", "0"), mount(t, n, "box", "--cache-ttl", "0", "--no-delegations")
	const state = `find $1 -printf '%p %y %m %n %s %i %C@\n'; cat $1/f 2>&1 || true; ls $1/new 2>&1 || true`
	for i, change := range []string{
		`echo more >> f`, `chmod 600 f`, `chmod 700 .`, `touch new`, `mkdir new`, `rm f`, `rmdir sub`, `mv f new`, `mv f ../moved$$`,
		`mv sub new`, `ln f ../linked$$`, `ln -s f new`, `truncate -s 1 f`, `touch sub/new`, `echo x > new; mv new f`,
	} {
		for _, by := range []*harness.Mount{other, m} {
			dir := fmt.Sprintf("d%d-%v", i, by == m)
			sh(t, m.Dir, `mkdir -p $1/sub; echo text > $1/f; `+state, dir)
			sh(t, filepath.Join(by.Dir, dir), change)
			if got, want := sh(t, m.Dir, state, dir), sh(t, other.Dir, state, dir); got != want {
				t.Errorf("after %q (own change: %v) the mount shows\n%swant\n%s", change, by == m, got, want)
			}
		}
	}
	if stat(t, m.Dir, "bucketdb_mount_delegated_directories") == 0 || stat(t, other.Dir, "bucketdb_mount_delegated_directories") != 0 {
		t.Error("the mounts do not use delegations as their flags say")
	}
}

// The smallest --memory has room for about 11,000 entries.
func TestCreatesStayDeferredInADirectoryBeyondMemory(t *testing.T) {
	t.Parallel()
	const files, more = 12_000, 100
	for _, c := range []struct {
		flag string
		most int
	}{{"--writeback=false", more}, {"--writeback", more / 4}} {
		t.Run(c.flag, func(t *testing.T) {
			n := nodeIn(t, memoryDir(t))
			check(t, n.Start(t.Context()))
			cli(t, n, "mb", "box")
			m := mount(t, n, "box", "--memory", "128MiB", c.flag)
			var dir string
			write := func(from, to int) {
				for i := from; i < to; i++ {
					check(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), []byte(strconv.Itoa(i)), 0o644))
				}
			}
			// A stall can end the claim, and then the delegation.
			check(t, harness.Poll(t.Context(), 3*time.Minute, func() error {
				dir = filepath.Join(m.Dir, rand.Text())
				check(t, os.Mkdir(dir, 0o755))
				write(0, files)
				counts, total := requestsOf(t, n, func() { write(files, files+more) }), 0
				for _, count := range counts {
					total += count
				}
				if total > c.most+1 { // one may reserve inode IDs
					return fmt.Errorf("%d files took %v", more, counts)
				}
				return nil
			}))
			// The first names are known only by their hashes.
			sh(t, dir, `[ "$(cat 1)" = 1 ]; if (set -C; : > 2) 2>/dev/null; then exit 1; fi
				rm 3; [ ! -e 3 ]; echo new > 3; mv 4 5; [ ! -e 4 ]; [ "$(cat 5 3)" = 4new ]
				[ $(ls | wc -l) = $1 ]`, strconv.Itoa(files+more-1))
		})
	}
}

// commitDelay is how long a mount defers a create.
const commitDelay = 500 * time.Millisecond

// deferCreate opens a new file whose create the mount has deferred, and returns its directory. The
// mount is frozen if freeze is set.
func deferCreate(t *testing.T, n *harness.Node, m *harness.Mount, freeze bool) (f *os.File, dir string) {
	t.Helper()
	c := client(t, n, api.ClientOptions{})
	check(t, harness.Poll(t.Context(), time.Minute, func() (err error) {
		dir = rand.Text()
		if _, err := os.ReadDir(m.Dir); err != nil {
			return err
		}
		check(t, os.Mkdir(filepath.Join(m.Dir, dir), 0o755))
		check(t, os.WriteFile(filepath.Join(m.Dir, dir, "first"), nil, 0o644))
		start := time.Now()
		fd, err := syscall.Open(filepath.Join(m.Dir, dir, "lock"), syscall.O_WRONLY|syscall.O_CREAT|syscall.O_EXCL|syscall.O_CLOEXEC, 0o644)
		check(t, err)
		var st syscall.Stat_t
		check(t, syscall.Fstat(fd, &st))
		if f = os.NewFile(uintptr(fd), "lock"); freeze {
			check(t, m.Pause())
		}
		due := freeze && time.Since(start) >= commitDelay // so the create may be in flight
		if _, err := c.GetAttr(t.Context(), object.InodeID(st.Ino)); object.IsKind(err, object.KindStale) && !due {
			return nil
		}
		if freeze {
			check(t, m.Resume())
		}
		return errors.Join(errors.New("the create was committed or fell due"), f.Close())
	}))
	return f, dir
}

func TestDeferredCreate(t *testing.T) {
	t.Parallel()
	n, m := mounted(t)
	c := client(t, n, api.ClientOptions{})
	size := func(t *testing.T, key string) int64 {
		t.Helper()
		file, err := c.Resolve(t.Context(), "box", key)
		check(t, err)
		return file.Size
	}

	t.Run("another client finds it", func(t *testing.T) {
		f, dir := deferCreate(t, n, m, false)
		// A mount that stalls beyond its lease is overtaken, so one success must do. Without the
		// recall, the create would have to fall due between two requests.
		for try := 1; ; try++ {
			_, err := c.Resolve(t.Context(), "box", dir+"/lock")
			if err == nil {
				break
			}
			if check(t, f.Close()); try == 5 {
				t.Fatal(err)
			}
			f, dir = deferCreate(t, n, m, false)
		}
		_, err := f.WriteString("text")
		check(t, errors.Join(err, f.Close()))
		if got := size(t, dir+"/lock"); got != 4 {
			t.Errorf("the file has %d bytes", got)
		}
	})

	t.Run("it survives a frozen mount", func(t *testing.T) {
		f, dir := deferCreate(t, n, m, true)
		_, err := c.Put(t.Context(), "box", dir+"/other", strings.NewReader("x"), api.PutOptions{Size: 1})
		check(t, errors.Join(err, m.Resume(), f.Close()))
		if got := size(t, dir+"/lock"); got != 0 {
			t.Errorf("the file has %d bytes", got)
		}
	})

	t.Run("it fails if its name was taken", func(t *testing.T) {
		f, dir := deferCreate(t, n, m, true)
		_, err := c.Put(t.Context(), "box", dir+"/lock", strings.NewReader("theirs"), api.PutOptions{Size: 6})
		check(t, errors.Join(err, m.Resume()))
		for range 2 { // the first waits for the create, and the second comes after its failure
			if err := os.Mkdir(filepath.Join(m.Dir, "guarded"), 0o755); !errors.Is(err, syscall.EIO) {
				t.Errorf("a change while the lock file is open: %v, want EIO", err)
			}
		}
		parent, err := os.Open(filepath.Join(m.Dir, dir))
		check(t, err)
		if err := parent.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("fsync of its directory: %v, want EIO", err)
		}
		check(t, parent.Close())
		if err := f.Close(); !errors.Is(err, syscall.EIO) {
			t.Errorf("closing the file: %v, want EIO", err)
		}
		check(t, harness.Poll(t.Context(), time.Minute, func() error { return os.Mkdir(filepath.Join(m.Dir, "guarded"), 0o755) }))
		check(t, harness.Poll(t.Context(), time.Minute, func() error {
			if got, err := os.ReadFile(filepath.Join(m.Dir, dir, "lock")); err != nil || string(got) != "theirs" {
				return fmt.Errorf("the mount reads %q, %v", got, err)
			}
			return nil
		}))
	})
}

func TestSyncCreateDefersNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	cli(t, n, "mb", "box")
	m, c := mount(t, n, "box", "--sync-create"), client(t, n, api.ClientOptions{})
	sh(t, m.Dir, `ls; mkdir d`)
	for i := range 5 {
		f, err := os.Create(filepath.Join(m.Dir, "d", strconv.Itoa(i)))
		check(t, err)
		info, err := f.Stat()
		check(t, err)
		_, err = c.GetAttr(t.Context(), object.InodeID(info.Sys().(*syscall.Stat_t).Ino))
		check(t, errors.Join(err, f.Close()))
	}
}
