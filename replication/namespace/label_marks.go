package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Marks says which buckets' labels may be wrong in a partition. Its zero value marks all.
type Marks struct {
	// Started means that every entry from now on keeps labels right.
	Started bool `cbor:"1,keyasint,omitempty"`
	// All marks every bucket, until what was stored before the start has been verified.
	All bool `cbor:"2,keyasint,omitempty"`
	// Buckets are those between which a directory has moved, and Epoch is the rename epoch of the
	// latest such move.
	Buckets []object.InodeID `cbor:"3,keyasint,omitempty"`
	Epoch   uint64           `cbor:"4,keyasint,omitempty"`
	// Verified is a rename epoch up to which all moves have been relabeled.
	Verified uint64 `cbor:"5,keyasint,omitempty"`
	// Queued is the index of the last entry that added to the relabeling queue.
	Queued uint64 `cbor:"6,keyasint,omitempty"`
	// Secret, in the control group, is the key for the tickets of files without a name.
	Secret []byte `cbor:"7,keyasint,omitempty"`
}

// Any reports whether some bucket is marked.
func (m *Marks) Any() bool { return !m.Started || m.All || len(m.Buckets) > 0 }

// IsMoving reports whether a bucket is marked because a directory has left or entered it.
func (m *Marks) IsMoving(bucket object.InodeID) bool { return slices.Contains(m.Buckets, bucket) }

// Covers reports whether a bucket is marked.
func (m *Marks) Covers(bucket object.InodeID) bool { return !m.Started || m.All || m.IsMoving(bucket) }

// Trusts reports whether an inode of the partition is certainly in the bucket n.Home(), and in no other.
func (m *Marks) Trusts(n *object.Inode) bool { return n.Buckets == nil && !m.Covers(n.Home()) }

// LabelOp is one step of verifying labels. Exactly one operation is set, and each may be repeated.
// Since formats.Tenants.
type LabelOp struct {
	Start *StartLabels `cbor:"1,keyasint,omitempty"`
	// Enqueue has the labels of these directories, and of all that is below them, corrected.
	Enqueue []object.InodeID `cbor:"2,keyasint,omitempty"`
	Step    *RelabelStep     `cbor:"3,keyasint,omitempty"`
	// Unmark is a rename epoch in which all labels were right.
	Unmark *uint64 `cbor:"4,keyasint,omitempty"`
}

// StartLabels makes the partition keep labels, and queues all its entries for verification.
type StartLabels struct {
	Secret []byte `cbor:"1,keyasint,omitempty"`
}

// labels returns the partition's marks, which storeMarks must store after a change.
func (s *state) labels() *Marks {
	if s.marks == nil {
		s.marks = new(Marks)
		s.load([]byte{keyMarks}, s.marks)
	}
	return s.marks
}

func (s *state) storeMarks() { s.store([]byte{keyMarks}, s.marks) }

func (s *state) changeLabels(c *LabelOp) *Result {
	switch m := s.labels(); {
	case c.Start != nil && !m.Started:
		m.Started, m.All, m.Secret = true, true, c.Start.Secret
		if s.storeMarks(); s.part != object.Control { // whose entries are the buckets themselves
			s.enqueue(AllEntries)
		}
	case c.Start != nil || !m.Started:
	case len(c.Enqueue) > 0:
		for _, dir := range c.Enqueue {
			s.enqueue(dir)
		}
	case c.Step != nil:
		return s.stepRelabel(c.Step)
	case c.Unmark != nil:
		if m.Verified = max(m.Verified, *c.Unmark); m.Epoch <= m.Verified {
			m.All, m.Buckets = false, nil
		}
		s.storeMarks()
	default:
		return failf(object.KindVersion, "unknown operation on labels: upgrade this node")
	}
	return &Result{}
}

// markBuckets marks the buckets of a directory rename. A late entry of one that was verified has no effect.
func (s *state) markBuckets(buckets *[2]object.InodeID, epoch uint64) {
	if buckets == nil {
		return
	}
	if m := s.labels(); m.Started && epoch > m.Verified {
		m.Buckets, m.Epoch = slices.Concat(m.Buckets, buckets[:]), max(m.Epoch, epoch)
		slices.Sort(m.Buckets)
		m.Buckets = slices.Compact(m.Buckets)
		s.storeMarks()
	}
}

// Marks returns the partition's marks.
func (v *View) Marks() (m Marks, err error) {
	_, err = v.load([]byte{keyMarks}, &m)
	return m, err
}

// MayBeIn reports whether an inode may be in a bucket that matches. Its labels lag behind the move of a
// directory above it. For that time, the partition marks the buckets that the move concerns.
func (v *View) MayBeIn(i *object.Inode, matches func(bucket object.InodeID) bool) (bool, error) {
	labels := i.Labels()
	if i.Home() == 0 || i.Home() == object.RootInode || slices.ContainsFunc(labels, matches) {
		return true, nil
	}
	marks, err := v.Marks()
	return slices.ContainsFunc(labels, marks.IsMoving) && slices.ContainsFunc(marks.Buckets, matches), err
}
