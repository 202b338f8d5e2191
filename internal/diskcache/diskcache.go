// Package diskcache keeps bytes that never change in files of a
// local directory, up to a size. They are checked at each read; what is damaged or torn is dropped
// and never told. Several processes may share a directory, and any of them may be killed at any
// time. A directory that is full, read-only, hung or removed is bypassed until it works again.
package diskcache

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MinSize is the smallest cache: what is dropped at once must be a small part of it.
	MinSize = 64 << 20

	// DefaultTimeout is the Timeout of Open.
	DefaultTimeout = 5 * time.Second

	// layout names the directory of this layout of files below the one that was given. Each file holds one block
	// of a content: the sums of its pages, 0 for one that is not there, and from headSize on the pages at their places.
	layout    = "bucketdb-cache-1"
	blockSize = 1 << 20
	pageSize  = 4 << 10
	headSize  = 4 << 10
	sumSize   = 8

	// touchAfter is how old a file's time of last use gets before a read renews it.
	touchAfter = time.Minute
)

// Content names bytes that never change: those of one version of one file, of whatever cluster.
type Content struct {
	Inode, Version uint64
	Size           int64
	// Born and Mtime are the file's, in nanoseconds. Another cluster has the same numbers, and so has one that was put
	// back from an older copy of its disks and counts on from there: not at the same times.
	Born, Mtime int64
}

// Stats are counts since Open, and what the directory holds.
type Stats struct {
	Bytes           int64 // on disk, of all who share the directory
	Hits, Misses    int64 // reads that it had all bytes of, and others
	HitBytes        int64
	Evicted         int64 // bytes dropped to make room
	Damaged, Failed int64 // blocks dropped for a wrong sum; bytes that the disk did not take
}

// Options say where and how large a cache is.
type Options struct {
	Dir     string
	Size    int64
	Timeout time.Duration // after which a call on the disk counts as hung
	// MountPoint is a directory that is about to be mounted on. Dir may lie below it.
	MountPoint string
	Logger     *slog.Logger
}

// Cache is an open cache. It is safe for concurrent use. Nothing of it waits for another process, or for the disk
// beyond the timeout.
type Cache struct {
	opts      Options
	covered   *os.Root // the mount point, if the directory lies below it
	inCovered string

	dir       atomic.Pointer[directory] // nil until it could be opened
	outage    atomic.Pointer[outage]    // nil while it works
	recovered atomic.Pointer[time.Time] // when the last outage ended
	calls     chan struct{}             // semaphore: calls on the disk, including abandoned ones
	failure   wait.Signal               // an outage has begun
	quit      chan struct{}
	closed    chan error

	bytes, hits, misses, hitBytes, evicted, damaged, failed atomic.Int64
}

// Open is OpenWith with the default timeout.
func Open(dir string, size int64, log *slog.Logger) (*Cache, error) {
	return OpenWith(Options{Dir: dir, Size: size, Timeout: DefaultTimeout, Logger: log})
}

// OpenWith opens a directory, and makes it where it is missing. Those who share one give it the same size. What it
// keeps is in a directory of its own in there, which nobody but the user may enter. It fails only for a mistake in the
// options, not for the state of the disk.
func OpenWith(o Options) (*Cache, error) {
	if o.Size < MinSize {
		return nil, object.Errorf(object.KindInvalid, "a cache of %d bytes is too small; the minimum is %d", o.Size, MinSize)
	}
	if o.Timeout <= 0 {
		o.Timeout = DefaultTimeout
	}
	c := &Cache{opts: o, calls: make(chan struct{}, maxCalls), failure: wait.NewSignal(), quit: make(chan struct{}), closed: make(chan error, 1)}
	if err := c.locate(); err != nil {
		return nil, err
	}
	opened := make(chan error, 1)
	go c.supervise(opened)
	err := errHung
	select {
	case err = <-opened:
	case <-time.After(o.Timeout):
	}
	if errors.Is(err, errNotPrivate) || errors.Is(err, syscall.ENOTDIR) {
		return nil, errors.Join(err, c.Close())
	}
	if err != nil {
		c.beginOutage(err)
	}
	return c, nil
}

