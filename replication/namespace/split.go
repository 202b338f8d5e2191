package namespace

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/meta"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file splits a directory and moves its names to the fragments. fragment.go has how fragments
// behave. See ../internal/tree/split/DESIGN.md. All of it is since formats.Splits.

const (
	// MaxFragments bounds one Split. An entry may owe an operation to each fragment of two.
	MaxFragments = 64
	// StepNames and stepBytes bound the names that one step moves.
	StepNames, stepBytes = 1024, 128 << 10
)

// BeginSplit gives a directory or fragment the fragments that its transaction has created.
type BeginSplit struct {
	Dir       object.InodeID   `cbor:"1,keyasint"`
	Fragments []object.InodeID `cbor:"2,keyasint"`
	// Shared and Bucket are what they were created with, which Dir must still have.
	Shared SharedAttrs    `cbor:"3,keyasint"`
	Bucket object.InodeID `cbor:"4,keyasint"`
}

// SplitOp is one of the three entries of a step, which moves some names to the fragments. Exactly
// one operation is set. Each may be repeated, and does nothing unless Step is the next one. Repair
// belongs to no step.
type SplitOp struct {
	Dir  object.InodeID `cbor:"1,keyasint"`
	Step uint64         `cbor:"2,keyasint"` // counted from 1
	// Lock chooses the names in the inode that is split, and keeps them from changing.
	Lock bool `cbor:"3,keyasint,omitempty"`
	// Receive copies its share of them to a fragment.
	Receive *MovingNames `cbor:"4,keyasint,omitempty"`
	// Release drops them from the inode that is split, once every fragment has received them.
	Release bool `cbor:"5,keyasint,omitempty"`
	// Names, with Lock, is how many it chooses at most; 0 is StepNames. It is at least 2, because a
	// file and a directory of one name move together.
	Names  int             `cbor:"6,keyasint,omitempty"`
	Repair *RepairFragment `cbor:"7,keyasint,omitempty"`
}

// RepairFragment makes a fragment continue from the step of its source, after a recovery has taken
// entries from either.
type RepairFragment struct {
	// Node is the fragment as it should be, if it were empty.
	Node object.Inode `cbor:"1,keyasint"`
	// Version and Steps are what the fragment must still have. Version is 0 if it must be missing.
	Version uint64 `cbor:"2,keyasint,omitempty"`
	Steps   uint64 `cbor:"3,keyasint,omitempty"`
	// Copies, if set, is the Split.Ways of the source. Its copies beyond the new bound are dropped first,
	// and the result is Partial until none is left. Since formats.SplitDelegations.
	Copies uint64 `cbor:"4,keyasint,omitempty"`
}

// MovingNames is a fragment's share of the names of a step.
type MovingNames struct {
	Through object.NameBound `cbor:"1,keyasint"`
	Names   []MovingName     `cbor:"2,keyasint,omitempty"`
	// Backlogs may have events of these names.
	Backlogs []Backlog `cbor:"3,keyasint,omitempty"`
	// Passed means that the fragment is split, and its own fragments have the names. Since formats.SplitDelegations.
	Passed bool `cbor:"4,keyasint,omitempty"`
}

// Divide returns the share of each fragment of a split.
func (m *MovingNames) Divide(split *object.Split) []MovingNames {
	shares := make([]MovingNames, len(split.Fragments))
	for i := range shares {
		shares[i].Through, shares[i].Backlogs = m.Through, m.Backlogs
	}
	for _, n := range m.Names {
		share := &shares[fragmentIndex(split, n.Name)]
		share.Names = append(share.Names, n)
	}
	return shares
}

// MovingName is a dentry on its way to a fragment.
type MovingName struct {
	Name    string          `cbor:"1,keyasint"`
	Inode   object.InodeID  `cbor:"2,keyasint"`
	Type    object.FileType `cbor:"3,keyasint"`
	In      object.InodeID  `cbor:"4,keyasint,omitempty"`
	Renamed uint64          `cbor:"5,keyasint,omitempty"`
	Copied  uint64          `cbor:"6,keyasint,omitempty"`
}

