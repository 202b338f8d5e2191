package namespace

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A free name may have had a file since a plan read its versions, which can be in another partition. So
// a partition records the last removals of names, in a table of a fixed size. All of it is since
// formats.VersionEdits. See ../internal/tree/pipeline/DESIGN.md.

// removalSlots is the size of that table. A collision can only cause another attempt.
const removalSlots = 1024

// removalRec has the last entry that removed a name with Hash, and the last for the slot's other names.
type removalRec struct {
	Hash   uint32 `cbor:"1,keyasint"`
	Index  uint64 `cbor:"2,keyasint"`
	Others uint64 `cbor:"3,keyasint,omitempty"`
}

// Unused is the condition that a free name in the directory or fragment Dir has lost no file, and got no
// delete marker, after the entry Since. Otherwise the change has to be planned again.
type Unused struct {
	Dir   object.InodeID `cbor:"1,keyasint"`
	Since uint64         `cbor:"2,keyasint,omitempty"`
}

func removalKey(dir object.InodeID, name string) (key []byte, hash uint32) {
	hash = crc32.ChecksumIEEE(append(be64(make([]byte, 0, 8+len(name)), uint64(dir)), name...))
	return binary.BigEndian.AppendUint16([]byte{keyRemoval}, uint16(hash%removalSlots)), hash
}

// recordRemoval must be called by every entry that frees a name and may add to its versions.
func (s *state) recordRemoval(dir object.InodeID, name string) {
	if !formats.VersionEdits.In(s.protocol) {
		return
	}
	var rec removalRec
	key, hash := removalKey(dir, name)
	if s.load(key, &rec); rec.Hash != hash {
		rec.Others = rec.Index
	}
	rec.Hash, rec.Index = hash, s.index
	s.store(key, &rec)
}

// checkUnused evaluates a condition, unless it is zero. A batch was planned with its own removals.
func (s *state) checkUnused(c Unused, dir object.InodeID, name string) *Result {
	if c.Dir == 0 {
		return nil
	}
	var rec removalRec
	key, hash := removalKey(dir, name)
	if s.load(key, &rec); c.Dir != dir || rec.Others > c.Since || rec.Hash == hash && rec.Index > c.Since && rec.Index != s.index {
		return errReplan()
	}
	return nil
}

// Unused returns the condition that a name is not removed after this view.
func (v *View) Unused(dir object.InodeID, name string) (Unused, error) {
	var rec removalRec
	key, _ := removalKey(dir, name)
	_, err := v.load(key, &rec)
	return Unused{Dir: dir, Since: rec.Index}, err
}
