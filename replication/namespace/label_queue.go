package namespace

import (
	"bytes"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// AllEntries stands for a directory in the Relabeling that verifies a whole partition.
const AllEntries object.InodeID = 0

// Relabeling is an item of the relabeling queue: a directory that has yet to take its parent's
// label, and to pass its own on to its entries.
type Relabeling struct {
	Dir object.InodeID `cbor:"-"` // 0: the entries of all directories, which keep their labels
	// Begun is the index of the entry that last queued it.
	Begun uint64 `cbor:"1,keyasint"`
	// From is the key of the next entry, or nil before the first. Seen counts those before it.
	From []byte `cbor:"2,keyasint,omitempty"`
	Seen uint64 `cbor:"3,keyasint,omitempty"`
}

// RelabelStep advances a Relabeling, unless that was queued again since Begun.
type RelabelStep struct {
	Dir   object.InodeID `cbor:"1,keyasint,omitempty"`
	Begun uint64         `cbor:"2,keyasint"`
	// Bucket, if set, becomes the directory's label, and the Relabeling starts again.
	Bucket object.InodeID `cbor:"3,keyasint,omitempty"`
	// Files are the names of local files whose links must count in their directories' buckets.
	Files []object.Spot `cbor:"4,keyasint,omitempty"`
	// From and Seen replace those of the Relabeling. Without From it ends.
	From []byte `cbor:"5,keyasint,omitempty"`
	Seen uint64 `cbor:"6,keyasint,omitempty"`
}

// RelabelName follows a Recount for a name that stays where it is.
type RelabelName struct {
	Named Named          `cbor:"1,keyasint"`
	From  object.InodeID `cbor:"2,keyasint,omitempty"`
	To    object.InodeID `cbor:"3,keyasint"`
}

func relabelKey(dir object.InodeID) []byte { return be64([]byte{keyRelabel}, uint64(dir)) }

func (s *state) enqueue(dir object.InodeID) {
	s.store(relabelKey(dir), &Relabeling{Begun: s.index})
	s.labels().Queued = s.index
	s.storeMarks()
}

func (s *state) stepRelabel(c *RelabelStep) *Result {
	var rec Relabeling
	if !s.load(relabelKey(c.Dir), &rec) || rec.Begun != c.Begun {
		return failf(object.KindPrecondition, "the directory was queued for relabeling again")
	}
	if c.Bucket != 0 {
		if dir := s.inode(c.Dir); dir != nil {
			dir.I.Bucket = c.Bucket
			s.storeInode(dir)
		}
		s.enqueue(c.Dir)
		return &Result{}
	}
	for _, at := range c.Files {
		e, dir := s.dentry(at.Dir, at.Name), s.inode(at.Dir)
		switch {
		case e == nil || dir == nil:
		case e.Tx != nil:
			return meet(e.Tx)
		default:
			if bad := refuseName(dir, at.Name); bad != nil {
				return bad
			}
			e.In = s.carry(e, dir).In
			s.store(dentryKey(at.Dir, at.Name), e)
		}
	}
	if rec.From, rec.Seen = c.From, c.Seen; c.From == nil {
		s.drop(relabelKey(c.Dir))
	} else {
		s.store(relabelKey(c.Dir), &rec)
	}
	return &Result{}
}

func (s *state) relabelName(c *RelabelName) *Result {
	at := c.Named
	e, dir := s.dentry(at.Dir, at.Name), s.inode(at.Dir)
	if e == nil || dir == nil || e.Inode != at.Inode || e.In != c.From || dir.I.Home() != c.To {
		return recounted()
	}
	e.In = c.To
	s.store(dentryKey(at.Dir, at.Name), e)
	return &Result{}
}

// Relabelings returns the first items of the relabeling queue.
func (v *View) Relabelings(limit int) (list []Relabeling, err error) {
	err = eachRecord(v.snap, []byte{keyRelabel}, func(k []byte, rec *Relabeling) bool {
		rec.Dir = object.InodeID(binary.BigEndian.Uint64(k[1:]))
		list = append(list, *rec)
		return len(list) < limit
	})
	return list, err
}

// QueuedEntry is an entry that a Relabeling has yet to verify.
type QueuedEntry struct {
	Entry
	Dir object.InodeID
	Key []byte // as a Relabeling.From, it continues with this entry
}

// QueuedEntries returns the next entries of a Relabeling.
func (v *View) QueuedEntries(r Relabeling, limit int) (list []QueuedEntry, err error) {
	prefix := []byte{keyDentry}
	if r.Dir != AllEntries {
		prefix = dirPrefix(r.Dir)
	}
	from := r.From
	if from == nil {
		from = prefix
	}
	err = v.snap.Ascend(from, after(prefix), func(k, b []byte) (bool, error) {
		rec, err := decodeDentry(b)
		if err != nil {
			return false, errUnreadable(k, err)
		}
		list = append(list, QueuedEntry{Entry: *rec.entry(string(k[dirPrefixSize:])),
			Dir: object.InodeID(binary.BigEndian.Uint64(k[1:])), Key: bytes.Clone(k)})
		return len(list) < limit, nil
	})
	return list, err
}
