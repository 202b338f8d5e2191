package fs_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const cachedSize = 256 << 10

// cachedFile is an open file that the kernel has cached in full.
type cachedFile struct {
	*os.File
	t       *testing.T
	ino     object.InodeID
	cluster nodeClient
	s       *fs.Server
}

func openCached(t *testing.T) *cachedFile {
	dir, cluster, s := mount(t, func(o *fs.Options) { slowWriteback(o); fs.AwaitResponsesForever(o) })
	f, ino := openLog(t, dir, cluster, bytes.Repeat([]byte("."), cachedSize), os.O_RDWR)
	c := &cachedFile{f, t, ino, cluster, s}
	c.settle()
	c.relock()
	eventually(t, "the file is cached", func() bool { return c.fetches() == 0 })
	return c
}

// settle waits until the kernel has been told of all changes.
func (c *cachedFile) settle() {
	eventually(c.t, "all events are delivered", func() bool { return c.cluster.Heard() && fs.InvalidationsSent(c.s) })
}

// fetches reads the whole file and returns the number of requests for content.
func (c *cachedFile) fetches() int {
	c.cluster.Calls()
	if _, err := c.ReadAt(make([]byte, cachedSize), 0); err != io.EOF {
		ok(c.t, err)
	}
	return c.cluster.Calls()["read"]
}

func (c *cachedFile) relock() {
	ok(c.t, syscall.Flock(int(c.Fd()), syscall.LOCK_EX))
	ok(c.t, syscall.Flock(int(c.Fd()), syscall.LOCK_UN))
}

func (c *cachedFile) byteAt(off int64) string {
	b := make([]byte, 1)
	_, err := c.ReadAt(b, off)
	ok(c.t, err)
	return string(b)
}

func (c *cachedFile) writeElsewhere(off int64, text string) {
	_, _, err := c.cluster.Write(c.t.Context(), c.ino, off, strings.NewReader(text), api.WriteOptions{})
	ok(c.t, err)
}

func TestLocalWritesKeepPageCache(t *testing.T) {
	for name, change := range map[string]func(*cachedFile){
		"one extent": func(c *cachedFile) { writeAt(c.t, c.File, 0, "a") },
		"a draft":    func(c *cachedFile) { writeAt(c.t, c.File, 0, "a"); writeAt(c.t, c.File, 9000, "b") },
		"a truncation": func(c *cachedFile) {
			ok(c.t, c.Truncate(cachedSize/2))
			c.fetches() // the kernel drops all pages when it changes the size
		},
		"a hole": func(c *cachedFile) {
			ok(c.t, unix.Fallocate(int(c.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 4096, 4096))
			c.fetches()
		},
		"an event before its response": func(c *cachedFile) {
			c.cluster.SetAfter(func(context.Context, string) error { within(time.Minute, c.cluster.Heard); return nil })
			writeAt(c.t, c.File, 0, "a")
			writeAt(c.t, c.File, 9000, "b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := openCached(t)
			// One clean round suffices: the kernel may evict pages, and a late heartbeat drops some.
			eventually(t, "a change keeps the pages", func() bool {
				ok(t, c.Truncate(cachedSize))
				ok(t, c.Sync())
				c.settle()
				c.relock()
				c.fetches()
				change(c)
				fetches := c.fetches()
				ok(t, c.Sync())
				c.settle()
				_, err := os.Stat(c.Name())
				ok(t, err)
				c.relock()
				return fetches+c.fetches() == 0
			})
		})
	}
}

// A local flush must not vouch for the pages if another client wrote first.
func TestRemoteWriteBeforeLocalFlushDropsPages(t *testing.T) {
	for name, reveal := range map[string]func(*cachedFile){
		"a lock":     (*cachedFile).relock,
		"its event":  func(c *cachedFile) { c.cluster.HoldEvents(false); c.settle() },
		"lost event": func(c *cachedFile) { c.cluster.BreakEvents() },
	} {
		for _, offsets := range [][]int64{{0}, {0, 9000}} {
			t.Run(name, func(t *testing.T) {
				c := openCached(t)
				c.cluster.HoldEvents(true)
				c.writeElsewhere(100_000, "X")
				for _, off := range offsets {
					writeAt(t, c.File, off, "a")
				}
				ok(t, c.Sync())
				if reveal(c); name == "lost event" {
					eventually(t, "the remote write shows", func() bool { return c.byteAt(100_000) == "X" })
				} else if got := c.byteAt(100_000); got != "X" {
					t.Errorf("read %q", got)
				}
			})
		}
	}
}

func TestRemoteWriteDuringLocalFlushDropsPages(t *testing.T) {
	t.Run("one request", func(t *testing.T) { testRemoteWriteDuringLocalFlush(t, "write") })
	t.Run("a draft", func(t *testing.T) { testRemoteWriteDuringLocalFlush(t, "publish") })
}

// testRemoteWriteDuringLocalFlush writes elsewhere just before the request that makes a flush visible.
func testRemoteWriteDuringLocalFlush(t *testing.T, request string) {
	c := openCached(t)
	c.cluster.SetBefore(func(ctx context.Context, op string) error {
		if op == request {
			c.cluster.SetBefore(nil)
			_, _, err := c.cluster.Write(context.Background(), c.ino, 100_000, strings.NewReader("X"), api.WriteOptions{})
			within(time.Minute, c.cluster.Heard)
			return err
		}
		return nil
	})
	writeAt(t, c.File, 0, "a")
	writeAt(t, c.File, 9000, "b")
	if request == "publish" {
		fs.Spill(c.s)
	}
	ok(t, c.Sync())
	c.settle()
	if got := c.byteAt(100_000); got != "X" {
		t.Errorf("read %q", got)
	}
}

func TestNewMtimeImpliesNewData(t *testing.T) {
	c := openCached(t)
	before, err := c.Stat()
	ok(t, err)
	c.cluster.HoldEvents(true)
	c.writeElsewhere(0, "X")
	eventually(t, "the mtime changes", func() bool {
		now, err := c.Stat()
		return err == nil && !now.ModTime().Equal(before.ModTime())
	})
	if got := c.byteAt(0); got != "X" {
		t.Errorf("read %q", got)
	}
}

func TestPagesAreCheckedWithoutEvents(t *testing.T) {
	c := openCached(t)
	c.cluster.SetBefore(failing("events", object.KindUnavailable))
	c.cluster.BreakEvents()
	c.writeElsewhere(0, "X")
	eventually(t, "the remote write shows", func() bool { return c.byteAt(0) == "X" })
	c.cluster.SetBefore(func(context.Context, string) error { return &object.Error{Kind: object.KindUnavailable} })
	defer c.cluster.SetBefore(nil)
	eventually(t, "a read fails while the cluster is unreachable", func() bool {
		_, err := c.ReadAt(make([]byte, 1), 0)
		return err != nil
	})
}

// The content that came with the open must not refill the page cache after a remote write.
func TestDroppedPagesAreNotRefilledFromOldContent(t *testing.T) {
	dir, cluster, s := mount(t, nil)
	c := &cachedFile{t: t, ino: cluster.PutRaw(root(t, cluster), "f", []byte("old")), cluster: cluster, s: s}
	c.settle()
	var err error
	c.File, err = os.Open(dir + "/f")
	ok(t, err)
	defer c.Close()
	c.writeElsewhere(0, "X")
	c.settle()
	if got := c.byteAt(0); got != "X" {
		t.Errorf("read %q", got)
	}
}
