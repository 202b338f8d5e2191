package diskcache

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var (
	errRemoved    = errors.New("it was removed")
	errFull       = errors.New("its disk is full")
	errNotPrivate = errors.New("belongs to another user, or is accessible to others; give each user a private cache directory")
)

// directory is one opening of the cache's directory. Its methods wait as long as the disk does.
type directory struct {
	cache    *Cache
	root     *os.Root
	self     *os.File // root again, for openBlock
	usage    usage
	sweeping *os.File // locked by the process that sweeps

	allowed atomic.Int64 // the cache's size, or less where the disk has no room for that
	wake    wait.Signal
	quit    chan struct{}
	done    chan struct{} // closed when the sweeper has ended
}

// openDirectory makes the directory where it is missing. The caller starts its sweeper.
func (c *Cache) openDirectory() (*directory, error) {
	parent, err := c.openParent()
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	root, err := openPrivate(parent)
	if err != nil {
		return nil, err
	}
	d := &directory{cache: c, root: root, wake: wait.NewSignal(), quit: make(chan struct{}), done: make(chan struct{})}
	if d.self, err = root.Open("."); err != nil {
		return nil, errors.Join(err, d.closeFiles())
	}
	for name, f := range map[string]**os.File{"usage": &d.usage.f, "sweeping": &d.sweeping} {
		if *f, err = root.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
			return nil, errors.Join(err, d.closeFiles())
		}
	}
	d.allowed.Store(c.opts.Size)
	return d, nil
}

func (c *Cache) openParent() (*os.Root, error) {
	mkdirAll, open, dir := os.MkdirAll, os.OpenRoot, c.opts.Dir
	if c.covered != nil {
		mkdirAll, open, dir = c.covered.MkdirAll, c.covered.OpenRoot, c.inCovered
	}
	if err := mkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return open(dir)
}

// openPrivate opens the directory of the layout. Files are opened relative to it from then on, so it
// is no way to anything else.
func openPrivate(parent *os.Root) (*os.Root, error) {
	if err := parent.Mkdir(layout, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return nil, err
	}
	root, err := parent.OpenRoot(layout)
	if err != nil {
		return nil, err
	}
	info, err := root.Stat(".")
	if err == nil {
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || int(st.Uid) != os.Geteuid() || info.Mode().Perm()&0o077 != 0 {
			err = object.Errorf(object.KindPermission, "%s %w", root.Name(), errNotPrivate)
		}
	}
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return root, nil
}

func (d *directory) close() error {
	close(d.quit)
	<-d.done
	return d.closeFiles()
}

func (d *directory) closeFiles() error {
	_, _, _ = d.self.Close(), d.usage.f.Close(), d.sweeping.Close() // one that was never opened says so
	return d.root.Close()
}

// checkLinked fails if the directory was removed or emptied.
func (d *directory) checkLinked() error {
	info, err := d.usage.f.Stat()
	if err == nil && info.Sys().(*syscall.Stat_t).Nlink == 0 {
		return errRemoved
	}
	return err
}

// probe fails unless the directory can take a block.
func (d *directory) probe() error {
	if err := d.checkLinked(); err != nil {
		return err
	}
	limit, err := d.room(d.usage.get())
	if err != nil {
		return err
	}
	if d.allowed.Store(limit); limit < leastRoom {
		return errFull
	}
	const name = "probe"
	defer func() { _ = d.root.Remove(name) }() // another process may have been first
	return d.root.WriteFile(name, make([]byte, pageSize), 0o600)
}

// openBlock opens a block for reading, with fewer system calls than os.Root and os.File need.
func (d *directory) openBlock(b block) (fd int, err error) {
	self, err := d.self.SyscallConn()
	if err == nil && self.Control(func(dir uintptr) {
		fd, err = unix.Openat(int(dir), b.name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}) != nil {
		err = os.ErrClosed
	}
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: b.name, Err: err}
	}
	return fd, nil
}

// read reads and checks the whole pages of a block from off on, and returns how many bytes of them
// there are without a gap.
func (d *directory) read(b block, off int64, pages []byte) (int, error) {
	fd, err := d.openBlock(b)
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	good, err := b.load(fd, off, pages)
	if err != nil {
		d.cache.damaged.Add(1)
		d.cache.opts.Logger.Debug("a cached block is corrupt and will be fetched again", "block", b.name, "error", err)
		_ = d.root.Remove(b.name)
		return 0, nil
	}
	var stat unix.Stat_t
	if good > 0 && unix.Fstat(fd, &stat) == nil && time.Since(time.Unix(stat.Mtim.Unix())) > touchAfter {
		now := time.Now()
		_ = d.root.Chtimes(b.name, now, now)
	}
	return good, nil
}

// write keeps pages of one block. The sums come last: a process that dies before leaves pages that are not there.
// Concurrent writers of a block write the same bytes. Nothing is synced: a page torn by a power cut
// fails its checksum.
func (d *directory) write(b block, off int64, pages []byte) error {
	if err := d.checkLinked(); err != nil {
		return err
	}
	if ok, err := d.take(roundUp(int64(len(pages))) + headSize); !ok {
		return err
	}
	f, err := d.create(b.name)
	if err != nil {
		return err
	}
	dataAt, sumAt := b.places(off)
	_, err = f.WriteAt(pages, dataAt)
	if err == nil {
		_, err = f.WriteAt(b.sums(off, pages), sumAt)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = d.root.Remove(b.name) // its room is of more use
		return err
	}
	return nil
}

func (d *directory) create(name string) (*os.File, error) {
	f, err := d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		if err := d.root.Mkdir(filepath.Dir(name), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
			return nil, err
		}
		f, err = d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	return f, err
}
