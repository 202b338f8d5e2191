package chunk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// compactBytes bounds the records that compaction moves at a time.
	compactBytes = 4 << 20
	// packRetry is how often a pack that cannot be read or removed is tried again.
	packRetry = 10 * time.Minute
)

// Compact rewrites the packs that have too much dead space, and removes them. It also looks for the
// chunks of packs that could not be read. It calls pace with the bytes that it is about to move, and
// stops at its error. Calls must not overlap.
func (s *Store) Compact(ctx context.Context, pace func(ctx context.Context, bytes int64) error) error {
	var errs []error
	for _, d := range s.disks() {
		if err := s.compactDisk(ctx, d, pace); err != nil && !s.absorb(d, err) {
			errs = append(errs, object.WithOp(err, "chunk.compact", "", ""))
		}
	}
	return cmp.Or(ctx.Err(), errors.Join(errs...))
}

func (s *Store) compactDisk(ctx context.Context, d *disk, pace func(context.Context, int64) error) error {
	ps := d.packs
	if d.takesWrites() && time.Since(ps.retried) >= packRetry {
		ps.retried = time.Now()
		clear(ps.stuck)
		ps.tidyAt = tidyState{}
		if err := s.rescanSuspects(ctx, d); err != nil {
			return err
		}
	}
	// One pack at a time, so that a pack that has just become empty does not wait for a long list.
	for d.takesWrites() && ctx.Err() == nil {
		p, ok := ps.mostWasteful(s.opts.Reserve)
		if !ok {
			break
		}
		progress.Note(ctx)
		err := s.compactPack(ctx, d, p, pace)
		// The other packs get their turn, unless they would fail in the same way.
		if p, stays := ps.index.Load().pack(p.number); stays && (err == nil || IsDiskFault(err) || object.IsKind(err, object.KindVersion)) {
			ps.stuck[p.number] = p.live
		}
		if err != nil {
			return fmt.Errorf("pack %s: %w", p.packName, err)
		}
	}
	return nil
}

func (s *Store) rescanSuspects(ctx context.Context, d *disk) error {
	var errs []error
	for _, p := range d.packs.index.Load().suspects() {
		d.packs.seal(p.number)
		if f, err := (recovery{d.packs, d.packs.index.Load()}).openDurable(p.number); err == nil { // else it stays suspect
			_, err = s.rescan(ctx, d, f)
			errs = append(errs, err, f.Close())
		}
	}
	return errors.Join(errs...)
}

// tidyState is all that decides whether a pack is worth rewriting, unless space is short. It spares a
// disk a look at each of its packs every second.
type tidyState struct {
	index  *index
	waste  int64
	active uint32
}

// mostWasteful returns the pack with the fewest live bytes among those that are worth rewriting.
func (ps *packSet) mostWasteful(reserve int64) (packInfo, bool) {
	u, err := ps.disk.space()
	urgent := err == nil && !ps.punches.Load() && u.FreeBytes < uint64(reserve)+u.TotalBytes/20
	x, active := ps.index.Load(), ps.position().pack
	state := tidyState{x, x.wasteChanges(), active}
	if state == ps.tidyAt && !urgent {
		return packInfo{}, false
	}
	list := x.packsWhere(func(p packInfo) bool {
		dead := p.size - p.live
		switch live, stuck := ps.stuck[p.number]; {
		case stuck && live == p.live:
			return false
		case urgent && dead > 0 && dead >= p.size/8:
			return true
		}
		return p.number < active && p.isMostlyDead()
	})
	if len(list) == 0 {
		ps.tidyAt = state
		return packInfo{}, false
	}
	return slices.MinFunc(list, func(a, b packInfo) int {
		return cmp.Or(cmp.Compare(a.live, b.live), cmp.Compare(a.number, b.number))
	}), true
}

func (s *Store) compactPack(ctx context.Context, d *disk, p packInfo, pace func(context.Context, int64) error) error {
	ps := d.packs
	ps.seal(p.number)
	f, err := ps.index.Load().openPack(OpCompact, p.number, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return ps.retire(p.packName, true) // it may return at any moment, so it must not be removed
	}
	if err != nil {
		return err
	}
	found, err := s.rescan(ctx, d, f)
	for rest := found.markers; err == nil && len(rest) > 0; {
		n, bytes := 0, int64(0)
		for ; n < min(len(rest), maxLocked) && bytes < compactBytes; n++ {
			bytes += rest[n].span()
		}
		if err = pace(ctx, bytes); err == nil {
			simhook.Reach(simhook.PackCompacted)
			err = s.move(ctx, d, f, rest[:n])
		}
		rest = rest[n:]
	}
	if err == nil && len(found.markers) > 0 { // whatever the index says, only a pack that is seen to be empty may go
		found, err = f.scan(0)
	}
	if closeWith(f, &err); err != nil || len(found.markers) > 0 || found.unreadable != nil {
		return err
	}
	return ps.retire(p.packName, found.unmarked > 0)
}

// move appends records of f again and erases the old ones. It leaves those that it cannot read, and
// quarantines those that are damaged.
func (s *Store) move(ctx context.Context, d *disk, f packFile, batch []marker) error {
	unlock, err := s.locks.lockAll(ctx, idsOf(batch))
	if err != nil {
		return err
	}
	var records []newRecord
	var unreadable []object.ChunkID
	for _, m := range batch {
		var e entry
		if e, err = d.packs.lookup(m.id); err != nil {
			break
		}
		if e != m.entry {
			continue
		}
		image, readErr := f.readImage(e)
		if readErr != nil {
			unreadable = append(unreadable, e.id)
			continue
		}
		records = append(records, newRecord{id: e.id, old: e.location, paged: e.isPaged(),
			size: int64(e.size), head: func() []byte { return nil }, body: [][]byte{image}})
	}
	if err == nil && len(records) > 0 {
		_, err = d.packs.append(records...)
		d.filled()
	}
	for _, r := range records {
		s.files.evict(r.id)
	}
	unlock()
	for _, id := range unreadable {
		_ = s.Verify(ctx, id) // it reports damage; the scrub reports the rest
	}
	return err
}

// retire removes a pack that has no live record, or quarantines it if it has unmarked ones. If the
// index still has records there, the pack stays.
func (ps *packSet) retire(name packName, unmarked bool) error {
	d := ps.disk
	x, err := ps.beginChange()
	if err != nil {
		return err
	}
	defer ps.endChange()
	if p, _ := x.pack(name.number); p.live != 0 {
		return nil
	}
	if unmarked {
		err = d.quarantineFile(d.packPath(name), errors.New("the pack has damaged records"))
	} else {
		err = d.fs.Remove(OpPackRemove, d.packPath(name))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := d.sync(context.Background(), d.packsDir()); err != nil {
		return err
	}
	x.dropPack(name.number)
	d.filled()
	return nil
}
