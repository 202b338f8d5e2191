package chunk

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Info describes a stored chunk.
type Info struct {
	Ref
	Compression Compression
	Dir         string // the disk it is on
}

// Stat describes a chunk from its header; its frames are not read. A chunk that
// is not here is KindNotFound, or ErrDiskAway.
func (s *Store) Stat(ctx context.Context, id object.ChunkID) (info Info, err error) {
	err = s.reading(ctx, "chunk.stat", id, func(f *chunkFile) error {
		info = f.info()
		return nil
	})
	return info, err
}

// Uncache makes the next Stat or read of a chunk open it again, and so see its present header.
func (s *Store) Uncache(id object.ChunkID) { s.files.evict(id) }

func (f *chunkFile) info() Info {
	return Info{Ref{f.sha, f.length, f.stored}, f.compression, f.disk.dir}
}

// ReadAt fills dst with the chunk's bytes from off on, and checks every frame
// that it touches. want is the SHA-256 that the caller's extent names; zero
// compares nothing. At the end of the chunk it returns fewer bytes and io.EOF.
//
// The n bytes it returns are right, whatever the error; dst behind them is
// undefined. Damage is KindCorrupt, and the file is then in quarantine; another
// SHA-256 than want is KindCorrupt too, but the file stays: it is sound, and a
// mistaken caller must not take it from the others. No chunk: KindNotFound.
func (s *Store) ReadAt(ctx context.Context, id object.ChunkID, want [32]byte, off int64, dst []byte) (n int, err error) {
	if off < 0 {
		return 0, failed("chunk.read", id, object.Errorf(object.KindInvalid, "negative offset: %d", off))
	}
	eof := false
	err = s.reading(ctx, "chunk.read", id, func(f *chunkFile) (err error) {
		if err := s.expect(f, want); err != nil {
			return err
		}
		size := int(min(int64(len(dst)), max(0, f.length-off)))
		eof = size < len(dst)
		if n = size; !f.readDirect(off, dst[:size]) {
			n, err = s.readFrames(f, off, dst[:size])
		}
		return err
	})
	s.stats.reads.Add(1)
	s.stats.readBytes.Add(int64(n))
	if err == nil && eof {
		err = io.EOF
	}
	return n, err
}

// ReadAll returns the whole chunk, checked against its SHA-256 (and want, as in ReadAt).
func (s *Store) ReadAll(ctx context.Context, id object.ChunkID, want [32]byte) (data []byte, err error) {
	err = s.reading(ctx, "chunk.read", id, func(f *chunkFile) error {
		if err := s.expect(f, want); err != nil {
			return err
		}
		data, err = s.readWhole(f)
		return err
	})
	if err != nil {
		return nil, err
	}
	s.stats.reads.Add(1)
	s.stats.readBytes.Add(int64(len(data)))
	return data, nil
}

func (s *Store) readWhole(f *chunkFile) ([]byte, error) {
	data := make([]byte, f.length)
	if _, err := s.readFrames(f, 0, data); err != nil {
		return nil, err
	}
	if digest.SHA256(data) != f.sha {
		return nil, damaged("the content fails its SHA-256")
	}
	return data, nil
}

// Verify reads and checks the whole chunk, past the cache of open files, as a scrubber does.
func (s *Store) Verify(ctx context.Context, id object.ChunkID) error {
	defer s.lookups.end(s.lookups.begin())
	found, search := false, s.BeginSearch()
	var unreadable error
	for _, d := range s.rank(id) {
		if found && s.bypassed(d) {
			continue
		}
		_, err := s.check(ctx, d, id)
		if err == nil {
			found = true
			continue
		}
		if object.IsKind(err, object.KindNotFound) {
			continue
		}
		if ctx.Err() == nil && s.absorb(d, err) {
			// The file cannot be quarantined. EIO makes repair fetch a copy all the same.
			unreadable = fmt.Errorf("%w: %v", syscall.EIO, err)
			continue
		}
		if object.IsKind(err, object.KindCorrupt) {
			err = s.condemn(ctx, id, err)
		}
		if err != nil {
			return failed("chunk.verify", id, err)
		}
		if _, err := s.check(ctx, d, id); !object.IsKind(err, object.KindNotFound) { // else it was being deleted
			found = true // it was sound when looked at again
		}
	}
	if !found {
		s.files.evict(id) // a removed file that is still open would pass for a copy
		return failed("chunk.verify", id, cmp.Or(unreadable, search.Incomplete(), notHere()))
	}
	return nil
}

