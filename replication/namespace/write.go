package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// file is a regular file that takes changes of its content; else why not.
func (s *state) file(id object.InodeID) (*inodeRec, *Result) {
	r, bad := s.regular(id)
	switch {
	case bad != nil:
		return nil, bad
	case s.isLocked(r, false):
		return nil, locked()
	case r.SavedAs != nil || r.Saving != nil:
		return nil, r.refuseSaved()
	}
	return r, nil
}

// regular is a regular file of which nothing depends on how it is stored right now.
func (s *state) regular(id object.InodeID) (*inodeRec, *Result) {
	r := s.inode(id)
	switch {
	case r == nil:
		return nil, failf(object.KindStale, "the file was deleted")
	case r.I.IsDir():
		return nil, failf(object.KindIsDirectory, "it is a directory")
	case r.I.Type != object.TypeRegular:
		return nil, failf(object.KindInvalid, "it is not a regular file")
	case r.Hold != nil:
		return nil, meet(r.Hold)
	}
	return r, nil
}

// isLocked reports whether a file's object lock stops the entry. Since formats.History it stops no entry of a
// mirror, which keeps the locked versions of its own bucket itself.
func (s *state) isLocked(r *inodeRec, bypass bool) bool {
	if !r.I.Retain.Holds(s.earliest, bypass) {
		return false
	}
	ofMirror := s.generation != 0 && s.covers.fences.of[r.I.Home()].Generation == s.generation
	return !ofMirror || !formats.History.In(s.protocol) || len(r.I.Buckets) > 1
}

func locked() *Result {
	return failf(object.KindPermission, "the object is locked: this version cannot be changed or deleted until its retention and legal hold have ended")
}

// lockedIn is for renames: who copies the file, and removes it then, leaves the version where it is.
func lockedIn() *Result {
	return failf(object.KindCrossDevice, "the object is locked, so its version cannot be renamed: copy it")
}

// splice changes bytes of a file in place.
func (s *state) splice(c *Splice) *Result {
	r, bad := s.file(c.Inode)
	if bad != nil {
		return bad
	}
	if bad := cmp.Or(r.refusePlaintext(c), checkCond(&c.Cond, &r.I)); bad != nil {
		return bad
	}
	if bad := c.Attr.fits(&r.I); bad != nil {
		return bad
	}
	off := c.Offset
	if c.Append {
		off = r.I.Size
	}
	end := off + c.Length
	switch {
	case off < 0 || c.Length < 0 || end < off || end > object.MaxFileSize:
		return failf(object.KindInvalid, "the offset exceeds the maximum file size")
	case c.Data != nil && int64(len(c.Data)) != c.Length, len(c.Data) > object.MaxInline, len(c.Extents) > MaxExtents:
		return failf(object.KindInvalid, "the content of the entry does not match its length")
	}
	if bad := s.checkExtents(c.Extents, c.Existing); bad != nil {
		return bad
	}
	if bad := s.checkOver(r, c.Over); bad != nil {
		return bad
	}
	// A program that writes a file from start to end may flush it several times on the way.
	continues := s.unified && !c.Append && off == r.I.Size && isMD5(r.I.ETagValue)
	if !s.spliceInline(r, c, off, end) {
		if bad := s.spliceExtents(r, c, off, end); bad != nil {
			return bad
		}
	}
	grows := c.Grow && end > r.I.Size
	if c.Truncate || grows {
		r.I.Size = end
	}
	s.written(r, c.replaced(off, end))
	if grows && r.unrecorded.isEmpty() && s.takesFlushes(r) { // it moves the next append
		r.unrecorded = Piece{end - 1, end}
	}
	if c.ETag != "" && off == 0 && c.Length == r.I.Size {
		r.I.ETagValue = c.ETag
	} else if continues && r.I.Inline && r.I.Blocks == r.I.Size {
		content, _ := s.loadRaw(inlineKey(r.I.ID))
		r.I.ETagValue = md5ETag(content)
	}
	if c.Attr != nil {
		s.applyAttr(r, c.Attr)
	}
	s.strayIfOther(r, c.Extents)
	s.changed(r)
	return &Result{Inode: &r.I, Offset: off, Length: c.Length}
}

// written stamps a file of which this entry changes some bytes. A call of changed must follow.
func (s *state) written(r *inodeRec, bytes Piece) {
	s.outdateCopy(&r.I)
	r.I.Version, r.I.Mtime, r.unrecorded = s.index, s.ctime(), bytes
	r.Writer, r.AwaitsChange = s.writer, false
	r.I.ETagValue, r.I.SHA256 = "", nil
	delete(r.I.Xattrs, object.XattrCapability)
	s.describeWritten(&r.I)
	s.diverge(r, bytes)
	s.unsettled(&r.I)
}

