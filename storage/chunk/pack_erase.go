package chunk

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"syscall"
)

// fate is what becomes of the bytes of a record that is erased.
type fate bool

const (
	discard fate = false // they are freed
	keep    fate = true  // they stay, and their pack ends in quarantine
)

// remove deletes records durably. The caller holds the locks of their IDs. It returns how many it
// deleted, even after an error.
func (ps *packSet) remove(list []entry, bytes fate) (removed int, err error) {
	if len(list) == 0 {
		return 0, nil
	}
	x, err := ps.beginChange()
	if err != nil {
		return 0, err
	}
	defer ps.endChange()
	if err := ps.notes.add(list); err != nil {
		return 0, err
	}
	for _, list := range byPack(list) {
		n, eraseErr := ps.eraseEntries(x, list, bytes)
		for _, e := range list[:n] {
			x.set(entry{id: e.id}, e.location)
		}
		removed, err = removed+n, errors.Join(err, eraseErr)
	}
	return removed, err
}

// byPack divides entries by their pack, in its order.
func byPack(list []entry) (groups [][]entry) {
	packs := map[uint32][]entry{}
	for _, e := range list {
		packs[e.pack] = append(packs[e.pack], e)
	}
	for _, number := range slices.Sorted(maps.Keys(packs)) {
		groups = append(groups, packs[number])
	}
	return groups
}

// eraseEntries is erase for records of one pack that is not open, and may be gone.
func (ps *packSet) eraseEntries(x *index, list []entry, bytes fate) (erased int, err error) {
	f, err := x.openPack(OpErase, list[0].pack, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		x.suspect(list[0].pack, err) // it may return
		return len(list), nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	places := make([]location, len(list))
	for i, e := range list {
		places[i] = e.location
	}
	return ps.erase(f, places, bytes)
}

// erase zeroes the markers of records durably, and frees their blocks if the filesystem can. It
// returns how many records, from the first on, are erased.
func (ps *packSet) erase(f packFile, places []location, bytes fate) (erased int, err error) {
	block := make([]byte, blockSize)
	if bytes == keep {
		binary.BigEndian.PutUint64(block, f.name.salt)
	}
	for _, l := range places {
		if err = f.replaceMarker(l, block); err == nil {
			erased++
			continue
		}
		// The write may have taken effect in part, and the index must follow the pack.
		if m, readErr := f.markerAt(l.start()); readErr != nil {
			ps.disk.fail(readErr)
		} else if !m.exists() {
			erased++
		}
		break
	}
	if err := f.Sync(OpEraseSync); err != nil {
		ps.disk.fail(err)
		return 0, err
	}
	// Only now, or a crash could leave a marker without its chunk.
	for _, l := range places[:erased] {
		if bytes == discard && punchHole(f.File, l.start(), l.span()) {
			ps.punches.Store(true)
		}
	}
	ps.disk.filled()
	return erased, err
}

func (f packFile) replaceMarker(l location, block []byte) error {
	_, err := f.WriteAt(block[:markerSize], l.start())
	if errors.Is(err, syscall.EIO) { // the kernel reads a block before it changes a part of it
		_, err = f.WriteAt(block, l.start())
	}
	return err
}

// quarantine deletes a record, and returns the file that has its bytes. The caller holds the lock of
// the ID.
func (ps *packSet) quarantine(e entry) (file string, err error) {
	if err := ps.disk.failure(); err != nil {
		return "", err
	}
	file, bytes := ps.index.Load().copyToQuarantine(e)
	_, err = ps.remove([]entry{e}, bytes)
	return file, err
}

// copyToQuarantine copies a record's image to a file, durably. Blocks that cannot be read become
// zeros. If no copy can be made, as on a full disk, the bytes must stay in the pack.
func (x *index) copyToQuarantine(e entry) (file string, bytes fate) {
	d := x.disk
	f, err := x.openPack(OpRead, e.pack, os.O_RDONLY)
	if err != nil {
		return d.packPath(f.name), keep
	}
	defer f.Close()
	b := make([]byte, e.span())
	for at := int64(0); at < e.span(); at += blockSize {
		_, _ = f.ReadAt(b[at:at+blockSize], e.start()+at)
	}
	if file, err = d.quarantineName(e.id.String()); err == nil {
		err = writeSynced(d.fs, OpQuarantine, OpSync, file, b[int64(e.offset)-e.start():][:e.size])
	}
	if err != nil || d.sync(context.Background(), d.quarantine()) != nil {
		return f.Name(), keep
	}
	return file, discard
}
