package chunk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// disk is one of a store's directories:
//
//	chunks/<partition, 4 hex>/<first byte of the upload id, 2 hex>/<chunk id>
//	packs/       small chunks
//	index/       where they are in the packs
//	tmp/         files being written, and a catalog that has no better place; emptied by Open
//	quarantine/  files that failed a check; kept for a person to look at
//	journal.<n>  segments of an older build's journal; replayed and removed by Open
//
// The first byte of the upload id (random) spreads the uploads, keeps one
// upload's chunks together, so that their directory syncs can be shared, and
// makes directory order chunk id order.
type disk struct {
	dir        string
	fs         vfs.FS // under the watchdog
	watchdog   *watchdog
	witnessing sync.Map // the *watchdog of each other disk for which this one is being tested
	log        *slog.Logger
	syncs      *syncGroup // of directories
	packs      *packSet
	files      *fileSet
	store      *Store
	device     uint64        // as of open
	sharers    atomic.Uint64 // the attached disks on that device
	free       atomic.Uint64 // its free bytes when they were last measured
	puts       atomic.Int64  // in progress

	writing  wait.RWMutex                 // held shared by each put, so that drain can wait for them
	draining atomic.Bool                  // it takes no new chunks
	failed   atomic.Pointer[object.Error] // why it takes no writes at all
	refusal  atomic.Pointer[object.Error] // see Store.Refusal

	mu      wait.Mutex      // guards what follows
	settled map[string]bool // directories below chunks/ whose names are known to be durable
	usage   vfs.Usage
	usageAt time.Time
}

func (s *Store) newDisk(dir string) *disk {
	d := &disk{dir: dir, store: s, log: s.log, settled: map[string]bool{}}
	d.watchdog = newWatchdog(s, d)
	d.fs = watchedFS{s.opts.FS, d.watchdog}
	d.syncs, d.packs, d.files = newSyncGroup(d), newPackSet(d, s.limits), newFileSet(d)
	return d
}

func (d *disk) chunks() string     { return filepath.Join(d.dir, "chunks") }
func (d *disk) packsDir() string   { return filepath.Join(d.dir, "packs") }
func (d *disk) indexDir() string   { return filepath.Join(d.dir, "index") }
func (d *disk) tmp() string        { return filepath.Join(d.dir, "tmp") }
func (d *disk) quarantine() string { return filepath.Join(d.dir, "quarantine") }

func (d *disk) partition(p object.PartitionID) string {
	return filepath.Join(d.chunks(), fmt.Sprintf("%04x", uint16(p)))
}

// leaf is the directory of a chunk.
func (d *disk) leaf(id object.ChunkID) string {
	return filepath.Join(d.partition(id.Owner), fmt.Sprintf("%02x", id.Upload[0]))
}

func (d *disk) path(id object.ChunkID) string { return filepath.Join(d.leaf(id), id.String()) }

// privateDir is the mode of the directories with content. Other users of the machine must not read from
// the disk what the node would refuse them.
const privateDir = 0o700

// closeToOthers gives that mode to directories that an earlier release has created. A filesystem
// without modes refuses, and the node must still serve from it.
func (d *disk) closeToOthers(dirs []string) {
	for _, dir := range dirs {
		if info, err := d.fs.Stat(OpOpen, dir); err == nil && info.Mode().Perm()&^privateDir != 0 {
			_ = os.Chmod(dir, privateDir)
		}
	}
}

// open makes the directories, replays any journal, drops what a crash left half-written, and loads
// the packs.
func (d *disk) open() error {
	made := missingParents(d.fs, d.dir)
	dirs := []string{d.chunks(), d.tmp(), d.quarantine()}
	if _, err := d.fs.Stat(OpOpen, d.packsDir()); err == nil {
		dirs, made = append(dirs, d.indexDir()), append(made, d.packsDir())
	}
	for _, dir := range dirs {
		if err := d.fs.MkdirAll(OpOpen, dir, privateDir); err != nil {
			return err
		}
	}
	d.closeToOthers(append(dirs, d.packsDir()))
	if err := d.replayJournal(); err != nil {
		return err
	}
	for _, dir := range append(made, d.dir) {
		if err := d.fs.SyncDir(OpOpen, dir); err != nil {
			return err
		}
	}
	left, err := d.fs.ReadDir(OpOpen, d.tmp())
	if err != nil {
		return err
	}
	for _, e := range left {
		if err := d.fs.Remove(OpClean, filepath.Join(d.tmp(), e.Name())); err != nil {
			return err
		}
	}
	u, err := d.space()
	d.device = u.Device
	if err != nil {
		return err
	}
	return d.packs.load()
}

// missingParents lists the directories that must be synced once dir is made:
// its parent, and the parents of all that are not there yet.
func missingParents(f vfs.FS, dir string) []string {
	var list []string
	for {
		parent := filepath.Dir(dir)
		if parent == dir {
			return list
		}
		list = append(list, parent)
		if _, err := f.Stat(OpOpen, parent); err == nil {
			return list
		}
		dir = parent
	}
}

// usageAge is how long the answer of Usage is believed.
const usageAge = time.Second

