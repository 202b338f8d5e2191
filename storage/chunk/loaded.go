package chunk

import (
	"bytes"
	"context"
	"io"
	"os"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Loaded is a chunk whose record is in memory. Its methods are those of the store, to which they
// leave whatever is wrong with the record.
type Loaded struct {
	store *Store
	file  *chunkFile
	buf   []byte
}

// Load reads a chunk's whole record with one request to its disk, for a caller that needs several
// parts of it. It returns nil if the chunk has no record of at most maxBytes, or if anything fails:
// the store's own methods then decide. The caller must call Close.
func (s *Store) Load(id object.ChunkID, maxBytes int64) *Loaded {
	for _, d := range s.rank(id) {
		e, err := d.packs.lookup(id)
		switch {
		case err != nil || e.span() > maxBytes:
			return nil
		case e.exists():
			return s.load(d, e)
		}
	}
	return nil
}

func (s *Store) load(d *disk, e entry) *Loaded {
	f, err := d.packs.index.Load().openPack(OpRead, e.pack, os.O_RDONLY)
	if err != nil {
		return nil
	}
	defer f.Close()
	l := &Loaded{store: s, buf: iobuf.Get(int(e.span()))}
	skip := int64(e.offset) - e.start()
	record := l.buf[:skip+int64(e.size)]
	if !d.readPastCache(f.File, e.id, l.buf, e.start()) {
		forbidReadAhead(f.File)
		if n, _ := f.ReadAt(record, e.start()); n < len(record) {
			l.Close()
			return nil
		}
	}
	l.file = &chunkFile{imageReader: memoryImage{bytes.NewReader(record[skip:])}, disk: d}
	if m, ok, _ := parseMarker(record, f.name, e.start()); !ok || m.entry != e || s.parse(l.file, e.id, int64(e.size)) != nil {
		l.Close()
		return nil
	}
	return l
}

// Close gives the memory back.
func (l *Loaded) Close() { iobuf.Put(l.buf) }

// Stat is Store.Stat.
func (l *Loaded) Stat(ctx context.Context, id object.ChunkID) (Info, error) {
	if id != l.file.id {
		return l.store.Stat(ctx, id)
	}
	return l.file.info(), nil
}

// ReadAt is Store.ReadAt.
func (l *Loaded) ReadAt(ctx context.Context, id object.ChunkID, want [32]byte, off int64, dst []byte) (int, error) {
	f, s := l.file, l.store
	if id != f.id || want != f.sha || off < 0 {
		return s.ReadAt(ctx, id, want, off, dst)
	}
	n, err := s.readFrames(f, off, dst[:min(int64(len(dst)), max(0, f.length-off))])
	if err != nil {
		return s.ReadAt(ctx, id, want, off, dst)
	}
	s.stats.reads.Add(1)
	s.stats.readBytes.Add(int64(n))
	if n < len(dst) {
		return n, io.EOF
	}
	return n, nil
}
