package chunk

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Size returns the bytes of all chunk files and live records, without reading a disk. It is unknown
// until Measure has succeeded, and again when a disk needs it.
func (s *Store) Size() (bytes int64, known bool) {
	for _, d := range s.disks() {
		if !d.files.catalog.Load().complete.Load() && !s.bypassed(d) {
			return 0, false
		}
		bytes += d.size()
	}
	return bytes, true
}

// DiskSizes returns each disk's part of Size by its directory, as far as it is known.
func (s *Store) DiskSizes() map[string]int64 {
	sizes := map[string]int64{}
	for _, d := range s.disks() {
		sizes[d.dir] = d.size()
	}
	return sizes
}

func (d *disk) size() int64 {
	_, files := d.files.catalog.Load().totals()
	records, _ := d.packs.index.Load().totals()
	return files + records
}

// EstimateCount returns about how many chunks the store has, without reading a disk.
func (s *Store) EstimateCount() (chunks int64) {
	for _, d := range s.disks() {
		files, _ := d.files.catalog.Load().totals()
		chunks += files + d.packs.index.Load().size.Load()
	}
	return chunks
}

// PackEnds returns where each disk's last pack ends, by the disk's directory. A disk whose number is
// lower than it once was may have returned to an earlier state.
func (s *Store) PackEnds() map[string]uint64 {
	ends := map[string]uint64{}
	for _, d := range s.disks() {
		ends[d.dir] = d.packs.index.Load().end()
	}
	return ends
}

// Reindexed reports whether packs were indexed without a checkpoint. Others may then have vanished
// without a call of Options.OnPackRemoved.
func (s *Store) Reindexed() bool { return s.reindexed.Load() }

// SeeksToMeasure estimates what Measure costs the disk with the most names.
func (s *Store) SeeksToMeasure() (most int64) {
	const namesPerBlock = 100
	for _, d := range s.disks() {
		c := d.files.catalog.Load()
		files, _ := c.totals()
		most = max(most, c.directories.Load()+(files+int64(d.packs.index.Load().packCount()))/namesPerBlock)
	}
	return most
}

// Measure compares what the store knows with the directories of all its disks at once. From then on,
// a lookup goes only to the disk that has the chunk. It also finds the files and packs that were
// removed or restored behind the store's back, and renews the cache. It reads no chunk, measures
// only files that are new to it, and blocks no other call.
func (s *Store) Measure(ctx context.Context) error {
	s.trimCache()
	return s.onEachDisk(func(d *disk) error {
		err := errors.Join(d.files.measure(ctx), d.packs.findMissing())
		d.packs.maintaining.Lock()
		defer d.packs.maintaining.Unlock()
		d.packs.cacheRuns(ctx)
		if ctx.Err() == nil && (s.absorb(d, err) || d.packs.closed.Load()) {
			return nil
		}
		return object.WithOp(err, "chunk.measure", "", "")
	})
}
