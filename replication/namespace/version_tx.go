package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These participant operations are a VersionEdit whose name, file and version directory are not in one
// partition.

// ReserveIDs changes nothing, so its proposer can give the entry's inode IDs to copies.
type ReserveIDs struct{}

func (s *state) reserveIDs(*ReserveIDs) *Result { return &Result{} }

// SaveFile is the part of the file that leaves a name. It takes effect when it is prepared, and is undone
// if the transaction aborts. Until the end, no other change saves or writes the file.
type SaveFile struct {
	// The file must have this birth time and this label.
	Inode object.InodeID `cbor:"1,keyasint"`
	Btime int64          `cbor:"2,keyasint"`
	Label object.InodeID `cbor:"3,keyasint,omitempty"`
	// As, unless 0, is the inode of its version in Bucket: its own, or a reserved ID for a copy.
	As     object.InodeID `cbor:"4,keyasint,omitempty"`
	Bucket object.InodeID `cbor:"5,keyasint,omitempty"`
	Staged *StagedCopy    `cbor:"6,keyasint,omitempty"`
	// Reborn is for the key that it moves to. WasNull is set when it is applied.
	Reborn  *Reborn      `cbor:"7,keyasint,omitempty"`
	WasNull bool         `cbor:"8,keyasint,omitempty"`
	Attrs   VersionAttrs `cbor:"9,keyasint,omitzero"`
	// Name is that of the version. With Detach, the file is that version now, and ceases to be.
	Name   object.Spot `cbor:"10,keyasint,omitzero"`
	Detach bool        `cbor:"11,keyasint,omitempty"`
	// Unlocked refuses a locked file, which cannot be renamed.
	Unlocked bool `cbor:"12,keyasint,omitempty"`
	// Hint, if set, is the name that a rename gives it.
	Hint *object.Spot `cbor:"13,keyasint,omitempty"`
}

// StagedCopy is a state of a file with too many extents for one entry.
type StagedCopy struct {
	Of   object.Inode `cbor:"1,keyasint"`
	Body Body         `cbor:"2,keyasint"`
	// Exact refuses it if the file has been written since.
	Exact bool `cbor:"3,keyasint,omitempty"`
}

func (s *state) saveFile(h *SaveFile, ref *TxRef) *Result {
	r := s.inode(h.Inode)
	if bad := checkSavable(r, h.As != h.Inode); bad != nil {
		return bad
	}
	if r.I.Btime != h.Btime || r.I.Bucket != h.Label || h.Detach && !slices.Contains(r.SavedAs.spots(), h.Name) {
		return errReplan()
	}
	if h.Unlocked && s.isLocked(r, false) {
		return lockedIn()
	}
	switch h.As {
	case 0:
	case h.Inode:
		link := s.versionLink(h.Inode, h.Bucket)
		h.Bucket = link.Bucket
		s.prepareRaise(link)
	default:
		if bad := s.prepareCopy(h, r); bad != nil {
			return bad
		}
	}
	if r = s.inode(h.Inode); r == nil { // the store has failed
		return errReplan()
	}
	if r.Saving, h.WasNull = ref, r.I.Null; h.As == h.Inode && r.SavedAs == nil { // an abort must leave an earlier one
		r.SavedAs = hints{}.with(h.Name)
	}
	if s.storeInode(r); h.Reborn != nil {
		h.Reborn.Apply(&r.I)
		s.linksChanged(r)
	}
	return &Result{}
}

func (s *state) prepareCopy(h *SaveFile, r *inodeRec) (bad *Result) {
	var extents []object.Extent
	switch {
	case h.As <= r.LastCopy: // an attempt that was undone has used the ID, and its garbage may remain
		bad = errReplan()
	case h.Staged != nil && h.Staged.Exact && !RetainedAs(&h.Staged.Of).Matches(&r.I):
		bad = errReplan()
	case h.Staged != nil:
		bad = s.checkBody(&h.Staged.Body)
	default:
		extents, bad = s.extentsToCopy(&r.I)
	}
	if bad != nil {
		return bad
	}
	r.LastCopy = h.As
	s.storeInode(r)
	if c := h.Staged; c != nil {
		c.Of.Retain, c.Of.Xattrs = r.I.Retain, r.I.Xattrs // it may have been locked or tagged since
		n := s.describeCopy(h.As, &c.Of, h.Bucket, h.Attrs)
		s.chainBefore(&Origin{c.Of.ID, c.Of.Content}, s.storeNew(&n, &c.Body, nil))
		h.Staged = nil // the transaction's record does not need it
	} else {
		s.storeCopy(s.describeCopy(h.As, &r.I, h.Bucket, h.Attrs), &r.I, extents)
	}
	return nil
}

