package chunk

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Delete removes a chunk durably. A chunk that is not here is no error.
func (s *Store) Delete(ctx context.Context, id object.ChunkID) error {
	return s.DeleteAll(ctx, []object.ChunkID{id})
}

// DeleteAll removes chunks durably, and lets them share syncs. It goes on
// after an error, and may be called again with the same ids: what an earlier
// call removed without making it durable is made durable then.
func (s *Store) DeleteAll(ctx context.Context, ids []object.ChunkID) error {
	var errs []error
	for batch := range slices.Chunk(sortedIDs(ids), maxLocked) {
		if err := ctx.Err(); err != nil {
			errs = append(errs, err)
			break
		}
		errs = append(errs, s.remove(ctx, batch))
	}
	return errors.Join(errs...)
}

// remove erases the records of chunks and removes their files, on all disks at once.
func (s *Store) remove(ctx context.Context, ids []object.ChunkID) error {
	unlock, err := s.locks.lockAll(ctx, ids)
	if err != nil {
		return object.WithOp(err, "chunk.delete", "", "")
	}
	defer unlock()
	err = s.onEachDisk(func(d *disk) error {
		n, err := s.removeFrom(d, ids)
		s.stats.deletes.Add(int64(n))
		return err
	})
	for _, id := range ids {
		s.files.evict(id)
	}
	return err
}

// removeFrom returns how many chunks it has removed from a disk. The caller holds the locks of the IDs.
func (s *Store) removeFrom(d *disk, ids []object.ChunkID) (int, error) {
	records, recordsErr := s.removeRecords(d, ids)
	files, filesErr := s.removeFiles(d, ids)
	return records + files, errors.Join(recordsErr, filesErr)
}

// removalError returns nil if other disks do the work of d. Should d recover, the orphan audit finds
// its chunks.
func (s *Store) removalError(d *disk, id object.ChunkID, err error) error {
	if err == nil || s.absorb(d, err) {
		return nil
	}
	return failed("chunk.delete", id, err)
}

func (s *Store) removeRecords(d *disk, ids []object.ChunkID) (count int, errs error) {
	var records []entry
	for _, id := range ids {
		if s.bypassed(d) {
			return 0, errs
		}
		e, err := d.packs.lookup(id)
		if errs = errors.Join(errs, s.removalError(d, id, err)); e.exists() {
			records = append(records, e)
		}
	}
	if len(records) == 0 { // a put or a deletion whose sync failed may have left something
		return 0, errors.Join(errs, s.removalError(d, ids[0], d.failure()))
	}
	count, err := d.packs.remove(records, discard)
	return count, errors.Join(errs, s.removalError(d, records[0].id, err))
}

// removeFiles takes a file out of the catalog only when its removal is durable, so that a repeated
// call syncs the directory again.
func (s *Store) removeFiles(d *disk, ids []object.ChunkID) (count int, errs error) {
	removed := map[string][]object.ChunkID{} // by directory
	for _, id := range ids {
		if s.bypassed(d) || !d.files.mayHave(id) {
			continue
		}
		err := d.fs.Remove(OpRemove, d.path(id))
		if err == nil {
			count++
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			removed[d.leaf(id)] = append(removed[d.leaf(id)], id)
		} else {
			errs = errors.Join(errs, s.removalError(d, id, err))
		}
	}
	for leaf, ids := range removed {
		if err := d.syncIfThere(leaf); err != nil {
			errs = errors.Join(errs, s.removalError(d, ids[0], err))
			continue
		}
		for _, id := range ids {
			d.files.set(id, noFile)
		}
	}
	return count, errs
}

// syncIfThere is sync of a directory that may not have been made.
func (d *disk) syncIfThere(dir string) error {
	if _, err := d.fs.Stat(OpStat, dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return d.sync(context.Background(), dir)
}
