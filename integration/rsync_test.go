package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listTree prints what a copy with rsync -a or cp -a preserves.
const listTree = `find . -printf '%p %y %m %U %T@\n' | sort`

// goTree returns a directory of Go's source, and the number of its entries.
func goTree(t *testing.T, name string) (dir string, entries int) {
	dir = filepath.Join(strings.TrimSpace(sh(t, "/", "go env GOROOT")), "src", name)
	return dir, strings.Count(sh(t, dir, "find ."), "\n")
}

func sumOf(counts map[string]int) (sum int) {
	for _, count := range counts {
		sum += count
	}
	return sum
}

// expectAtMost repeats an attempt until it sends no more than so many requests. On a stalled machine
// leases lapse and batches fall due, which costs more.
func expectAtMost(t *testing.T, most int, attempt func() map[string]int) {
	t.Helper()
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		counts := attempt()
		if t.Log(counts); sumOf(counts) > most {
			return fmt.Errorf("the requests were %v, want at most %d", counts, most)
		}
		return nil
	}))
}

func TestWritebackQueuesRsyncAndGit(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.Command(t, "rsync", "git")
	q, repository := startQueueing(t), t.TempDir()
	other := mount(t, q.node, "box")
	src, entries := goTree(t, need.Size("go", "cmd"))
	sh(t, src, `export GIT_DIR=$1 GIT_WORK_TREE=.; git init -q; git add -f .; git commit -qm tree`, repository)
	var dir string
	for _, script := range []string{
		`rm -f "$2/index"; mkdir tree; git --git-dir="$2" --work-tree=tree checkout -qf HEAD`,
		`rsync -a "$1/" tree/`,
	} {
		expectAtMost(t, entries/4, func() map[string]int {
			dir = q.newDir(t)
			return requestsOf(t, q.node, func() { sh(t, q.path(dir), script+"; sync .", src, repository) })
		})
		sh(t, other.Dir, `diff -r "$1" $2/tree`, src, dir)
	}
	if got, want := sh(t, filepath.Join(other.Dir, dir, "tree"), listTree), sh(t, src, listTree); got != want {
		t.Errorf("the copy is\n%swant\n%s", got, want)
	}
	cli(t, q.node, "cluster", "check")
	check(t, q.mount.Unmount())
}

func TestWritebackQueuesParallelCopies(t *testing.T) {
	need.Long(t)
	t.Parallel()
	q := startQueueing(t)
	src, entries := goTree(t, "go")
	var dir string
	expectAtMost(t, 3*entries/5, func() map[string]int {
		dir = q.newDir(t)
		sh(t, q.path(dir), `mkdir a b c`)
		return requestsOf(t, q.node, func() { sh(t, q.path(dir), `echo a b c | xargs -n 1 -P 3 cp -a "$1"; sync .`, src) })
	})
	sh(t, filepath.Join(mount(t, q.node, "box").Dir, dir), `for copy in a b c; do diff -r "$1" $copy/go; done`, src)
}

// The calls are those of rsync, whose releases differ in them.
func TestTemporaryNamesCostOnlyTheirCommits(t *testing.T) {
	t.Parallel()
	const files = 20
	n, m := mounted(t)
	other := mount(t, n, "box", "--cache-ttl", "0", "--no-delegations")
	sh(t, m.Dir, `ls; mkdir d; touch d/first`) // which reserves inode IDs
	want := map[string]int{routeCreate: files, "PUT /fs/inodes/:inode/content": files, "PATCH /fs/inodes/:inode": 2 * files,
		"POST /fs/dirs/:inode/rename": files}
	expectRequests(t, want, func(int) map[string]int {
		sh(t, m.Dir, `ls -l d`)
		return requestsOf(t, n, func() {
			for i := range files {
				tmp, name := filepath.Join(m.Dir, "d", fmt.Sprint(".tmp", i)), filepath.Join(m.Dir, "d", fmt.Sprint(i%15))
				f, err := os.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
				check(t, err)
				check(t, f.Chmod(0o600))
				_, err = f.WriteString(tmp)
				check(t, errors.Join(err, f.Close(), os.Chtimes(tmp, time.Now(), time.Unix(1e9, 0))))
				f, err = os.Open(tmp)
				check(t, err)
				check(t, errors.Join(f.Chmod(0o644), f.Close(), os.Rename(tmp, name)))
				_, err = os.Stat(name)
				check(t, err)
			}
		})
	})
	const state = `stat --cached=never -c '%n %i %a %s %y %z' d d/*; cat d/*`
	if got, want := sh(t, m.Dir, state), sh(t, other.Dir, state); got != want {
		t.Errorf("the mount shows\n%swant\n%s", got, want)
	}
}

func TestWritebackQueuesTheModeOfNewDirectoriesOnly(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	dir := q.newDir(t)
	check(t, q.mount.Unmount())
	q.mount = mount(t, q.node, "box", "--writeback")
	sh(t, q.path(dir), `ls; for i in 1 2 3 4; do echo > $i; done`) // which claims it
	var st syscall.Stat_t
	check(t, errors.Join(os.Chmod(q.path(dir), 0o700), syscall.Stat(q.path(dir), &st)))
	if n, err := q.api.GetAttr(t.Context(), object.InodeID(st.Ino)); err != nil || n.Mode != 0o700 {
		t.Errorf("after chmod the cluster has %+v, %v", n, err)
	}
}

func TestWritebackChmodLeavesANewerMode(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	var st syscall.Stat_t
	q.lose(t, func(dir string) {
		check(t, errors.Join(os.Mkdir(q.path(dir, "taken"), 0o755), syncPath(q.path(dir)), syscall.Stat(q.path(dir, "taken"), &st)))
	}, func(dir string) { check(t, os.Chmod(q.path(dir, "taken"), 0o777)) }, func(string) {
		_, err := q.api.SetAttr(t.Context(), object.InodeID(st.Ino), api.SetAttr{Mode: new(uint32(0o700))})
		check(t, err)
	})
	if n, err := q.api.GetAttr(t.Context(), object.InodeID(st.Ino)); err != nil || n.Mode != 0o700 {
		t.Errorf("the cluster has %+v, %v", n, err)
	}
}
