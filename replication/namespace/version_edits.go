package namespace

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file edits a key's noncurrent versions in the entry that changes its name; version_tx.go does the
// same across partitions. Both are since formats.VersionEdits. See ../internal/tree/pipeline/DESIGN.md.

// VersionEdit is what a step does to the noncurrent versions of one name. The step is applied with all of
// its edits, or not at all.
type VersionEdit struct {
	// At must lead to Inode, or be free if that is 0. Btime, unless 0, must be the file's. Otherwise the
	// step has to be planned again.
	At    object.Spot    `cbor:"1,keyasint"`
	Inode object.InodeID `cbor:"2,keyasint,omitempty"`
	Btime int64          `cbor:"3,keyasint,omitempty"`
	// OrLater lets a Put save a numbered version that has replaced Inode, under that one's own ID.
	OrLater bool `cbor:"4,keyasint,omitempty"`

	// The versions are in the directory at the path Below under Dir, which the step creates if it is
	// missing. Without Dir, the edit is only a condition.
	Dir   object.InodeID `cbor:"5,keyasint,omitempty"`
	Below []string       `cbor:"6,keyasint,omitempty"`
	// Saved, Marker and Dropped are suffixes of names there: for the file, for a new delete marker, and
	// of versions to remove. Unless Copy is set, the file itself is saved, and must have one link.
	Saved   string       `cbor:"7,keyasint,omitempty"`
	Copy    bool         `cbor:"8,keyasint,omitempty"`
	Marker  string       `cbor:"9,keyasint,omitempty"`
	Dropped []string     `cbor:"10,keyasint,omitempty"`
	Attrs   VersionAttrs `cbor:"11,keyasint,omitzero"`
	// Apart, if set, is the copy of a file in another partition, which a SaveFile has made. Since
	// formats.QueuedLog.
	Apart *CopyApart `cbor:"220,keyasint,omitempty"`
	// MarkedAt, unless 0, is the time of the Marker. Since formats.History.
	MarkedAt int64 `cbor:"240,keyasint,omitempty"`
}

// CopyApart is a noncurrent version that a run names, and that its participant creates.
type CopyApart struct {
	Inode object.InodeID  `cbor:"1,keyasint"`
	Type  object.FileType `cbor:"2,keyasint"`
}

// Vacant changes no name. The step has to be planned again unless the stored name At is free, and Latest,
// if set, holds.
type Vacant struct {
	At     object.Spot `cbor:"1,keyasint"`
	Latest *Named      `cbor:"2,keyasint,omitempty"`
}

func (s *state) vacant(c *Vacant) *Result {
	name, _ := plainName(c.At.Name)
	_, bad := s.openDirFor(c.At.Dir, name)
	if bad = cmp.Or(bad, s.free(c.At.Dir, c.At.Name, false), s.named(c.Latest)); bad != nil {
		return orReplan(bad)
	}
	s.recordRemoval(c.At.Dir, c.At.Name)
	return &Result{}
}

// Retained is the state for which a change under mount retention was planned. The change has to be planned
// again if another session has changed the file since, because no version has that change.
type Retained struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	// Version is 0 for a change that suits any state.
	Version     uint64            `cbor:"2,keyasint"`
	ContentType string            `cbor:"3,keyasint,omitempty"`
	Meta        map[string]string `cbor:"4,keyasint,omitempty"`
	// Yields has the change planned again while the file awaits another, for which it was saved.
	Yields bool `cbor:"5,keyasint,omitempty"`
}

// RetainedAs returns the condition that a file is as it was read.
func RetainedAs(file *object.Inode) *Retained {
	return &Retained{Inode: file.ID, Version: file.Version, ContentType: file.ContentType, Meta: file.Meta}
}

// Matches reports whether a file still has that content, content type and metadata.
func (c *Retained) Matches(file *object.Inode) bool {
	return c.Version == file.Version && c.ContentType == file.ContentType && maps.Equal(c.Meta, file.Meta)
}

func (s *state) retained(c *Retained) *Result {
	if c == nil {
		return nil
	}
	switch r := s.inode(c.Inode); {
	case r == nil:
	case c.Yields && r.AwaitsChange, c.Version != 0 && !c.Matches(&r.I) && (s.writer.IsZero() || r.Writer != s.writer):
		return errReplan()
	}
	return nil
}

// VersionAttrs are how a saved version differs from its file.
type VersionAttrs struct {
	// Provisional marks a copy for a change in place. It is hidden for as long as it equals the file.
	Provisional bool              `cbor:"1,keyasint,omitempty"`
	Retain      *object.Retention `cbor:"2,keyasint,omitempty"`
}

// lock gives a version its retention, unless it has got one since the plan. It leaves a legal hold.
func (a VersionAttrs) lock(n *object.Inode) {
	if a.Retain != nil && LacksRetention(n) {
		n.Retain = &object.Retention{Mode: a.Retain.Mode, Until: a.Retain.Until, Hold: n.Retain != nil && n.Retain.Hold}
	}
}

