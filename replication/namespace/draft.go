package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A draft is an inode without a name, in the partition of a file, that gathers changes of it until they are published
// together. The protocol is in fs/DESIGN.md, "Drafts". Since version 7 of the protocol.

// Draft makes an empty draft of a file. It is garbage from the start, which a leader spares while it is written.
type Draft struct {
	Inode object.InodeID `cbor:"1,keyasint"`
}

// Publish lays what a draft holds over its file, and ends the draft. Where the draft has a hole the file stays as it is.
// Partial in the result: that was too much for one entry, and the same command goes on with it, from Offset.
type Publish struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Draft object.InodeID `cbor:"2,keyasint"`
	// Cut: the file is cut there first. Size: then it is made at least so long.
	Cut  *int64 `cbor:"3,keyasint,omitempty"`
	Size int64  `cbor:"4,keyasint,omitempty"`
	// Content is the id to use when the file has no content of its own yet.
	Content object.ContentID `cbor:"5,keyasint"`
	Attr    SetAttr          `cbor:"6,keyasint"`
	// Discard: the draft only ends.
	Discard bool `cbor:"7,keyasint,omitempty"`
	// ETag is the MD5 of the draft at its version ETagAt, for the case that it becomes the whole file.
	// Since version 8 of the protocol.
	ETag   string `cbor:"8,keyasint,omitempty"`
	ETagAt uint64 `cbor:"9,keyasint,omitempty"`
}

// published is how far a version of a draft was laid over its file, and with which cut.
type published struct {
	Version uint64 `cbor:"1,keyasint"`
	Cut     int64  `cbor:"2,keyasint"`
	To      int64  `cbor:"3,keyasint"`
}

// One step of a Publish adds about so many extents, with so many bytes inside the metadata, and retires as many. What is
// left of those is filed anew: all of it stays below what a Splice may do.
const (
	publishExtents = maxReplaced / 8
	publishData    = maxReplacedData / 4
)

func (s *state) draft(c *Draft) *Result {
	r, bad := s.file(c.Inode)
	if bad != nil {
		return bad
	}
	if r.I.DraftOf != 0 {
		return failf(object.KindInvalid, "the file is already a draft: write to it")
	}
	d := object.Inode{ID: s.newID(), Type: object.TypeRegular, DraftOf: c.Inode, Version: s.index, Change: s.index,
		Scheme: r.I.Scheme, Bucket: r.I.Bucket, FormerBucket: r.I.FormerBucket, SSE: r.I.SSE}
	s.storeInode(&inodeRec{I: d, Encrypted: r.Encrypted})
	s.trashed(garbageRec{Inode: d.ID, What: garbageInode, Draft: true})
	return &Result{Inode: &d}
}

func (s *state) publish(c *Publish) *Result {
	r, bad := s.file(c.Inode)
	if bad != nil {
		return bad
	}
	d, cut := s.inode(c.Draft), int64(object.MaxFileSize)
	if c.Cut != nil {
		cut = *c.Cut
	}
	switch {
	case d == nil || d.I.DraftOf != c.Inode:
		return failf(object.KindStale, "the file has no such draft: it was published or has expired; write the file again")
	case c.Discard:
		s.endDraft(d)
		return &Result{Inode: &r.I}
	case r.Encrypted && d.I.SSE == nil:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the file is encrypted, and its draft is not", Again: true}
	case min(cut, c.Size) < 0 || max(cut, c.Size) > object.MaxFileSize || c.Content.IsZero():
		return failf(object.KindInvalid, "the offset exceeds the maximum file size")
	}
	if bad := c.Attr.fits(&r.I); bad != nil {
		return bad
	}
	done, whole, changed := true, min(cut, r.I.Size) == 0, wholeFile
	if whole {
		s.takeOver(r, d)
	} else {
		if r.I.Content.IsZero() {
			s.outgrow(r, c.Content)
		}
		changed = s.hullOfDraft(d, c.Cut)
		done = s.layOver(r, d, cut)
	}
	if done {
		r.I.Size = max(min(r.I.Size, cut), c.Size)
		s.endDraft(d)
	}
	if last, ok := s.extentBefore(r.I.Content, object.MaxFileSize); ok {
		r.I.Size = max(r.I.Size, last.End())
	}
	s.written(r, changed)
	if c.ETag != "" && whole && c.ETagAt == d.I.Version && r.I.Size == d.I.Size {
		r.I.ETagValue = c.ETag
	}
	s.applyAttr(r, &c.Attr) // at each step: setuid goes before any new byte shows
	s.changed(r)
	if !done {
		return &Result{Inode: &r.I, Partial: true, Offset: d.Published.To}
	}
	return &Result{Inode: &r.I}
}

