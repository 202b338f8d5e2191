package chunk

import "encoding/binary"

// A paged chunk file (format version 2) is never compressed. Each page has its own checksum and is a
// page of the file, so a small read costs one page, and a write can bypass the page cache.
//
//	header, as in version 1, with a frame size of 4096
//	page table: the CRC32C of each page, 4 bytes each, then zeros up to a multiple of 4096
//	the logical bytes
const (
	pageSize    = 4 << 10
	pageSumSize = 4
	// minPaged is the length of the shortest paged chunk. The table's page adds 1.6 % to it.
	minPaged = 256 << 10
)

// EnablePages lets puts write paged chunks. Call it only once no build that cannot read them can
// open the directories.
func (s *Store) EnablePages() { s.paging.Store(true) }

func pageCount(length int64) int64 { return (length + pageSize - 1) / pageSize }

// pageTable is the page table as it is stored, with its padding.
type pageTable []byte

func newPageTable(h *header, data content) pageTable {
	t := make(pageTable, h.dataOffset()-headerSize)
	next := t
	for _, piece := range data.pieces {
		for at := 0; at < len(piece); at += pageSize {
			binary.BigEndian.PutUint32(next, castagnoli(piece[at:min(at+pageSize, len(piece))]))
			next = next[pageSumSize:]
		}
	}
	return t
}

// check verifies the pages in b, of which the first has this number. It returns how many bytes
// precede the first bad page.
func (t pageTable) check(page int64, b []byte) (good int, err error) {
	for ; good < len(b); page++ {
		end := min(good+pageSize, len(b))
		if castagnoli(b[good:end]) != binary.BigEndian.Uint32(t[page*pageSumSize:]) {
			return good, damaged("page %d fails its checksum", page)
		}
		good = end
	}
	return good, nil
}

// readPages is readFrames for a paged chunk.
func (s *Store) readPages(f *chunkFile, off int64, dst []byte) (n int, err error) {
	for n < len(dst) && err == nil {
		at, rest := off+int64(n), dst[n:]
		whole := len(rest) - len(rest)%pageSize
		if at+int64(len(rest)) == f.length {
			whole = len(rest)
		}
		var m int
		// A short range that ends within a page is cheaper to copy than to read in two calls.
		if at%pageSize == 0 && (whole == len(rest) || whole >= FrameSize) {
			m, err = f.readWholePages(at, rest[:whole])
		} else {
			m, err = s.copyFromPages(f, at, rest)
		}
		n += m
	}
	return n, err
}

// readWholePages fills dst from the start of a page, and returns how many bytes it verified.
func (f *chunkFile) readWholePages(off int64, dst []byte) (int, error) {
	if err := f.readStored(dst, f.dataOffset()+off); err != nil {
		return 0, err
	}
	return f.pages.check(off/pageSize, dst)
}

// copyFromPages fills a prefix of dst from any offset, through a buffer.
func (s *Store) copyFromPages(f *chunkFile, off int64, dst []byte) (int, error) {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	skip := off % pageSize
	b := (*buf)[:min(pageCount(skip+int64(len(dst)))*pageSize, FrameSize, f.length-(off-skip))]
	good, err := f.readWholePages(off-skip, b)
	return copy(dst, b[min(int(skip), good):good]), err
}
