// Package spindle counts the work that hard disks would have with the calls on a filesystem.
//
// The model has no caches, so its counts are upper bounds. A disk seeks for each call that takes a
// path, for each sync, for every hundred names of a directory, and for each read or write that does
// not begin where its last one ended.
package spindle

import (
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A modelled disk does 120 seeks, or transfers 180 MB, in a second.
const (
	SeeksPerSecond = 120
	BytesPerSecond = 180e6

	namesPerSeek = 100
	blockSize    = 4096
)

// Counts is the work of one disk, or of several.
type Counts struct {
	Seeks, Reads  int64
	Read, Written int64 // bytes
	Disks         int   // that had any work
}

// Time is how long the work would take one disk.
func (c Counts) Time() time.Duration {
	return time.Duration((float64(c.Seeks)/SeeksPerSecond + float64(c.Read+c.Written)/BytesPerSecond) * float64(time.Second))
}

// Plus adds the counts of other disks.
func (c Counts) Plus(o Counts) Counts {
	return Counts{c.Seeks + o.Seeks, c.Reads + o.Reads, c.Read + o.Read, c.Written + o.Written, c.Disks + o.Disks}
}

// FS counts the calls on the chunks, packs and indexes in some storage paths. It leaves out their
// identities and locks, which a node reads every second from the kernel's cache. It is safe for
// concurrent use.
type FS struct {
	vfs.FS
	dirs []string

	mu    sync.Mutex // guards disks and what they point to
	disks map[string]*disk
}

type disk struct {
	Counts
	file string // where the head is
	end  int64
}

// New counts the calls on base, with one disk for each directory.
func New(base vfs.FS, dirs ...string) *FS {
	return &FS{FS: base, dirs: dirs, disks: map[string]*disk{}}
}

// Take returns the counts since its last call.
func (f *FS) Take() (sum Counts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, d := range f.disks {
		sum = sum.Plus(d.Counts)
	}
	clear(f.disks)
	return sum
}

func (f *FS) count(name string, work func(*disk)) {
	for _, dir := range f.dirs {
		rest, ok := strings.CutPrefix(name, dir+string(filepath.Separator))
		if !ok || strings.HasPrefix(rest, "STORE") || rest == "LOCK" {
			continue
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.disks[dir] == nil {
			f.disks[dir] = &disk{Counts: Counts{Disks: 1}}
		}
		work(f.disks[dir])
		return
	}
}

func (f *FS) seek(name string, times int) {
	f.count(name, func(d *disk) { d.Seeks, d.file = d.Seeks+int64(times), "" })
}

// OpenFile implements vfs.FS.
func (f *FS) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f.seek(name, 1)
	opened, err := f.FS.OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &file{File: opened, fs: f}, nil
}

// Rename implements vfs.FS.
func (f *FS) Rename(op vfs.Op, from, to string) error {
	f.seek(to, 1)
	return f.FS.Rename(op, from, to)
}

// Remove implements vfs.FS.
func (f *FS) Remove(op vfs.Op, name string) error {
	f.seek(name, 1)
	return f.FS.Remove(op, name)
}

// MkdirAll implements vfs.FS.
func (f *FS) MkdirAll(op vfs.Op, name string, perm fs.FileMode) error {
	f.seek(name, 1)
	return f.FS.MkdirAll(op, name, perm)
}

// SyncDir implements vfs.FS.
func (f *FS) SyncDir(op vfs.Op, name string) error {
	f.seek(name, 1)
	return f.FS.SyncDir(op, name)
}

// Stat implements vfs.FS.
func (f *FS) Stat(op vfs.Op, name string) (fs.FileInfo, error) {
	f.seek(name, 1)
	return f.FS.Stat(op, name)
}

// ReadDir implements vfs.FS.
func (f *FS) ReadDir(op vfs.Op, name string) ([]fs.DirEntry, error) {
	list, err := f.FS.ReadDir(op, name)
	f.seek(name, 1+len(list)/namesPerSeek)
	return list, err
}

type file struct {
	vfs.File
	fs  *FS
	pos int64 // of Read and Write
}

// transfer takes a gap or an overlap of less than a block for no seek, since disks move whole blocks.
func (f *file) transfer(off int64, read, written int) {
	f.fs.count(f.Name(), func(d *disk) {
		if d.file != f.Name() || off <= d.end-blockSize || off >= d.end+blockSize {
			d.Seeks++
		}
		if read > 0 {
			d.Reads++
		}
		d.file, d.end = f.Name(), off+int64(read+written)
		d.Read, d.Written = d.Read+int64(read), d.Written+int64(written)
	})
}

func (f *file) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	f.transfer(off, n, 0)
	return n, err
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(b, off)
	f.transfer(off, 0, n)
	return n, err
}

func (f *file) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	if err != io.EOF {
		f.transfer(f.pos, n, 0)
	}
	f.pos += int64(n)
	return n, err
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.transfer(f.pos, 0, n)
	f.pos += int64(n)
	return n, err
}

func (f *file) Sync(op vfs.Op) error {
	f.fs.seek(f.Name(), 1)
	return f.File.Sync(op)
}
