package sim

import (
	"io"
	"io/fs"
	"math/rand"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// SyncLatency is how long a sync takes on a Disk, unless SetSyncLatency changes it.
const SyncLatency = time.Millisecond

// opSetup labels the simulator's own calls.
const opSetup vfs.Op = "sim.setup"

// Disk holds the directory of one node. Its files are in memory, and remember what was synced.
//
// Badger makes its own system calls, so its subdirectory is a real one. A node reads only Badger's
// tables, which Badger syncs before it names them, so a copy of the rest of that directory is what
// any crash leaves of it.
type Disk struct {
	// Dir is the directory to give to the node.
	Dir string

	t       testing.TB
	memory  *vfs.PowerCut
	latency atomic.Int64
	full    atomic.Bool
	tight   atomic.Bool
	free    atomic.Uint64
	foreign atomic.Uint64 // the bytes that LeaveFree has taken
	failing atomic.Pointer[failure]

	awaitSync func() // of the process that has mounted the disk
}

// NewDisk returns an empty disk.
func NewDisk(t testing.TB) *Disk {
	t.Helper()
	d := &Disk{Dir: t.TempDir(), t: t, memory: vfs.NewPowerCut()}
	d.SetSyncLatency(SyncLatency)
	d.MakeDir(d.Dir)
	t.Cleanup(func() { d.memory.Discard() })
	return d
}

// MakeDir durably creates a directory, which need not be below Dir.
func (d *Disk) MakeDir(dir string) {
	d.t.Helper()
	defer d.syncAtOnce()()
	d.must(d.memory.MkdirAll(opSetup, dir, 0o755))
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		d.must(d.memory.SyncDir(opSetup, filepath.Dir(dir)))
	}
}

// syncAtOnce lets the simulator's own syncs take no time, even on a paused host, until restore.
func (d *Disk) syncAtOnce() (restore func()) {
	d.memory.DuringSync(nil)
	return func() { d.memory.DuringSync(d.awaitSync) }
}

func (d *Disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// SetFree makes the disk report so many free bytes whatever it holds, or with 0 the true number.
func (d *Disk) SetFree(bytes uint64) { d.free.Store(bytes) }

// LeaveFree fills the disk with another program's data until so many bytes are free, or with 0 removes
// that data. Only the reported space changes, which the node's own files then use up.
func (d *Disk) LeaveFree(bytes uint64) {
	u, err := d.memory.Usage(opSetup, d.Dir)
	d.must(err)
	if bytes == 0 {
		bytes = u.FreeBytes
	}
	d.foreign.Store(u.FreeBytes - min(bytes, u.FreeBytes))
}

func (d *Disk) badgerDir() string { return filepath.Join(d.Dir, "badger") }

// SetSyncLatency sets how long each sync takes from now on.
func (d *Disk) SetSyncLatency(latency time.Duration) { d.latency.Store(int64(latency)) }

// SetFull fills the disk, or frees it again. A full disk reports no free space, and fails the
// writes that would make a file longer.
func (d *Disk) SetFull(full bool) { d.full.Store(full) }

// SetNearlyFull makes the disk report that 3 % are free, or ends that. Writes go on.
func (d *Disk) SetNearlyFull(tight bool) { d.tight.Store(tight) }

// Mount returns the filesystem for a process.
func (d *Disk) Mount(p *Process) vfs.FS {
	d.awaitSync = func() { p.sleep(time.Duration(d.latency.Load())) }
	d.memory.DuringSync(d.awaitSync)
	return &diskFS{disk: d, memory: d.memory}
}

// Crash takes the disk from its process, whose goroutines must all be waiting. If power is not nil,
// it decides which unsynced writes are lost or torn. The process goes on with a copy. Call release
// once it has ended, and before the next Mount.
func (d *Disk) Crash(power *rand.Rand) (release func()) {
	d.t.Helper()
	old, saved := d.memory, d.badgerDir()+".crashed"
	if d.memory = old.Clone(); power != nil {
		d.memory = d.memory.Crash(power)
	}
	d.must(copyWithoutMemtables(saved, d.badgerDir()))
	return func() {
		old.Discard()
		d.must(os.RemoveAll(d.badgerDir()))
		d.must(os.Rename(saved, d.badgerDir()))
	}
}

func copyWithoutMemtables(to, from string) error {
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(from)
	if os.IsNotExist(err) { // the process had not got that far
		return nil
	}
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		var data []byte
		if e.IsDir() {
			err = copyWithoutMemtables(target, source)
		} else if filepath.Ext(source) == ".mem" {
			continue
		} else if data, err = os.ReadFile(source); err == nil {
			err = os.WriteFile(target, data, 0o600)
		}
		if err != nil {
			break
		}
	}
	return err
}