// replaced is the range whose bytes a write of [off, end) replaces or cuts off.
func (c *Splice) replaced(off, end int64) Piece {
	if c.Truncate {
		end = object.MaxFileSize
	}
	return Piece{off, end}
}

// spliceInline serves files whose content is, and stays, inside the metadata.
// A pinned reader holds those bytes itself, so nothing is retired.
func (s *state) spliceInline(r *inodeRec, c *Splice, off, end int64) bool {
	if !r.I.Content.IsZero() || len(c.Extents) > 0 || r.I.DraftOf != 0 { // a draft's holes are not zeros
		return false
	}
	if len(c.Data) > 0 && end > object.MaxInline {
		return false
	}
	old, _ := s.loadRaw(inlineKey(r.I.ID))
	s.unshare(r, []Piece{{0, int64(len(old))}}, c.replaced(off, end))
	buf := append([]byte(nil), old...)
	if c.Data != nil {
		if grow := end - int64(len(buf)); grow > 0 {
			buf = append(buf, make([]byte, grow)...)
		}
		copy(buf[off:], c.Data)
	} else if off < int64(len(buf)) {
		clear(buf[off:min(end, int64(len(buf)))])
	}
	if c.Truncate && int64(len(buf)) > end {
		buf = buf[:end]
	}
	s.setInline(r, buf)
	return true
}

func (s *state) setInline(r *inodeRec, b []byte) {
	s.preserveInline(r, s.index)
	r.I.Inline, r.I.Blocks = len(b) > 0, int64(len(b))
	if r.I.Inline {
		s.storeRaw(inlineKey(r.I.ID), b)
	} else {
		s.drop(inlineKey(r.I.ID))
	}
}

func (s *state) spliceExtents(r *inodeRec, c *Splice, off, end int64) *Result {
	if r.I.Content.IsZero() {
		if c.Content.IsZero() {
			return failf(object.KindInvalid, "a write without a content id")
		}
		s.outgrow(r, c.Content)
	}
	content, to := r.I.Content, c.replaced(off, end).To
	if c.Truncate && off == 0 && c.Length == 0 {
		s.unshare(r, everything(), everything()...)
		s.retire(r, garbageContent)
		r.I.Content, r.I.Blocks = object.ContentID{}, 0
		return nil
	}
	if c.Over != nil {
		content = c.Over.Content
	}
	list := s.overlapping(content, off, to, maxReplaced+1)
	if scattered(list) {
		return tooScattered(list)
	}
	if c.Over != nil {
		s.unshare(r, everything(), Piece{off, to})
		s.exchangeContent(r, c.Over)
	}
	if len(list) > 0 {
		s.unshare(r, Covered(list, 0), Piece{off, to})
		r.I.Blocks -= s.cut(r, list, Piece{off, to})
	}
	if len(c.Data) > 0 {
		r.I.Blocks += s.addExtents(content, []object.Extent{{Length: c.Length, Data: c.Data}}, off, false)
	}
	r.I.Blocks += s.addExtents(content, c.Extents, off, true)
	return nil
}

// checkOver refuses a staged content that is not what the file holds.
func (s *state) checkOver(r *inodeRec, o *Restaged) *Result {
	switch {
	case o == nil:
		return nil
	case r.I.Content != o.Was || r.I.Version != o.Version:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the file keeps changing: try again", Scattered: true, Pieces: true}
	case !o.Empty && !s.has(stagedKey(o.Content)):
		return failf(object.KindConflict, "the staged content was discarded: try again")
	}
	return nil
}

// exchangeContent gives a file a staged content. The old one is retired as a
// whole; who pinned it reads on in it.
func (s *state) exchangeContent(r *inodeRec, o *Restaged) {
	var rec stagedRec
	s.load(stagedKey(o.Content), &rec)
	s.drop(stagedKey(o.Content))
	s.retire(r, garbageContent)
	r.I.Content, r.I.Blocks = o.Content, rec.Size
	if s.queuesPlaintext && (r.Encrypted || s.awaitsEncryption(r.I.ID)) { // it may have been encrypted since it was staged
		s.queuePlaintext(r.I.ID)
	}
}

