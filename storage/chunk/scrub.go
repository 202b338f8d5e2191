package chunk

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// ScrubCursor is how far the scrub of a disk has come. It reads the chunk files in the order of their
// directories, and then the packs in the order in which they were written. The zero value is the start.
type ScrubCursor struct {
	File object.ChunkID // the last verified file
	Pack uint32         // the next pack, or 0 while files are left
}

// Scrubber follows the scrub of a disk. All fields are required.
type Scrubber struct {
	// Pace is called with the bytes of each chunk before it is verified. Its error ends the scrub.
	Pace func(ctx context.Context, bytes int64) error
	// Verified is called with each chunk, and with what Verify returns if it is not sound.
	Verified func(object.ChunkID, error)
	// Reached is called when everything before a cursor has been verified.
	Reached func(ScrubCursor)
}

const (
	// scrubStep is how much of a pack a scrub reads at a time. A hard disk spends a quarter of the
	// time on the seek, and a client waits 30 ms at most.
	scrubStep = 4 << 20
	// scrubStretch is the number of packs whose doubts one pass over the index resolves.
	scrubStretch = 256
)

// Scrub verifies the chunks of the disk at dir, from a cursor on. Different disks can be scrubbed
// concurrently. Whatever seems wrong goes through Verify, so damaged chunks are quarantined.
func (s *Store) Scrub(ctx context.Context, dir string, from ScrubCursor, with Scrubber) error {
	d := s.diskAt(dir)
	if d == nil {
		return object.Errorf(object.KindUnavailable, "%s is no longer in use", dir)
	}
	sc := scrub{s, d, with}
	var filesErr error
	if from.Pack == 0 {
		filesErr = sc.files(ctx, from.File)
	}
	if filesErr != nil {
		sc.Reached = func(ScrubCursor) {}
	}
	err := cmp.Or(ctx.Err(), errors.Join(filesErr, sc.packs(ctx, max(from.Pack, 1))))
	if err == nil && d.packs.closed.Load() { // it was detached, and so seemed empty
		err = d.packs.errClosed()
	}
	return object.WithOp(err, "chunk.scrub", "", "")
}

type scrub struct {
	*Store
	disk *disk
	Scrubber
}

// files goes on after a directory that cannot be read, and returns the first such error.
func (sc scrub) files(ctx context.Context, after object.ChunkID) (failed error) {
	next, err := sc.disk.walkAllFiles(ctx, after, func() {})
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		list, err := next()
		if failed = cmp.Or(failed, err); err == nil && len(list) == 0 {
			break
		}
		for _, e := range list {
			if e.id == after {
				continue
			}
			if err := sc.file(ctx, e.id); err != nil {
				return err
			}
			if failed == nil {
				sc.Reached(ScrubCursor{File: e.id})
			}
		}
	}
	return failed
}

func (sc scrub) file(ctx context.Context, id object.ChunkID) error {
	if !sc.disk.files.mayHave(id) {
		if _, err := sc.disk.files.lockAndRecheck(ctx, id); err != nil {
			return err
		}
	}
	image, size, err := sc.disk.openFile(id)
	if err == nil {
		defer image.Close()
		if err := sc.Pace(ctx, size); err != nil {
			return err
		}
		err = sc.checkImage(ctx, id, image, size)
	}
	return sc.conclude(ctx, id, err)
}

func (sc scrub) checkImage(ctx context.Context, id object.ChunkID, image imageReader, size int64) error {
	f := &chunkFile{imageReader: image, disk: sc.disk}
	if err := sc.parse(f, id, size); err != nil {
		return err
	}
	return sc.checkContent(ctx, f)
}

// conclude reports a chunk. If there is a doubt, Verify decides, because the chunk may have been
// deleted or moved while it was read.
func (sc scrub) conclude(ctx context.Context, id object.ChunkID, doubt error) error {
	if doubt != nil && ctx.Err() == nil {
		doubt = sc.Verify(ctx, id)
	}
	if ctx.Err() == nil {
		sc.Verified(id, doubt)
	}
	return ctx.Err()
}

