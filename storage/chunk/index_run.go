package chunk

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync/atomic"
	"syscall"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A run is an immutable file of index entries in ID order, in pages of blockSize bytes. All pages but
// the last are full. Integers are big-endian.
//
//	page:
//	   0  4  CRC32C of the rest of the page
//	   4  8  the run's name
//	  12  4  the page's number
//	  16     120 entries: chunk id (22), pack (4), offset (4), size (4); pack 0 marks a deletion
const (
	runPageHead    = 16
	runEntrySize   = object.ChunkIDSize + 12
	entriesPerPage = (blockSize - runPageHead) / runEntrySize
)

// errIndexDamaged means that the index must be rebuilt. It says nothing about any chunk.
var errIndexDamaged = errors.New("the index of the packs is damaged")

type run struct {
	file    vfs.File
	name    uint64
	entries int64
	// cached is the run's copy in the cache directory, or nil. Reads prefer it.
	cached atomic.Pointer[vfs.File]
	// pivots caches the first IDs of the pages that a binary search visits first, in heap order.
	pivots []atomic.Pointer[object.ChunkID]
}

// maxPivots takes 2 MiB, and leads a lookup straight to its page in a run of 8 million entries.
const maxPivots = 1 << 16

func (r *run) makePivots() {
	r.pivots = make([]atomic.Pointer[object.ChunkID], min(2*max(r.pages(), 0), maxPivots))
}

func (r *run) dropCopy() {
	if f := r.cached.Swap(nil); f != nil {
		_ = (*f).Close() // nothing depends on it
	}
}

const runPrefix = "run-"

func runFileName(name uint64) string { return fmt.Sprintf("%s%016x", runPrefix, name) }

func (r *run) pages() int64 { return (r.entries + entriesPerPage - 1) / entriesPerPage }

// runPage is the bytes of a page.
type runPage [blockSize]byte

func (p *runPage) id(i int) object.ChunkID {
	id, _ := object.ChunkIDFromBinary(p[runPageHead+i*runEntrySize:][:object.ChunkIDSize]) // the length is right
	return id
}

func (p *runPage) entry(i int) entry {
	be, b := binary.BigEndian, p[runPageHead+i*runEntrySize+object.ChunkIDSize:]
	return entry{p.id(i), location{be.Uint32(b), be.Uint32(b[4:]), be.Uint32(b[8:])}}
}

// read fills p with a page, and returns the number of its entries.
func (r *run) read(p *runPage, n int64) (entries int, _ error) {
	if f := r.cached.Load(); f != nil {
		if entries, err := r.readFrom(*f, p, n); err == nil {
			return entries, nil
		}
		r.dropCopy()
	}
	return r.readFrom(r.file, p, n)
}

func (r *run) readFrom(f vfs.File, p *runPage, n int64) (entries int, _ error) {
	b := p[:]
	switch got, err := f.ReadAt(b, n*blockSize); {
	case err != nil && err != io.EOF && !errors.Is(err, syscall.EIO):
		return 0, err
	case got < len(b) || binary.BigEndian.Uint32(b) != castagnoli(b[4:]) ||
		binary.BigEndian.Uint64(b[4:]) != r.name || binary.BigEndian.Uint32(b[12:]) != uint32(n):
		return 0, fmt.Errorf("%w: page %d of %s", errIndexDamaged, n, f.Name())
	}
	return int(min(entriesPerPage, r.entries-n*entriesPerPage)), nil
}

// seek fills p with the only page that can have id. Its entries from id on are those from i to end.
func (r *run) seek(p *runPage, id object.ChunkID) (page int64, i, end int, err error) {
	for end, node := r.pages(), 1; end-page > 1; {
		mid := (page + end) / 2
		first, err := r.firstID(p, mid, node)
		if err != nil {
			return 0, 0, 0, err
		}
		if node *= 2; first.Compare(id) <= 0 {
			page, node = mid, node+1
		} else {
			end = mid
		}
	}
	end, err = r.read(p, page)
	return page, sort.Search(end, func(i int) bool { return p.id(i).Compare(id) >= 0 }), end, err
}

func (r *run) firstID(p *runPage, page int64, node int) (object.ChunkID, error) {
	cached := node < len(r.pivots)
	if cached {
		if id := r.pivots[node].Load(); id != nil {
			return *id, nil
		}
	}
	if _, err := r.read(p, page); err != nil {
		return object.ChunkID{}, err
	}
	if cached {
		r.pivots[node].Store(new(p.id(0)))
	}
	return p.id(0), nil
}

// from returns the run's entries from id on.
func (r *run) from(id object.ChunkID) source {
	p, page := new(runPage), int64(-1)
	return func() (list []entry, err error) {
		var i, end int
		if page < 0 {
			page, i, end, err = r.seek(p, id)
		}
		if i == end && err == nil && page+1 < r.pages() {
			page, i = page+1, 0
			end, err = r.read(p, page)
		}
		for list = make([]entry, 0, end-i); i < end; i++ {
			list = append(list, p.entry(i))
		}
		return list, err
	}
}

// runWriter fills a new run with entries in ID order.
type runWriter struct {
	*run
	out *bufio.Writer
	buf []byte // the current page
}

func newRunWriter(r *run) *runWriter {
	return &runWriter{run: r, out: bufio.NewWriterSize(r.file, 256*blockSize), buf: make([]byte, runPageHead, blockSize)}
}

func (w *runWriter) add(e entry) error {
	w.buf = e.id.AppendBinary(w.buf)
	for _, n := range []uint32{e.pack, e.offset, e.size} {
		w.buf = binary.BigEndian.AppendUint32(w.buf, n)
	}
	if w.entries++; w.entries%entriesPerPage == 0 {
		return w.endPage()
	}
	return nil
}

func (w *runWriter) endPage() error {
	b := w.buf[:blockSize]
	clear(b[len(w.buf):])
	binary.BigEndian.PutUint64(b[4:], w.name)
	binary.BigEndian.PutUint32(b[12:], uint32(w.pages()-1))
	binary.BigEndian.PutUint32(b, castagnoli(b[4:]))
	w.buf = b[:runPageHead]
	_, err := w.out.Write(b)
	return err
}

// finish makes the run's content durable.
func (w *runWriter) finish(sync vfs.Op) error {
	if len(w.buf) > runPageHead {
		if err := w.endPage(); err != nil {
			return err
		}
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	w.makePivots()
	return w.file.Sync(sync)
}