func (s *state) finishSaveFile(h *SaveFile, c *Finish) {
	if !c.Committed && h.As != 0 {
		s.finishRaise(&Raise{Inode: h.As, Version: true, Quiet: true, Bucket: h.Bucket}, c)
	}
	r := s.inode(h.Inode)
	if r == nil {
		return
	}
	if c.Committed {
		r.hint(h.Hint)
	}
	switch r.Saving = nil; {
	case c.Committed && h.Detach:
		r.uncountVersion()
		r.SavedAs = nil // also if the count is too high
	case c.Committed && h.As == h.Inode:
		if r.I.Nlink > 0 { // or the version has been dropped since the decision
			r.SavedAs = hints{}.with(h.Name)
		}
		h.Attrs.lock(&r.I)
	case !c.Committed && h.Reborn != nil && r.I.Btime == max(h.Btime, h.Reborn.Btime):
		r.I.Btime, r.I.Null = h.Btime, h.WasNull
		s.linksChanged(r)
	}
	if s.storeInode(r); c.Committed && h.As != h.Inode {
		s.completeCopy(h.As, &r.I)
	}
}

func (c *census) countSaveFile(h *SaveFile, committed bool) {
	if !committed && h.As != 0 {
		c.Link(h.As, 1, 0)
	}
}

// NameVersion is the part of the version directory. It puts an intent on a new name there.
type NameVersion struct {
	Dir  object.InodeID `cbor:"1,keyasint"`
	Name string         `cbor:"2,keyasint"`
	// Inode is a SaveFile.As, and Label is that inode's. For a Marker, both are set when it is applied.
	Inode  object.InodeID  `cbor:"3,keyasint,omitempty"`
	Label  object.InodeID  `cbor:"4,keyasint,omitempty"`
	Type   object.FileType `cbor:"5,keyasint,omitempty"`
	Marker bool            `cbor:"6,keyasint,omitempty"`
	// MarkedAt is as in VersionEdit.
	MarkedAt int64 `cbor:"240,keyasint,omitempty"`
}

func (s *state) nameVersion(h *NameVersion, ref *TxRef) *Result {
	dir, bad := s.openDir(h.Dir)
	if bad != nil {
		return orReplan(bad)
	}
	if bad := s.checkVersionName(dir, h.Name); bad != nil {
		return bad
	}
	if h.Marker {
		h.Inode, h.Label = s.createMarker(dir, h.Name, h.MarkedAt), dir.I.Home()
	}
	s.storeNewDentry(dir, h.Name, dentryRec{Inode: h.Inode, Type: cmp.Or(h.Type, object.TypeRegular), Tx: ref,
		In: valueIf(h.Label != dir.I.Home() && s.labels().Started, dir.I.Home())})
	s.arrive(h.Label, dir)
	s.noteName(dir, h.Name)
	dir.I.Change = s.index
	s.storeInode(dir)
	return &Result{}
}

func (s *state) finishNameVersion(h *NameVersion, c *Finish) {
	e, dir := s.dentry(h.Dir, h.Name), s.inode(h.Dir)
	switch {
	case e == nil || dir == nil || e.Tx == nil || e.Tx.ID != c.Tx:
	case c.Committed:
		s.putDentry(dir, h.Name, dentryRec{Inode: e.Inode, Type: e.Type, In: e.In}, nil)
		s.touchDir(dir, 0, false)
	default:
		s.drop(dentryKey(h.Dir, h.Name))
		if r := s.inode(h.Inode); r != nil && h.Marker {
			s.dropInode(r)
		}
	}
}

func (c *census) countNameVersion(h *NameVersion, committed bool) {
	if !committed && !h.Marker { // a marker's inode goes with its name
		c.Link(h.Inode, -1, 0)
	}
}
