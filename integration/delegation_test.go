package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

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
	expectRequests(t, map[string]int{routeCreate: 12, "PUT /fs/inodes/:inode/content": 12}, func(i int) map[string]int {
		dir := fmt.Sprint("copy", i)
		sh(t, cached.Dir, `mkdir $1; touch $1/first`, dir) // which reserves inode IDs
		counts := requestsOf(t, n, func() { sh(t, cached.Dir, `cp -a "$1"/a/* $2/`, src, dir) })
		sh(t, m.Dir, `diff -r -x first "$1/a" $2; [ "$(stat -c '%a %y' "$1/a/10")" = "$(stat -c '%a %y' $2/10)" ]`, src, dir)
		return counts
	})
}

func TestWarmToolsSendNoRequest(t *testing.T) {
	t.Parallel()
	need.Command(t, "git", "make", "tar")
	n, m := mounted(t)
	sh(t, m.Dir, `mkdir -p work/src; cd work
		for i in 1 2 3; do echo $i > src/$i.txt; done
		printf 'all: $(wildcard src/*.txt)\n\tcat $^ > $@\n' > Makefile
		touch -d yesterday Makefile src/*; make
		git init -q; git add .; git commit -qm first`)
	for _, script := range []string{
		`[ -z "$(git --no-optional-locks status --porcelain)" ]`, // without the flag, git writes index.lock
		`make --question`,
		`[ "$(tar c src | tar xO | sort | xargs)" = '1 2 3' ]`,
	} {
		expectRequests(t, map[string]int{}, func(int) map[string]int {
			return requestsOf(t, n, func() { sh(t, filepath.Join(m.Dir, "work"), script) })
		})
	}
}

func TestColdWalkPrefetchesListings(t *testing.T) {
	t.Parallel()
	n, m := mounted(t)
	sh(t, m.Dir, `mkdir -p tree/{a/{x,y},b,c}; touch tree/{a/{x,y},b,c}/file`)
	expectRequests(t, map[string]int{}, func(int) map[string]int {
		cold := mount(t, n, "box/tree")
		sh(t, cold.Dir, `ls; ls a`)
		// If the prefetch never comes, the next listings send requests.
		_ = harness.Poll(t.Context(), 5*time.Second, func() error {
			if stat(t, cold.Dir, "bucketdb_mount_delegated_directories") < 6 {
				return errors.New("listings are missing")
			}
			return nil
		})
		return requestsOf(t, n, func() { sh(t, cold.Dir, `[ "$(ls a/x a/y b c | grep -cx file)" = 4 ]`) })
	})
}

func TestDelegatedMountSeesEveryChangeAtOnce(t *testing.T) {
	need.Long(t)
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
func TestCreatesStayQueuedInADirectoryBeyondMemory(t *testing.T) {
	need.Long(t)
	t.Parallel()
	const files, more = 12_000, 100
	n := nodeIn(t, need.MemoryDir(t))
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	m := mount(t, n, "box", "--memory", "128MiB", "--writeback")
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
		if total > more/4+1 { // one may reserve inode IDs
			return fmt.Errorf("%d files took %v", more, counts)
		}
		return nil
	}))
	// The first names are known only by their hashes.
	sh(t, dir, `[ "$(cat 1)" = 1 ]; if (set -C; : > 2) 2>/dev/null; then exit 1; fi
				rm 3; [ ! -e 3 ]; echo new > 3; mv 4 5; [ ! -e 4 ]; [ "$(cat 5 3)" = 4new ]
				[ $(ls | wc -l) = $1 ]`, strconv.Itoa(files+more-1))
}

func TestRecallTimeMetric(t *testing.T) {
	t.Parallel()
	n, m := mounted(t)
	c := client(t, n, api.ClientOptions{})
	waited := func() float64 {
		sum, err := n.Counter(t.Context(), "bucketdb_delegation_recall_seconds")
		check(t, err)
		return sum
	}
	// A frozen mount does not respond, so the PUT spends most of its time on the recall. On a stalled
	// machine the lease may be over before the PUT arrives.
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		dir := rand.Text() // one that is recalled again and again is no longer delegated
		sh(t, m.Dir, `mkdir "$1" && ls "$1"`, dir)
		check(t, m.Pause())
		before, start := waited(), time.Now()
		_, err := c.Put(t.Context(), "box", dir+"/f", strings.NewReader("x"), api.PutOptions{Size: 1})
		took, counted := time.Since(start).Seconds(), waited()-before
		check(t, errors.Join(err, m.Resume()))
		if counted < took/2 || counted > took {
			return fmt.Errorf("the PUT took %.3f s, and the metric grew by %.3f", took, counted)
		}
		return nil
	}))
}