// diskFS is one process's view of a Disk.
type diskFS struct {
	disk   *Disk
	memory *vfs.PowerCut
}

func (f *diskFS) of(name string) vfs.FS {
	if strings.HasPrefix(name, f.disk.badgerDir()) {
		return vfs.OS()
	}
	return f.memory
}

func (f *diskFS) OpenFile(op vfs.Op, name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.of(name).OpenFile(op, name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &diskFile{file, f}, nil
}

func (f *diskFS) Usage(op vfs.Op, dir string) (vfs.Usage, error) {
	u, err := f.memory.Usage(op, f.disk.Dir)
	u.FreeBytes -= min(u.FreeBytes, f.disk.foreign.Load())
	if f.disk.tight.Load() {
		u.TotalBytes = u.FreeBytes / 3 * 100
	}
	if free := f.disk.free.Load(); free > 0 {
		u.FreeBytes = free
	}
	if f.disk.full.Load() {
		u.FreeBytes = 0
	}
	return u, err
}

func (f *diskFS) Rename(op vfs.Op, from, to string) error { return f.of(to).Rename(op, from, to) }
func (f *diskFS) SyncDir(op vfs.Op, name string) error    { return f.of(name).SyncDir(op, name) }
func (f *diskFS) Remove(op vfs.Op, name string) error     { return f.of(name).Remove(op, name) }

func (f *diskFS) MkdirAll(op vfs.Op, name string, perm fs.FileMode) error {
	return f.of(name).MkdirAll(op, name, perm)
}

func (f *diskFS) ReadDir(op vfs.Op, name string) ([]fs.DirEntry, error) {
	return f.of(name).ReadDir(op, name)
}

func (f *diskFS) Stat(op vfs.Op, name string) (fs.FileInfo, error) { return f.of(name).Stat(op, name) }
func (f *diskFS) Lock(op vfs.Op, name string) (io.Closer, error)   { return f.of(name).Lock(op, name) }

type diskFile struct {
	vfs.File
	fs *diskFS
}

func (f *diskFile) noSpace() error {
	return &fs.PathError{Op: "write", Path: f.Name(), Err: syscall.ENOSPC}
}

func (f *diskFile) Read(b []byte) (int, error) {
	if err := f.fs.disk.ioError("read", f.Name()); err != nil {
		return 0, err
	}
	return f.File.Read(b)
}

func (f *diskFile) ReadAt(b []byte, off int64) (int, error) {
	if err := f.fs.disk.ioError("read", f.Name()); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, off)
}

func (f *diskFile) Sync(op vfs.Op) error {
	if err := f.fs.disk.ioError("sync", f.Name()); err != nil {
		return err
	}
	return f.File.Sync(op)
}

func (f *diskFile) Write(b []byte) (int, error) {
	if err := f.fs.disk.ioError("write", f.Name()); err != nil {
		return 0, err
	}
	if f.fs.disk.full.Load() {
		return 0, f.noSpace()
	}
	return f.File.Write(b)
}

func (f *diskFile) WriteAt(b []byte, off int64) (int, error) {
	if err := f.fs.disk.ioError("write", f.Name()); err != nil {
		return 0, err
	}
	if f.fs.disk.full.Load() {
		if info, err := f.Stat(); err == nil && off+int64(len(b)) > info.Size() {
			return 0, f.noSpace()
		}
	}
	return f.File.WriteAt(b, off)
}
