package chunk

import (
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// watchedFS makes every call under a disk's watchdog.
type watchedFS struct {
	base vfs.FS
	w    *watchdog
}

func (f watchedFS) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	under := watch[vfs.File]
	if flag&os.O_CREATE != 0 {
		under = change
	}
	file, err := under(f.w, func() (vfs.File, error) { return f.base.OpenFile(op, name, flag, perm) }, closeUnused)
	if err != nil {
		return nil, err
	}
	return &watchedFile{file, f.w}, nil
}

func closeUnused[T io.Closer](c T) { _ = c.Close() }

func (f watchedFS) Lock(op vfs.Op, name string) (io.Closer, error) {
	return watch(f.w, func() (io.Closer, error) { return f.base.Lock(op, name) }, closeUnused)
}

func (f watchedFS) Rename(op vfs.Op, from, to string) error {
	return f.w.run(func() error { return f.base.Rename(op, from, to) })
}

func (f watchedFS) Remove(op vfs.Op, name string) error {
	return f.w.run(func() error { return f.base.Remove(op, name) })
}

func (f watchedFS) MkdirAll(op vfs.Op, name string, perm fs.FileMode) error {
	return f.w.run(func() error { return f.base.MkdirAll(op, name, perm) })
}

func (f watchedFS) SyncDir(op vfs.Op, name string) error {
	return f.w.run(func() error { return f.base.SyncDir(op, name) })
}

func (f watchedFS) ReadDir(op vfs.Op, name string) ([]fs.DirEntry, error) {
	return watch(f.w, func() ([]fs.DirEntry, error) { return f.base.ReadDir(op, name) }, nil)
}

func (f watchedFS) Stat(op vfs.Op, name string) (fs.FileInfo, error) {
	return watch(f.w, func() (fs.FileInfo, error) { return f.base.Stat(op, name) }, nil)
}

func (f watchedFS) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	return watch(f.w, func() (vfs.Usage, error) { return f.base.Usage(op, dir) }, nil)
}

// watchedFile is a file of a watchedFS.
type watchedFile struct {
	base vfs.File
	w    *watchdog
}

// unwatched returns the file of the underlying filesystem.
func unwatched(f vfs.File) vfs.File {
	if watched, ok := f.(*watchedFile); ok {
		return watched.base
	}
	return f
}

func (f *watchedFile) Name() string               { return f.base.Name() }
func (f *watchedFile) Stat() (fs.FileInfo, error) { return watch(f.w, f.base.Stat, nil) }
func (f *watchedFile) Read(b []byte) (int, error) { return f.w.read(b, f.base.Read) }

func (f *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	if f.w.mayAbandon() && readCached(f.base, b, off) {
		return len(b), nil
	}
	return f.w.read(b, func(b []byte) (int, error) { return f.base.ReadAt(b, off) })
}

// read is watch for a call that fills dst. One that may be abandoned gets a buffer of its own, since
// it could otherwise overwrite whatever the caller has put into dst by the time the disk responds.
func (w *watchdog) read(dst []byte, call func([]byte) (int, error)) (int, error) {
	if !w.mayLeave() {
		return watchInPlace(w, func() (int, error) { return call(dst) })
	}
	var mu sync.Mutex // guards wanted, and dst while that is true
	wanted := true
	n, err := watch(w, func() (int, error) {
		own := iobuf.Get(len(dst))
		defer iobuf.Put(own)
		n, err := call(own)
		mu.Lock()
		defer mu.Unlock()
		if wanted {
			copy(dst, own[:n])
		}
		return n, err
	}, nil)
	mu.Lock()
	defer mu.Unlock()
	wanted = false
	return n, err
}

func (f *watchedFile) Write(b []byte) (int, error) {
	return change(f.w, func() (int, error) { return f.base.Write(b) }, nil)
}

func (f *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	return change(f.w, func() (int, error) { return f.base.WriteAt(b, off) }, nil)
}

func (f *watchedFile) Truncate(op vfs.Op, size int64) error {
	return f.w.run(func() error { return f.base.Truncate(op, size) })
}

func (f *watchedFile) Sync(op vfs.Op) error {
	err := f.w.run(func() error { return f.base.Sync(op) })
	if err == nil {
		f.w.noteSync()
	}
	return err
}

// Close of a file on an abandoned disk succeeds, and takes effect once the disk responds. What was
// acknowledged has been synced.
func (f *watchedFile) Close() error {
	closeOnce := sync.OnceValue(f.base.Close)
	if err := f.w.run(closeOnce); err != ErrHung {
		return err
	}
	go func() {
		<-f.w.ended
		_ = closeOnce()
	}()
	return nil
}