// space is the disk's capacity, at most usageAge old.
func (d *disk) space() (vfs.Usage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.usageAt) < usageAge {
		return d.usage, nil
	}
	u, err := d.fs.Usage(OpUsage, d.dir)
	if err == nil {
		d.usage, d.usageAt = u, time.Now()
		d.free.Store(u.FreeBytes)
	}
	return u, err
}

// filled ends what space believes: within usageAge a fast writer gets through the whole reserve.
func (d *disk) filled() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.usageAt = time.Time{}
}

// writable returns why the disk does not take a chunk of n bytes, or nil.
func (d *disk) writable(n, reserve int64) error {
	if err := d.failure(); err != nil {
		return err
	}
	if d.draining.Load() {
		return object.Errorf(object.KindNoSpace, "%s is being drained", d.dir)
	}
	u, err := d.space()
	if err != nil {
		return err
	}
	if u.FreeBytes < uint64(n+reserve) {
		return object.Errorf(object.KindNoSpace,
			"%s has %d bytes free, and %d are reserved: delete data or add a disk", d.dir, u.FreeBytes, reserve)
	}
	if reserve > 0 && u.LacksInodes(ReservedInodes) {
		return object.Errorf(object.KindNoSpace, "%s is out of inodes: delete files there or add a disk", d.dir)
	}
	return nil
}

// failure is nil, or the error that writes to the disk get.
func (d *disk) failure() error {
	if err := d.failed.Load(); err != nil {
		return err
	}
	return nil
}

func (d *disk) fail(err error) {
	failure := &object.Error{Kind: object.KindInternal, Err: fmt.Errorf("%s accepts no writes (%w): replace the disk ('bucketdb disk replace'), or repair it and restart the node", d.dir, err)}
	if d.failed.CompareAndSwap(nil, failure) {
		simhook.Reach(simhook.DiskFailed)
		d.log.Error("a disk has failed, and takes no more writes", "dir", d.dir, "err", err)
	}
}

// sync makes the names in dir durable. After a failure nothing does: what the
// kernel still knows of the change is unknown, and a second try that succeeds
// would prove nothing.
func (d *disk) sync(ctx context.Context, dir string) error {
	return d.syncs.sync(ctx, dir, func() error { return d.fs.SyncDir(OpDirSync, dir) })
}

// settleChunk makes the name of a chunk durable whose bytes are. Bytes are synced
// before a file gets its name, so a name needs no more than this.
func (d *disk) settleChunk(ctx context.Context, id object.ChunkID) error {
	if err := d.sync(ctx, d.leaf(id)); err != nil {
		return err
	}
	return d.settle(ctx, id)
}

// settle makes the names of a chunk's directory and of its parent durable, once.
func (d *disk) settle(ctx context.Context, id object.ChunkID) error {
	leaf, partition := d.leaf(id), d.partition(id.Owner)
	d.mu.Lock()
	done, parentDone := d.settled[leaf], d.settled[partition]
	d.mu.Unlock()
	if done {
		return nil
	}
	list, err := d.fs.ReadDir(OpList, partition) // all of these get settled by one sync
	if err != nil {
		return err
	}
	if err := d.sync(ctx, partition); err != nil {
		return err
	}
	if !parentDone {
		if err := d.sync(ctx, d.chunks()); err != nil {
			return err
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.settled[partition] = true
	for _, e := range list {
		d.settled[filepath.Join(partition, e.Name())] = true
	}
	return nil
}

// makeLeaf makes a chunk's directory unless it is known.
func (d *disk) makeLeaf(id object.ChunkID) error {
	leaf := d.leaf(id)
	d.mu.Lock()
	done := d.settled[leaf]
	d.mu.Unlock()
	if done {
		return nil
	}
	return d.fs.MkdirAll(OpMkdir, leaf, 0o755)
}

// unsettle forgets a directory that turned out to be missing.
func (d *disk) unsettle(id object.ChunkID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.settled, d.leaf(id))
	delete(d.settled, d.partition(id.Owner))
}

// writeSynced writes a file and makes its content durable, but not its name. After an error it
// removes the file.
func writeSynced(fsys vfs.FS, create, sync vfs.Op, path string, b []byte) error {
	f, err := fsys.OpenFile(create, path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.Write(b); err == nil {
		err = f.Sync(sync)
	}
	if closeWith(f, &err); err != nil {
		_ = fsys.Remove(OpAbandon, path) // if it stays, nothing reads it
	}
	return err
}

// hasFile reports whether the chunk has a file of its own on this disk.
func (d *disk) hasFile(op vfs.Op, id object.ChunkID) (bool, error) {
	if !d.files.mayHave(id) {
		return false, nil
	}
	_, err := d.fs.Stat(op, d.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// reportLoss reports that chunks have vanished from the disk behind the store's back.
func (d *disk) reportLoss() {
	if report := d.store.opts.OnPackRemoved; report != nil {
		report()
	}
}

// close waits for the changes in progress, and saves what the store knows of the disk.
func (d *disk) close() {
	d.packs.close()
	d.files.close()
}