// outgrow moves inline bytes into an extent of a content of the file's own.
func (s *state) outgrow(r *inodeRec, id object.ContentID) {
	old, _ := s.loadRaw(inlineKey(r.I.ID))
	old = append([]byte(nil), old...)
	s.setInline(r, nil)
	r.I.Content = id
	if len(old) > 0 {
		r.I.Blocks = s.addExtents(id, []object.Extent{{Length: int64(len(old)), Data: old}}, 0, false)
	}
}

// resize cuts or extends a file.
func (s *state) resize(r *inodeRec, size int64, over *Restaged) *Result {
	if size < 0 || size > object.MaxFileSize {
		return failf(object.KindInvalid, "%d bytes is not a valid file size", size)
	}
	if bad := s.checkOver(r, over); bad != nil {
		return bad
	}
	c := &Splice{Inode: r.I.ID, Truncate: true, Change: Change{Over: over}}
	if size < r.I.Size && !s.spliceInline(r, c, size, size) {
		if bad := s.spliceExtents(r, c, size, size); bad != nil {
			return bad
		}
	}
	etag, same := r.I.ETagValue, size == r.I.Size
	r.I.Size = size
	s.written(r, Piece{size, object.MaxFileSize})
	if s.unified && same && etag != "" {
		r.I.ETagValue = etag
	}
	return nil
}

// compact replaces extents by others that hold the same bytes. That they do is
// exact: every change of a byte leaves an extent born later, or a gap. The
// content's version stays; Change rises, which is what readers pin.
func (s *state) compact(c *CompactExtents) *Result {
	r, bad := s.regular(c.Inode)
	if bad != nil {
		return bad
	}
	if r.I.Content.IsZero() || r.I.Content != c.Content {
		return failf(object.KindPrecondition, "the content was replaced concurrently")
	}
	if len(c.Extents) > MaxExtents {
		return failf(object.KindInvalid, "too many extents in one entry")
	}
	if bad := s.checkExtents(c.Extents, false); bad != nil {
		return bad
	}
	list := s.overlapping(c.Content, c.Offset, c.Offset+c.Length, maxReplaced+1)
	if scattered(list) {
		return failf(object.KindTooLarge, "too many extents to compact at once")
	}
	for _, e := range list {
		if e.Born > c.Pin || e.Offset < c.Offset || e.End() > c.Offset+c.Length {
			return failf(object.KindPrecondition, "the content was changed concurrently")
		}
	}
	if !slices.Equal(Covered(list, 0), Covered(c.Extents, c.Offset)) {
		return failf(object.KindPrecondition, "the content was changed concurrently")
	}
	r.I.Blocks -= s.cut(r, list, Piece{c.Offset, c.Offset + c.Length})
	r.I.Blocks += s.addExtents(c.Content, c.Extents, c.Offset, false)
	r.I.Change = s.index
	s.storeInode(r)
	return &Result{Inode: &r.I}
}

// Piece is a range of bytes that extents cover without a gap.
type Piece struct{ From, To int64 }

// Covered is what a list of extents in order covers, shifted by off.
func Covered(list []object.Extent, off int64) (pieces []Piece) {
	for _, e := range list {
		if n := len(pieces); n > 0 && pieces[n-1].To == e.Offset+off {
			pieces[n-1].To = e.End() + off
			continue
		}
		pieces = append(pieces, Piece{e.Offset + off, e.End() + off})
	}
	return pieces
}

