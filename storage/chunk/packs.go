package chunk

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// packLimits are the sizes at which packs roll over. Tests lower them.
type packLimits struct {
	packBytes int64 // a pack of this size takes no more appends
	backlog   int64 // changes that start a checkpoint of the index
	held      int   // entries in memory at which a disk whose tables cannot be written is indexed no further
	fewFiles  int64 // see disk.needsLook
}

func defaultPackLimits() packLimits {
	return packLimits{packBytes: simhook.Size(simhook.PackBytes, int64(64<<20)), backlog: 4096, held: 1 << 20,
		fewFiles: simhook.Size(simhook.FewFiles, int64(1024))}
}

// EnablePacks lets puts of up to 1 MiB go into packs. Call it only once no build that ignores packs
// can open the directories.
func (s *Store) EnablePacks() { s.packing.Store(true) }

// EnableShardPacks lets chunks of up to 1 MiB and 4 KiB go into packs, which covers a shard of 1 MiB
// with its trailer. Call it only once no build that lacks version 2 of packs can open the directories.
func (s *Store) EnableShardPacks() { s.packingShards.Store(true) }

// fitsPack reports whether a chunk of so many logical bytes goes into a pack.
func (s *Store) fitsPack(length int64) bool {
	limit := int64(maxPacked)
	if s.packingShards.Load() {
		limit = maxPackedShard
	}
	return s.packing.Load() && length <= simhook.Size(simhook.PackedBytes, limit)
}

// packSet is the packs of one disk. storage/DESIGN.md has its invariants. A change of a chunk
// holds the lock of its ID. The lock order is IDs, maintaining, changing, appending. A lookup may
// rebuild the index, so none is made while one of the last three is held.
type packSet struct {
	disk    *disk
	limits  packLimits
	index   atomic.Pointer[index]
	notes   notes
	syncs   *syncGroup
	punches atomic.Bool   // the filesystem has punched a hole
	direct  atomic.Uint32 // the last pack that was opened for direct writes

	maintaining wait.Mutex   // held by a checkpoint, a rebuild or close
	changing    wait.RWMutex // held shared from a change of a pack until the index has it
	closed      atomic.Bool  // set under both
	detached    atomic.Bool  // the disk has left the store, and counts as empty once closed

	appending wait.Mutex  // guards the next three
	active    *activePack // may be nil
	next      uint32      // the number of the next pack
	hasDirs   bool        // packs/ and index/ are known to be durable

	closing       context.Context // ends a checkpoint in the background
	beginClosing  context.CancelFunc
	checkpointing atomic.Bool
	checkpoints   sync.WaitGroup
	postponed     atomic.Int64 // the backlog at which the last checkpoint failed

	rebuildErr error     // of the last rebuild; guarded by maintaining
	rebuiltAt  time.Time // likewise

	// Only Compact uses these.
	stuck   map[uint32]int64 // the live bytes of the packs that it could not remove
	retried time.Time        // when it last gave those and the suspect ones another try
	tidyAt  tidyState        // when it last found no pack to rewrite
}

func newPackSet(d *disk, limits packLimits) *packSet {
	ps := &packSet{disk: d, limits: limits, notes: notes{disk: d}, syncs: newSyncGroup(d), stuck: map[uint32]int64{}}
	ps.closing, ps.beginClosing = context.WithCancel(context.Background())
	ps.notes.rotate()
	return ps
}

func (d *disk) packPath(name packName) string { return filepath.Join(d.packsDir(), name.String()) }

// openPack opens a pack of x. One that x does not know is fs.ErrNotExist.
func (x *index) openPack(op vfs.Op, number uint32, flag int) (packFile, error) {
	p, ok := x.pack(number)
	if !ok {
		return packFile{}, fs.ErrNotExist
	}
	f, err := x.disk.fs.OpenFile(op, x.disk.packPath(p.packName), flag, 0)
	if errors.Is(err, fs.ErrNotExist) || p.missing && err == nil {
		x.setMissing(number, err != nil)
	}
	if err == nil && number == x.disk.packs.direct.Load() {
		forbidReadAhead(f) // see openDirect
	}
	return packFile{f, p.packName}, err
}

func (ps *packSet) errClosed() error {
	return object.Errorf(object.KindUnavailable, "%s is no longer in use", ps.disk.dir)
}

