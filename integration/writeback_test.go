package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/posixtest"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/integration/posix"
	"github.com/skshohagmiah/bucketdb/integration/proxy"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// queueing is a node with a bucket "box", and a mount of it with --writeback.
type queueing struct {
	node  *harness.Node
	link  *proxy.Proxy // between the two
	mount *harness.Mount
	api   *api.Client
}

func startQueueing(t *testing.T) queueing {
	need.FUSE(t)
	n := nodeIn(t, need.MemoryDir(t))
	check(t, n.Start(t.Context()))
	cli(t, n, "mb", "box")
	link := proxy.New(t, strings.TrimPrefix(n.URL(), "http://"))
	m, err := harness.StartMount(t.Context(), n.Binary, "http://"+link.Addr(), "box", filepath.Join(t.TempDir(), "mnt"),
		"-o", "writeback", "--no-leader-hints")
	check(t, err)
	t.Cleanup(func() {
		if err := m.Detach(); t.Failed() { // the tests check the exit code where it matters
			t.Logf("the mount's end: %v; its log:\n%s", err, m.Log(16<<10))
		}
	})
	return queueing{n, link, m, client(t, n, api.ClientOptions{})}
}

func (q queueing) path(names ...string) string {
	return filepath.Join(q.mount.Dir, filepath.Join(names...))
}

// write writes a new file, and returns its inode ID without committing it.
func (q queueing) write(t *testing.T, name, content string) object.InodeID {
	t.Helper()
	check(t, os.WriteFile(q.path(name), []byte(content), 0o644))
	var st syscall.Stat_t
	check(t, syscall.Stat(q.path(name), &st))
	return object.InodeID(st.Ino)
}

// committed reports whether the cluster has a file with content. Asking by ID recalls nothing.
func (q queueing) committed(t *testing.T, ino object.InodeID) bool {
	t.Helper()
	n, err := q.api.GetAttr(t.Context(), ino)
	if object.IsKind(err, object.KindStale) {
		return false
	}
	check(t, err)
	return n.Size > 0
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// newDir makes a directory with a committed file "first", which has reserved inode IDs.
func (q queueing) newDir(t *testing.T) string {
	t.Helper()
	_, err := os.ReadDir(q.mount.Dir)
	dir := rand.Text()
	check(t, errors.Join(err, os.Mkdir(q.path(dir), 0o755)))
	q.write(t, dir+"/first", "")
	check(t, syncPath(q.path(dir)))
	return dir
}

// queued repeats work in a new directory until the file that it returns is still queued afterwards.
// With freeze, the mount is left frozen.
func (q queueing) queued(t *testing.T, freeze bool, work func(dir string) object.InodeID) (dir string, ino object.InodeID) {
	t.Helper()
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		dir = q.newDir(t)
		if ino = work(dir); freeze {
			check(t, q.mount.Pause())
		}
		if !q.committed(t, ino) {
			return nil
		}
		return errors.Join(errors.New("the file was committed"), q.mount.Resume())
	}))
	return dir, ino
}

// read returns an object's content, or "missing".
func (q queueing) read(t *testing.T, key string) string {
	t.Helper()
	out, err := tryCLI(t, q.node, "cat", "box/"+key)
	if err != nil {
		return "missing"
	}
	return out
}

// treeOf returns the contents of the files under root, and "/" for each directory.
func treeOf(root string) (map[string]string, error) {
	tree := map[string]string{}
	return tree, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		content := []byte("/")
		if err == nil && !e.IsDir() {
			content, err = os.ReadFile(filepath.Join(root, name))
		}
		tree[name] = string(content)
		return err
	})
}

func TestWritebackRequestCounts(t *testing.T) {
	need.Long(t)
	t.Parallel()
	q, src := startQueueing(t), t.TempDir()
	sh(t, src, `for d in a b c d e f; do mkdir -p $d/0; head -c 40000 /dev/urandom > $d/large; : > $d/empty
		for i in $(seq 28); do echo $d$i > $d/$i; done; chmod 750 $d $d/1; touch -d 2001-02-03 $d $d/2; done`)
	other := mount(t, q.node, "box")
	// Without the queue each file costs a request. The bounds leave room for a slow machine.
	var dir string
	copyTree := func() { sh(t, q.path(dir), `cp -a "$1" tree; sync .`, src) }

	t.Log("a copy of 180 files in 13 directories")
	expectAtMost(t, 100, func() map[string]int {
		dir = q.newDir(t)
		return requestsOf(t, q.node, copyTree)
	})
	const list = `find . -printf '%p %y %m %n %U %T@\n' | sort`
	if got, want := sh(t, filepath.Join(other.Dir, dir, "tree"), list), sh(t, src, list); got != want {
		t.Errorf("the copy is\n%swant\n%s", got, want)
	}
	sh(t, other.Dir, `diff -r "$1" $2/tree`, src, dir)

	t.Log("their removal")
	expectAtMost(t, 40, func() map[string]int {
		dir = q.newDir(t)
		copyTree()
		return requestsOf(t, q.node, func() { sh(t, q.path(dir), `rm -rf tree`) })
	})
	sh(t, other.Dir, `[ "$(ls $1)" = first ]`, dir)
	cli(t, q.node, "cluster", "check")
	check(t, q.mount.Unmount())
}