// locate makes sure that the directory can be found again, whatever happens to the working directory or is mounted on
// the mount point.
func (c *Cache) locate() (err error) {
	if c.opts.Dir, err = filepath.Abs(c.opts.Dir); err != nil || c.opts.MountPoint == "" {
		return err
	}
	point, err := filepath.Abs(c.opts.MountPoint)
	if rel, relErr := filepath.Rel(point, c.opts.Dir); err == nil && relErr == nil && filepath.IsLocal(rel) {
		c.inCovered = rel
		c.covered, err = os.OpenRoot(point)
	}
	return err
}

// Close ends the work in the background. What is kept stays; later calls find and keep nothing.
func (c *Cache) Close() error {
	close(c.quit)
	if o := c.outage.Load(); o != nil && o.hung {
		return nil // the files are closed if the disk ever responds
	}
	select {
	case err := <-c.closed:
		return err
	case <-time.After(c.opts.Timeout):
		return errHung
	}
}

// Stats tells how it is doing.
func (c *Cache) Stats() Stats {
	c.call(func(d *directory) error {
		c.bytes.Store(d.usage.get())
		return nil
	})
	return Stats{Bytes: c.bytes.Load(), Hits: c.hits.Load(), Misses: c.misses.Load(), HitBytes: c.hitBytes.Load(),
		Evicted: c.evicted.Load(), Damaged: c.damaged.Load(), Failed: c.failed.Load()}
}

// Read fills dst, whose first byte is at off in the content and whose last one is in it, as far as the cache has it
// without a gap, and returns how far. What is behind that in dst is undefined.
func (c *Cache) Read(of Content, off int64, dst []byte) int {
	got := c.readPrefix(of, off, dst)
	c.hitBytes.Add(int64(got))
	if got == len(dst) {
		c.hits.Add(1)
	} else {
		c.misses.Add(1)
	}
	return got
}

// readPrefix is Read without its counts.
func (c *Cache) readPrefix(of Content, off int64, dst []byte) int {
	got := 0
	for got < len(dst) {
		b := of.block(off + int64(got))
		part := dst[got:min(int64(len(dst)), b.end()-off)]
		n := c.read(b, off+int64(got), part)
		got += n
		if n < len(part) {
			break
		}
	}
	return got
}

// read is Read within a block. It goes by way of a buffer, because a call that was abandoned may still fill that.
func (c *Cache) read(b block, off int64, dst []byte) int {
	from, to := off-off%pageSize, min(roundUp(off+int64(len(dst))), b.end())
	var buf []byte
	var good int
	var ended atomic.Bool
	end := func() { // of the call or of this wait; the later one returns the buffer
		if ended.Swap(true) {
			iobuf.Put(buf)
		}
	}
	defer end()
	if !c.call(func(d *directory) (err error) {
		defer end()
		buf = iobuf.Get(int(to - from))
		good, err = d.read(b, from, buf)
		return err
	}) {
		return 0
	}
	return copy(dst, buf[min(good, int(off-from)):good])
}

// Write keeps the whole pages of data, whose first byte is at off in the content, where there is room. Whoever
// calls it has no use for an error: the cluster has the bytes.
func (c *Cache) Write(of Content, off int64, data []byte) {
	from, end := roundUp(off), off+int64(len(data))
	if end != of.Size {
		end -= end % pageSize
	}
	for from < end {
		b := of.block(from)
		to := min(end, b.end())
		if !c.write(b, from, data[from-off:to-off]) {
			c.failed.Add(end - from)
			return
		}
		from = to
	}
}

// write is Write within a block. It copies the pages, because a call that was abandoned may still read them.
func (c *Cache) write(b block, off int64, pages []byte) bool {
	if c.outage.Load() != nil {
		c.warn()
		return false
	}
	d := c.begin()
	if d == nil {
		return false
	}
	own := iobuf.Get(len(pages))
	copy(own, pages)
	return c.finish(d, func(d *directory) error {
		defer iobuf.Put(own)
		return d.write(b, off, own)
	})
}