// LacksRetention reports whether a file has had no retention since it became the version that it is.
func LacksRetention(n *object.Inode) bool {
	return n.Retain == nil || n.Retain.Mode == object.NoRetention || n.Retain.Until <= n.Btime
}

// NumberedVersion is the kind in the VersionSuffix of a version that is neither null nor a delete marker.
const NumberedVersion = 'v'

// VersionSuffix returns the suffix of a version born at a Unix time in ns. Newer ones sort first.
func VersionSuffix(born int64, kind byte) string { return fmt.Sprintf("%016x%c", ^uint64(born), kind) }

// VersionName returns the name that a noncurrent version of a file has in its version directory.
func VersionName(name, suffix string) string { return name + "\x00" + suffix }

func (c *Step) edits() []VersionEdit {
	if c.Versions == nil {
		return nil
	}
	return *c.Versions
}

// savesProvisionally reports whether the step copies a file that keeps its name.
func (c *Step) savesProvisionally() bool {
	return slices.ContainsFunc(c.edits(), func(e VersionEdit) bool { return e.Attrs.Provisional })
}

// checkedEdit is an edit that can no longer fail, with its file as it was before the step.
type checkedEdit struct {
	VersionEdit
	file    *inodeRec
	bucket  object.InodeID
	extents []object.Extent // for a copy
	link    *Raise          // of the file or its copy, as the version
}

// editingVersions applies a step's operation and its edits. Nothing can be rolled back, so all checks come
// first, and only what an abort undoes too happens before the operation has succeeded.
func (s *state) editingVersions(c *Step) *Result {
	edits := make([]checkedEdit, len(*c.Versions))
	births := int(s.births) + s.pendingPuts
	for i, planned := range *c.Versions {
		e := &edits[i]
		e.VersionEdit = planned
		if bad := s.checkCurrent(e, c.Put); bad != nil {
			return bad
		}
		if e.Dir == 0 {
			continue
		}
		missing, bad := s.checkEdit(e)
		if bad != nil {
			return bad
		}
		if births += missing + valueIf(e.Copy && e.Apart == nil, 1) + valueIf(e.Marker != "", 1); births > math.MaxUint8 {
			return errReplan()
		}
	}
	for _, e := range edits {
		if e.link == nil {
			continue
		}
		if e.Copy {
			e.link.Inode = s.newID()
			s.storeCopy(s.describeCopy(e.link.Inode, &e.file.I, e.bucket, e.Attrs), &e.file.I, e.extents)
		} else if r := s.inode(e.Inode); r != nil {
			r.addLink(true, e.link.Bucket)
			s.storeInode(r)
		}
	}
	r := stepOps.apply(s, c)
	for i := range edits {
		switch e := &edits[i]; {
		case r.Failed && e.link != nil:
			s.finishRaise(e.link, &Finish{})
		case !r.Failed && e.Dir != 0:
			s.applyEdit(e)
		}
	}
	switch {
	case r.Failed:
	case c.Unlink != nil:
		s.recordRemoval(c.Unlink.Dir, c.Unlink.Name)
	case c.Move != nil:
		s.recordRemoval(c.Move.Dir, c.Move.Name)
	}
	return r
}

// checkCurrent evaluates an edit's condition, and loads its file. put is the step's, or nil.
func (s *state) checkCurrent(e *checkedEdit, put *Put) *Result {
	var named object.InodeID
	if d := s.dentry(e.At.Dir, e.At.Name); d != nil {
		named, e.file = d.Inode, s.inode(d.Inode)
	}
	if r := e.file; e.OrLater && put != nil && r != nil && r.I.Btime > e.Btime && !r.I.Null {
		e.Inode, e.Btime, e.Saved = named, r.I.Btime, VersionSuffix(r.I.Btime, NumberedVersion)
		put.Node.Btime = max(put.Node.Btime, r.I.Btime+1)
	}
	if named != e.Inode || e.Btime != 0 && (e.file == nil || e.file.I.Btime != e.Btime) {
		return errReplan()
	}
	return nil
}

// checkEdit refuses an edit that applyEdit could not complete. Otherwise it returns how many directories
// that will create.
func (s *state) checkEdit(e *checkedEdit) (missing int, _ *Result) {
	dir, below, bad := s.deepestVersionDir(e.Dir, e.Below)
	if bad != nil {
		return 0, bad
	}
	for _, suffix := range [...]string{e.Saved, e.Marker} {
		if suffix != "" && len(below) == 0 {
			if bad := s.checkVersionName(dir, VersionName(e.At.Name, suffix)); bad != nil {
				return 0, bad
			}
		}
	}
	for _, suffix := range e.Dropped {
		name := VersionName(e.At.Name, suffix)
		if bad := refuseName(dir, name); bad != nil {
			return 0, orReplan(bad)
		}
		if d := s.dentry(dir.I.ID, name); d == nil || d.Tx != nil || d.Inode.Partition() != s.part {
			return 0, errReplan()
		}
	}
	if e.Saved == "" || e.Apart != nil {
		return len(below), nil
	}
	if bad := checkSavable(e.file, e.Copy); bad != nil {
		return 0, bad
	}
	if e.bucket, e.link = dir.I.Home(), s.versionLink(e.Inode, dir.I.Home()); e.Copy {
		e.extents, bad = s.extentsToCopy(&e.file.I)
	}
	return len(below), bad
}