func TestWritebackCrashLosesASuffix(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	var states []map[string]string // after each call
	dir, _ := q.queued(t, true, func(dir string) object.InodeID {
		tree := map[string]string{".": "/", "first": ""}
		states = nil
		record := func(name, content string) {
			tree[name] = content
			states = append(states, maps.Clone(tree))
		}
		write := func(name, content string) object.InodeID {
			record(name, "")
			record(name, content)
			return q.write(t, dir+"/"+name, content)
		}
		// Some of so many directories are in other partitions.
		for i := range 40 {
			sub, content := fmt.Sprint("d", i), strings.Repeat(rand.Text(), 1+i%3*500)
			check(t, os.Mkdir(q.path(dir, sub), 0o755))
			record(sub, "/")
			write(sub+"/tmp", content)
			write(sub+".lock", "x")
			check(t, os.Rename(q.path(dir, sub, "tmp"), q.path(dir, sub, "file")))
			delete(tree, sub+"/tmp")
			record(sub+"/file", content)
			check(t, os.Remove(q.path(dir, sub+".lock")))
			delete(tree, sub+".lock")
			record(".", "/")
		}
		return write("last", "x")
	})
	check(t, q.mount.Kill())
	after := mount(t, q.node, "box", "--cache-ttl", "0")
	// A batch that was in flight may commit during a walk.
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		tree, err := treeOf(filepath.Join(after.Dir, dir))
		for i, state := range states {
			if err == nil && maps.Equal(tree, state) {
				t.Logf("%d of %d calls were committed", i+1, len(states))
				return nil
			}
		}
		return errors.Join(err, fmt.Errorf("no prefix of the calls leads to these %d names", len(tree)))
	}))
}

func TestWritebackSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	dir, _ := q.queued(t, true, func(dir string) object.InodeID {
		check(t, os.Mkdir(q.path(dir, "sub"), 0o755))
		return q.write(t, dir+"/sub/f", "text")
	})
	q.link.Hang()
	check(t, q.mount.Resume())
	_, err := q.api.Put(t.Context(), "box", dir+"/other", strings.NewReader("x"), api.PutOptions{Size: 1}) // once the lease has ended
	q.link.Cut()
	q.link.Resume()
	check(t, errors.Join(err, syncPath(q.mount.Dir), q.mount.Unmount()))
	if got := q.read(t, dir+"/sub/f") + q.read(t, dir+"/other"); got != "textx" {
		t.Errorf("the files have %q", got)
	}
}

func TestWritebackCommits(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	queue := func() (string, object.InodeID) {
		return q.queued(t, false, func(dir string) object.InodeID {
			check(t, os.Mkdir(q.path(dir, "sub"), 0o755))
			return q.write(t, dir+"/sub/f", "text")
		})
	}
	for name, commit := range map[string]func(dir string) error{
		"fsync of its directory": func(dir string) error { return syncPath(q.path(dir, "sub")) },
		"fsync of the root":      func(string) error { return syncPath(q.mount.Dir) },
		"a call that waits":      func(dir string) error { return syscall.Mkfifo(q.path(dir, "fifo"), 0o644) },
		"fsync of a later file": func(dir string) error {
			f, err := os.Create(q.path(dir, "later"))
			check(t, err)
			_, err = f.WriteString("text")
			info, statErr := f.Stat()
			check(t, errors.Join(err, statErr, f.Sync()))
			if !q.committed(t, object.InodeID(info.Sys().(*syscall.Stat_t).Ino)) {
				t.Error("fsync has not committed its file")
			}
			return f.Close()
		},
	} {
		dir, ino := queue()
		if check(t, commit(dir)); !q.committed(t, ino) {
			t.Errorf("the file is still queued after %s", name)
		}
	}

	t.Log("without any call, and with the times that stat has shown")
	const times = `stat --cached=never -c '%y %z' sub/f sub`
	dir, ino := queue()
	before := sh(t, q.path(dir), times)
	check(t, harness.Poll(t.Context(), time.Minute, func() error {
		_, err := q.api.GetAttr(t.Context(), ino)
		return err
	}))
	if after := sh(t, q.path(dir), `sync .; `+times); after != before {
		t.Errorf("the commit changed the times from\n%sto\n%s", before, after)
	}

	_, ino = queue()
	if check(t, q.mount.Unmount()); !q.committed(t, ino) {
		t.Error("the file is lost after the unmount")
	}
}

