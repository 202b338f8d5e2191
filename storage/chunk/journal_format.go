package chunk

import (
	"bytes"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Older builds write journals. A segment is a header followed by records, each of which starts at a
// multiple of blockSize. Integers are big-endian.
//
//	header, 36 bytes, of which the first 16 have this form in every version:
//	   0  8  magic
//	   8  2  format version
//	  10  2  zero
//	  12  4  CRC32C of bytes 0..11
//	  16 16  salt
//	  32  4  CRC32C of the salt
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
	segmentHead    = saltOffset + saltSize + 4

	journalSegments = 8
	segmentSize     = blockSize + 4*(1<<20+2*blockSize)
)

// journaled is the content of a live record.
type journaled struct {
	id    object.ChunkID
	image []byte
}

// parseSegment returns the live records of a segment, and counts those that are torn or damaged. It
// looks at every block, because concurrent puts finish in any order and a crash leaves gaps. It
// fails with KindCorrupt if the salt is damaged, and with KindVersion for another version.
func parseSegment(b []byte) (live []journaled, bad int, err error) {
	if len(b) < segmentHead {
		return nil, 0, object.Errorf(object.KindCorrupt, "the journal ends inside its header")
	}
	version := binary.BigEndian.Uint16(b[8:])
	if version != journalVersion && binary.BigEndian.Uint32(b[12:]) == castagnoli(b[:12]) {
		return nil, 0, object.Errorf(object.KindVersion,
			"the journal has format version %d, but this program reads version %d: start a newer bucketdb", version, journalVersion)
	}
	salt := b[saltOffset:][:saltSize]
	if binary.BigEndian.Uint32(b[saltOffset+saltSize:]) != castagnoli(salt) {
		return nil, 0, object.Errorf(object.KindCorrupt, "the journal's header fails its checksum")
	}
	for at := blockSize; at < len(b); at += blockSize {
		rest, ok := bytes.CutPrefix(b[at:], salt)
		if !ok {
			continue
		}
		if r, ok := parseImage(rest); ok {
			live = append(live, r)
		} else {
			bad++
		}
	}
	return live, bad, nil
}

// parseImage returns the chunk file at the start of b, unless it fails a checksum.
func parseImage(b []byte) (_ journaled, ok bool) {
	h, err := parseHeader(b)
	if err != nil || h.fileSize() > int64(len(b)) {
		return journaled{}, false
	}
	sums, err := parseTable(h, b[headerSize:h.dataOffset()])
	if err != nil {
		return journaled{}, false
	}
	if h.paged {
		if _, err := sums.pages.check(0, b[h.dataOffset():h.fileSize()]); err != nil {
			return journaled{}, false
		}
	}
	for _, f := range sums.frames {
		if castagnoli(b[f.offset:][:f.stored]) != f.crc {
			return journaled{}, false
		}
	}
	return journaled{h.id, b[:h.fileSize()]}, true
}
