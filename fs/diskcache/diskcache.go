// Package diskcache keeps bytes that never change in files of a local directory, up to a size. They are checked at
// each read; what is damaged or torn is dropped and never told. Several processes may share a directory, and any
// of them may be killed at any time.
package diskcache

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// MinSize is the smallest cache: what is dropped at once must be a small part of it.
	MinSize = 64 << 20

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

// Cache is an open directory. It is safe for concurrent use; nothing of it waits for another process.
type Cache struct {
	root     *os.Root
	size     int64
	log      *slog.Logger
	usage    usage
	sweeping *os.File // locked by the process that sweeps

	allowed atomic.Int64 // size, or less where the disk has no room for that
	wake    wait.Signal
	quit    chan struct{}
	done    chan struct{} // closed when the sweeper has ended
	failing atomic.Bool   // the last write failed: one line of log is enough

	hits, misses, hitBytes, evicted, damaged, failed atomic.Int64
}

// Open opens a directory for up to size bytes, and makes it where it is missing. Those who share one give it the
// same size. What it keeps is in a directory of its own in there, which nobody but the user may enter.
func Open(dir string, size int64, log *slog.Logger) (*Cache, error) {
	if size < MinSize {
		return nil, object.Errorf(object.KindInvalid, "a cache of %d bytes is too small; the minimum is %d", size, MinSize)
	}
	root, err := openPrivate(dir)
	if err != nil {
		return nil, err
	}
	c := &Cache{root: root, size: size, log: log, wake: wait.NewSignal(), quit: make(chan struct{}), done: make(chan struct{})}
	for name, f := range map[string]**os.File{"usage": &c.usage.f, "sweeping": &c.sweeping} {
		if *f, err = root.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	c.allowed.Store(size)
	go c.run()
	return c, nil
}

// openPrivate opens the directory of the layout in dir. Files are opened relative to it from then on, so it may be
// below a mount point and is no way to anything else.
func openPrivate(dir string) (*os.Root, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	at := filepath.Join(dir, layout)
	if err := os.Mkdir(at, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	root, err := os.OpenRoot(at)
	if err != nil {
		return nil, err
	}
	info, err := root.Stat(".")
	if err == nil {
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || int(st.Uid) != os.Geteuid() || info.Mode().Perm()&0o077 != 0 {
			err = object.Errorf(object.KindPermission, "%s belongs to another user, or is accessible to others; give each user a private cache directory", at)
		}
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

// Close ends the work in the background. What is kept stays; later calls find and keep nothing.
func (c *Cache) Close() error {
	close(c.quit)
	<-c.done
	return c.close()
}

func (c *Cache) close() error {
	_, _ = c.usage.f.Close(), c.sweeping.Close() // one that was never opened says so
	return c.root.Close()
}

// Stats tells how it is doing.
func (c *Cache) Stats() Stats {
	return Stats{Bytes: c.usage.get(), Hits: c.hits.Load(), Misses: c.misses.Load(), HitBytes: c.hitBytes.Load(),
		Evicted: c.evicted.Load(), Damaged: c.damaged.Load(), Failed: c.failed.Load()}
}

// block is one file of the cache.
type block struct {
	c    Content
	at   int64  // where it begins in the content
	name string // of its file
	seed uint64 // of its sums: a file that comes to stand under another name holds nothing there
}

func (c Content) block(off int64) block {
	at := off - off%blockSize
	id := sha256.Sum256(fmt.Appendf(nil, "%d %d %d %d %d %d", c.Inode, c.Version, c.Size, c.Born, c.Mtime, at))
	return block{c, at, hex.EncodeToString(id[:1]) + "/" + hex.EncodeToString(id[1:16]), binary.LittleEndian.Uint64(id[16:])}
}

// end is where the content or the block ends.
func (b block) end() int64 { return min(b.c.Size, b.at+blockSize) }

// sums appends the sums of the pages of data, which begins at off, a page's first byte.
func (b block) sums(off int64, data []byte) []byte {
	var all []byte
	for i := 0; i < len(data); i += pageSize {
		var d xxhash.Digest
		d.ResetWithSeed(b.seed + uint64(off) + uint64(i))
		_, _ = d.Write(data[i:min(i+pageSize, len(data))])
		all = binary.LittleEndian.AppendUint64(all, d.Sum64()|1) // never 0
	}
	return all
}

// places are where a page's data and its sum stand in the file.
func (b block) places(off int64) (data, sum int64) {
	return headSize + off - b.at, (off - b.at) / pageSize * sumSize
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

// read is Read within a block. Whole pages are read and checked, so what is not made of them goes by way of a buffer.
func (c *Cache) read(b block, off int64, dst []byte) int {
	f, err := c.root.Open(b.name)
	if err != nil {
		return 0 // it is not there, nearly always
	}
	defer f.Close()
	from, to := off-off%pageSize, min(roundUp(off+int64(len(dst))), b.end())
	pages := dst
	if from != off || to-from != int64(len(dst)) {
		pages = make([]byte, to-from)
	}
	good, err := b.load(f, from, pages)
	if err != nil {
		c.damaged.Add(1)
		c.log.Debug("a cached block is corrupt and will be fetched again", "block", b.name, "error", err)
		_ = c.root.Remove(b.name)
		return 0
	}
	if info, err := f.Stat(); err == nil && good > 0 && time.Since(info.ModTime()) > touchAfter {
		now := time.Now()
		_ = c.root.Chtimes(b.name, now, now)
	}
	if len(pages) == len(dst) {
		return good
	}
	return copy(dst, pages[min(good, int(off-from)):good])
}

// load reads and checks the pages from off on, and returns how many bytes of them there are without a gap.
func (b block) load(f *os.File, off int64, pages []byte) (int, error) {
	dataAt, sumAt := b.places(off)
	sums := make([]byte, (len(pages)+pageSize-1)/pageSize*sumSize)
	if _, err := f.ReadAt(sums, sumAt); err != nil {
		return 0, nil // it was just made, and has none yet
	}
	there := 0 // bytes that have a sum: it is written after them
	for i := 0; i < len(sums) && binary.LittleEndian.Uint64(sums[i:]) != 0; i += sumSize {
		there = min(there+pageSize, len(pages))
	}
	if there == 0 {
		return 0, nil
	}
	if _, err := f.ReadAt(pages[:there], dataAt); err != nil {
		return 0, err
	}
	if real := b.sums(off, pages[:there]); string(real) != string(sums[:len(real)]) {
		return 0, errors.New("wrong sum")
	}
	return there, nil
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
		if err := c.write(b, from, data[from-off:to-off]); err != nil {
			c.failed.Add(to - from)
			c.trouble(err)
			return
		}
		from = to
	}
}

// write keeps pages of one block. The sums come last: a process that dies before leaves pages that are not there.
// Whoever writes the same at the same time writes the same bytes. Nothing is synced: what a power cut tears has wrong sums.
func (c *Cache) write(b block, off int64, pages []byte) error {
	if !c.take(roundUp(int64(len(pages))) + headSize) {
		return nil
	}
	f, err := c.create(b.name)
	if err != nil {
		return err
	}
	dataAt, sumAt := b.places(off)
	_, err = f.WriteAt(pages, dataAt)
	if err == nil {
		_, err = f.WriteAt(b.sums(off, pages), sumAt)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = c.root.Remove(b.name) // its room is of more use
		return err
	}
	c.failing.Store(false)
	return nil
}

func (c *Cache) create(name string) (*os.File, error) {
	f, err := c.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		if err := c.root.Mkdir(filepath.Dir(name), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return nil, err
		}
		f, err = c.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	return f, err
}

// trouble stops writing until the sweeper has looked how much room there is.
func (c *Cache) trouble(err error) {
	if errors.Is(err, os.ErrClosed) {
		return
	}
	c.allowed.Store(0)
	c.wake.Notify()
	if !c.failing.Swap(true) {
		c.log.Warn("cannot write to the cache directory; reading from the cluster instead", "dir", c.root.Name(), "error", err)
	}
}

func roundUp(n int64) int64 { return (n + pageSize - 1) / pageSize * pageSize }