func notHere() error { return object.Errorf(object.KindNotFound, "the chunk is not on this node") }

// expect compares the SHA-256 that the caller asked for.
func (s *Store) expect(f *chunkFile, want [32]byte) error {
	if want == ([32]byte{}) || want == f.sha {
		return nil
	}
	s.stats.mismatched.Add(1)
	return &mismatch{damaged("the chunk has SHA-256 %x, expected %x", f.sha, want)}
}

// mismatch is a chunk that may well be sound, but is not the one asked for.
type mismatch struct{ error }

func (m *mismatch) Unwrap() error { return m.error }

// reading runs use on the open chunk. Damage sends the chunk to quarantine; if
// it turns out sound there (a bit that fell over in memory, a chunk that was
// replaced or moved meanwhile), use runs once more.
func (s *Store) reading(ctx context.Context, op string, id object.ChunkID, use func(*chunkFile) error) error {
	err := s.readOnce(ctx, id, use)
	var m *mismatch
	if object.IsKind(err, object.KindCorrupt) && !errors.As(err, &m) {
		if err = s.condemn(ctx, id, err); err == nil {
			err = s.readOnce(ctx, id, use)
		}
	}
	return failed(op, id, err)
}

func (s *Store) readOnce(ctx context.Context, id object.ChunkID, use func(*chunkFile) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, mark := s.files.get(id)
	if f == nil {
		var err error
		if f, err = s.find(id); err != nil {
			return err
		}
		s.files.add(f, mark)
	}
	defer s.files.release(f)
	err := use(f)
	if s.absorb(f.disk, err) {
		s.files.evict(id) // another disk may have a copy
	}
	return err
}

// find opens the chunk on whichever disk has it. A damaged or unreadable copy
// is reported only when no disk has a better one.
func (s *Store) find(id object.ChunkID) (*chunkFile, error) {
	defer s.lookups.end(s.lookups.begin())
	var worst error
	search := s.BeginSearch()
	for _, d := range s.rank(id) {
		f, err := s.openOn(d, id)
		if err == nil {
			return f, nil
		}
		if !object.IsKind(err, object.KindNotFound) {
			s.absorb(d, err)
			worst = err
		}
	}
	return nil, cmp.Or(worst, search.Incomplete(), notHere())
}

// openOn opens a chunk and parses its header.
func (s *Store) openOn(d *disk, id object.ChunkID) (*chunkFile, error) {
	image, size, err := d.openImage(id)
	if err != nil {
		return nil, err
	}
	return s.parseOrClose(d, id, image, size)
}

func (s *Store) parseOrClose(d *disk, id object.ChunkID, image imageReader, size int64) (*chunkFile, error) {
	f := &chunkFile{imageReader: image, disk: d}
	if err := s.parse(f, id, size); err != nil {
		image.Close()
		return nil, err
	}
	return f, nil
}

// openImage opens a chunk's record, or else its file.
func (d *disk) openImage(id object.ChunkID) (_ imageReader, size int64, _ error) {
	if record, err := d.packs.open(id); err != nil {
		return nil, 0, err
	} else if record != nil {
		return record, record.Size(), nil
	}
	if !d.files.mayHave(id) {
		return nil, 0, notHere()
	}
	return d.openFile(id)
}

// openFile opens a chunk's own file.
func (d *disk) openFile(id object.ChunkID) (_ imageReader, size int64, _ error) {
	file, err := d.fs.OpenFile(OpRead, d.path(id), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, notHere()
	}
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err != nil {
		file.Close()
		return nil, 0, err
	}
	return file, info.Size(), nil
}

// usualHead covers the header and the table of a chunk of up to 7 MiB.
const usualHead = 8 << 10