// packs verifies the packs that exist now. What is written or compacted meanwhile is checked as that
// happens.
func (sc scrub) packs(ctx context.Context, from uint32) error {
	list := sc.disk.packs.index.Load().packsWhere(func(p packInfo) bool { return p.number >= from && p.live != 0 })
	slices.SortFunc(list, func(a, b packInfo) int { return cmp.Compare(a.number, b.number) })
	for stretch := range slices.Chunk(list, scrubStretch) {
		unaccounted := map[uint32]bool{}
		for _, p := range stretch {
			sound, err := sc.pack(ctx, p.number)
			if err != nil {
				return err
			}
			if !sc.accountsFor(p.number, sound) {
				unaccounted[p.number] = true
			} else if len(unaccounted) == 0 {
				sc.Reached(ScrubCursor{Pack: p.number + 1})
			}
		}
		if err := sc.recordsOf(ctx, unaccounted); err != nil {
			return err
		}
		sc.Reached(ScrubCursor{Pack: stretch[len(stretch)-1].number + 1})
	}
	return nil
}

// pack reads a pack from its start to its end, and returns its sound records. It fails only if the
// scrub is to end.
func (sc scrub) pack(ctx context.Context, number uint32) (sound []entry, err error) {
	f, err := sc.disk.packs.index.Load().openPack(OpScrub, number, os.O_RDONLY)
	if err != nil {
		return nil, ctx.Err()
	}
	defer f.Close()
	dropCache(f.File, 0) // it is the disk that has to be verified
	defer dropCache(f.File, 0)
	w := &window{File: f.File, buf: iobuf.Get(scrubStep)}
	defer iobuf.Put(w.buf)
	_, _ = packFile{w, f.name}.scanEach(0, func(m marker) { // recordsOf reports what the scan cannot read
		if err = cmp.Or(err, sc.Pace(ctx, m.span())); err != nil {
			w.bytes, w.atEnd = nil, true
			return
		}
		image := io.NewSectionReader(w, int64(m.offset), int64(m.size))
		if sc.checkImage(ctx, m.id, &recordImage{image, f.File}, image.Size()) == nil {
			sound = append(sound, m.entry)
		}
	})
	return sound, cmp.Or(err, ctx.Err())
}

// accountsFor reports whether the sound records of a pack are all that the index has there, and if so,
// reports them. It reads the total first, so a concurrent deletion cannot make up for a damaged record.
func (sc scrub) accountsFor(number uint32, sound []entry) bool {
	p, _ := sc.disk.packs.index.Load().pack(number)
	sound = slices.DeleteFunc(sound, func(e entry) bool {
		now, _ := sc.disk.packs.lookup(e.id)
		return now != e
	})
	for _, e := range sound {
		p.live -= e.span()
	}
	if p.live > 0 {
		return false
	}
	for _, e := range sound {
		sc.Verified(e.id, nil)
	}
	return true
}

// recordsOf verifies what the index has in some packs, one record at a time.
func (sc scrub) recordsOf(ctx context.Context, packs map[uint32]bool) error {
	if len(packs) == 0 {
		return nil
	}
	all := pagesOf(sc.disk.packs.list, object.ChunkID{}, func(entry) bool { return true })
	return merge([]source{all}, func(e entry) error {
		if !packs[e.pack] {
			return ctx.Err()
		}
		return cmp.Or(sc.Pace(ctx, e.span()), sc.conclude(ctx, e.id, errNotLive))
	})
}

// window serves reads at rising offsets from few long ones.
type window struct {
	vfs.File
	buf   []byte
	start int64
	bytes []byte // the file from start on
	atEnd bool   // the file ends with bytes
}

func (w *window) ReadAt(b []byte, off int64) (n int, err error) {
	for n < len(b) {
		at := off + int64(n)
		switch end := w.start + int64(len(w.bytes)); {
		case at < w.start: // the scan has looked ahead
			m, err := w.File.ReadAt(b[n:], at)
			return n + m, err
		case at < end:
			n += copy(b[n:], w.bytes[at-w.start:])
		case w.atEnd:
			return n, io.EOF
		default:
			w.fill(at)
		}
	}
	return n, nil
}

// fill ends the file at an error, so that the records from there on are left to recordsOf.
func (w *window) fill(at int64) {
	n, err := w.File.ReadAt(w.buf, at)
	w.start, w.bytes, w.atEnd = at, w.buf[:n], err != nil
}
