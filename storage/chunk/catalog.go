package chunk

import (
	"context"
	"encoding/binary"
	"math"
	"strings"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// catalog is a table of one disk's chunk files and their sizes. The directories are the truth. The
// catalog spares the disk the lookups of files that it lacks, and the measuring of those that it has.
type catalog struct {
	table
	// complete means that this process has compared it with all directories, and has recorded each
	// of its own changes. Until then a lookup asks the disk.
	complete    atomic.Bool
	directories atomic.Int64 // how many that comparison read

	count, bytes int64  // the sums over the entries; guarded by the table's mu
	home         string // the directory of the runs; only save and readCatalog use it
}

func newCatalog() *catalog {
	c := &catalog{}
	c.init()
	return c
}

// noFile is the size of a file that does not exist.
const noFile = -1

// fileLocation is the location that stands for a file in a catalog.
func fileLocation(size int64) location {
	if size == noFile {
		return location{}
	}
	return location{pack: 1, size: uint32(min(size, math.MaxUint32))}
}

// set records the size of a chunk's file. The caller holds the lock of the ID.
func (c *catalog) set(id object.ChunkID, size int64) error {
	old, err := c.lookup(id)
	now := fileLocation(size)
	if err != nil || old == now {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent.Set(entry{id, now})
	c.count += int64(now.pack) - int64(old.pack)
	c.bytes += int64(now.size) - int64(old.size)
	return nil
}

func (c *catalog) totals() (count, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count, c.bytes
}

// A catalog's manifest has big-endian integers. A build discards one with another magic.
//
//	 0  8  magic
//	 8  8  number of files
//	16  8  their bytes
//	24     each run, newest first: name (8), entries (8)
//	       CRC32C of all the above (4)
const (
	catalogMagic = "BktFile1"
	catalogHead  = 24
)

// save moves the recent entries to a run in dir. If the other runs are elsewhere, it moves them too.
// The manifest is written only if the catalog can outlast the process there.
func (c *catalog) save(ctx context.Context, dir tableDir, lasting bool, maxMerge int64) error {
	be := binary.BigEndian
	c.mu.Lock()
	recent := c.recent.Copy()
	manifest := be.AppendUint64(be.AppendUint64([]byte(catalogMagic), uint64(c.count)), uint64(c.bytes))
	c.mu.Unlock()
	merged := len(c.runs)
	if dir.path == c.home {
		merged = c.runsToMerge(int64(recent.Len()), maxMerge)
	}
	err := c.flush(ctx, dir, recent, merged, func(runs []*run) error {
		if !lasting {
			return nil
		}
		for _, r := range runs {
			manifest = be.AppendUint64(be.AppendUint64(manifest, r.name), uint64(r.entries))
		}
		return dir.writeManifest(be.AppendUint32(manifest, castagnoli(manifest)), func(replace func() error) error { return replace() })
	})
	if err == nil {
		c.home = dir.path
	}
	return err
}

// readCatalog returns the catalog that was saved in dir, or an empty one.
func readCatalog(dir tableDir) *catalog {
	b, err := dir.readFile(manifestName)
	be, end := binary.BigEndian, len(b)-4
	c := newCatalog()
	if err != nil || end < catalogHead || !strings.HasPrefix(string(b), catalogMagic) || be.Uint32(b[end:]) != castagnoli(b[:end]) {
		return c
	}
	for rest := b[catalogHead:end]; len(rest) >= manifestRun; rest = rest[manifestRun:] {
		r, err := dir.openRun(be.Uint64(rest), int64(be.Uint64(rest[8:])))
		if err != nil {
			c.close()
			return newCatalog()
		}
		c.setRuns(append(c.runs, r))
	}
	c.count, c.bytes, c.home = int64(be.Uint64(b[8:])), int64(be.Uint64(b[16:])), dir.path
	return c
}
