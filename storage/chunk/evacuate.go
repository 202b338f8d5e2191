package chunk

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Resume lets a disk take chunks again after Evacuate.
func (s *Store) Resume(dir string) {
	if d := s.diskAt(dir); d != nil {
		d.draining.Store(false)
	}
}

// Evacuate closes a disk for new chunks and copies its chunks to the others. It removes none, so
// that no concurrent lookup misses a chunk. It goes on past what it cannot read, and returns how
// many chunks and directories that was. It stops at an error of proceed, which it calls before each
// copy.
func (s *Store) Evacuate(ctx context.Context, dir string, proceed func() error) (unreadable int, err error) {
	d := s.diskAt(dir)
	if d == nil || !s.hasWritableBesides(d) {
		return 0, object.Errorf(object.KindNoSpace, "no other disk can take the chunks of %s: add one", dir)
	}
	d.drain()
	if d.failure() != nil {
		if unreadable, err = s.copyJournal(ctx, d, proceed); err != nil {
			return unreadable, err
		}
	}
	n, err := s.copyPacks(ctx, d, proceed)
	if unreadable += n; err != nil {
		return unreadable, err
	}
	partitions, err := d.fs.ReadDir(OpList, d.chunks())
	if err != nil {
		return unreadable, err
	}
	list := func(dir string, e fs.DirEntry) (path string, entries []fs.DirEntry) {
		if path = filepath.Join(dir, e.Name()); e.IsDir() {
			var err error
			if entries, err = d.fs.ReadDir(OpList, path); err != nil {
				unreadable++
			}
		}
		return path, entries
	}
	for _, p := range partitions {
		partition, leaves := list(d.chunks(), p)
		for _, l := range leaves {
			_, files := list(partition, l)
			for _, f := range files {
				id, err := object.ParseChunkID(f.Name())
				if err != nil {
					continue
				}
				readable, err := s.copyChunk(ctx, id, func() (*chunkFile, error) {
					d.files.recheck(id) // the catalog may lack a file that was put there by hand
					return s.openOn(d, id)
				}, proceed)
				if err != nil {
					return unreadable, failed("chunk.evacuate", id, err)
				}
				if !readable {
					unreadable++
				}
			}
		}
	}
	return unreadable, nil
}

// copyPacks copies the chunks in a disk's packs.
func (s *Store) copyPacks(ctx context.Context, d *disk, proceed func() error) (unreadable int, err error) {
	// These come first, because a record may enter the index meanwhile.
	for _, p := range d.packs.index.Load().packsWhere(func(packInfo) bool { return true }) {
		if p.suspect || p.live != 0 && d.packs.statPack(p.number) != nil {
			n, err := s.copyUnindexed(ctx, d, p.number, proceed)
			if unreadable += n; err != nil {
				return unreadable, err
			}
		}
	}
	owners, err := d.packs.partitions()
	if err != nil {
		return unreadable + 1, nil
	}
	for _, owner := range owners {
		var copyErr error
		err := merge([]source{d.packs.chunksFrom(object.ChunkID{Owner: owner})}, func(e entry) error {
			readable, err := s.copyChunk(ctx, e.id, func() (*chunkFile, error) { return s.openOn(d, e.id) }, proceed)
			if copyErr = failed("chunk.evacuate", e.id, err); err == nil && !readable {
				unreadable++
			}
			return copyErr
		})
		if copyErr != nil {
			return unreadable, copyErr
		}
		if err != nil {
			unreadable++
		}
	}
	if d.packs.closed.Load() { // it was detached, and so seemed empty
		return unreadable, d.packs.errClosed()
	}
	return unreadable, nil
}

// copyUnindexed copies the chunks that a scan of a pack finds. What it cannot scan counts as one.
func (s *Store) copyUnindexed(ctx context.Context, d *disk, number uint32, proceed func() error) (unreadable int, err error) {
	f, err := d.packs.index.Load().openPack(OpRead, number, os.O_RDONLY)
	if err != nil {
		return 1, nil
	}
	defer f.Close()
	found, err := f.scan(0)
	if err != nil || found.unreadable != nil {
		unreadable++
	}
	for _, m := range found.markers {
		readable, err := s.copyChunk(ctx, m.id, func() (*chunkFile, error) {
			if live, err := f.isLive(m.entry); !live {
				return nil, cmp.Or(err, notHere())
			}
			image, err := d.packs.openRecord(m.entry)
			if err != nil {
				return nil, err
			}
			return s.parseOrClose(d, m.id, image, image.Size())
		}, proceed)
		if err != nil {
			return unreadable, failed("chunk.evacuate", m.id, err)
		}
		if !readable {
			unreadable++
		}
	}
	return unreadable, nil
}

// copyJournal copies the live records of a failed disk's journal. It could not replay them, so their
// files may be missing or incomplete.
func (s *Store) copyJournal(ctx context.Context, d *disk, proceed func() error) (unreadable int, err error) {
	for i := range journalSegments {
		records, err := d.peekSegment(d.segmentPath(i))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			unreadable++
		}
		for _, r := range records {
			readable, err := s.copyChunk(ctx, r.id, r.open, proceed)
			if err != nil {
				return unreadable, failed("chunk.evacuate", r.id, err)
			}
			if !readable {
				unreadable++
			}
		}
	}
	return unreadable, nil
}

// copyChunk makes sure that a disk that takes writes has the chunk that open returns, unless that was
// deleted.
func (s *Store) copyChunk(ctx context.Context, id object.ChunkID, open func() (*chunkFile, error), proceed func() error) (readable bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	g, err := s.hold(ctx, id)
	if err != nil {
		return false, err
	}
	defer g.release()
	for _, other := range s.disks() {
		if other.takesWrites() {
			if _, err := s.check(ctx, other, id); err == nil {
				return true, other.settleCopy(ctx, id)
			}
		}
	}
	if err := proceed(); err != nil {
		return false, err
	}
	f, err := open()
	if err != nil {
		return object.IsKind(err, object.KindNotFound), nil
	}
	defer f.Close()
	data, err := s.readWhole(f)
	if err != nil {
		return false, nil
	}
	whole, err := newContent([][]byte{data})
	if err == nil {
		_, err = s.putNew(ctx, id, whole, func() [32]byte { return f.sha })
	}
	return true, err
}