func (s *state) setAttr(c *SetAttr) *Result {
	r := s.inode(c.Inode)
	if r == nil {
		// Whoever resolved a path to it resolves again.
		return &Result{Failed: true, Kind: object.KindStale, Message: "the file was deleted", Again: c.Explicit || c.Unmark}
	}
	if c.Precedes != nil {
		s.precede(r, c.Precedes)
		return &Result{}
	}
	if c.Like != nil {
		return s.imprint(r, c.Like)
	}
	if c.Moving {
		r.I.Moved, r.I.Modified = s.now, s.now
		s.storeInode(r)
		return &Result{}
	}
	if c.Renamed && r.SavedAs != nil { // it has become a version since its rename
		if tx := cmp.Or(r.Hold, r.Saving); tx != nil {
			return meet(tx)
		}
		return &Result{Inode: &r.I}
	}
	if c.ForLink {
		if bad := r.takesName(true); bad != nil {
			return bad
		}
	}
	if r.Still && (c.Mode != nil || c.UID != nil || c.GID != nil) {
		return meet(r.Hold)
	}
	if !c.Cond.Empty() {
		if r.Hold != nil {
			return meet(r.Hold)
		}
		was := &r.I
		if c.Explicit && r.I.Implicit {
			was = nil // as an object, an implicit directory does not exist
		}
		if bad := checkCond(&c.Cond, was); bad != nil {
			return bad
		}
	}
	if bad := c.fits(&r.I); bad != nil {
		return bad
	}
	if bad := s.relock(r, c); bad != nil {
		return bad
	}
	if (r.SavedAs != nil || r.Saving != nil) && c.changesDescription() {
		if r.SavedAs != nil && s.isLocked(r, false) {
			return locked()
		}
		return r.refuseSaved()
	}
	if c.Unmark && r.I.Split == nil && s.empty(c.Inode) { // its last entry went just now: it is to be removed
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the directory became empty", Again: true}
	}
	if c.Explicit && r.Dead != nil {
		return meet(r.Dead)
	}
	if c.setsPermissions() {
		if bad := s.keepPermissions(r); bad != nil {
			return bad
		}
	}
	if c.Size != nil {
		if _, bad := s.file(c.Inode); bad != nil {
			return bad
		}
		if bad := s.resize(r, *c.Size, c.Over); bad != nil {
			return bad
		}
	}
	if savedAs := r.SavedAs; c.Promoted {
		r.uncountVersion()
		r.SavedAs = savedAs // until it has moved
	}
	s.applyAttr(r, c)
	r.hint(c.Hint)
	ctime, trail := r.I.Ctime, r.Trail
	if s.changed(r); c.KeepCtime {
		r.I.Ctime, r.Trail = ctime, trail
		s.storeInode(r)
	}
	return &Result{Inode: &r.I}
}

// changesDescription reports whether it sets an attribute that a client gets with a version.
func (c *SetAttr) changesDescription() bool {
	return c.Mode != nil || c.UID != nil || c.GID != nil || c.Mtime != nil || c.ContentType != nil || c.SetMeta
}

// relock changes an inode's lock, and refuses what that forbids.
func (s *state) relock(r *inodeRec, c *SetAttr) *Result {
	if (c.SetMeta || c.ContentType != nil || c.Mtime != nil) && s.isLocked(r, false) {
		return locked()
	}
	if c.Succeeds && formats.Rules25.In(s.protocol) {
		return r.leaveLockToCopy()
	}
	if c.Unlocked && s.isLocked(r, false) {
		return errReplan()
	}
	if c.Retain == nil && c.LegalHold == nil {
		return nil
	}
	if tx := cmp.Or(r.Hold, r.Saving); tx != nil {
		return meet(tx) // it may be about to go
	}
	var l object.Retention
	if r.I.Retain != nil {
		l = *r.I.Retain
	}
	if c.Retain != nil {
		if !l.Allows(c.Retain, s.earliest, c.Bypass) {
			return locked()
		}
		l.Mode, l.Until = c.Retain.Mode, c.Retain.Until
	}
	if c.LegalHold != nil {
		l.Hold = *c.LegalHold
	}
	r.LockCopied = false
	r.I.Retain = &l // also where nothing is left: S3 tells a hold that ended from none
	return nil
}

// lastLocked refuses to take the last name from a locked inode. Who keeps versions gives it another one first: this is
// for a node that has not heard yet that it is to.
func (s *state) lastLocked(id object.InodeID) *Result {
	if r := s.inode(id); r != nil && r.I.Nlink <= 1 && !r.LockCopied && s.isLocked(r, false) {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the object is locked, so its version must be kept", Again: true}
	}
	return nil
}

// fits refuses user metadata that an inode has no room for beside its extended attributes.
func (c *SetAttr) fits(i *object.Inode) *Result {
	if c != nil && len(c.Meta) > 0 && object.AttributeBytes(i.Xattrs, c.Meta) > object.MaxXattrTotal {
		return tooManyAttributes()
	}
	return nil
}

