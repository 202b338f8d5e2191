package chunk

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A pack is named <number, 8 hex>-<salt, 16 hex> and consists of records. Each starts at a multiple
// of blockSize, so that writing one cannot tear another. Integers are big-endian.
//
//	marker, 48 bytes, of which the salt, the version and the checksum keep their place in every version:
//	   0  8  the pack's salt
//	   8  2  format version
//	  10 22  chunk id
//	  32  4  offset of the image in the pack
//	  36  4  size of the image
//	  40  4  settled: every append below this offset had ended when this one began
//	  44  4  CRC32C of bytes 0..43
//	image: a whole chunk file. A paged one starts at the next block, any other at once.
//
// The salt is random and never leaves the disk, so the content of a chunk cannot imitate a marker.
// An erased record has zeros for a marker. One that is kept for inspection has only the salt.
//
// The versions differ only in the size of the largest image. A record has the lowest that allows it.
const (
	packVersion = 2
	markerSize  = 48
	blockSize   = 4 << 10

	// maxPacked and maxPackedShard are the largest chunks of versions 1 and 2, in logical bytes.
	maxPacked      = 1 << 20
	maxPackedShard = maxPacked + pageSize
	maxImage       = maxPackedShard + pageSize
)

func roundToBlock(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

// packName identifies a pack. Numbers start at 1, and rise with each new pack of a disk.
type packName struct {
	number uint32
	salt   uint64
}

func (n packName) String() string { return fmt.Sprintf("%08x-%016x", n.number, n.salt) }

func parsePackName(s string) (n packName, ok bool) {
	_, err := fmt.Sscanf(s, "%08x-%016x", &n.number, &n.salt)
	return n, err == nil && n.number != 0 && n.String() == s
}

// location is the place of a record's image. The zero value means that there is no record.
type location struct{ pack, offset, size uint32 }

func (l location) exists() bool { return l.pack != 0 }

func (l location) isPaged() bool { return l.offset%blockSize == 0 }

// start and end bound the blocks of the record.
func (l location) start() int64 { return (int64(l.offset) - 1) / blockSize * blockSize }
func (l location) end() int64   { return roundToBlock(int64(l.offset) + int64(l.size)) }
func (l location) span() int64  { return l.end() - l.start() }

// entry is a chunk and its record.
type entry struct {
	id object.ChunkID
	location
}

// marker is the start of a live record.
type marker struct {
	entry
	settled uint32
}

func (m marker) version() uint16 {
	if m.size <= maxPacked+pageSize {
		return 1
	}
	return packVersion
}

func (m marker) append(b []byte, salt uint64) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint64(b, salt)
	b = binary.BigEndian.AppendUint16(b, m.version())
	b = m.id.AppendBinary(b)
	for _, n := range []uint32{m.offset, m.size, m.settled} {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return binary.BigEndian.AppendUint32(b, castagnoli(b[start:]))
}

// parseMarker reads the bytes at an offset of a pack. ok is false if they are not a marker. The only
// error is KindVersion.
func parseMarker(b []byte, pack packName, at int64) (m marker, ok bool, err error) {
	if len(b) < markerSize || binary.BigEndian.Uint64(b) != pack.salt || binary.BigEndian.Uint32(b[44:]) != castagnoli(b[:44]) {
		return m, false, nil
	}
	if v := binary.BigEndian.Uint16(b[8:]); v < 1 || v > packVersion {
		return m, false, object.Errorf(object.KindVersion,
			"pack %s has format version %d, but this program reads up to version %d: start a newer bucketdb", pack, v, packVersion)
	}
	m.id, _ = object.ChunkIDFromBinary(b[10:32]) // the length is right
	m.location = location{pack.number, binary.BigEndian.Uint32(b[32:]), binary.BigEndian.Uint32(b[36:])}
	m.settled = binary.BigEndian.Uint32(b[40:])
	return m, m.offset >= markerSize && m.start() == at && m.size <= maxImage, nil
}

// packFile is an open pack.
type packFile struct {
	vfs.File
	name packName
}

// markerAt returns the marker at an offset, or the zero value.
func (f packFile) markerAt(at int64) (marker, error) {
	var b [markerSize]byte
	n, err := f.ReadAt(b[:], at)
	if err != nil && err != io.EOF {
		return marker{}, err
	}
	m, ok, err := parseMarker(b[:n], f.name, at)
	if !ok {
		return marker{}, err
	}
	return m, nil
}

// isLive reports whether the record of e has its marker.
func (f packFile) isLive(e entry) (bool, error) {
	m, err := f.markerAt(e.start())
	return m.entry == e, err
}

// readImage returns the image of a record, or KindCorrupt if it fails a checksum.
func (f packFile) readImage(e entry) ([]byte, error) {
	b := make([]byte, e.size)
	n, err := f.ReadAt(b, int64(e.offset))
	if err != nil && err != io.EOF {
		return nil, err
	}
	if _, err := parseHeader(b[:n]); err != nil {
		return nil, err
	}
	if img, ok := parseImage(b[:n]); !ok || img.id != e.id || len(img.image) != len(b) {
		return nil, damaged("the record fails a checksum")
	}
	return b, nil
}
