package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what lets a directory rename involve only some partitions: path epochs, dependents,
// and the intent on a parent pointer. See "Directory renames" in ../internal/tree/DESIGN.md.

// LocalEpoch is the lowest rename epoch in which a path must be guarded by a path epoch, because
// renames within a bucket no longer raise the rename epoch.
const LocalEpoch = 1 << 40

// Epochs are the two counters by which a partition refuses outdated paths. Both start at 1.
type Epochs struct {
	// Rename rises in all partitions, when a directory moves between buckets.
	Rename uint64 `cbor:"1,keyasint"`
	// Path rises in this partition, when a directory moves on which it depends, or its period ends.
	Path uint64 `cbor:"2,keyasint"`
}

// periodShift leaves the lower half of a path epoch to the renames within a period.
const periodShift = 32

// PeriodOf returns the period of a path epoch.
func PeriodOf(epoch uint64) uint64 { return epoch >> periodShift }

func decodeEpochs(b []byte) Epochs {
	e := Epochs{Rename: 1, Path: 1}
	if len(b) >= 8 {
		e.Rename = binary.BigEndian.Uint64(b)
	}
	if len(b) >= 16 {
		e.Path = binary.BigEndian.Uint64(b[8:])
	}
	return e
}

func (s *state) epochs() Epochs {
	b, _ := s.loadRaw([]byte{keyEpoch})
	return decodeEpochs(b)
}

func (s *state) storeEpochs(e Epochs) {
	b := be64(nil, e.Rename)
	if e.Path > 1 {
		b = be64(b, e.Path)
	}
	s.storeRaw([]byte{keyEpoch}, b)
}

// refuseOutdated refuses a command whose path may have been renamed since it was resolved.
func (s *state) refuseOutdated(c *Command) *Result {
	if c.Epoch == 0 && c.PathEpoch == 0 {
		return nil
	}
	now := s.epochs()
	renamed := c.Epoch != 0 && c.Epoch < now.Rename
	if !renamed && (c.PathEpoch == 0 || c.PathEpoch >= now.Path) {
		return nil
	}
	r := &Result{Failed: true, Kind: object.KindConflict, Message: "a directory was renamed concurrently", Index: s.index, Again: true}
	if !renamed {
		r.PathEpoch = now.Path
	}
	return r
}

// PathOp has exactly one operation, and may be repeated. Since formats.Splits.
type PathOp struct {
	// Renaming is a directory whose name has the intent of a rename. The entry records the time in
	// it, raises the path epoch, and returns its dependents.
	Renaming object.InodeID `cbor:"1,keyasint,omitempty"`
	// Raise raises the path epoch.
	Raise bool `cbor:"2,keyasint,omitempty"`
	// EndPeriod raises it beyond a period.
	EndPeriod *uint64 `cbor:"3,keyasint,omitempty"`
	// Depend records dependents. Forget drops those that have no later period than the one given,
	// which must have ended.
	Depend []Dependent `cbor:"4,keyasint,omitempty"`
	Forget []Dependent `cbor:"5,keyasint,omitempty"`
}

// Dependent says that a partition takes requests whose paths lead through a directory, up to the end
// of one of its periods.
type Dependent struct {
	Dir       object.InodeID     `cbor:"1,keyasint"`
	Partition object.PartitionID `cbor:"2,keyasint"`
	Period    uint64             `cbor:"3,keyasint,omitempty"`
}

type dependentRec struct {
	Period uint64 `cbor:"1,keyasint,omitempty"`
	Index  uint64 `cbor:"2,keyasint"` // of the entry that recorded it
}

func dependentsPrefix(dir object.InodeID) []byte { return be64([]byte{keyDependent}, uint64(dir)) }

func (d Dependent) key() []byte {
	return binary.BigEndian.AppendUint16(dependentsPrefix(d.Dir), uint16(d.Partition))
}

func dependentAt(key []byte, rec *dependentRec) Dependent {
	return Dependent{object.InodeID(binary.BigEndian.Uint64(key[1:])), object.PartitionID(binary.BigEndian.Uint16(key[9:])), rec.Period}
}

func (s *state) changePaths(c *PathOp) *Result {
	switch {
	case c.Renaming != 0:
		return s.beginRenaming(c.Renaming)
	case c.Raise:
		s.raisePathEpoch(s.epochs().Path + 1)
	case c.EndPeriod != nil:
		s.raisePathEpoch((*c.EndPeriod + 1) << periodShift)
	case len(c.Depend) > 0:
		for _, d := range c.Depend {
			if rec := new(dependentRec); !s.load(d.key(), rec) || rec.Period < d.Period {
				s.store(d.key(), &dependentRec{Period: d.Period, Index: s.index})
			}
		}
	case len(c.Forget) > 0:
		for _, d := range c.Forget {
			if rec := new(dependentRec); s.load(d.key(), rec) && rec.Period <= d.Period {
				s.drop(d.key())
			}
		}
	default:
		return failf(object.KindVersion, "unknown operation on paths: upgrade this node")
	}
	return &Result{}
}

