package chunk

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// admit enters the records that a scan of f has found into the index. Those from the settled offset
// on may be torn. It discards a record only if it has verified another of the same chunk, or made a
// copy. doubt says why it has left a live record of f out of the index.
func (r recovery) admit(f packFile, markers []marker, settled int64) (doubt, err error) {
	var surplus []entry
	leave := func(e entry, cause error) {
		if r.x.suspect(e.pack, cause); e.pack == f.name.number {
			doubt = cause
		}
	}
	for _, m := range markers {
		old, err := r.x.lookup(m.id)
		if err != nil {
			return doubt, err
		}
		switch {
		case old == m.location:
		// It is read twice, in case the fault was in memory. Other errors are left to its readers.
		case m.start() >= settled && f.isCorrupt(m.entry) && f.isCorrupt(m.entry):
			if err := r.dropTorn(m.entry); err != nil {
				leave(m.entry, err)
			}
		case old.exists():
			winner, loser := m.entry, entry{m.id, old}
			if cmp.Or(cmp.Compare(winner.pack, loser.pack), cmp.Compare(winner.offset, loser.offset)) < 0 {
				winner, loser = loser, winner
			}
			if err := r.verify(winner); err == nil {
				surplus = append(surplus, loser)
			} else if loserErr := r.verify(loser); loserErr == nil {
				winner, surplus = loser, append(surplus, winner)
			} else if loserErr != errNotLive {
				leave(loser, err)
			}
			r.x.set(winner, old)
		default:
			r.x.set(m.entry, old)
		}
	}
	for _, list := range byPack(surplus) {
		if r.readOnly() {
			break
		}
		if err := r.eraseSurplus(list); err != nil {
			leave(list[0], err)
		}
	}
	return doubt, nil
}

// eraseSurplus erases those of one pack's records that are still live.
func (r recovery) eraseSurplus(list []entry) error {
	f, err := r.openDurable(list[0].pack)
	if err != nil {
		return err
	}
	defer f.Close()
	var live []location
	for _, e := range list {
		if !r.finishErasure(f, e) {
			live = append(live, e.location)
		}
	}
	if len(live) > 0 && !r.readOnly() {
		_, err = r.erase(f, live, discard)
	}
	return err
}

var errNotLive = errors.New("the record has no marker")

// verify returns nil if a record is live and passes its checksums.
func (r recovery) verify(e entry) error {
	f, err := r.x.openPack(OpRecover, e.pack, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	if live, err := f.isLive(e); !live {
		return cmp.Or(err, errNotLive)
	}
	_, err = f.readImage(e)
	return err
}

func (f packFile) isCorrupt(e entry) bool {
	_, err := f.readImage(e)
	return object.IsKind(err, object.KindCorrupt)
}

// dropTorn quarantines a record that is either torn, or was acknowledged and damaged later.
func (r recovery) dropTorn(e entry) error {
	if r.readOnly() {
		return nil
	}
	file, bytes := r.x.copyToQuarantine(e)
	r.disk.log.Warn("one of the last chunks of a pack is incomplete or damaged, and was quarantined; a power cut can cause this",
		"chunk", e.id.String(), "file", file)
	_, err := r.eraseEntries(r.x, []entry{e}, bytes)
	return err
}

// rescan admits the records of a sealed pack while the disk is in use, and returns what it found.
func (s *Store) rescan(ctx context.Context, d *disk, f packFile) (scanned, error) {
	found, err := f.scan(0)
	if err != nil {
		return found, err
	}
	doubt, settled := found.unreadable, found.settled()
	for batch := range slices.Chunk(found.markers, maxLocked) {
		left, err := s.admitLocked(ctx, d, f, batch, settled)
		if err != nil {
			return found, err
		}
		doubt = cmp.Or(doubt, left)
	}
	d.packs.index.Load().suspect(f.name.number, doubt)
	return found, nil
}

// admitLocked is admit under the locks of the chunks.
func (s *Store) admitLocked(ctx context.Context, d *disk, f packFile, batch []marker, settled int64) (doubt, err error) {
	unlock, err := s.locks.lockAll(ctx, idsOf(batch))
	if err != nil {
		return nil, err
	}
	defer unlock()
	var unknown []marker
	var rivals []entry
	for _, m := range batch {
		now, err := d.packs.lookup(m.id)
		if err != nil {
			return nil, err
		}
		if now == m.entry {
			continue
		}
		if live, err := f.isLive(m.entry); !live { // it was deleted since the scan
			doubt = cmp.Or(doubt, err)
			continue
		}
		if unknown = append(unknown, m); now.exists() {
			rivals = append(rivals, now)
			defer s.files.evict(m.id)
		}
	}
	if len(unknown) == 0 {
		return doubt, nil
	}
	x, err := d.packs.beginChange()
	if err != nil {
		return nil, err
	}
	defer d.packs.endChange()
	if len(rivals) > 0 { // they may be erased
		if err := d.packs.notes.add(rivals); err != nil {
			return nil, err
		}
	}
	left, err := recovery{d.packs, x}.admit(f, unknown, settled)
	return cmp.Or(doubt, left), err
}

func idsOf(markers []marker) []object.ChunkID {
	ids := make([]object.ChunkID, len(markers))
	for i, m := range markers {
		ids[i] = m.id
	}
	return ids
}