// applyAttr sets everything but the size.
func (s *state) applyAttr(r *inodeRec, c *SetAttr) {
	was := r.I
	defer s.describeAttr(&r.I, &was, c)
	set := func(dst, src *uint32) {
		if src != nil {
			*dst = *src
		}
	}
	if c.Mode != nil || c.UID != nil || c.GID != nil {
		s.notePermissions(r)
	}
	if c.Mode != nil {
		r.I.Chmod(*c.Mode)
	}
	if c.Born != 0 {
		r.I.Btime, r.I.Null = max(r.I.Btime, c.Born), c.Null
		r.AwaitsChange = r.AwaitsChange || c.AwaitChange
	}
	set(&r.I.UID, c.UID)
	set(&r.I.GID, c.GID)
	if c.UID != nil || c.GID != nil {
		delete(r.I.Xattrs, object.XattrCapability)
	}
	if c.Atime != nil {
		r.I.Atime = *c.Atime
	}
	if c.Mtime != nil {
		if r.I.Mtime = *c.Mtime; r.I.Split != nil {
			r.MtimeSet = s.index
		}
	}
	if c.ContentType != nil {
		r.I.ContentType = *c.ContentType
	}
	if c.SetMeta {
		r.I.Meta = c.Meta
	}
	if c.ContentType != nil || c.SetMeta {
		r.Writer, r.AwaitsChange = s.writer, false
	}
	if c.Parent != 0 {
		r.I.Parent = c.Parent
	}
	if c.Parent != 0 || c.Explicit {
		r.I.Implicit = false
	}
	if c.Unmark {
		s.idle = r.I.Implicit // there was no marker
		r.I.Implicit = true
	}
}

func (s *state) setXattr(c *SetXattr) *Result {
	r := s.inode(c.Inode)
	if r == nil {
		return failf(object.KindStale, "the file was deleted")
	}
	_, has := r.I.Xattrs[c.Name]
	switch {
	case !s.isMutableXattr(c.Name) && s.isLocked(r, false):
		return locked()
	case r.Saving != nil, r.SavedAs != nil && !s.isMutableXattr(c.Name):
		return r.refuseSaved()
	case c.Create && has:
		return failf(object.KindExists, "the attribute %q exists", c.Name)
	case (c.Replace || c.Remove) && !has:
		return failf(object.KindNoAttr, "there is no attribute %q", c.Name)
	case c.Remove:
		delete(r.I.Xattrs, c.Name)
	default:
		var list object.ACL
		if c.ACL {
			var bad *Result
			if list, bad = checkACL(&r.I, c); bad != nil {
				return bad
			}
			if _, minimal := list.Mode(0); minimal && c.Name == object.XattrACL {
				r.I.SetACL(list) // nothing is kept, so it always has room
				break
			}
		}
		total := len(c.Name) + len(c.Value) + object.AttributeBytes(nil, r.I.Meta)
		for k, v := range r.I.Xattrs {
			if !c.ACL || k != c.Name { // a list is counted in the place of the one before
				total += len(k) + len(v)
			}
		}
		if total > object.MaxXattrTotal || len(c.Value) > object.MaxXattrValue {
			return failf(object.KindNoSpace, "the extended attributes and user metadata of one file are limited to %d bytes in total: remove some first", object.MaxXattrTotal)
		}
		if r.I.Xattrs == nil {
			r.I.Xattrs = map[string][]byte{}
		}
		if c.ACL && c.Name == object.XattrACL {
			r.I.SetACL(list)
		} else {
			r.I.Xattrs[c.Name] = c.Value
		}
	}
	if c.ACL {
		if bad := s.keepPermissions(r); bad != nil {
			return bad
		}
	}
	if c.Name == object.XattrACL {
		s.notePermissions(r)
	}
	s.changed(r)
	return &Result{Inode: &r.I}
}

// XattrS3ACL is the attribute in which the S3 gateway keeps an ACL.
const XattrS3ACL = SettingsXattr + "acl"

// isMutableXattr reports whether an attribute can change even on a version that is saved or locked. If the
// ACL could not, a public version would stay public until its retention ends.
func (s *state) isMutableXattr(name string) bool {
	return name == object.XattrTags || name == XattrS3ACL && formats.Rules24.In(s.protocol) ||
		name == object.XattrOrigin && formats.History.In(s.protocol)
}

// checkACL judges an access control list that is to be set on an inode.
func checkACL(i *object.Inode, c *SetXattr) (object.ACL, *Result) {
	list, err := object.ParseACL(c.Value)
	switch {
	case err != nil:
		return nil, failf(object.KindInvalid, "%v", err)
	case i.Type == object.TypeSymlink:
		return nil, failf(object.KindNotSupported, "a symbolic link has no access control list")
	case c.Name == object.XattrDefaultACL && !i.IsDir():
		return nil, failf(object.KindPermission, "only a directory has a default access control list")
	case len(c.Value) > object.MaxACL:
		return nil, failf(object.KindNoSpace, "an access control list is limited to %d bytes (8 per entry): list groups instead of users", object.MaxACL)
	}
	return list, nil
}
