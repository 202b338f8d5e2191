package chunk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// recovery brings an index up to date with the packs. A pack that it cannot read or change becomes
// suspect, and does not make it fail.
type recovery struct {
	*packSet
	x *index
}

// readOnly reports whether nothing on the disk may be changed.
func (r recovery) readOnly() bool { return r.disk.failure() != nil }

// load opens the index, and rebuilds it if necessary.
func (ps *packSet) load() error {
	err := ps.recover(true)
	if errors.Is(err, errIndexDamaged) {
		ps.maintaining.Lock()
		defer ps.maintaining.Unlock()
		return ps.rebuildLocked(err)
	}
	return err
}

// rebuildRetry is how long lookups get the error of a rebuild, instead of starting another.
const rebuildRetry = 10 * time.Second

// rebuild replaces a damaged index, unless that has happened.
func (ps *packSet) rebuild(x *index, cause error) error {
	ps.maintaining.Lock()
	defer ps.maintaining.Unlock()
	if ps.closed.Load() || ps.index.Load() != x {
		return nil
	}
	if ps.rebuildErr == nil || time.Since(ps.rebuiltAt) > rebuildRetry {
		ps.rebuildErr, ps.rebuiltAt = ps.rebuildLocked(cause), time.Now()
	}
	return ps.rebuildErr
}

func (ps *packSet) rebuildLocked(cause error) error {
	d := ps.disk
	d.log.Warn("rebuilding the index from the packs", "dir", d.dir, "reason", cause)
	ps.changing.Lock()
	defer ps.changing.Unlock()
	ps.seal(anyPack)
	if err := ps.recover(false); err != nil {
		return fmt.Errorf("rebuilding the index of %s: %w", d.dir, err)
	}
	if x := ps.index.Load(); d.failure() == nil {
		ps.notes.rotate()
		if x.checkpoint(context.Background(), x.snapshot(ps.position()), d.mergeRoom(), ps.notes.ifComplete) == nil {
			x.removeUnused(ps.notes.inUse)
		}
	}
	return nil
}

// recover builds an index from the checkpoint and what followed it, or from the packs alone, and
// starts to use it. No change may be in progress.
func (ps *packSet) recover(fromCheckpoint bool) error {
	r := recovery{ps, newIndex(ps.disk)}
	if err := r.run(fromCheckpoint); err != nil {
		r.x.close()
		return err
	}
	if old := ps.index.Swap(r.x); old != nil {
		old.close()
	}
	return nil
}

// skipNumber keeps a number and all lower ones from new packs.
func (ps *packSet) skipNumber(number uint32) {
	ps.appending.Lock()
	defer ps.appending.Unlock()
	ps.next = max(ps.next, number+1)
}

func (r recovery) run(fromCheckpoint bool) (err error) {
	var from position
	if fromCheckpoint {
		if from, err = r.x.readCheckpoint(); err != nil {
			return err
		}
	}
	r.skipNumber(from.pack)
	names, err := r.disk.listPacks()
	if err != nil {
		return err
	}
	if from == (position{}) && len(names) > 0 {
		r.disk.store.reindexed.Store(true)
	}
	if fromCheckpoint && from == (position{}) && len(names) > 1 {
		r.disk.log.Info("the index has no checkpoint; reading the markers of all packs", "dir", r.disk.dir, "packs", len(names))
	}
	present := map[uint32]bool{}
	for _, name := range names {
		if p, known := r.x.pack(name.number); known && p.packName != name || !known && name.number < from.pack {
			return fmt.Errorf("%w: it lacks pack %s", errIndexDamaged, name)
		}
		present[name.number] = true
		r.skipNumber(name.number)
	}
	for i, name := range names {
		p, _ := r.x.pack(name.number)
		if name.number < from.pack && !p.suspect {
			continue
		}
		var offset int64
		if name.number == from.pack && !p.suspect {
			offset = int64(from.offset)
		}
		if err := r.replayPack(name, offset, i == len(names)-1); err != nil {
			return fmt.Errorf("pack %s: %w", name, err)
		}
		if name.number >= from.pack {
			r.spill(position{pack: name.number + 1})
		}
	}
	if from != (position{}) {
		if err := r.replayNotes(); err != nil {
			return err
		}
	}
	for _, p := range r.x.packsWhere(func(p packInfo) bool { return !present[p.number] }) {
		if p.live != 0 {
			return fmt.Errorf("%w: pack %s is missing", errIndexDamaged, p.packName)
		}
		r.x.dropPack(p.number)
	}
	return nil
}