func TestWritebackIsRecalled(t *testing.T) {
	t.Parallel()
	q := startQueueing(t)
	other := mount(t, q.node, "box", "--cache-ttl", "0")
	readers := map[string]func(key string) string{
		"a mount": func(key string) string {
			content, err := os.ReadFile(filepath.Join(other.Dir, key))
			if errors.Is(err, fs.ErrNotExist) {
				return "missing"
			}
			check(t, err)
			return string(content)
		},
		"REST": func(key string) string {
			r, err := q.api.Get(t.Context(), "box", key, api.GetOptions{})
			if object.IsKind(err, object.KindNotFound) {
				return "missing"
			}
			check(t, err)
			defer r.Close()
			content, err := io.ReadAll(r)
			check(t, err)
			return string(content)
		},
	}
	for _, c := range []struct {
		name, want string
		calls      func(dir string)
	}{
		{"f", "text", func(dir string) { q.write(t, dir+"/f", "text") }},
		{"a/b/f", "text", func(dir string) {
			check(t, os.MkdirAll(q.path(dir, "a/b"), 0o755))
			q.write(t, dir+"/a/b/f", "text")
		}},
		{"renamed", "text", func(dir string) {
			q.write(t, dir+"/f", "text")
			check(t, os.Rename(q.path(dir, "f"), q.path(dir, "renamed")))
		}},
		{"3", "missing", func(dir string) {
			for i := range 6 {
				q.write(t, fmt.Sprint(dir, "/", i), "text")
			}
			check(t, syncPath(q.path(dir)))
			readers["REST"](dir + "/3") // which the node caches
			for i := range 4 {
				check(t, os.Remove(q.path(dir, fmt.Sprint(i))))
			}
		}},
	} {
		for by, read := range readers {
			// A mount that stalls beyond its lease is overtaken, so one success must do. Without the
			// recall, the batch would have to fall due between two requests.
			for try := 1; ; try++ {
				dir, _ := q.queued(t, false, func(dir string) object.InodeID {
					c.calls(dir)
					return q.write(t, dir+"/last", "x")
				})
				got := read(dir + "/" + c.name)
				if got == c.want {
					break
				}
				if try == 5 {
					t.Fatalf("%s reads %q from %s, want %q", by, got, c.name, c.want)
				}
			}
		}
	}
}

func TestWritebackPOSIX(t *testing.T) {
	need.Long(t)
	n := exercised(t)
	m := mount(t, n, "box", "--writeback", "--allow-other")
	runPOSIXSuite(t, n, m)
	runGoFuseSuiteBriefly(t, m)
}

func runGoFuseSuiteBriefly(t *testing.T, m *harness.Mount) {
	for name, run := range posixtest.All {
		// TestGoFuseSuite says why the first fails. The second only takes seconds more.
		if name != "FcntlFlockLocksFile" && name != "OpenSymlinkRace" {
			dir := filepath.Join(m.Dir, name)
			check(t, os.Mkdir(dir, 0o755))
			t.Run(name, func(t *testing.T) { run(t, dir) })
			check(t, os.RemoveAll(dir))
		}
	}
}

func TestWritebackExercise(t *testing.T) {
	need.Long(t)
	for mounts, flags := range map[int][]string{1: {"--writeback"}, 2: {"--writeback", "--cache-ttl", "0"}} {
		t.Run(fmt.Sprint(mounts), func(t *testing.T) {
			t.Parallel()
			n := exercised(t)
			e := posix.Exercise{Control: t.TempDir(), Seed: seed(t, uint64(mounts)), Ops: need.Size(500, 1_000_000),
				Limit: exerciseTime(t, 3), Turn: 50}
			for range mounts {
				e.Dirs = append(e.Dirs, mount(t, n, "box", flags...).Dir)
			}
			t.Run("tree", func(t *testing.T) { e.Tree(t) })
			e.Control, e.Ops = t.TempDir(), need.Size(250, 1_000_000)
			t.Run("file", func(t *testing.T) { e.File(t) })
			if mounts == 2 {
				t.Run("threads", func(t *testing.T) { e.Threads(t) })
			}
		})
	}
}
