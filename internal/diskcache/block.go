package diskcache

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/iobuf"
)

// block is one file of the cache.
type block struct {
	c    Content
	at   int64  // where it begins in the content
	name string // of its file
	seed uint64 // of its sums: a file that comes to stand under another name holds nothing there
}

func (c Content) block(off int64) block {
	at := off - off%blockSize
	id := sha256.Sum256(fmt.Appendf(nil, "%d %d %d %d %d %d", c.Inode, c.Version, c.Size, c.Born, c.Mtime, at))
	return block{c, at, hex.EncodeToString(id[:1]) + "/" + hex.EncodeToString(id[1:16]), binary.LittleEndian.Uint64(id[16:])}
}

// end is where the content or the block ends.
func (b block) end() int64 { return min(b.c.Size, b.at+blockSize) }

// sums appends the sums of the pages of data, which begins at off, a page's first byte.
func (b block) sums(off int64, data []byte) []byte {
	all := make([]byte, 0, roundUp(int64(len(data)))/pageSize*sumSize)
	for i := 0; i < len(data); i += pageSize {
		var d xxhash.Digest
		d.ResetWithSeed(b.seed + uint64(off) + uint64(i))
		_, _ = d.Write(data[i:min(i+pageSize, len(data))])
		all = binary.LittleEndian.AppendUint64(all, d.Sum64()|1) // never 0
	}
	return all
}

// places are where a page's data and its sum stand in the file.
func (b block) places(off int64) (data, sum int64) {
	return headSize + off - b.at, (off - b.at) / pageSize * sumSize
}

// load reads and checks the pages from off on, and returns how many bytes of them there are without a gap.
// Pages that the kernel has not cached are read past its cache, since it keeps them as the mount's.
func (b block) load(fd int, off int64, pages []byte) (int, error) {
	dataAt, sumAt := b.places(off)
	// The disk fetches the sums and the pages at the same time, and nothing else. The reads report any error.
	_ = unix.Fadvise(fd, 0, headSize, unix.FADV_WILLNEED)
	direct := iobuf.IsWorthReadingDirect(fd, pages, dataAt) && iobuf.ReadDirect(fd, pages, dataAt)
	if !direct {
		_ = unix.Fadvise(fd, dataAt, int64(len(pages)), unix.FADV_WILLNEED)
	}
	sums := make([]byte, (len(pages)+pageSize-1)/pageSize*sumSize)
	if readFull(fd, sums, sumAt) != nil {
		return 0, nil // it was just made, and has none yet
	}
	there := 0 // bytes that have a sum: it is written after them
	for i := 0; i < len(sums) && binary.LittleEndian.Uint64(sums[i:]) != 0; i += sumSize {
		there = min(there+pageSize, len(pages))
	}
	// A direct read precedes that of the sums, so it may have missed a write.
	if there == 0 || direct && bytes.HasPrefix(sums, b.sums(off, pages[:there])) {
		return there, nil
	}
	if err := readFull(fd, pages[:there], dataAt); err != nil {
		return 0, err
	}
	if !bytes.HasPrefix(sums, b.sums(off, pages[:there])) {
		return 0, errors.New("wrong sum")
	}
	return there, nil
}

func readFull(fd int, dst []byte, off int64) error {
	for len(dst) > 0 {
		switch n, err := unix.Pread(fd, dst, off); {
		case err == unix.EINTR:
		case err != nil:
			return err
		case n == 0:
			return io.ErrUnexpectedEOF
		default:
			dst, off = dst[n:], off+int64(n)
		}
	}
	return nil
}

func roundUp(n int64) int64 { return (n + pageSize - 1) / pageSize * pageSize }