// consult runs read on the index. If that turns out damaged, it is rebuilt and read runs again.
func (ps *packSet) consult(read func(*index) error) error {
	for rebuilt := false; ; {
		x := ps.index.Load()
		switch err := read(x); {
		case errors.Is(err, errIndexDamaged) && !rebuilt:
			if err := ps.rebuild(x, err); err != nil {
				return err
			}
			rebuilt = true
		case err != errIndexClosed:
			return err
		case ps.index.Load() != x:
		case ps.detached.Load():
			return nil
		default:
			return ps.errClosed()
		}
	}
}

// lookup returns a chunk's entry, which has no location if no pack has the chunk.
func (ps *packSet) lookup(id object.ChunkID) (entry, error) {
	e := entry{id: id}
	err := ps.consult(func(x *index) (err error) {
		e.location, err = x.lookup(id)
		return err
	})
	return e, err
}

// list returns up to limit chunks from an ID on.
func (ps *packSet) list(from object.ChunkID, limit int) (list []entry, err error) {
	err = ps.consult(func(x *index) (err error) {
		list, err = x.list(from, limit)
		return err
	})
	return list, err
}

// beginChange starts a change of the packs. Unless it fails, the caller must call endChange.
func (ps *packSet) beginChange() (*index, error) {
	ps.changing.RLock()
	err := ps.disk.failure()
	if err == nil && ps.closed.Load() {
		err = ps.errClosed()
	}
	if err != nil {
		ps.changing.RUnlock()
		return nil, err
	}
	return ps.index.Load(), nil
}

// endChange also starts a checkpoint if one is due.
func (ps *packSet) endChange() {
	defer ps.changing.RUnlock()
	if _, backlog := ps.index.Load().totals(); backlog < ps.postponed.Load()+ps.limits.backlog || ps.checkpointing.Swap(true) {
		return
	}
	ps.checkpoints.Go(func() {
		defer ps.checkpointing.Store(false)
		ps.maintaining.Lock()
		defer ps.maintaining.Unlock()
		if ps.closing.Err() == nil {
			ps.checkpoint(ps.closing, ps.disk.mergeRoom())
			ps.cacheRuns(ps.closing)
		}
	})
}

// mergeRoom is how many bytes of runs a checkpoint may rewrite.
func (d *disk) mergeRoom() int64 {
	u, _ := d.space() // none, if it is unknown
	return int64(u.FreeBytes / 2)
}

// checkpoint writes the index to the disk. A failure loses nothing, and only makes the next start
// slower. The caller holds ps.maintaining.
func (ps *packSet) checkpoint(ctx context.Context, maxMerge int64) {
	x := ps.index.Load()
	ps.changing.Lock()
	snap := x.snapshot(ps.position())
	ps.notes.rotate()
	ps.changing.Unlock()
	if ps.disk.failure() != nil {
		return
	}
	err := x.checkpoint(ctx, snap, maxMerge, ps.notes.ifComplete)
	ps.postponed.Store(0)
	switch {
	case err == nil:
		x.removeUnused(ps.notes.inUse)
	case errors.Is(err, errIndexDamaged) && !ps.closed.Load():
		err = ps.rebuildLocked(err)
	}
	if err != nil && ctx.Err() == nil {
		ps.postponed.Store(snap.backlog)
		ps.disk.log.Warn("cannot write the index of the packs; the next start may be slower", "dir", ps.disk.dir, "err", err)
	}
}

// position is where the next record would go.
func (ps *packSet) position() position {
	ps.appending.Lock()
	defer ps.appending.Unlock()
	if a := ps.active; a != nil {
		return position{a.name.number, uint32(a.end)}
	}
	return position{pack: ps.next}
}

// quickMerge is how many bytes of runs a table may rewrite when somebody waits for it.
const quickMerge = 4 << 20

// close waits for the changes in progress, and writes the index unless the disk has failed.
func (ps *packSet) close() {
	ps.beginClosing()
	defer ps.checkpoints.Wait()
	ps.maintaining.Lock()
	defer ps.maintaining.Unlock()
	ps.changing.Lock()
	was := ps.closed.Swap(true)
	ps.changing.Unlock()
	if was {
		return
	}
	ps.seal(anyPack)
	x := ps.index.Load()
	if _, backlog := x.totals(); backlog > 0 {
		ps.checkpoint(context.Background(), quickMerge)
	}
	ps.notes.rotate()
	x.close()
}
