package namespace

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A reference to an open file is parked in the file's partition once its session has stopped renewing it.
// "Parked references" in ../internal/pins/DESIGN.md has the protocol. Since formats.Rules25.

// Parked is a parked reference. While a file has one, it is not reclaimed.
type Parked struct {
	Inode   object.InodeID  `cbor:"1,keyasint"`
	Session object.ClientID `cbor:"2,keyasint"`
	User    string          `cbor:"3,keyasint,omitempty"`
	// Since is the date at which it was last parked, in Unix nanoseconds.
	Since int64 `cbor:"4,keyasint,omitempty"`
}

// parkedRec has the parked references of one inode, oldest first.
type parkedRec struct {
	References []Parked `cbor:"1,keyasint"`
}

// Park adds and removes parked references.
type Park struct {
	// Add are dated by the entry. Those of files that are gone are passed over.
	Add []Parked `cbor:"1,keyasint,omitempty"`
	// Remove match by inode and session, and by Since unless that is 0.
	Remove []Parked `cbor:"2,keyasint,omitempty"`
}

const (
	// MaxParks bounds the references of one Park.
	MaxParks = 256
	// maxParkedOfInode bounds an inode's record. Beyond it, the user who adds one loses the oldest of their own,
	// if they have any.
	maxParkedOfInode = 64
)

func parkedKey(i object.InodeID) []byte { return be64([]byte{keyParked}, uint64(i)) }

func (s *state) park(c *Park) *Result {
	if n := len(c.Add) + len(c.Remove); n > MaxParks {
		return failf(object.KindInvalid, "%d references are too many for one step: at most %d", n, MaxParks)
	}
	for _, p := range c.Remove {
		s.unpark(p)
	}
	for _, p := range c.Add {
		if s.inode(p.Inode) != nil {
			s.addParked(p)
		}
	}
	return &Result{}
}

func (s *state) addParked(p Parked) {
	var rec parkedRec
	s.load(parkedKey(p.Inode), &rec)
	list := slices.DeleteFunc(rec.References, func(o Parked) bool { return o.Session == p.Session })
	if len(list) == maxParkedOfInode {
		oldest := max(slices.IndexFunc(list, func(o Parked) bool { return o.User == p.User }), 0)
		list = slices.Delete(list, oldest, oldest+1)
	}
	p.Since = s.now
	s.store(parkedKey(p.Inode), &parkedRec{append(list, p)})
}

func (s *state) unpark(p Parked) {
	var rec parkedRec
	if !s.load(parkedKey(p.Inode), &rec) {
		return
	}
	rec.References = slices.DeleteFunc(rec.References, func(o Parked) bool {
		return o.Session == p.Session && (p.Since == 0 || p.Since == o.Since)
	})
	if len(rec.References) == 0 {
		s.drop(parkedKey(p.Inode))
	} else {
		s.store(parkedKey(p.Inode), &rec)
	}
}

// AllParked returns the partition's parked references.
func (v *View) AllParked() (list []Parked, err error) {
	err = v.snap.Ascend([]byte{keyParked}, []byte{keyParked + 1}, func(k, b []byte) (bool, error) {
		var rec parkedRec
		if err := codec.dec.Unmarshal(b, &rec); err != nil {
			return false, object.Errorf(object.KindCorrupt, "the parked references of inode %x cannot be read: %w", binary.BigEndian.Uint64(k[1:]), err)
		}
		list = append(list, rec.References...)
		return true, nil
	})
	return list, err
}

// ParkedOf returns the parked references of those local inodes that have any.
func (v *View) ParkedOf(inos []object.InodeID) (map[object.InodeID][]Parked, error) {
	some := false // most partitions have none, which spares a read for each inode
	err := v.snap.Ascend([]byte{keyParked}, []byte{keyParked + 1}, func(_, _ []byte) (bool, error) {
		some = true
		return false, nil
	})
	if err != nil || !some {
		return nil, err
	}
	found := map[object.InodeID][]Parked{}
	for _, ino := range inos {
		var rec parkedRec
		if has, err := v.load(parkedKey(ino), &rec); err != nil {
			return nil, err
		} else if has {
			found[ino] = rec.References
		}
	}
	return found, nil
}