// hullOfDraft returns a range with all bytes that publishing a draft replaces or cuts off. cut may be nil.
func (s *state) hullOfDraft(d *inodeRec, cut *int64) Piece {
	first := s.overlapping(d.I.Content, 0, object.MaxFileSize, 1)
	last, ok := s.extentBefore(d.I.Content, object.MaxFileSize)
	switch {
	case !ok || len(first) == 0:
		return wholeFile
	case cut != nil:
		return Piece{min(first[0].Offset, *cut), wholeFile.To}
	}
	return Piece{first[0].Offset, last.End()}
}

func (s *state) endDraft(d *inodeRec) {
	s.dropInode(d)
	s.forgetLocks(d.I.ID)
	s.trashed(garbageRec{Inode: d.I.ID, Content: d.I.Content, What: garbageContent})
}

// takeOver gives a file the content of a draft instead of its own, whatever the size of either.
func (s *state) takeOver(r, d *inodeRec) {
	s.unshare(r, everything(), everything()...)
	if !r.I.Content.IsZero() {
		s.retire(r, garbageContent)
	}
	s.setInline(r, nil)
	r.I.Content, r.I.Blocks, d.I.Content = d.I.Content, d.I.Blocks, object.ContentID{}
	if d.I.Scheme != r.I.Scheme || s.has(strayKey(d.I.ID)) {
		s.stray(r.I.ID)
	}
}

// layOver publishes the next stretch of a draft, and reports whether it was the last.
func (s *state) layOver(r, d *inodeRec, cut int64) (done bool) {
	from := int64(0)
	if p := d.Published; p != nil && p.Version == d.I.Version && p.Cut == cut {
		from = p.To
	}
	fresh, to := s.stretch(d.I.Content, []Piece{{from, object.MaxFileSize}}, object.MaxFileSize)
	old, to := s.stretch(r.I.Content, replacedBy(fresh, cut, from, to), to)
	if len(old) > 0 {
		s.unshare(r, Covered(old, 0), replacedBy(fresh, cut, from, to)...)
		r.I.Blocks -= s.cut(r, old, replacedBy(fresh, cut, from, to)...)
	}
	fresh = within(fresh, from, to)
	r.I.Blocks += s.addExtents(r.I.Content, fresh, 0, false)
	s.strayIfOther(r, fresh)
	d.Published = &published{Version: d.I.Version, Cut: cut, To: to}
	s.storeInode(d)
	return to == object.MaxFileSize
}

// stretch is the extents of a content that touch ranges, which are in order and before end: as many as one step takes,
// and up to where those are all.
func (s *state) stretch(c object.ContentID, ranges []Piece, end int64) (list []object.Extent, reach int64) {
	data := 0
	for _, p := range ranges {
		for _, e := range s.overlapping(c, p.From, p.To, publishExtents+1) {
			if n := len(list); n > 0 && list[n-1].Offset == e.Offset {
				continue // it touches the range before, too
			}
			if len(list) == publishExtents || data > publishData {
				return list, e.Offset
			}
			list, data = append(list, e), data+len(e.Data)
		}
	}
	return list, end
}

// within is what extents have of [from, to).
func within(list []object.Extent, from, to int64) (pieces []object.Extent) {
	for _, e := range list {
		if a, b := max(e.Offset, from), min(e.End(), to); a < b {
			pieces = append(pieces, e.Piece(a, b))
		}
	}
	return pieces
}

// replacedBy is the ranges of [from, to) that a file loses to a cut and to fresh extents, in order.
func replacedBy(fresh []object.Extent, cut, from, to int64) []Piece {
	ranges := Covered(within(fresh, from, min(cut, to)), 0)
	if cut < to {
		ranges = append(ranges, Piece{max(cut, from), to})
	}
	return ranges
}

// strayIfOther has a file rewritten that got chunks of another scheme than its own.
func (s *state) strayIfOther(r *inodeRec, got []object.Extent) {
	if slices.ContainsFunc(got, func(e object.Extent) bool { return e.Data == nil && e.Scheme != r.I.Scheme }) {
		s.stray(r.I.ID)
	}
}

// draftVersion is the Version of a draft that may yet be published, and its ctime; 0: it is gone, or its file is.
func (v *View) draftVersion(id object.InodeID) (version uint64, written int64, _ error) {
	var d, file inodeRec
	ok, err := v.load(inodeKey(id), &d)
	if ok && err == nil {
		ok, err = v.load(inodeKey(d.I.DraftOf), &file)
	}
	if !ok {
		return 0, 0, err
	}
	return d.I.Version, d.I.Ctime, err
}