func TestCreateIsCommittedWhenItReturns(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	cli(t, n, "mb", "box")
	c := client(t, n, api.ClientOptions{})
	for _, flag := range []string{"--sync-create=false", "--sync-create"} {
		m, dir := mount(t, n, "box", flag), rand.Text()
		sh(t, m.Dir, `ls; mkdir $1`, dir)
		for i := range 5 {
			f, err := os.Create(filepath.Join(m.Dir, dir, strconv.Itoa(i)))
			check(t, err)
			info, err := f.Stat()
			check(t, err)
			_, err = c.GetAttr(t.Context(), object.InodeID(info.Sys().(*syscall.Stat_t).Ino)) // by ID, which recalls nothing
			check(t, errors.Join(err, f.Close()))
		}
	}
}

// Each round hands a name from one client to the other faster than an event travels.
func TestOpenFollowsAnotherClientsNames(t *testing.T) {
	need.Long(t)
	t.Parallel()
	n := startNode(t)
	cli(t, n, "mb", "box")
	one := mount(t, n, "box").Dir
	for _, flag := range []string{"--no-delegations=false", "--no-delegations", "--writeback"} {
		other := mount(t, n, "box", flag).Dir
		want := func(path, content string) {
			t.Helper()
			if got, err := os.ReadFile(path); err != nil || string(got) != content {
				t.Fatalf("with %s, %s has %q, %v; want %q", flag, path, got, err, content)
			}
		}
		for range 10 { // new directories, because a contended one is not delegated
			top := "/" + rand.Text()
			check(t, errors.Join(os.MkdirAll(other+top+"/dir", 0o755), os.WriteFile(other+top+"/dir/f", []byte("first"), 0o644),
				os.Symlink("dir", other+top+"/link"), os.WriteFile(one+top+"/dir/result", []byte("done"), 0o644)))
			want(other+top+"/link/result", "done")

			check(t, os.Rename(one+top+"/dir/f", one+top+"/dir/f.old"))
			check(t, os.WriteFile(other+top+"/dir/f", []byte("second"), 0o644))
			want(one+top+"/dir/f.old", "first")

			check(t, errors.Join(os.Mkdir(one+top+"/next", 0o755), os.WriteFile(one+top+"/next/f", []byte("third"), 0o644),
				os.Symlink("next", one+top+"/link.new")))
			want(other+top+"/link/f", "second")
			check(t, os.Rename(one+top+"/link.new", one+top+"/link"))
			want(other+top+"/link/f", "third")

			want(other+top+"/dir/f", "second")
			check(t, unix.Renameat2(unix.AT_FDCWD, one+top+"/dir", unix.AT_FDCWD, one+top+"/next", unix.RENAME_EXCHANGE))
			want(other+top+"/next/f.old", "first")
			want(other+top+"/dir/f", "third")
		}
	}
}

// Such a mount cannot tell the second walk of a path from the first.
func TestOpenFromAnotherPIDNamespaceFollowsAReplacedName(t *testing.T) {
	t.Parallel()
	need.Root(t)
	n, one := mounted(t)
	apart, err := harness.StartMountApart(t.Context(), n.Binary, n.URL(), "box", filepath.Join(t.TempDir(), "mnt"))
	check(t, err)
	t.Cleanup(func() { check(t, apart.Detach()) })
	for range 20 {
		dir := "/" + rand.Text()
		check(t, errors.Join(os.Mkdir(one.Dir+dir, 0o755), os.WriteFile(one.Dir+dir+"/current", []byte("old"), 0o644),
			os.WriteFile(one.Dir+dir+"/next", []byte("new"), 0o644)))
		_, err := os.ReadDir(apart.Dir + dir)
		check(t, errors.Join(err, os.Rename(one.Dir+dir+"/next", one.Dir+dir+"/current")))
		if got, err := os.ReadFile(apart.Dir + dir + "/current"); err != nil || string(got) != "new" {
			t.Fatalf("the file has %q, %v", got, err)
		}
	}
}
