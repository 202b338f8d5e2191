package chunk

import (
	"context"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// sizes is a running total of the sizes of a store's chunk files. It is split by the first byte of
// the upload ID, so that Measure can correct one part while the others change.
type sizes struct {
	parts    [256]atomic.Int64
	measured atomic.Bool
}

func (z *sizes) add(id object.ChunkID, bytes int64) { z.parts[id.Upload[0]].Add(bytes) }

// Size returns the bytes of all chunk files and live records, without reading a disk. It is unknown
// until Measure has succeeded.
func (s *Store) Size() (bytes int64, known bool) {
	if !s.sizes.measured.Load() {
		return 0, false
	}
	for i := range s.sizes.parts {
		bytes += s.sizes.parts[i].Load()
	}
	for _, d := range s.disks() {
		live, _ := d.packs.index.Load().totals()
		bytes += live
	}
	return max(bytes, 0), true
}

// Measure sets Size from the size of every chunk file. It blocks no writer, so a chunk that is
// stored or deleted while its part is being read may be counted twice until the next call. Calls
// must not overlap.
func (s *Store) Measure(ctx context.Context) error {
	for i := range s.sizes.parts {
		part := &s.sizes.parts[i]
		before := part.Load()
		bytes, err := s.measurePart(ctx, byte(i))
		if err != nil {
			return object.WithOp(err, "chunk.measure", "", "")
		}
		part.Add(bytes - before)
	}
	s.sizes.measured.Store(true)
	return nil
}

// measurePart sums the chunk files whose upload IDs begin with leaf.
func (s *Store) measurePart(ctx context.Context, leaf byte) (bytes int64, err error) {
	partitions, err := s.filePartitions()
	if err != nil {
		return 0, err
	}
	for _, p := range partitions {
		ids, err := s.leafIDs(p, leaf)
		if err != nil {
			return 0, err
		}
		for _, id := range ids {
			progress.Note(ctx)
			if err := ctx.Err(); err != nil {
				return 0, err
			}
			for _, d := range s.disks() {
				bytes += d.fileSize(id)
			}
		}
	}
	return bytes, nil
}

// fileSize returns the size of a chunk's file, or 0 if it is missing or cannot be read: statistics
// must not fail an operation.
func (d *disk) fileSize(id object.ChunkID) int64 {
	info, err := d.fs.Stat(OpMeasure, d.path(id))
	if err != nil {
		return 0
	}
	return info.Size()
}
