package namespace

import (
	"encoding/binary"
	"maps"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Crossings is what a partition has decided about changes that span partitions: transactions, and
// the steps of splits. Every such decision changes it, and never back to an earlier value.
type Crossings struct {
	marks     map[object.PartitionID]uint64     // the watermark of each first partition
	committed map[TxID]int64                    // outcomeRec.Steps
	sources   map[object.InodeID]fragmentSource // by fragment
}

// fragmentSource is the inode from which a fragment gets its names.
type fragmentSource struct {
	id          object.InodeID
	moved       object.NameBound
	ways, steps uint64
}

// Crossings reads the partition's Crossings.
func (v *View) Crossings() (*Crossings, error) {
	c := &Crossings{marks: map[object.PartitionID]uint64{}, committed: map[TxID]int64{}, sources: map[object.InodeID]fragmentSource{}}
	if err := v.readOutcomes(c); err != nil {
		return nil, err
	}
	splits, err := v.Splits()
	if err != nil {
		return nil, err
	}
	for _, id := range splits {
		dir, err := v.Inode(id)
		if err != nil {
			return nil, err
		}
		for _, fragment := range dir.Split.Fragments {
			c.sources[fragment] = fragmentSource{id, dir.Split.Moved, dir.Split.Ways, dir.Split.Steps}
		}
	}
	return c, nil
}

// readOutcomes skips the tombstones below each watermark.
func (v *View) readOutcomes(c *Crossings) error {
	var marks []TxID
	err := v.snap.Ascend([]byte{keyMark}, []byte{keyMark + 1}, func(k, b []byte) (bool, error) {
		marks = append(marks, TxID{First: object.PartitionID(binary.BigEndian.Uint16(k[1:])), Seq: indexIn(b)})
		return true, nil
	})
	if err != nil {
		return err
	}
	add := func(k []byte, o *outcomeRec) bool {
		if o.Committed {
			c.committed[TxID{First: object.PartitionID(binary.BigEndian.Uint16(k[1:])), Seq: binary.BigEndian.Uint64(k[3:])}] = o.Steps
		}
		return true
	}
	from := []byte{keyOutcome}
	for _, mark := range marks {
		c.marks[mark.First] = mark.Seq
		if err := eachRecordIn(v.snap, from, txKey(keyOutcome, TxID{First: mark.First}), add); err != nil {
			return err
		}
		from = txKey(keyOutcome, mark)
	}
	return eachRecordIn(v.snap, from, []byte{keyOutcome + 1}, add)
}

// Equal reports whether the partition has decided nothing between the two.
func (c *Crossings) Equal(other *Crossings) bool {
	return maps.Equal(c.marks, other.marks) && maps.Equal(c.committed, other.committed) && maps.Equal(c.sources, other.sources)
}

// Forgot reports whether the partition was told that a transaction has finished, and so refuses its Decide.
func (v *View) Forgot(id TxID) (bool, error) {
	b, _, err := v.snap.Get(markKey(id.First))
	return id.Seq < indexIn(b), err
}

// AllCrossings has the Crossings of every partition at one instant, by partition ID.
type AllCrossings []*Crossings

// outcome returns whether a transaction has committed, and its Finish.Steps.
func (all AllCrossings) outcome(ref TxRef) (steps int64, committed bool) {
	if int(ref.Decider) < len(all) {
		steps, committed = all[ref.Decider].committed[ref.ID]
	}
	return steps, committed
}

// isCopy reports whether an entry of a fragment is a copy of one that a source still has.
func (all AllCrossings) isCopy(dir object.InodeID, name string, e *dentryRec) bool {
	for e.Copied != 0 {
		source, found := all.sourceOf(dir)
		if !found {
			break
		}
		if e.Copied <= source.ways && !source.moved.Covers(name) {
			return true
		}
		dir = source.id
	}
	return false
}

func (all AllCrossings) sourceOf(fragment object.InodeID) (fragmentSource, bool) {
	for _, c := range all {
		if source, found := c.sources[fragment]; found {
			return source, true
		}
	}
	return fragmentSource{}, false
}