// listPacks returns the packs in order.
func (d *disk) listPacks() (names []packName, _ error) {
	files, err := d.fs.ReadDir(OpRecover, d.packsDir())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range files {
		name, ok := parsePackName(f.Name())
		if !ok {
			continue // not ours: it stays
		}
		if n := len(names); n > 0 && names[n-1].number == name.number {
			return nil, object.Errorf(object.KindInvalid,
				"the packs %s and %s have the same number: move away the one that was copied from another disk", names[n-1], name)
		}
		names = append(names, name)
	}
	return names, nil
}

// openDurable opens a pack, and syncs what a killed process may have left in the page cache.
func (r recovery) openDurable(number uint32) (packFile, error) {
	if r.readOnly() {
		return r.x.openPack(OpRecover, number, os.O_RDONLY)
	}
	f, err := r.x.openPack(OpRecover, number, os.O_RDWR)
	if err == nil {
		if err := f.Sync(OpRecover); err != nil {
			r.disk.fail(err)
		}
	}
	return f, err
}

// replayPack indexes a pack's records from an offset on.
func (r recovery) replayPack(name packName, from int64, last bool) error {
	r.x.addPack(name, 0)
	if r.readOnly() && r.x.held() >= r.limits.held {
		r.x.suspect(name.number, errors.New("the index of a failed disk has outgrown its memory"))
		return nil
	}
	f, err := r.openDurable(name.number)
	if err != nil {
		return r.passOver(name.number, err)
	}
	defer f.Close()
	if last { // after a failed sync, the page cache can show bytes that the disk lacks
		dropCache(f.File, from)
	}
	info, err := f.Stat()
	if err != nil {
		return r.passOver(name.number, err)
	}
	r.x.addPack(name, info.Size())
	found, err := f.scan(from)
	if err != nil {
		return err
	}
	if found.unmarked > 0 {
		r.disk.log.Error("a pack has damaged records, and chunks may be missing: run 'bucketdb cluster check'",
			"file", f.Name(), "records", found.unmarked)
	}
	doubt, err := r.admit(f, found.markers, found.settled())
	r.x.suspect(name.number, cmp.Or(found.unreadable, doubt))
	return err
}

// passOver makes a pack suspect if err is its own fault. Other errors would hit every pack.
func (r recovery) passOver(number uint32, err error) error {
	if !IsDiskFault(err) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return err
	}
	r.x.suspect(number, err)
	return nil
}

// replayNotes drops the noted chunks whose records are not live.
func (r recovery) replayNotes() error {
	ids, err := r.disk.readNotes()
	if err != nil {
		return err
	}
	var noted []entry
	for _, id := range ids {
		l, err := r.x.lookup(id)
		if err != nil {
			return err
		}
		if l.exists() {
			noted = append(noted, entry{id, l})
		}
	}
	for _, list := range byPack(noted) {
		switch f, err := r.openDurable(list[0].pack); {
		case err == nil:
			list = slices.DeleteFunc(list, func(e entry) bool { return !r.finishErasure(f, e) })
			f.Close()
		case !errors.Is(err, fs.ErrNotExist):
			if err := r.passOver(list[0].pack, err); err != nil {
				return err
			}
			continue
		}
		for _, e := range list {
			r.x.set(entry{id: e.id}, e.location)
		}
	}
	return nil
}

// finishErasure reports whether a record has lost its marker, and frees the blocks of an erased one.
// An unreadable one is left to its readers.
func (r recovery) finishErasure(f packFile, e entry) bool {
	b := make([]byte, markerSize)
	if _, err := f.ReadAt(b, e.start()); err != nil && err != io.EOF {
		return false
	}
	if isErased(b) && !r.readOnly() {
		punchHole(f.File, e.start(), e.span())
	}
	_, live, err := parseMarker(b, f.name, e.start())
	return !live && err == nil
}

// spill bounds the memory of a long recovery, if the disk has room. It keeps all notes, which may
// not have been replayed yet.
func (r recovery) spill(at position) {
	if _, backlog := r.x.totals(); r.readOnly() || backlog < 4*r.limits.backlog {
		return
	}
	if r.x.checkpoint(context.Background(), r.x.snapshot(at), r.disk.mergeRoom(), r.notes.ifComplete) == nil {
		r.x.removeUnused(isNotes)
	}
}