// checkSavable refuses to save a file that is gone or about to go, or to link one that has other names.
func checkSavable(file *inodeRec, copied bool) *Result {
	switch {
	case file == nil || file.I.IsDir() || file.I.Nlink == 0:
		return errReplan()
	case file.Hold != nil || file.Saving != nil:
		return meet(cmp.Or(file.Hold, file.Saving))
	case !copied && file.I.Nlink != 1:
		return errReplan()
	}
	return nil
}

// refuseSaved refuses to change a file that is being saved, or that is a noncurrent version and still open.
func (r *inodeRec) refuseSaved() *Result {
	if r.Saving != nil {
		return meet(r.Saving)
	}
	at := cmp.Or(r.SavedAs.spots()...)
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the file has become a noncurrent version", Again: true,
		Saved: &Named{Dir: at.Dir, Name: at.Name, Inode: r.I.ID}}
}

// versionLink returns the link by which a file is a noncurrent version in a bucket.
func (s *state) versionLink(id, bucket object.InodeID) *Raise {
	return &Raise{Inode: id, Version: true, Quiet: true, Bucket: valueIf(s.labels().Started, bucket)}
}

// checkVersionName refuses a name that is taken, or that belongs to another fragment.
func (s *state) checkVersionName(dir *inodeRec, name string) *Result {
	if bad := refuseName(dir, name); bad != nil {
		return orReplan(bad)
	}
	return orReplan(s.free(dir.I.ID, name, false))
}

// orReplan passes on the refusals that a coordinator acts on. Any other, about a version directory, is
// not for the client.
func orReplan(bad *Result) *Result {
	if bad == nil || bad.Meet != nil || bad.Redirect != nil {
		return bad
	}
	return errReplan()
}

// deepestVersionDir returns the last directory that exists on a path, and the names that are left.
func (s *state) deepestVersionDir(id object.InodeID, below []string) (*inodeRec, []string, *Result) {
	for {
		dir, bad := s.openDir(id)
		if bad == nil && len(below) > 0 {
			bad = refuseName(dir, below[0])
		}
		if bad != nil || len(below) == 0 {
			return dir, nil, orReplan(bad)
		}
		e := s.dentry(id, below[0]+"/")
		if e == nil {
			return dir, below, nil
		}
		id, below = e.Inode, below[1:]
	}
}

func (s *state) applyEdit(e *checkedEdit) {
	dir, bad := s.versionsDir(e.Dir, e.Below)
	if bad != nil { // after checkEdit, only if the store has failed
		return
	}
	if e.Apart != nil {
		s.putDentry(dir, VersionName(e.At.Name, e.Saved), dentryRec{Inode: e.Apart.Inode, Type: e.Apart.Type}, nil)
	} else if e.Saved != "" {
		name, saved := VersionName(e.At.Name, e.Saved), dentryRec{Inode: e.link.Inode, Type: e.file.I.Type}
		if e.Copy {
			s.completeCopy(saved.Inode, &e.file.I)
		} else if r := s.inode(e.Inode); r != nil {
			saved.In, r.SavedAs = r.inFor(e.link.Bucket), hints{}.with(object.Spot{Dir: dir.I.ID, Name: name})
			e.Attrs.lock(&r.I)
			s.storeInode(r)
			s.arrive(e.file.I.Home(), dir)
		}
		s.putDentry(dir, name, saved, nil)
	}
	if e.Marker != "" {
		name := VersionName(e.At.Name, e.Marker)
		s.putDentry(dir, name, dentryRec{Inode: s.createMarker(dir, name, e.MarkedAt), Type: object.TypeRegular}, nil)
	}
	for _, suffix := range e.Dropped {
		name := VersionName(e.At.Name, suffix)
		if d := s.dentry(dir.I.ID, name); d != nil && s.lastLocked(d.Inode) == nil {
			s.dropDentry(dir, name, d, s.unnamed(d.Inode))
			s.undoRaise(&Raise{Inode: d.Inode, Version: true, Bucket: d.In})
		}
	}
	s.touchDir(dir, 0, false)
}

// createMarker stores the inode of a delete marker, which is an empty file. Its time is at, unless that is 0.
func (s *state) createMarker(dir *inodeRec, name string, at int64) object.InodeID {
	at = cmp.Or(at, s.now)
	marker := object.Inode{ID: s.newID(), Type: object.TypeRegular, Mode: 0o444, Nlink: 1, Version: s.index, Change: s.index,
		Atime: at, Mtime: at, Ctime: at, Btime: at, Scheme: dir.I.Scheme, Bucket: dir.I.Home()}
	s.storeNew(&marker, &Body{}, s.spotIn(dir, name))
	return marker.ID
}
