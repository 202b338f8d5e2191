package chunk

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listPage is the number of entries that a listing takes from a table at a time.
const listPage = 512

// Partitions lists the partitions that own chunks here, or did, in order.
func (s *Store) Partitions() (list []object.PartitionID, _ error) {
	defer s.lookups.end(s.lookups.begin())
	for _, d := range s.disks() {
		for _, partitions := range []func() ([]object.PartitionID, error){d.files.partitions, d.packs.partitions} {
			owners, err := partitions()
			if err != nil && !s.omit(d, err) {
				return nil, object.WithOp(err, "chunk.partitions", "", "")
			}
			list = append(list, owners...)
		}
	}
	slices.Sort(list)
	return slices.Compact(list), nil
}

// Each calls fn with the id of every chunk of a partition behind after (zero:
// from the first on), in id order, until fn fails. Chunks that come or go
// meanwhile may be seen or not. It holds a page of each table or the names of one
// directory at a time, and no lock while it calls fn.
func (s *Store) Each(ctx context.Context, p object.PartitionID, after object.ChunkID, fn func(object.ChunkID) error) error {
	defer s.lookups.end(s.lookups.begin())
	return s.each(ctx, s.disks(), p, after, fn)
}

// EachStored is Each for the chunks that Has counts, and so without those of bypassed disks.
func (s *Store) EachStored(ctx context.Context, p object.PartitionID, after object.ChunkID, fn func(object.ChunkID) error) error {
	defer s.lookups.end(s.lookups.begin())
	return s.each(ctx, slices.DeleteFunc(slices.Clone(s.disks()), s.bypassed), p, after, fn)
}

func (s *Store) each(ctx context.Context, disks []*disk, p object.PartitionID, after object.ChunkID, fn func(object.ChunkID) error) error {
	if after.Owner > p {
		return nil
	}
	from := object.ChunkID{Owner: p}
	if after.Owner == p {
		from = after
	}
	var sources []source
	for _, d := range disks {
		for _, next := range []source{d.files.chunksFrom(ctx, from), d.packs.chunksFrom(from)} {
			sources = append(sources, func() ([]entry, error) {
				if err := ctx.Err(); err != nil {
					return nil, err
				}
				list, err := next()
				if err != nil && (ctx.Err() != nil || !s.omit(d, err)) {
					return nil, object.WithOp(err, "chunk.list", "", "")
				}
				return list, nil
			})
		}
	}
	return merge(sources, func(e entry) error {
		if e.id.Compare(after) <= 0 && after != (object.ChunkID{}) {
			return nil
		}
		progress.Note(ctx)
		return fn(e.id)
	})
}

// Has tells whether a disk has the chunk, without reading it. A copy on a failed disk does not
// count while another disk could take a new one.
func (s *Store) Has(id object.ChunkID) (bool, error) {
	defer s.lookups.end(s.lookups.begin())
	for _, d := range s.rank(id) {
		if s.bypassed(d) {
			continue
		}
		has, err := d.has(id)
		if has {
			return true, nil
		}
		if err != nil && !s.absorb(d, err) {
			return false, object.WithOp(err, "chunk.has", "", "")
		}
	}
	return false, nil
}

func (d *disk) has(id object.ChunkID) (bool, error) {
	if has, err := d.packs.has(id); has || err != nil {
		return has, err
	}
	return d.files.has(id)
}
