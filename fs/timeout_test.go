package fs_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// delayOps delays the given requests, up to their deadline.
func delayOps(cluster nodeClient, d time.Duration, ops ...string) {
	cluster.SetBefore(func(ctx context.Context, op string) error {
		if !slices.Contains(ops, op) {
			return nil
		}
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// The timeout applies to an unresponsive cluster, not to a long flush that makes progress.
func TestSlowFlushDoesNotTimeOut(t *testing.T) {
	need.Long(t)
	const requests = 17 // three rounds, which together exceed the timeout
	const size = 2 * requests * api.MaxRanges
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, call := range map[string]func(f *os.File) error{
		"write": func(f *os.File) error {
			n, err := unix.Pwrite(int(f.Fd()), make([]byte, 9<<20), 1<<20)
			if err == nil && n < 9<<20 {
				return io.ErrShortWrite
			}
			return err
		},
		"unlock":    func(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) },
		"read lock": func(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) },
		"seek":      func(f *os.File) error { _, err := f.Seek(0, unix.SEEK_HOLE); return err },
		"fallocate": func(f *os.File) error { return unix.Fallocate(int(f.Fd()), 0, 0, 1) }, // growth would not flush
		"truncate":  func(f *os.File) error { return os.Truncate(f.Name(), size-2) },
		"copy": func(f *os.File) error {
			to := int64(1)
			_, err := unix.CopyFileRange(int(f.Fd()), nil, int(f.Fd()), &to, 1, 0)
			return err
		},
	} {
		dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.OpTimeout, o.MemoryBytes = 8*time.Second, 16<<20 })
		f, _ := openLog(t, dir, cluster, bytes.Repeat([]byte("."), size), os.O_RDWR)
		ok(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
		for i := range int64(size / 2) {
			_, err := f.WriteAt([]byte("x"), 2*i)
			ok(t, err)
		}
		delayOps(cluster, 3*time.Second, "write")
		cluster.Calls()
		wg.Go(func() {
			if err := call(f); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if sent := cluster.Calls()["write"]; sent < requests {
				t.Errorf("%s waited for only %d writes: this shows nothing", name, sent)
			}
		})
	}
}

// decliningRanges is a cluster that takes the ranges of a file only one by one.
type decliningRanges struct{ nodeClient }

func (decliningRanges) WriteRanges(context.Context, object.InodeID, []api.Range, []byte, api.SetAttr) (*object.Inode, uint64, error) {
	return nil, 0, &object.Error{Kind: object.KindConflict}
}

// Each of those writes counts as progress for a writer that waits for memory.
func TestSlowFlushOfDeclinedRangesDoesNotTimeOut(t *testing.T) {
	cluster := newCluster(t)
	dir, _ := mountOn(t, decliningRanges{cluster}, func(o *fs.Options) { slowWriteback(o); o.OpTimeout, o.MemoryBytes = 8*time.Second, 16<<20 })
	f, _ := openLog(t, dir, cluster, []byte("old"), os.O_RDWR)
	for i := range int64(25) {
		writeAt(t, f, 2*i, "x")
	}
	delayOps(cluster, 400*time.Millisecond, "write")
	defer cluster.SetBefore(nil)
	if n, err := unix.Pwrite(int(f.Fd()), make([]byte, 9<<20), 1<<20); n != 9<<20 {
		t.Errorf("%d bytes were written: %v", n, err)
	}
}

// No signal reaches an exiting process, so it must not wait forever, or once per file. Its data is
// still sent.
func TestExitDoesNotHangOnUnresponsiveCluster(t *testing.T) {
	need.Long(t)
	const files, hasty = 400, 6 * time.Second
	for name, c := range map[string]struct {
		timeout time.Duration
		signal  syscall.Signal
	}{"exit": {time.Hour, 0}, "exit, hard": {fs.Forever, 0}, "exit, hasty": {hasty, 0}, "killed": {time.Hour, syscall.SIGKILL}, "terminated": {fs.Forever, syscall.SIGTERM}} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, s := mount(t, func(o *fs.Options) {
				slowWriteback(o)
				if o.OpTimeout, o.CacheTTL = c.timeout, time.Hour; c.signal == 0 && c.timeout != hasty {
					fs.ShortExitTimeout(o)
				}
			})
			// It opens them first: a child that is being started must hold nothing of a mount of
			// this process.
			cmd := exec.Command("bash", "-c", `for ((i = 0; i < $2; i++)); do exec {fd}<>"$1/$i"; done; echo; read -r _; exit 0`, "sh", dir, strconv.Itoa(files))
			in, err := cmd.StdinPipe()
			ok(t, err)
			out, err := cmd.StdoutPipe()
			ok(t, errors.Join(err, child.Start(cmd)))
			_, err = bufio.NewReader(out).ReadByte()
			ok(t, err)
			for i := range files {
				line(t, openFile(t, dir+"/"+strconv.Itoa(i)), "written")
			}
			answer := stallCluster(cluster)
			if c.signal == 0 {
				ok(t, in.Close())
			} else {
				ok(t, cmd.Process.Signal(c.signal))
			}
			ended := make(chan error, 1)
			go func() { ended <- cmd.Wait() }()
			select {
			case <-ended:
			case <-time.After(10 * hasty):
				t.Error("the process does not end")
			}
			answer()
			if c.timeout == hasty { // what has timed out waits for the next flush
				ok(t, s.Sync(t.Context()))
			}
			for i := range files {
				eventually(t, "it is stored", func() bool { return content(t, cluster, strconv.Itoa(i)) == "written" })
			}
		})
	}
}

func TestExitWaitsForSlowCluster(t *testing.T) {
	need.Command(t, "perl")
	dir, cluster, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.OpTimeout = 12 * time.Second })
	const ranges = api.MaxRanges + 1 // so they need a draft
	cluster.PutRaw(root(t, cluster), "f", bytes.Repeat([]byte(".."), ranges))
	delayOps(cluster, 6500*time.Millisecond, "draft", "write", "publish")
	const script = `open F, "+<", $ARGV[0] or die; for (1..$ARGV[1]) { syswrite F, "a"; sysseek F, 1, 1 } _exit 0`
	ok(t, child.Run(exec.Command("perl", "-MPOSIX", "-e", script, dir+"/f", strconv.Itoa(ranges))))
	if got, calls := content(t, cluster, "f"), cluster.Calls(); got != strings.Repeat("a.", ranges) || calls["publish"] == 0 {
		t.Errorf("%q after %v", got, calls)
	}
}

// A failed background flush is logged, and reported by the next fsync.
func TestBackgroundErrorIsLogged(t *testing.T) {
	log, err := os.Create(t.TempDir() + "/log")
	ok(t, err)
	t.Cleanup(func() { log.Close() })
	dir, cluster, _ := mount(t, func(o *fs.Options) {
		o.WritebackDelay, o.Logger = 50*time.Millisecond, slog.New(slog.NewTextHandler(log, nil))
	})
	f, _ := openLog(t, dir, cluster, nil, 0)
	cluster.SetBefore(failing("write", object.KindQuota))
	line(t, f, "late")
	eventually(t, "the log tells", func() bool { text, _ := os.ReadFile(log.Name()); return bytes.Contains(text, []byte("a flush failed")) })
	if err := f.Sync(); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("fsync: %v", err)
	}
	cluster.SetBefore(nil)
	ok(t, f.Sync())
}
