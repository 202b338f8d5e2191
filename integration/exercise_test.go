package integration

import (
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

// seed is an exerciser's: always the same in CI, unless BUCKETDB_SEED is set.
func seed(t *testing.T, inCI uint64) uint64 {
	if !need.Full() && os.Getenv(testrand.Env) == "" {
		return inCI
	}
	return testrand.Seed(t)
}

// exerciseTime is BUCKETDB_EXERCISE, the time for all exercisers of one test, divided by the number
// of those that run in a row. It is 0 without the variable: no limit.
func exerciseTime(t *testing.T, inARow int) time.Duration {
	return envDuration(t, "BUCKETDB_EXERCISE", 0) / time.Duration(inARow)
}

// exercised is a node with a bucket "box".
func exercised(t *testing.T) *harness.Node {
	need.FUSE(t)
	need.Root(t) // modes that keep their owner out
	var n *harness.Node
	if usesHostNode() {
		n = hostNode(t)
	} else {
		n = nodeIn(t, need.MemoryDir(t))
		check(t, n.Start(t.Context()))
	}
	cli(t, n, "mb", "box")
	return n
}

// exercises runs an exerciser on a mount, and on two of the same bucket in turn, which
// are mounted with flags.
func exercises(t *testing.T, ops int, run func(posix.Exercise, testing.TB), flags ...string) {
	for name, mounts := range map[string][][]string{"one": {nil}, "two": {flags, flags}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each waits for one thing at a time
			n := exercised(t)
			e := posix.Exercise{Control: t.TempDir(), Seed: seed(t, uint64(len(mounts))), Ops: ops, Limit: exerciseTime(t, 1), Turn: 50}
			for _, flags := range mounts {
				m := mount(t, n, "box", flags...)
				e.Dirs, e.NoZeroRange = append(e.Dirs, m.Dir), kernelLacks(m, "ZERO_RANGE")
			}
			run(e, t)
		})
	}
}

// Random operations on a file, compared with the filesystem of the temporary directory.
func TestExerciseFile(t *testing.T) {
	need.Long(t)
	exercises(t, need.Size(1000, 1_000_000), posix.Exercise.File)
}

// Random operations on a tree of files, directories and links.
func TestExerciseTree(t *testing.T) {
	need.Long(t)
	exercises(t, need.Size(1000, 1_000_000), posix.Exercise.Tree, "--cache-ttl", "0") // to see at once what the other one has done
}

// A mount whose caches never expire shows each change of a tree all the same: it is told.
func TestExerciseWatched(t *testing.T) {
	n := exercised(t)
	watcher := mount(t, n, "box", "--cache-ttl", "24h")
	posix.Exercise{Dirs: []string{mount(t, n, "box").Dir}, Watcher: watcher.Dir, Control: t.TempDir(),
		Seed: seed(t, 3), Ops: need.Size(500, 100_000), Limit: exerciseTime(t, 1), Turn: 20}.Tree(t)
}

// Threads that share the pages of a file, by write(2) and a mapping, undo nothing of each other.
func TestExerciseThreads(t *testing.T) {
	n := exercised(t)
	posix.Exercise{Dirs: []string{mount(t, n, "box").Dir, mount(t, n, "box").Dir}, Seed: seed(t, 4), Ops: need.Size(1000, 1_000_000),
		Limit: exerciseTime(t, 1)}.Threads(t)
}

// A mount that reads and writes past the kernel's pages has none, and gives the same answers, also beside mappings.
func TestExerciseDirectIO(t *testing.T) {
	need.Long(t)
	n := exercised(t)
	dirs := []string{mount(t, n, "box", "--direct-io").Dir, mount(t, n, "box", "--direct-io").Dir}
	sh(t, dirs[0], `head -c 100000 /dev/zero >old; touch -d yesterday old; cat old >/dev/null`)
	if pages := cachedPages(t, dirs[0]+"/old"); pages > 0 {
		t.Errorf("the kernel has %d pages", pages)
	}
	e := posix.Exercise{Dirs: dirs, Control: t.TempDir(), Seed: seed(t, 5), Ops: need.Size(400, 50_000), Limit: exerciseTime(t, 3), Turn: 50}
	t.Run("file", func(t *testing.T) { e.File(t) })
	t.Run("threads", func(t *testing.T) { e.Threads(t) })
	t.Run("followers", func(t *testing.T) { posix.Exercise{Dirs: dirs, Ops: e.Ops / 40, Limit: e.Limit}.Followers(t, 0) })
}

// cachedPages is how many pages the kernel has of a file.
func cachedPages(t *testing.T, path string) uint64 {
	f, err := os.Open(path)
	check(t, err)
	var pages unix.Cachestat_t
	if err = errors.Join(unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &pages, 0), f.Close()); err != nil {
		need.Skip(t, "this takes Linux 6.6: %v", err)
	}
	return pages.Cache
}

// Readers at the end of a growing file never get the zeros that the kernel's last page has behind it.
func TestExerciseFollowers(t *testing.T) {
	need.Long(t)
	n := exercised(t)
	here, there := mount(t, n, "box").Dir, mount(t, n, "box").Dir
	lines, limit := need.Size(100, 10_000), exerciseTime(t, 4)
	t.Run("append", func(t *testing.T) {
		posix.Exercise{Dirs: []string{here}, Ops: lines, Limit: limit}.Followers(t, os.O_APPEND)
	})
	t.Run("write", func(t *testing.T) { posix.Exercise{Dirs: []string{here}, Ops: lines, Limit: limit}.Followers(t, 0) })
	t.Run("unseen", func(t *testing.T) {
		dir := mountBy(t, harness.StartMountApart, n, "box").Dir
		posix.Exercise{Dirs: []string{dir}, Ops: lines / 4, Limit: limit}.Followers(t, os.O_APPEND|os.O_CREATE)
		// That race is too rare for the above to show it. So: they have no pages of a file that may grow, and have them of one that rests.
		sh(t, there, `head -c 100000 /dev/zero | tee new >old; touch -d yesterday old`) // a writer's mount keeps its pages
		sh(t, dir, `cat new old >/dev/null`)
		for name, want := range map[string]bool{"/new": false, "/old": true} {
			if pages := cachedPages(t, dir+name); pages > 0 != want {
				t.Errorf("the kernel has %d pages of %s", pages, name)
			}
		}
	})
	t.Run("elsewhere", func(t *testing.T) {
		posix.Exercise{Dirs: []string{here, there}, Ops: lines / 4, Limit: limit}.Followers(t, os.O_APPEND|os.O_TRUNC)
	})
}
