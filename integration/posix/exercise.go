package posix

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Exercise runs random operations on a filesystem and on another one that is taken to be
// right, and compares what each of them comes to. One seed makes one sequence.
type Exercise struct {
	// Dirs are one empty directory, by way of each mount that takes its turn.
	Dirs []string
	// Control is an empty directory on ext4, or another filesystem of the kernel's own.
	Control string
	Seed    uint64
	Ops     int
	// Limit ends the run before Ops operations are done; 0: no limit.
	Limit time.Duration
	// Turn is after how many operations another mount goes on, where there are several.
	Turn int
	// Watcher is the directory by way of a mount that only looks, at a tree after each turn; "": none does.
	Watcher string
	// NoZeroRange says that the mounts lack FALLOC_FL_ZERO_RANGE, so ranges are only allocated.
	NoZeroRange bool
}

// exercise is one run.
type exercise struct {
	Exercise
	t     testing.TB
	rng   *rand.Rand
	began time.Time
	last  []string // the latest operations, which a failure lists
}

// kept is how many operations a failure tells.
const kept = 40

func (e Exercise) start(t testing.TB) *exercise {
	t.Helper()
	t.Logf("seed %d, %d operations", e.Seed, e.Ops)
	return &exercise{Exercise: e, t: t, began: time.Now(), rng: rand.New(rand.NewPCG(e.Seed, 0))}
}

// expired reports whether Limit has passed. It is safe for concurrent use.
func (x *exercise) expired() bool { return x.Limit > 0 && time.Since(x.began) > x.Limit }

// operations yields the number of each operation, and whether it is the last.
func (x *exercise) operations(yield func(n int, last bool) bool) {
	for n := range x.Ops {
		if x.expired() {
			x.t.Logf("the time limit ends the run after %d operations", n+1)
			yield(n, true)
			return
		}
		if !yield(n, n == x.Ops-1) {
			return
		}
	}
}

func (x *exercise) note(format string, args ...any) {
	if len(x.last) == kept {
		x.last = x.last[1:]
	}
	x.last = append(x.last, fmt.Sprintf(format, args...))
}

// differ ends the run.
func (x *exercise) differ(got, want any) {
	x.t.Helper()
	x.t.Fatalf("seed %d: got %v, want %v, after\n  %s", x.Seed, got, want, strings.Join(x.last, "\n  "))
}

// same wants the same result of an operation, and the same error.
func (x *exercise) same(got, want string, gotErr, wantErr error) {
	x.t.Helper()
	if errno(gotErr) != errno(wantErr) {
		x.differ(gotErr, wantErr)
	}
	if got != want {
		x.differ(got, want)
	}
}

// errno is an error without what it names, which is not the same on both sides.
func errno(err error) error {
	for {
		inner, ok := err.(interface{ Unwrap() error })
		if !ok {
			return err
		}
		err = inner.Unwrap()
	}
}

// turn is the directory that the n-th operation goes through, and whether the one before
// went through another.
func (x *exercise) turn(n int) (dir string, changed bool) {
	if len(x.Dirs) == 1 {
		return x.Dirs[0], false
	}
	return x.Dirs[n/x.Turn%len(x.Dirs)], n > 0 && n%x.Turn == 0
}

// treeOp is an operation on names below root; a and b are paths, n is a number to use.
type treeOp struct {
	name   string
	weight int
	run    func(root, a, b string, n int) (string, error)
}

func treeOps() []treeOp {
	rename := func(flags uint) func(root, a, b string, n int) (string, error) {
		return func(root, a, b string, _ int) (string, error) { return "", renameat2(root+a, root+b, flags) }
	}
	return []treeOp{
		{"create", 14, func(root, a, _ string, n int) (string, error) {
			return "", tryOpen(root+a, unix.O_CREAT|unix.O_WRONLY|[]int{0, unix.O_EXCL, unix.O_TRUNC}[n%3], uint32(n)&0o777)
		}},
		{"write", 10, func(root, a, _ string, n int) (string, error) {
			return "", os.WriteFile(root+a, []byte(strings.Repeat("x", n%5000)), 0o644)
		}},
		{"mkdir", 14, func(root, a, _ string, n int) (string, error) { return "", unix.Mkdir(root+a, uint32(n)&0o1777|0o700) }},
		{"rmdir", 6, func(root, a, _ string, _ int) (string, error) { return "", unix.Rmdir(root + a) }},
		{"unlink", 6, func(root, a, _ string, _ int) (string, error) { return "", unix.Unlink(root + a) }},
		{"rename", 12, rename(0)},
		{"rename without replacing", 3, rename(unix.RENAME_NOREPLACE)},
		{"exchange", 4, rename(unix.RENAME_EXCHANGE)},
		{"link", 8, func(root, a, b string, _ int) (string, error) { return "", unix.Link(root+a, root+b) }},
		{"symlink", 4, func(root, a, b string, _ int) (string, error) { return "", unix.Symlink(filepath.Base(b), root+a) }},
		{"chmod", 5, func(root, a, _ string, n int) (string, error) { return "", unix.Chmod(root+a, uint32(n)&0o7777|0o700) }},
		{"truncate", 3, func(root, a, _ string, n int) (string, error) { return "", unix.Truncate(root+a, int64(n)) }},
		{"readlink", 2, func(root, a, _ string, _ int) (string, error) { return os.Readlink(root + a) }},
		{"stat", 12, func(root, a, _ string, _ int) (string, error) { return nodeFacts(root + a) }},
		{"readdir", 6, func(root, a, _ string, _ int) (string, error) { return listFacts(root + a) }},
	}
}

