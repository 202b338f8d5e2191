// Package chunk stores immutable chunks on one node's disks. Each
// chunk is a file or a record in a pack, and is durable before Put returns. Every byte is verified
// before it is returned. See storage/DESIGN.md.
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package chunk

import (
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// The labels of the store's filesystem calls.
const (
	OpOpen       vfs.Op = "chunk.open"            // making and syncing the directories at start
	OpClean      vfs.Op = "chunk.clean"           // dropping a file that a crash left half-written
	OpUsage      vfs.Op = "chunk.usage"           //
	OpMkdir      vfs.Op = "chunk.mkdir"           //
	OpCreate     vfs.Op = "chunk.create"          // its writes are vfs.WriteOp(OpCreate)
	OpSync       vfs.Op = "chunk.sync"            // of a chunk's bytes
	OpRename     vfs.Op = "chunk.rename"          // from tmp to its place
	OpDirSync    vfs.Op = "chunk.dirsync"         // of any directory of chunks
	OpRead       vfs.Op = "chunk.read"            // opening; its reads are vfs.ReadOp(OpRead)
	OpStat       vfs.Op = "chunk.stat"            //
	OpList       vfs.Op = "chunk.list"            //
	OpMeasure    vfs.Op = "chunk.measure"         // of a file's size, for Size
	OpRemove     vfs.Op = "chunk.remove"          // of a released chunk
	OpAbandon    vfs.Op = "chunk.abandon"         // of a temporary file whose Put failed
	OpQuarantine vfs.Op = "chunk.quarantine.move" //

	OpPack       vfs.Op = "chunk.pack"        // creating a pack; its appends are vfs.WriteOp(OpPack)
	OpPackSync   vfs.Op = "chunk.pack.sync"   // of appended records
	OpPackCheck  vfs.Op = "chunk.pack.check"  // that the pack still exists
	OpPackRemove vfs.Op = "chunk.pack.remove" // of an emptied pack
	OpErase      vfs.Op = "chunk.erase"       // opening a pack; zeroing a marker is vfs.WriteOp(OpErase)
	OpEraseSync  vfs.Op = "chunk.erase.sync"  //
	OpCompact    vfs.Op = "chunk.compact"     // opening a pack to move its records
	OpRecover    vfs.Op = "chunk.recover"     // listing, opening and syncing packs to update the index

	OpIndex       vfs.Op = "chunk.index"        // creating a run or a manifest
	OpIndexSync   vfs.Op = "chunk.index.sync"   //
	OpIndexRename vfs.Op = "chunk.index.rename" // of the manifest
	OpIndexRemove vfs.Op = "chunk.index.remove" //
	OpIndexRead   vfs.Op = "chunk.index.open"   // of what an earlier process wrote
	OpNote        vfs.Op = "chunk.note"         // creating a file of deletion notes
	OpNoteSync    vfs.Op = "chunk.note.sync"    //
	OpNoteCheck   vfs.Op = "chunk.note.check"   // that the file still exists

	OpCache vfs.Op = "chunk.cache" // every call on a catalog, or on the copy of a run
	OpScrub vfs.Op = "chunk.scrub" // opening a pack to verify all of it

	OpJournalSync   vfs.Op = "chunk.journal.sync"   // of a segment, before its replay
	OpJournalRemove vfs.Op = "chunk.journal.remove" // of a replayed segment
	OpCheckpoint    vfs.Op = "chunk.checkpoint"     // the sync of a replayed chunk's file
	OpReplay        vfs.Op = "chunk.replay"         // reading a segment and rewriting its chunks
)

// Defaults of Options.
const (
	DefaultReserve   = 64 << 20
	DefaultOpenFiles = 256
)

// ReservedInodes is the number of free inodes below which a disk takes no more chunks. The rest are
// for its index and its quarantine.
const ReservedInodes = 16

// Options are what a store needs. FS, Dirs and Logger are required.
type Options struct {
	FS vfs.FS
	// Dirs are the disks: one directory each, made where missing. No other
	// process may use them; the caller holds the lock that says so.
	Dirs []string
	// Compression is for new chunks that ask for none by their id (see FirstOrdinal); those that are there keep theirs.
	Compression Compression
	// Reserve is the free space, in bytes, below which a disk takes no more
	// chunks, so that logs and deletes go on; 0 is DefaultReserve, negative none.
	Reserve int64
	// OpenFiles bounds the cache of open files (with their parsed headers);
	// 0 is DefaultOpenFiles, negative none.
	OpenFiles int
	// OnCorrupt, where set, is told of every chunk that fails a check, after it
	// was quarantined. It must not block for long; no lock is held.
	OnCorrupt func(id object.ChunkID, err error)
	// OnPackRemoved, where set, is called when the store finds that a pack or a chunk's file has vanished.
	// It must not block.
	OnPackRemoved func()
	Logger        *slog.Logger
}

func (o *Options) complete() error {
	switch {
	case o.FS == nil || o.Logger == nil:
		return object.Errorf(object.KindInvalid, "the chunk store needs a filesystem and a logger")
	case o.Compression > maxCompression:
		return object.Errorf(object.KindInvalid, "compression %d is unknown", o.Compression)
	}
	o.Dirs = slices.Clone(o.Dirs)
	for i, dir := range o.Dirs {
		o.Dirs[i] = filepath.Clean(dir)
		if slices.Contains(o.Dirs[:i], o.Dirs[i]) {
			return object.Errorf(object.KindInvalid, "the storage path %s is given twice", dir)
		}
	}
	o.Reserve = orDefault(o.Reserve, DefaultReserve)
	o.OpenFiles = int(orDefault(int64(o.OpenFiles), DefaultOpenFiles))
	return nil
}

func orDefault(v, def int64) int64 {
	if v == 0 {
		return def
	}
	return max(v, 0)
}

// Store is the chunks of one node. It is safe for concurrent use. Contexts are
// looked at before and between disk operations; one that hangs in the kernel
// holds its caller until the disk is abandoned (see Hang), or else until the kernel lets go.
type Store struct {
	opts    Options
	log     *slog.Logger
	codec   *codec
	locks   idLocks
	files   *fileCache
	buffers sync.Pool // *[]byte with room for one frame, compressed or not
	bodies  sync.Pool // *[]byte of a compressed chunk
	temps   atomic.Uint64
	stats   counters

	attaching sync.Mutex // held while attached is replaced
	attached  atomic.Pointer[[]*disk]
	hangs     sync.Map      // of directory to *Hang
	away      atomic.Bool   // see SetAway
	gaps      atomic.Uint64 // counts the changes of away, and the disks that listings have left out

	limits  packLimits
	packing atomic.Bool // see EnablePacks
	paging  atomic.Bool // see EnablePages

	packingShards atomic.Bool              // see EnableShardPacks
	cache         atomic.Pointer[cacheDir] // see EnableCache
	reindexed     atomic.Bool              // see Reindexed
	keptFree      atomic.Pointer[headroom] // see KeepFree
	lookups       lookups
}

// Open opens or makes the store. It recovers the packs, replays any journal, and drops the temporary
// files that a crash left.
func Open(opts Options) (*Store, error) {
	if len(opts.Dirs) == 0 {
		return nil, object.Errorf(object.KindInvalid, "no storage path is given: name at least one directory")
	}
	s, err := New(opts)
	if err != nil {
		return nil, err
	}
	for _, dir := range s.opts.Dirs {
		if err := s.Attach(dir, nil); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

// New returns a store without disks, for a caller that attaches them itself.
func New(opts Options) (*Store, error) {
	if err := opts.complete(); err != nil {
		return nil, err
	}
	s := &Store{
		opts:   opts,
		log:    opts.Logger.With("component", "chunk"),
		codec:  newCodec(),
		limits: defaultPackLimits(),
		files:  newFileCache(opts.OpenFiles),
	}
	s.buffers.New = func() any { b := make([]byte, 0, maxEncoded()); return &b }
	s.bodies.New = func() any { return new([]byte) }
	s.attached.Store(new([]*disk))
	return s, nil
}

// Close writes the indexes and closes the cached files. Calls must have ended before.
func (s *Store) Close() error {
	for _, d := range s.disks() {
		d.close()
	}
	return s.files.close()
}

// DiskUsage is the state of one disk.
type DiskUsage struct {
	Dir string
	vfs.Usage
	// Failed says why the disk takes no more writes, where that is so.
	Failed error
	// Bypassed means that it has failed or is being drained, and other disks take its writes.
	Bypassed bool
}

// Usage tells the state of each disk, at most a second old.
func (s *Store) Usage() ([]DiskUsage, error) {
	var list []DiskUsage
	var errs []error
	for _, d := range s.disks() {
		u, err := d.space()
		if !s.absorb(d, err) {
			errs = append(errs, err)
		}
		list = append(list, DiskUsage{Dir: d.dir, Usage: u, Failed: d.failure(), Bypassed: !d.takesWrites() && s.hasWritableBesides(d)})
	}
	return list, errors.Join(errs...)
}

// counters count since Open.
type counters struct {
	puts, putBytes, storedBytes, reads, readBytes, deletes, corrupt, mismatched atomic.Int64
}

// Stats are counts since Open.
type Stats struct {
	Puts, PutBytes, StoredBytes int64 // new chunks; logical and stored bytes
	Reads, ReadBytes            int64 // calls, and logical bytes given out
	Deletes                     int64 // files and records removed
	Corrupt                     int64 // chunks quarantined
	Mismatched                  int64 // reads that asked for another SHA-256 than the chunk's
	DirSyncs, DirSyncRequests   int64 // the latter share the former
	OpenFiles                   int   // cached now
}

// Stats is the counts of now.
func (s *Store) Stats() Stats {
	c := &s.stats
	st := Stats{
		Puts: c.puts.Load(), PutBytes: c.putBytes.Load(), StoredBytes: c.storedBytes.Load(),
		Reads: c.reads.Load(), ReadBytes: c.readBytes.Load(), Deletes: c.deletes.Load(),
		Corrupt: c.corrupt.Load(), Mismatched: c.mismatched.Load(), OpenFiles: s.files.len(),
	}
	for _, d := range s.disks() {
		st.DirSyncs += d.syncs.made.Load()
		st.DirSyncRequests += d.syncs.asked.Load()
	}
	return st
}

// failed dresses an error with operation and chunk.
func failed(op string, id object.ChunkID, err error) error {
	if err == nil {
		return nil // without the cost of naming the chunk
	}
	return object.WithOp(err, op, "", id.String())
}

// closeWith closes c after an error that matters more.
func closeWith(c io.Closer, err *error) {
	if cerr := c.Close(); *err == nil {
		*err = cerr
	}
}