func splitKey(dir object.InodeID) []byte { return be64([]byte{keySplit}, uint64(dir)) }

// NewFragments returns the records of so many fragments for a directory or fragment.
func NewFragments(of *object.Inode, count int) []object.Inode {
	whole := cmp.Or(of.Fragment, &object.Fragment{Of: of.ID, Ways: 1})
	nodes := make([]object.Inode, count)
	for i := range nodes {
		nodes[i] = object.Inode{Type: object.TypeDirectory, Parent: of.ID, Bucket: of.Home(),
			Fragment: &object.Fragment{Of: whole.Of, Ways: whole.Ways * uint64(count), Index: whole.Index + uint64(i)*whole.Ways}}
		SharedAttrsOf(of).setIn(&nodes[i])
	}
	return nodes
}

func errRelabeling() *Result {
	return failf(object.KindBusy, "the directory cannot be split while its bucket's labels are verified")
}

func (s *state) beginSplit(c *BeginSplit) *Result {
	d, bad := s.openDir(c.Dir)
	switch {
	case bad != nil:
		return bad
	case len(c.Fragments) < 2 || len(c.Fragments) > MaxFragments || s.part == object.Control:
		return failf(object.KindInvalid, "a directory of a bucket is split into 2 to %d fragments", MaxFragments)
	case d.I.Split != nil:
		return failf(object.KindExists, "the directory is split already")
	case !s.labels().Trusts(&d.I):
		return errRelabeling()
	case d.I.Fragment != nil && !d.I.Fragment.Received.All:
		return failf(object.KindBusy, "the fragment is still receiving names")
	case SharedAttrsOf(&d.I) != c.Shared || d.I.Home() != c.Bucket:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the directory was changed concurrently", Again: true}
	}
	d.I.Split = &object.Split{Fragments: c.Fragments, Ways: 1}
	if f := d.I.Fragment; f != nil {
		d.I.Split.Ways = f.Ways
	}
	// A listing that has read it before does not know the fragments, and must read again.
	d.I.Change, d.I.NameChanges = s.index, d.I.NameChanges+recentChanges+1
	d.Claim, d.shared = Claim{}, d.sharing()
	s.storeInode(d)
	s.storeRaw(splitKey(c.Dir), []byte{})
	return &Result{Inode: &d.I}
}

func (s *state) changeSplit(c *SplitOp) *Result {
	d := s.inode(c.Dir)
	switch {
	case c.Repair != nil:
		return s.repairFragment(d, c.Dir, c.Repair)
	case d == nil:
		return failf(object.KindStale, "the directory was deleted")
	case c.Receive != nil && d.I.Fragment != nil:
		return s.receiveNames(d, c)
	case d.I.Split == nil || !c.Lock && !c.Release:
		return failf(object.KindInvalid, "inode %s is not being split", c.Dir)
	case c.Step != d.I.Split.Steps+1 || d.I.Split.Moved.All:
	case c.Lock && d.I.Split.Moving == nil:
		return s.lockNames(d, cmp.Or(c.Names, StepNames))
	case c.Release && d.I.Split.Moving != nil:
		s.releaseNames(d)
	}
	return &Result{}
}

func (s *state) lockNames(d *inodeRec, limit int) *Result {
	if d.Dead != nil {
		return meet(d.Dead)
	}
	if !s.labels().Trusts(&d.I) { // a name could escape the verifier
		return errRelabeling()
	}
	through := s.endOfStep(d, limit)
	names, err := namesBefore(s.txn, &d.I, through)
	s.fail(err)
	// The step ends before the first intent, so no transaction ever finishes on a name that has moved.
	if i := slices.IndexFunc(names, func(e namedDentry) bool { return e.Tx != nil }); i >= 0 {
		if names[i].name == names[0].name {
			return meet(names[i].Tx)
		}
		through = object.NameBound{Before: names[i].name}
	}
	d.I.Split.Moving = &through
	s.storeInode(d)
	return &Result{}
}

