package integration

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
)

// memoryDir is a directory without a disk, where the machine has one: the exercisers look for wrong answers, and would
// wait for the disk most of the time.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "bucketdb-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	return dir
}

// exercises runs an exerciser on a mount, and then on two of the same bucket in turn, which
// are mounted with flags.
func exercises(t *testing.T, ops int, run func(posix.Exercise, testing.TB), flags ...string) {
	need.FUSE(t)
	need.Root(t) // modes that keep their owner out
	if need.Full() {
		t.Parallel() // each waits for one thing at a time, for an hour
	}
	n := nodeIn(t, memoryDir(t))
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	for _, mounts := range []int{1, 2} {
		var dirs []string
		e := posix.Exercise{Control: t.TempDir(), Seed: need.Size(uint64(mounts), rand.Uint64()), Ops: ops / mounts, Turn: 50}
		sub := filepath.Join("turns", string(rune('0'+mounts)))
		for range mounts {
			var m *harness.Mount
			if mounts == 1 {
				m = mount(t, n, "box")
			} else {
				m = mount(t, n, "box", flags...)
			}
			dirs = append(dirs, filepath.Join(m.Dir, sub))
		}
		check(t, os.MkdirAll(dirs[0], 0o755))
		e.Dirs = dirs
		run(e, t)
		t.Logf("%d operations of seed %d on %d mounts", e.Ops, e.Seed, mounts)
	}
}

// Random operations on a file, compared with the filesystem of the temporary directory.
func TestExerciseFile(t *testing.T) {
	exercises(t, need.Size(20_000, 1_000_000), posix.Exercise.File)
}

// Random operations on a tree of files, directories and links.
func TestExerciseTree(t *testing.T) {
	exercises(t, need.Size(20_000, 1_000_000), posix.Exercise.Tree, "--cache-ttl", "0") // to see at once what the other one has done
}

// A mount whose caches never expire shows each change of a tree all the same: it is told.
func TestExerciseWatched(t *testing.T) {
	need.FUSE(t)
	need.Root(t)
	n := nodeIn(t, memoryDir(t))
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	watcher := mount(t, n, "box", "--cache-ttl", "24h")
	posix.Exercise{Dirs: []string{mount(t, n, "box").Dir}, Watcher: watcher.Dir, Control: t.TempDir(),
		Seed: need.Size(3, rand.Uint64()), Ops: need.Size(3000, 100_000), Turn: 20}.Tree(t)
}
