package fs_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// anyHas reports whether one of the files that a pattern matches has a text in it.
func anyHas(pattern, text string) bool {
	files, _ := filepath.Glob(pattern)
	return slices.ContainsFunc(files, func(p string) bool {
		b, _ := os.ReadFile(p)
		return strings.Contains(string(b), text)
	})
}

// hasMark reports whether a process has the mark of procfs.MarkServing.
func hasMark(proc string) bool {
	files, _ := filepath.Glob(proc + "/fd/*")
	return slices.ContainsFunc(files, func(p string) bool {
		target, _ := os.Readlink(p)
		return strings.Contains(target, "bucketdb-fuse-connection-")
	})
}

// serveWedging is a mount whose file is changed by others while a read of it gets no answer.
func serveWedging(t *testing.T, dir string) {
	cluster := newCluster(t)
	ino := cluster.PutRaw(root(t, cluster), "f", make([]byte, 1<<20))
	s, err := fs.Mount(t.Context(), fs.Options{Backend: cluster, Bucket: "box", Dir: dir, OpTimeout: fs.Forever})
	ok(t, err)
	awaitEventStream(t, cluster)
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == "read" {
			appendElsewhere(t, cluster, ino, "more")
			<-ctx.Done()
		}
		return ctx.Err()
	})
	fmt.Println("mounted")
	ok(t, s.Wait())
}

func TestWedgedMountIsReplaced(t *testing.T) {
	endWedgedMount(t, func(next fs.Options) {
		s, err := fs.Mount(t.Context(), next)
		ok(t, err)
		ok(t, s.Unmount())
	})
}

func TestWedgedMountIsAbortedInPlace(t *testing.T) {
	endWedgedMount(t, func(next fs.Options) {
		ok(t, fs.AbortWedged())
		if err := unix.Statfs(next.Dir, new(unix.Statfs_t)); err != unix.ENOTCONN {
			t.Errorf("statfs: %v", err)
		}
	})
}

// endWedgedMount kills a mount while the kernel has it wait for a page, which waits for the mount. It
// cannot exit until end has run.
func endWedgedMount(t *testing.T, end func(next fs.Options)) {
	const child = "BUCKETDB_TEST_WEDGE"
	if dir := os.Getenv(child); dir != "" {
		serveWedging(t, dir)
	}
	need.FUSE(t)
	need.Root(t)
	dir := t.TempDir()
	server := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	data := need.MemoryDir(t) // for the node of that process, which cannot clean up
	server.Env = append(os.Environ(), child+"="+dir, "BUCKETDB_TEST_TMPFS="+data, "TMPDIR="+data)
	out, err := server.StdoutPipe()
	ok(t, err)
	ok(t, server.Start())
	force := func() { _ = unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH) }
	defer func() { force(); _ = server.Process.Kill(); _ = server.Wait() }()
	_, err = bufio.NewReader(out).ReadString('\n')
	ok(t, err)
	proc := fmt.Sprint("/proc/", server.Process.Pid)
	if !hasMark(proc) { // without it, this test would pass only from Linux 6.16
		t.Error("the mount does not show which connection it serves")
	}
	reader := exec.Command("cat", dir+"/f")
	ok(t, reader.Start())
	seen := 0 // in a row: a moment in that state has other reasons
	eventually(t, "the mount waits for the page", func() bool {
		if seen++; !anyHas(proc+"/task/*/status", "State:\tD") {
			seen = 0
		}
		return seen > 10
	})
	next := fs.Options{Backend: newCluster(t), Bucket: "box", Dir: dir}
	if _, err := fs.Mount(t.Context(), next); err == nil {
		t.Fatal("a mount that lives was replaced")
	}
	ok(t, fs.AbortWedged())
	ok(t, unix.Statfs(dir, new(unix.Statfs_t)))
	ok(t, server.Process.Kill())
	rescue := time.AfterFunc(30*time.Second, force)
	if end(next); !rescue.Stop() {
		t.Error("the directory hangs")
	}
	if reader.Wait() == nil {
		t.Error("the reader got no error")
	}
}