// parse reads header and frame table of f, which is to be id and has size bytes.
func (s *Store) parse(f *chunkFile, id object.ChunkID, size int64) error {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	b := (*buf)[:usualHead]
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF {
		return err
	}
	if f.header, err = parseHeader(b[:n]); err != nil {
		return err
	}
	if f.id != id {
		return damaged("this chunk's file contains chunk %s", f.id)
	}
	end := int(f.dataOffset())
	if end > n {
		b = slices.Grow(b[:n], end-n)[:end]
		m, err := f.ReadAt(b[n:end], int64(n))
		if err != nil && err != io.EOF {
			return err
		}
		n += m
	}
	if f.checksums, err = parseTable(f.header, b[headerSize:min(n, end)]); err != nil {
		return err
	}
	if size != f.fileSize() {
		return damaged("the file has %d bytes, its header says %d", size, f.fileSize())
	}
	return nil
}

// readFrames fills dst (within the chunk) from off on, and returns how many
// bytes of it are checked.
func (s *Store) readFrames(f *chunkFile, off int64, dst []byte) (n int, err error) {
	if f.paged {
		return s.readPages(f, off, dst)
	}
	for n < len(dst) {
		i := int((off + int64(n)) / FrameSize)
		skip := int((off + int64(n)) % FrameSize)
		m := 0
		if skip == 0 {
			if m, err = f.readRun(i, dst[n:]); err != nil {
				return n, err
			}
		}
		if m == 0 {
			if m, err = s.readPart(f, i, skip, dst[n:]); err != nil {
				return n, err
			}
		}
		n += m
	}
	return n, nil
}

// readRun reads as many whole uncompressed frames, from i on, as dst has room
// for, with one call and no copy.
func (f *chunkFile) readRun(i int, dst []byte) (n int, err error) {
	last := i
	for ; last < len(f.frames) && !f.frames[last].compressed; last++ {
		if n+int(f.frames[last].stored) > len(dst) {
			break
		}
		n += int(f.frames[last].stored)
	}
	if n == 0 {
		return 0, nil
	}
	if err := f.readStored(dst[:n], f.frames[i].offset); err != nil {
		return 0, err
	}
	for at := 0; i < last; i++ {
		size := int(f.frames[i].stored)
		if castagnoli(dst[at:at+size]) != f.frames[i].crc {
			return 0, damaged("frame %d fails its checksum", i)
		}
		at += size
	}
	return n, nil
}

// readPart reads frame i and copies what dst wants of it, after skip bytes.
func (s *Store) readPart(f *chunkFile, i, skip int, dst []byte) (n int, err error) {
	stored, plain := s.buffers.Get().(*[]byte), s.buffers.Get().(*[]byte)
	defer s.buffers.Put(stored)
	defer s.buffers.Put(plain)
	b := (*stored)[:f.frames[i].stored]
	if err := f.readStored(b, f.frames[i].offset); err != nil {
		return 0, err
	}
	if castagnoli(b) != f.frames[i].crc {
		return 0, damaged("frame %d fails its checksum", i)
	}
	if f.frames[i].compressed {
		full := frameLength(f.length, i)
		out := (*plain)[:full:full]
		if skip == 0 && len(dst) >= full {
			out = dst[:full:full]
		}
		if err := s.codec.decompress(f.compression, out, b); err != nil {
			return 0, err
		}
		b = out
	}
	return copy(dst, b[skip:]), nil
}

func (f *chunkFile) readStored(b []byte, off int64) error {
	n, err := f.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return damaged("the file ends at byte %d", off+int64(n))
	}
	return err
}

// check reads and checks the whole file of a chunk on d, past all caches.
func (s *Store) check(ctx context.Context, d *disk, id object.ChunkID) (Info, error) {
	f, err := s.openOn(d, id)
	if err != nil {
		return Info{}, err
	}
	defer f.Close()
	return f.info(), s.checkContent(ctx, f)
}

// checkContent reads all of an open chunk, and compares its SHA-256.
func (s *Store) checkContent(ctx context.Context, f *chunkFile) error {
	sum := digest.NewSHA256()
	if err := s.hashInto(ctx, f, sum); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), f.sha[:]) {
		return damaged("the content fails its SHA-256")
	}
	return nil
}

func (s *Store) hashInto(ctx context.Context, f *chunkFile, sum hash.Hash) error {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	for i := range frameCount(f.length) {
		if err := ctx.Err(); err != nil {
			return err
		}
		b := (*buf)[:frameLength(f.length, i)]
		if _, err := s.readFrames(f, int64(i)*FrameSize, b); err != nil {
			return err
		}
		sum.Write(b)
	}
	return nil
}
