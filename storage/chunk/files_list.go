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

// needsLook reports whether a listing has to look at the disk itself. That is so if the disk has
// shown a fault, or has so few chunks that a look costs nothing: a file that was removed or restored
// by hand then shows at once.
func (d *disk) needsLook() bool {
	if d.failure() != nil || d.refusal.Load() != nil {
		return true
	}
	c := d.files.catalog.Load()
	files, _ := c.totals()
	return files+c.directories.Load()+d.packs.index.Load().size.Load() < d.store.limits.fewFiles
}

// listable returns the catalog if listings should read it instead of the directories.
func (set *fileSet) listable() *catalog {
	c := set.catalog.Load()
	if !c.complete.Load() || set.disk.needsLook() {
		return nil
	}
	return c
}

// has reports whether a listing would show a chunk's file.
func (set *fileSet) has(id object.ChunkID) (bool, error) {
	if c := set.listable(); c != nil {
		if l, err := c.lookup(id); err == nil {
			return l.exists(), nil
		}
	}
	return set.disk.hasFile(OpList, id)
}

// partitions lists the partitions that have files on the disk, or had, in order.
func (set *fileSet) partitions() ([]object.PartitionID, error) {
	if c := set.listable(); c != nil {
		owners, err := ownersIn(c.list)
		if err == nil {
			return owners, nil
		}
		set.discard(c, err)
	}
	return set.disk.partitionDirs()
}

// chunksFrom returns the files from an ID on, up to the end of its partition.
func (set *fileSet) chunksFrom(ctx context.Context, from object.ChunkID) source {
	c := set.listable()
	if c == nil {
		return set.walk(ctx, from)
	}
	next, fromCatalog := restOfPartition(c.list, from), true
	var last *entry // that was returned
	return func() ([]entry, error) {
		list, err := next()
		if err != nil && fromCatalog {
			set.discard(c, err)
			next, fromCatalog = set.walk(ctx, from), false
			list, err = next()
		}
		for err == nil && last != nil && len(list) > 0 && list[0].id.Compare(last.id) <= 0 { // the walk catches up
			if list = list[1:]; len(list) == 0 {
				list, err = next()
			}
		}
		if len(list) > 0 {
			last = &list[len(list)-1]
		}
		return list, err
	}
}

// walk is chunksFrom by the directories. It adds the files that a complete catalog lacks, or else the
// caller could not read or delete them.
func (set *fileSet) walk(ctx context.Context, from object.ChunkID) source {
	next := set.disk.walkFiles(ctx, from, func() {})
	return func() ([]entry, error) {
		list, err := next()
		for i := 0; i < len(list) && err == nil; i++ {
			if !set.mayHave(list[i].id) {
				_, err = set.lockAndRecheck(ctx, list[i].id)
			}
		}
		return list, err
	}
}

// lockAndRecheck also reports whether the catalog had a file that the disk lacks.
func (set *fileSet) lockAndRecheck(ctx context.Context, id object.ChunkID) (vanished bool, err error) {
	unlock, err := set.disk.store.locks.lock(ctx, id)
	if err != nil {
		return false, err
	}
	defer unlock()
	before, _ := set.catalog.Load().lookup(id) // recheck meets the same error
	return !set.recheck(id) && before.exists(), nil
}

// measure completes the catalog: it reads every directory, and the size of each file that the catalog
// lacks. It blocks no writer, because a writer records its own change.
func (set *fileSet) measure(ctx context.Context) error {
	select {
	case set.measuring <- struct{}{}:
		defer func() { <-set.measuring }()
	case <-ctx.Done():
		return ctx.Err()
	}
	err := set.completeCatalog(ctx)
	if errors.Is(err, errCatalogDiscarded) {
		err = set.completeCatalog(ctx)
	}
	return err
}

var errCatalogDiscarded = errors.New("the catalog of the chunk files cannot be read or written")

func (set *fileSet) completeCatalog(ctx context.Context) error {
	c, d := set.catalog.Load(), set.disk
	var directories int64
	onDisk, err := d.walkAllFiles(ctx, object.ChunkID{}, func() { directories++ })
	if err != nil {
		return err
	}
	recorded, lost := c.all(), false
	err = eachDifference(onDisk, func() ([]entry, error) {
		list, err := recorded()
		if err != nil {
			set.discard(c, err)
			return nil, errCatalogDiscarded
		}
		return list, nil
	}, func(id object.ChunkID) error {
		progress.Note(ctx)
		vanished, err := set.lockAndRecheck(ctx, id)
		if lost = lost || vanished; err == nil && set.catalog.Load() != c {
			err = errCatalogDiscarded
		}
		return err
	})
	if lost {
		d.reportLoss()
	}
	if err != nil {
		return err
	}
	c.directories.Store(directories)
	c.complete.Store(true)
	if _, ok := d.cached(cachedCatalog); ok {
		set.inBackground(func() { set.save(set.closing, quickMerge) })
	}
	return nil
}

// partitionDirs lists the partitions that have a directory on the disk, in order.
func (d *disk) partitionDirs() (list []object.PartitionID, _ error) {
	entries, err := d.fs.ReadDir(OpList, d.chunks())
	for _, e := range entries {
		p, err := strconv.ParseUint(e.Name(), 16, 16)
		if err == nil && fmt.Sprintf("%04x", p) == e.Name() {
			list = append(list, object.PartitionID(p))
		}
	}
	return list, err
}

// walkAllFiles is walkFiles up to the end of the last partition.
func (d *disk) walkAllFiles(ctx context.Context, from object.ChunkID, onDirectory func()) (source, error) {
	owners, err := d.partitionDirs()
	var parts []source
	for _, p := range owners {
		if p == from.Owner {
			parts = append(parts, d.walkFiles(ctx, from, onDirectory))
		} else if p > from.Owner {
			parts = append(parts, d.walkFiles(ctx, object.ChunkID{Owner: p}, onDirectory))
		}
	}
	return concat(parts), err
}

// walkFiles returns the files from an ID on, up to the end of its partition, a directory at a time.
func (d *disk) walkFiles(ctx context.Context, from object.ChunkID, onDirectory func()) source {
	readDir := func(path string) ([]fs.DirEntry, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		progress.Note(ctx)
		onDirectory()
		entries, err := d.fs.ReadDir(OpList, path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return entries, err
	}
	var leaves []fs.DirEntry
	begun := false
	return func() (list []entry, err error) {
		if !begun {
			begun = true
			leaves, err = readDir(d.partition(from.Owner))
		}
		for ; len(leaves) > 0 && len(list) == 0 && err == nil; leaves = leaves[1:] {
			name := leaves[0].Name()
			leaf, parseErr := strconv.ParseUint(name, 16, 8)
			if parseErr != nil || fmt.Sprintf("%02x", leaf) != name || byte(leaf) < from.Upload[0] {
				continue
			}
			var files []fs.DirEntry
			files, err = readDir(filepath.Join(d.partition(from.Owner), name))
			for _, f := range files {
				id, err := object.ParseChunkID(f.Name())
				// Any other file is not ours: it stays, and never becomes an orphan.
				if err == nil && id.Owner == from.Owner && id.Upload[0] == byte(leaf) && id.Compare(from) >= 0 {
					list = append(list, entry{id: id})
				}
			}
		}
		slices.SortFunc(list, func(a, b entry) int { return a.id.Compare(b.id) })
		return list, err
	}
}
