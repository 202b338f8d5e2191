package chunk

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A journal segment is a header followed by records. Each starts at a multiple of blockSize, so
// that writing one cannot tear another. Integers are big-endian.
//
//	header, 32 bytes, of which the first 16 have this form in every version:
//	   0  8  magic
//	   8  2  format version
//	  10  2  zero
//	  12  4  CRC32C of bytes 0..11
//	  16 16  salt
//	record:
//	   0 16  salt
//	  16     a whole chunk file, then zeros up to the next block
//
// Only records with the header's salt are live, so a new salt empties the segment. The salt is
// random and never leaves the disk, so the content of a chunk cannot imitate a record.
const (
	journalMagic   = "BktJourn"
	journalVersion = 1
	saltOffset     = 16
	saltSize       = 16
	blockSize      = 4 << 10

	// maxJournaled is the largest chunk that goes through the journal, in logical bytes.
	maxJournaled = 1 << 20
	maxRecord    = maxJournaled + blockSize
	segmentSize  = blockSize + 4*maxRecord
)

type salt [saltSize]byte

func newSalt() (s salt) {
	rand.Read(s[:]) // never fails
	return s
}

func segmentHeader(s salt) []byte {
	b := binary.BigEndian.AppendUint16([]byte(journalMagic), journalVersion)
	b = append(b, 0, 0)
	b = binary.BigEndian.AppendUint32(b, castagnoli(b))
	return append(b, s[:]...)
}

func roundToBlock(n int64) int64 { return (n + blockSize - 1) / blockSize * blockSize }

// encodeRecord builds a chunk's record in buf, except for the salt. image is the part of the record
// that is the chunk file.
func encodeRecord(buf *[maxRecord]byte, p *packed) (record, image []byte) {
	b := appendHeader(buf[:saltSize], p.header, p.frames)
	for _, part := range p.parts {
		b = append(b, part...)
	}
	record = b[:roundToBlock(int64(len(b)))]
	clear(record[len(b):])
	return record, b[saltSize:]
}

// journaled is the content of a live record.
type journaled struct {
	id    object.ChunkID
	image []byte
}

// parseSegment returns the live records of a segment. It looks at every block, because concurrent
// puts finish in any order and a crash leaves gaps. Records verify themselves, so only a sound
// header of another version is an error.
func parseSegment(b []byte) ([]journaled, error) {
	if len(b) < saltOffset+saltSize {
		return nil, nil
	}
	version := binary.BigEndian.Uint16(b[8:])
	if version != journalVersion && binary.BigEndian.Uint32(b[12:]) == castagnoli(b[:12]) {
		return nil, object.Errorf(object.KindVersion,
			"the journal has format version %d, but this program reads version %d: start a newer bucketdb", version, journalVersion)
	}
	var live []journaled
	for at := blockSize; at < len(b); at += blockSize {
		if rest, ok := bytes.CutPrefix(b[at:], b[saltOffset:saltOffset+saltSize]); ok {
			if r, ok := parseImage(rest); ok {
				live = append(live, r)
			}
		}
	}
	return live, nil
}

// parseImage returns the chunk file at the start of b, unless it fails a checksum.
func parseImage(b []byte) (_ journaled, ok bool) {
	h, err := parseHeader(b)
	if err != nil || h.fileSize() > int64(len(b)) {
		return journaled{}, false
	}
	frames, err := parseTable(h, b[headerSize:h.dataOffset()])
	if err != nil {
		return journaled{}, false
	}
	for _, f := range frames {
		if castagnoli(b[f.offset:][:f.stored]) != f.crc {
			return journaled{}, false
		}
	}
	return journaled{h.id, b[:h.fileSize()]}, true
}