func (s *state) raisePathEpoch(to uint64) {
	if e := s.epochs(); to > e.Path {
		e.Path = to
		s.storeEpochs(e)
	}
}

func (s *state) beginRenaming(dir object.InodeID) *Result {
	if r := s.inode(dir); r != nil {
		r.I.Moved, r.I.Modified = s.now, s.now
		s.storeInode(r)
	}
	s.raisePathEpoch(s.epochs().Path + 1)
	out := &Result{}
	s.fail(eachRecord(s.txn, dependentsPrefix(dir), func(k []byte, rec *dependentRec) bool {
		out.Dependents = append(out.Dependents, dependentAt(k, rec).Partition)
		return true
	}))
	return out
}

// renameStamp returns the Entry.Renamed of a name that this entry gives to a directory.
func (s *state) renameStamp(renamed bool) uint64 {
	if !renamed {
		return 0
	}
	return uint64(object.NewInodeID(s.part, s.index, 0))
}

// Reparent puts an intent on a directory's parent pointer. Committed: it points to Parent.
type Reparent struct {
	Dir    object.InodeID `cbor:"1,keyasint"`
	Parent object.InodeID `cbor:"2,keyasint"`
}

func (s *state) markReparenting(h *Reparent, ref *TxRef) *Result {
	switch r := s.inode(h.Dir); {
	case r == nil: // its name is dangling, and can be renamed all the same
	case r.Reparenting != nil:
		return meet(r.Reparenting)
	default:
		r.Reparenting = ref
		s.storeInode(r)
	}
	return &Result{}
}

func (s *state) finishReparenting(h *Reparent, c *Finish) {
	r := s.inode(h.Dir)
	if r == nil || r.Reparenting == nil || r.Reparenting.ID != c.Tx {
		return
	}
	if r.Reparenting = nil; !c.Committed {
		s.storeInode(r)
		return
	}
	r.I.Parent, r.I.Implicit = h.Parent, false
	s.changed(r)
}

// Epochs returns the partition's epochs.
func (v *View) Epochs() (Epochs, error) {
	b, _, err := v.snap.Get([]byte{keyEpoch})
	if err != nil {
		return decodeEpochs(nil), err
	}
	e := decodeEpochs(b)
	v.names.keepEpochs(v.round, e)
	return e, nil
}

// Reparenting returns an inode, and the transaction that has an intent on its parent pointer, if any.
func (v *View) Reparenting(dir object.InodeID) (*object.Inode, *TxRef, error) {
	var r inodeRec
	found, err := v.load(inodeKey(dir), &r)
	if err == nil && !found {
		err = object.Errorf(object.KindStale, "inode %s does not exist", dir)
	}
	if err != nil {
		return nil, nil, err
	}
	return &r.I, r.Reparenting, nil
}

// PossibleParents returns a directory's parent, and the one that a rename in progress would give it. It
// returns nil for an intent that has lost its record.
func (v *View) PossibleParents(dir object.InodeID) ([]object.InodeID, error) {
	n, moving, err := v.Reparenting(dir)
	if err != nil {
		return nil, err
	}
	if moving == nil {
		return []object.InodeID{n.Parent}, nil
	}
	var rec txRec
	if _, err := v.load(txKey(keyTx, moving.ID), &rec); err != nil {
		return nil, err
	}
	for _, h := range rec.Halves {
		if h.Reparent != nil && h.Reparent.Dir == dir {
			return []object.InodeID{n.Parent, h.Reparent.Parent}, nil
		}
	}
	return nil, nil
}

// HasDependent reports whether a dependent is recorded, for its period or a later one.
func (v *View) HasDependent(d Dependent) (bool, error) {
	var rec dependentRec
	found, err := v.load(d.key(), &rec)
	return found && rec.Period >= d.Period, err
}

// Dependents returns up to limit dependents that were recorded at or before a log index.
func (v *View) Dependents(through uint64, limit int) (list []Dependent, err error) {
	err = eachRecord(v.snap, []byte{keyDependent}, func(k []byte, rec *dependentRec) bool {
		if rec.Index <= through {
			list = append(list, dependentAt(k, rec))
		}
		return len(list) < limit
	})
	return list, err
}
