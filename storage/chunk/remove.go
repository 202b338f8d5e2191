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
	type place struct {
		d    *disk
		leaf string
	}
	var errs []error
	leaves := map[place]bool{}
	for batch := range slices.Chunk(sortedIDs(ids), maxLocked) {
		if err := ctx.Err(); err != nil {
			errs = append(errs, err)
			break
		}
		errs = append(errs, s.remove(ctx, batch))
		for _, d := range s.disks() {
			for _, id := range batch {
				if !s.bypassed(d) {
					leaves[place{d, d.leaf(id)}] = true
				}
			}
		}
	}
	for p := range leaves {
		if err := p.d.syncIfThere(ctx, p.leaf); err != nil && !s.absorb(p.d, err) {
			errs = append(errs, object.WithOp(err, "chunk.delete", "", ""))
		}
	}
	return errors.Join(errs...)
}

// syncIfThere is sync of a directory that may not have been made.
func (d *disk) syncIfThere(ctx context.Context, dir string) error {
	if _, err := d.fs.Stat(OpStat, dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return d.sync(ctx, dir)
}

// remove erases the records of chunks and drops the names of their files, on every disk.
func (s *Store) remove(ctx context.Context, ids []object.ChunkID) error {
	unlock, err := s.locks.lockAll(ctx, ids)
	if err != nil {
		return object.WithOp(err, "chunk.delete", "", "")
	}
	defer unlock()
	var errs []error
	for _, d := range s.disks() {
		report := func(id object.ChunkID, err error) {
			if err != nil && !s.absorb(d, err) {
				errs = append(errs, failed("chunk.delete", id, err))
			}
		}
		var records []entry
		for _, id := range ids {
			if s.bypassed(d) {
				break // if the disk recovers, the orphan audit finds the chunks
			}
			e, err := d.packs.lookup(id)
			if report(id, err); e.exists() {
				records = append(records, e)
			}
			report(id, s.removeFile(d, id))
		}
		if len(records) > 0 {
			n, err := d.packs.remove(records, discard)
			s.stats.deletes.Add(int64(n))
			report(records[0].id, err)
		} else if s.packing.Load() {
			report(ids[0], d.failure()) // a put whose sync failed may have left a record
		}
	}
	for _, id := range ids {
		s.files.evict(id)
	}
	return errors.Join(errs...)
}

func (s *Store) removeFile(d *disk, id object.ChunkID) error {
	size := d.fileSize(id)
	err := d.fs.Remove(OpRemove, d.path(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		s.sizes.add(id, -size)
		s.stats.deletes.Add(1)
	}
	return err
}
