package namespace

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An inode's path hints say where it has been given names. They lead from a changed inode to its keys,
// and may be outdated or incomplete: a reader looks each one up. Since formats.Mirrors.

// MaxHints is the most names that an inode remembers.
const MaxHints = 16

// hints are spots, the newest first. Each is a directory (8 bytes), a length (2) and a name.
type hints []byte

func (h hints) spots() (list []object.Spot) {
	for len(h) >= 10 {
		end := min(10+int(binary.BigEndian.Uint16(h[8:])), len(h))
		list, h = append(list, object.Spot{Dir: object.InodeID(binary.BigEndian.Uint64(h)), Name: string(h[10:end])}), h[end:]
	}
	return list
}

func (h hints) with(at object.Spot) hints {
	return append(binary.BigEndian.AppendUint16(be64(h, uint64(at.Dir)), uint16(len(at.Name))), at.Name...)
}

// hint records a name that the inode gets, after its link was counted. at may be nil.
func (r *inodeRec) hint(at *object.Spot) {
	if at == nil || isHidden(at.Name) && !r.I.IsDir() {
		return
	}
	earlier := r.Hints
	r.Hints = make(hints, 0, 10+len(at.Name)).with(*at)
	if r.I.IsDir() || r.I.Names() <= 1 {
		return
	}
	others := slices.DeleteFunc(earlier.spots(), func(other object.Spot) bool { return other == *at })
	for _, other := range others[:min(len(others), MaxHints-1)] {
		r.Hints = r.Hints.with(other)
	}
}

// spotIn returns the hint for a name in a directory, or nil in an entry of an earlier protocol.
func (s *state) spotIn(dir *inodeRec, name string) *object.Spot {
	if !formats.Mirrors.In(s.protocol) {
		return nil
	}
	return &object.Spot{Dir: dir.I.ID, Name: name}
}

// Hint is a name that a search has found for an inode.
type Hint struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	At    object.Spot    `cbor:"2,keyasint"`
	// Ctime is what the inode had then. A later change may have brought a better hint.
	Ctime int64 `cbor:"3,keyasint,omitempty"`
}

func (s *state) addHints(list []Hint) {
	for _, h := range list {
		if r := s.inode(h.Inode); r != nil && (len(r.Hints) == 0 || r.I.Ctime == h.Ctime || r.I.Names() > 1 && !r.I.IsDir()) {
			r.hint(&h.At)
			s.store(inodeKey(h.Inode), r) // no snapshot needs the record without it
		}
	}
}

// HintedInode is an inode with its path hints.
type HintedInode struct {
	*object.Inode
	Hints []object.Spot
	// Dying means that a transaction is removing the directory, so its name may be gone.
	Dying bool
	// Writer is the Command.Writer of the last change of its content, content type or metadata.
	Writer object.ClientID
	// Saving means that a transaction is saving the file, and Saved that a version is a link of it that must not change.
	Saving, Saved bool
	// Hold is the transaction that has an intent lock on the file, and lowers its link count if it commits.
	Hold *TxRef
	// SavedAs has the name of that version, if the file is Saved.
	SavedAs []object.Spot
	// ByMount means that a mount has created the file.
	ByMount bool
}

func (r *inodeRec) hinted() *HintedInode {
	return &HintedInode{&r.I, r.Hints.spots(), r.Dead != nil, r.Writer, r.Saving != nil, r.SavedAs != nil, r.Hold, r.SavedAs.spots(), r.ByMount}
}

// HintedInode returns an inode of the partition, or nil if there is none.
func (v *View) HintedInode(id object.InodeID) (*HintedInode, error) {
	r := new(inodeRec)
	if found, err := v.load(inodeKey(id), r); !found {
		return nil, err
	}
	return r.hinted(), nil
}

// HintedInode is View.HintedInode at the cut, for any ID. Of another bucket's inode it returns nil,
// or a record that need not be that of the cut.
func (c *CutView) HintedInode(id object.InodeID) (*HintedInode, error) {
	r, err := c.record(id)
	if r != nil {
		return r.hinted(), nil
	}
	if now := new(inodeRec); object.IsKind(err, object.KindCorrupt) {
		if found, _ := c.v.load(inodeKey(id), now); found && !now.belongsTo(c.bucket) {
			return nil, nil
		}
	}
	return nil, err
}

// Hints returns the names that an inode remembers. One that was deleted has none.
func (v *View) Hints(id object.InodeID) ([]object.Spot, error) {
	var r inodeRec
	_, err := v.load(inodeKey(id), &r)
	return r.Hints.spots(), err
}
