package chunk

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// recordImage reads a record's image as if it were a file.
type recordImage struct {
	*io.SectionReader
	pack vfs.File
}

func (r *recordImage) Close() error { return r.pack.Close() }

// withRecord runs use on a chunk's entry, and reports whether there is one. Its caller need not hold
// the lock of the ID: if use fails because the record has moved or gone, it looks again.
func (ps *packSet) withRecord(id object.ChunkID, use func(entry) error) (found bool, err error) {
	var tried location
	for {
		e, lookupErr := ps.lookup(id)
		switch {
		case lookupErr != nil || !e.exists():
			return false, lookupErr
		case e.location == tried:
			return true, err
		}
		if tried, err = e.location, use(e); err == nil {
			return true, nil
		}
	}
}

// open returns the image of a chunk, or nil if no pack has it.
func (ps *packSet) open(id object.ChunkID) (image *recordImage, err error) {
	found, err := ps.withRecord(id, func(e entry) (err error) {
		image, err = ps.openRecord(e)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // its entry stays, in case the pack returns
		return nil, nil
	}
	if !found {
		return nil, err
	}
	return image, err
}

func (ps *packSet) openRecord(e entry) (*recordImage, error) {
	f, err := ps.index.Load().openPack(OpRead, e.pack, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	// One request to the disk for the marker, the header and the first frame. The kernel would take
	// their reads for a stream, and go on into other records.
	first := int64(blockSize + FrameSize)
	if e.isPaged() {
		first = blockSize + usualHead
	}
	prefetch(f.File, e.start(), min(e.span(), first))
	live, err := f.isLive(e)
	if err == nil && !live {
		err = damaged("the record's marker in pack %s is damaged", f.name)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return &recordImage{io.NewSectionReader(f, int64(e.offset), int64(e.size)), f.File}, nil
}

// has reports whether the index has the chunk and its pack exists. It reads no pack.
func (ps *packSet) has(id object.ChunkID) (bool, error) {
	found, err := ps.withRecord(id, func(e entry) error {
		if ps.presumedPresent(e.pack) {
			return nil
		}
		return ps.statPack(e.pack)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return found && err == nil, err
}

func (ps *packSet) statPack(number uint32) error {
	p, ok := ps.index.Load().pack(number)
	if !ok {
		return fs.ErrNotExist
	}
	_, err := ps.disk.fs.Stat(OpList, ps.disk.packPath(p.packName))
	if gone := errors.Is(err, fs.ErrNotExist); gone || p.missing && err == nil {
		ps.index.Load().setMissing(number, gone)
	}
	return err
}

// presumedPresent reports whether a caller that reads no record can take a pack's file for granted.
func (ps *packSet) presumedPresent(number uint32) bool {
	p, ok := ps.index.Load().pack(number)
	return ok && !p.missing && !ps.disk.needsLook()
}

// findMissing looks for the packs that have vanished or returned.
func (ps *packSet) findMissing() error {
	x := ps.index.Load()
	if x.packCount() == 0 {
		return nil
	}
	names, err := ps.disk.listPacks()
	if err != nil {
		return err
	}
	present := make(map[packName]bool, len(names))
	for _, name := range names {
		present[name] = true
	}
	for _, p := range x.packsWhere(func(p packInfo) bool { return p.live != 0 && (p.missing || !present[p.packName]) }) {
		if errors.Is(ps.statPack(p.number), fs.ErrNotExist) { // else it has returned, or is newer than the list
			ps.disk.reportLoss()
		}
	}
	return nil
}

// chunksFrom returns the chunks from an ID on, up to the end of its partition. It omits those whose
// pack is missing, so that they are fetched again.
func (ps *packSet) chunksFrom(from object.ChunkID) source {
	next, present := restOfPartition(ps.list, from), map[uint32]bool{}
	return func() (found []entry, _ error) {
		for len(found) == 0 {
			list, err := next()
			if err != nil || len(list) == 0 {
				return nil, err
			}
			for _, e := range list {
				has := present[e.pack] || ps.presumedPresent(e.pack) || ps.statPack(e.pack) == nil
				present[e.pack] = has
				if !has { // compaction may have moved the chunk meanwhile
					if has, err = ps.has(e.id); err != nil {
						return nil, err
					}
				}
				if has {
					found = append(found, e)
				}
			}
		}
		return found, nil
	}
}

// partitions lists the owners of the chunks, in order.
func (ps *packSet) partitions() ([]object.PartitionID, error) { return ownersIn(ps.list) }

// ownersIn lists the owners of a table's chunks, in order.
func ownersIn(list lister) (owners []object.PartitionID, _ error) {
	for from := (object.ChunkID{}); ; {
		first, err := list(from, 1)
		if err != nil || len(first) == 0 {
			return owners, err
		}
		owners = append(owners, first[0].id.Owner)
		if from.Owner = first[0].id.Owner + 1; from.Owner == 0 {
			return owners, nil
		}
	}
}
