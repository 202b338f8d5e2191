package chunk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Partitions lists the partitions that own chunks here, or did, in order.
func (s *Store) Partitions() ([]object.PartitionID, error) {
	list, err := s.filePartitions()
	if err != nil {
		return nil, err
	}
	for _, d := range s.disks() {
		owners, err := d.packs.partitions()
		if err != nil && !s.omit(d, err) {
			return nil, object.WithOp(err, "chunk.partitions", "", "")
		}
		list = append(list, owners...)
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// filePartitions is Partitions for the chunks that have files of their own.
func (s *Store) filePartitions() ([]object.PartitionID, error) {
	var list []object.PartitionID
	for _, d := range s.disks() {
		entries, err := d.fs.ReadDir(OpList, d.chunks())
		if err != nil && !s.omit(d, err) {
			return nil, object.WithOp(err, "chunk.partitions", "", "")
		}
		for _, e := range entries {
			p, err := strconv.ParseUint(e.Name(), 16, 16)
			if err == nil && fmt.Sprintf("%04x", p) == e.Name() {
				list = append(list, object.PartitionID(p))
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// Each calls fn with the id of every chunk of a partition behind after (zero:
// from the first on), in id order, until fn fails. Chunks that come or go
// meanwhile may be seen or not. It holds the names of one directory (1/256 of
// the partition's uploads) and a page of each index at a time, and no lock.
func (s *Store) Each(ctx context.Context, p object.PartitionID, after object.ChunkID, fn func(object.ChunkID) error) error {
	if after.Owner > p {
		return nil
	}
	from := object.ChunkID{Owner: p}
	if after.Owner == p {
		from = after
	}
	files, err := s.filesFrom(ctx, from)
	if err != nil {
		return object.WithOp(err, "chunk.list", "", "")
	}
	sources := []source{files}
	for _, d := range s.disks() {
		next := d.packs.chunksFrom(from)
		sources = append(sources, func() ([]entry, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			list, err := next()
			if err != nil && !s.omit(d, err) {
				return nil, object.WithOp(err, "chunk.list", "", "")
			}
			return list, nil
		})
	}
	return merge(sources, func(e entry) error {
		if e.id.Compare(after) <= 0 && after != (object.ChunkID{}) {
			return nil
		}
		progress.Note(ctx)
		return fn(e.id)
	})
}

// filesFrom returns the chunk files of a partition, from the directory of an ID on.
func (s *Store) filesFrom(ctx context.Context, from object.ChunkID) (source, error) {
	exists, err := s.leaves(from.Owner)
	leaf := int(from.Upload[0])
	return func() (list []entry, _ error) {
		for ; leaf < len(exists) && len(list) == 0; leaf++ {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			if !exists[leaf] {
				continue
			}
			ids, err := s.leafIDs(from.Owner, byte(leaf))
			if err != nil {
				return nil, object.WithOp(err, "chunk.list", "", "")
			}
			for _, id := range ids {
				list = append(list, entry{id: id})
			}
		}
		return list, nil
	}, err
}

// Has tells whether a disk has the chunk, without reading it. A copy on a failed disk does not
// count while another disk could take a new one.
func (s *Store) Has(id object.ChunkID) (bool, error) {
	for _, d := range s.rank(id) {
		if s.bypassed(d) {
			continue
		}
		has, err := d.packs.has(id)
		if err == nil && !has {
			has, err = d.hasFile(OpList, id)
		}
		if has {
			return true, nil
		}
		if err != nil && !s.absorb(d, err) {
			return false, object.WithOp(err, "chunk.has", "", "")
		}
	}
	return false, nil
}

// leaves reports which of the partition's directories exist, on any disk.
func (s *Store) leaves(p object.PartitionID) (exists [256]bool, err error) {
	for _, d := range s.disks() {
		entries, err := d.fs.ReadDir(OpList, d.partition(p))
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !s.omit(d, err) {
			return exists, err
		}
		for _, e := range entries {
			if leaf, err := strconv.ParseUint(e.Name(), 16, 8); err == nil {
				exists[leaf] = true
			}
		}
	}
	return exists, nil
}

// leafIDs is the ids in one directory of the partition, over all disks, in order.
func (s *Store) leafIDs(p object.PartitionID, leaf byte) ([]object.ChunkID, error) {
	var ids []object.ChunkID
	for _, d := range s.disks() {
		entries, err := d.fs.ReadDir(OpList, filepath.Join(d.partition(p), fmt.Sprintf("%02x", leaf)))
		if errors.Is(err, fs.ErrNotExist) || s.omit(d, err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			id, err := object.ParseChunkID(e.Name())
			if err != nil || id.Owner != p || id.Upload[0] != leaf {
				continue // not ours: it stays, and never becomes an orphan
			}
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, object.ChunkID.Compare)
	return slices.Compact(ids), nil
}