// endOfStep returns the bound that covers the next names of an inode that is being split.
func (s *state) endOfStep(d *inodeRec, limit int) object.NameBound {
	end, count, size := object.NameBound{All: true}, 0, 0
	highest := ""
	s.scan(dentryKey(d.I.ID, max(d.I.Split.Moved.Before, FirstMovable)), after(dirPrefix(d.I.ID)), func(k, _ []byte) bool {
		name, _ := plainName(string(k[dirPrefixSize:]))
		highest = max(highest, name) // "a/" sorts after "a-b"
		if count, size = count+1, size+len(name); count > limit || size > stepBytes {
			end = object.NameBound{Before: highest}
		}
		return end.All
	})
	return end
}

type namedDentry struct {
	name string // without a directory's "/"
	dentryRec
}

// namesBefore returns the entries that have yet to move and that a bound covers, sorted by name.
func namesBefore(r meta.Reader, dir *object.Inode, bound object.NameBound) (list []namedDentry, _ error) {
	add := func(k, b []byte) (bool, error) {
		rec, err := decodeDentry(b)
		name, _ := plainName(string(k[dirPrefixSize:]))
		list = append(list, namedDentry{name, rec})
		return true, wrapUnreadable(k, err)
	}
	end := after(dirPrefix(dir.ID))
	if !bound.All {
		end = dentryKey(dir.ID, bound.Before)
	}
	if err := r.Ascend(dentryKey(dir.ID, max(dir.Split.Moved.Before, FirstMovable)), end, add); err != nil {
		return nil, err
	}
	for i := range len(bound.Before) { // these directories are stored after the bound
		if bound.Before[i] > '/' {
			continue
		}
		key := dentryKey(dir.ID, bound.Before[:i]+"/")
		b, found, err := r.Get(key)
		if found && err == nil {
			_, err = add(key, b)
		}
		if err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(list, func(a, b namedDentry) int { return strings.Compare(a.name, b.name) })
	return list, nil
}

// receiveNames succeeds only if the fragment has the names of this very step, because its source then
// drops them.
func (s *state) receiveNames(d *inodeRec, c *SplitOp) *Result {
	f := d.I.Fragment
	if c.Step == f.Steps && c.Receive.Through == f.Received {
		return &Result{} // sent twice
	}
	if c.Step != f.Steps+1 || f.Received.All {
		return failf(object.KindCorrupt, "fragment %s of directory %s is at step %d of its split, and cannot take step %d", d.I.ID, f.Of, f.Steps, c.Step)
	}
	if d.I.Split != nil && !c.Receive.Passed { // its source repeats the steps that it has lost
		return redirect(d, false)
	}
	for _, n := range c.Receive.Names {
		stored := storedName(n.Name, n.Type)
		if old := s.dentry(d.I.ID, stored); old != nil { // from before the fragment was repaired
			s.preserveDentry(d, stored, old)
		} else {
			d.I.Nlink += uint32(subdirs(n.Type))
		}
		s.storeNewDentry(d, stored, dentryRec{Inode: n.Inode, Type: n.Type, In: n.In, Renamed: n.Renamed, Copied: n.Copied})
	}
	f.Steps, f.Received = c.Step, c.Receive.Through
	s.storeInode(d)
	s.awaitBacklogs(d.I.Home(), c.Receive.Backlogs)
	return &Result{}
}

// repairFragment applies a RepairFragment to the fragment d, which is nil if it is missing.
func (s *state) repairFragment(d *inodeRec, id object.InodeID, c *RepairFragment) *Result {
	switch {
	case c.Node.Fragment == nil || id.Partition() != s.part || d != nil && d.I.Fragment == nil:
		return failf(object.KindInvalid, "inode %s is not a fragment in this partition", id)
	case d == nil && c.Version == 0:
		n := c.Node
		n.ID, n.Version, n.Change, n.Btime, n.Nlink = id, s.index, s.index, s.now, 2
		s.storeNew(&n, &Body{}, nil)
	case d != nil && d.I.Version == c.Version && d.I.Fragment.Steps == c.Steps && (d.I.Split == nil || c.Copies != 0 && d.I.Split.Moved.All):
		if c.Copies != 0 && !s.dropCopies(d, c.Node.Fragment.Received, c.Copies) {
			s.storeInode(d)
			return &Result{Partial: true}
		}
		d.I.Fragment, d.I.Version = c.Node.Fragment, s.index
		s.storeInode(d)
	}
	return &Result{}
}

// dropCopies drops some of the entries beyond a bound that a source with so many ways has sent. The
// source has those names again, and may change them. It reports whether none is left.
func (s *state) dropCopies(d *inodeRec, bound object.NameBound, ways uint64) (all bool) {
	if bound.All {
		return true
	}
	var copies []namedDentry
	s.fail(eachRecordIn(s.txn, dentryKey(d.I.ID, bound.Before), after(dirPrefix(d.I.ID)), func(k []byte, e *dentryRec) bool {
		if name, _ := plainName(string(k[dirPrefixSize:])); e.Copied != 0 && e.Copied <= ways && !bound.Covers(name) {
			copies = append(copies, namedDentry{name, *e})
		}
		return len(copies) < maxDroppedCopies
	}))
	s.dropNames(d, copies)
	return len(copies) < maxDroppedCopies
}

// maxDroppedCopies keeps an entry within stepBytes of names.
const maxDroppedCopies = stepBytes / object.MaxKey

// dropNames drops entries that another inode has, which is no change of the directory.
func (s *state) dropNames(d *inodeRec, names []namedDentry) {
	for _, e := range names {
		stored := storedName(e.name, e.Type)
		s.preserveDentry(d, stored, &e.dentryRec)
		s.drop(dentryKey(d.I.ID, stored))
		d.I.Nlink -= uint32(subdirs(e.Type))
	}
}

func (s *state) releaseNames(d *inodeRec) {
	split := d.I.Split
	names, err := namesBefore(s.txn, &d.I, *split.Moving)
	s.fail(err)
	s.dropNames(d, names)
	split.Moved, split.Moving, split.Steps = *split.Moving, nil, split.Steps+1
	s.storeInode(d)
}

// MovingNames returns the locked names of an inode that is being split, for each of its fragments.
func (v *View) MovingNames(dir *object.Inode) ([]MovingNames, error) {
	names, err := namesBefore(v.snap, dir, *dir.Split.Moving)
	if err != nil {
		return nil, err
	}
	backlogs, err := v.backlogsToPassOn(dir.Home())
	all := MovingNames{Through: *dir.Split.Moving, Backlogs: backlogs}
	for _, e := range names {
		all.Names = append(all.Names, MovingName{e.name, e.Inode, e.Type, e.In, e.Renamed, cmp.Or(e.Copied, dir.Split.Ways)})
	}
	return all.Divide(dir.Split), err
}

// Splits returns the partition's directories and fragments that are split.
func (v *View) Splits() (list []object.InodeID, err error) {
	err = v.snap.Ascend([]byte{keySplit}, []byte{keySplit + 1}, func(k, _ []byte) (bool, error) {
		list = append(list, object.InodeID(binary.BigEndian.Uint64(k[1:])))
		return true, nil
	})
	return list, err
}

// CountNames returns the first directory or fragment from an ID on that has names, and their number
// up to limit. It returns 0 if there is none.
func (v *View) CountNames(from object.InodeID, limit int) (dir object.InodeID, count int, err error) {
	err = v.snap.Ascend(dirPrefix(from), []byte{keyDentry + 1}, func(k, _ []byte) (bool, error) {
		id := object.InodeID(binary.BigEndian.Uint64(k[1:]))
		if count > 0 && id != dir {
			return false, nil
		}
		dir, count = id, count+1
		return count < limit, nil
	})
	return dir, count, err
}