// nodeFacts is what lstat tells of a name, but for what two filesystems need not agree on.
func nodeFacts(p string) (string, error) {
	var st unix.Stat_t
	if err := unix.Lstat(p, &st); err != nil {
		return "", err
	}
	size := st.Size
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		size = 0
	}
	return fmt.Sprintf("mode %o, %d links, %d bytes, of %d:%d", st.Mode, st.Nlink, size, st.Uid, st.Gid), nil
}

// listFacts is a directory's names, in order, with their types.
func listFacts(p string) (string, error) {
	entries, err := os.ReadDir(p)
	var b strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&b, "%s %v; ", e.Name(), e.Type())
	}
	return b.String(), err
}

// treeNames are few, so that operations meet.
var treeNames = []string{"a", "b", "c", "d", "e"}

// path is a random path of up to three names.
func (x *exercise) path() string {
	p := ""
	for range 1 + x.rng.IntN(3) {
		p += "/" + treeNames[x.rng.IntN(len(treeNames))]
	}
	return p
}

// Tree exercises names: a tree of files, directories and links.
func (e Exercise) Tree(t testing.TB) {
	x := e.start(t)
	ops := treeOps()
	for n, last := range x.operations {
		dir, _ := x.turn(n)
		op := ops[pick(x.rng, len(ops), func(i int) int { return ops[i].weight })]
		a, b, number := x.path(), x.path(), x.rng.IntN(1<<15)
		x.note("%s %s %s %d in %s", op.name, a, b, number, dir)
		got, gotErr := op.run(dir, a, b, number)
		want, wantErr := op.run(e.Control, a, b, number)
		x.same(got, want, gotErr, wantErr)
		if e.Watcher != "" && n%e.Turn == 0 {
			x.watch("", 3)
		}
		if n%1000 == 999 || last {
			x.note("the whole tree in %s", dir)
			x.compareTrees(dir)
		}
		if n%treeLife == treeLife-1 {
			x.note("remove all in %s", dir)
			x.same("", "", removeAll(dir), removeAll(e.Control))
		}
	}
}

// watch waits until the watcher sees what there is in a directory, to a depth: by lstat alone, which a kernel answers from its
// caches until it is told otherwise.
func (x *exercise) watch(dir string, depth int) {
	x.t.Helper()
	for _, name := range treeNames {
		p := dir + "/" + name
		want, wantErr := nodeFacts(x.Control + p)
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
			got, gotErr := nodeFacts(x.Watcher + p)
			if got == want && gotErr == wantErr {
				break
			}
			if time.Now().After(deadline) {
				x.note("the watcher's %s", p)
				x.same(got, want, gotErr, wantErr)
			}
		}
		if info, err := os.Lstat(x.Control + p); err == nil && info.IsDir() && depth > 1 {
			x.watch(p, depth-1)
		}
	}
}

// treeLife is after how many operations a tree is removed: renames make it deeper and
// deeper, until its paths are longer than any may be.
const treeLife = 5000

// removeAll empties a directory.
func removeAll(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// pick is a random index, each as likely as its weight.
func pick(rng *rand.Rand, n int, weight func(int) int) int {
	sum := 0
	for i := range n {
		sum += weight(i)
	}
	at := rng.IntN(sum)
	for i := range n {
		if at -= weight(i); at < 0 {
			return i
		}
	}
	panic("weights changed")
}

func (x *exercise) compareTrees(dir string) {
	x.t.Helper()
	x.same(x.tree(dir), x.tree(x.Control), nil, nil)
}

// tree is all that is below a directory, with contents.
func (x *exercise) tree(root string) string {
	x.t.Helper()
	var b strings.Builder
	err := filepath.Walk(root, func(p string, info os.FileInfo, err error) error {
		if err != nil || p == root {
			return err
		}
		facts, err := nodeFacts(p)
		if err != nil {
			return err
		}
		fmt.Fprintf(&b, "\n%s: %s", strings.TrimPrefix(p, root), facts)
		switch info.Mode().Type() {
		case 0:
			content, err := os.ReadFile(p)
			fmt.Fprintf(&b, " %x", hash(content))
			return err
		case os.ModeSymlink:
			target, err := os.Readlink(p)
			fmt.Fprintf(&b, " -> %s", target)
			return err
		}
		return nil
	})
	if err != nil {
		x.differ(err, "a tree that can be read")
	}
	return b.String()
}
