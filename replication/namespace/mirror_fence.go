package namespace

import (
	"maps"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Every partition decides by itself who may change a bucket that takes part in a mirror. Since
// formats.Mirrors.

// SettingsXattr begins the attributes in which a bucket's root keeps its policy and settings.
const SettingsXattr = "trusted.bucketdb."

// MirrorFence admits only the mirror's entries of one generation, and clients' unless it is ReadOnly.
// It stays until its bucket is deleted, and a lower generation never replaces it.
type MirrorFence struct {
	Bucket     object.InodeID `cbor:"1,keyasint"`
	Generation uint64         `cbor:"2,keyasint"`
	ReadOnly   bool           `cbor:"3,keyasint,omitempty"`
}

// Fence returns the fence of the record's generation.
func (m *Mirror) Fence() MirrorFence {
	return MirrorFence{m.Bucket, m.Generation, m.State.ReadOnly() && m.State != MirrorOpening}
}

// MirrorFences returns the partition's fences.
func (v *View) MirrorFences() ([]MirrorFence, error) {
	return allMirrorRecords[MirrorFence](v, mirrorFences)
}

// fences has all fences of a partition. It is immutable, like a coverage.
type fences struct {
	of          map[object.InodeID]MirrorFence
	anyReadOnly bool
}

func (f fences) with(list ...MirrorFence) fences {
	next := fences{of: maps.Clone(f.of)}
	if next.of == nil {
		next.of = map[object.InodeID]MirrorFence{}
	}
	for _, one := range list {
		next.of[one.Bucket] = one
	}
	for _, one := range next.of {
		if next.anyReadOnly = one.ReadOnly; next.anyReadOnly {
			break
		}
	}
	return next
}

func (s *state) loadFences() fences {
	var list []MirrorFence
	s.fail(eachRecord(s.txn, []byte{keyMirror, mirrorFences}, func(_ []byte, f *MirrorFence) bool {
		list = append(list, *f)
		return true
	}))
	return fences{}.with(list...)
}

func (s *state) raiseMirrorFence(f MirrorFence) {
	if f.Generation > s.covers.fences.of[f.Bucket].Generation {
		s.store(mirrorKey(mirrorFences, f.Bucket), &f)
		covers := *s.covers
		covers.fences = covers.fences.with(f)
		s.covers = &covers
	}
}

func (s *state) dropMirrorFence(bucket object.InodeID) {
	if _, fenced := s.covers.fences.of[bucket]; fenced {
		s.drop(mirrorKey(mirrorFences, bucket))
		covers := *s.covers
		covers.fences = s.loadFences()
		s.covers = &covers
	}
}

// refuseFenced refuses a client's change of a read-only bucket, and a mirror's of an earlier generation.
func (s *state) refuseFenced(c *Command) *Result {
	if c.Generation == 0 && !s.covers.fences.anyReadOnly {
		return nil
	}
	for _, bucket := range s.bucketsChangedBy(c) {
		switch f, fenced := s.covers.fences.of[bucket]; {
		case !fenced:
		case c.Generation == 0 && f.ReadOnly:
			return failf(object.KindReadOnly, "the bucket is the read-only side of a mirror: \"bucketdb mirror promote\" makes it writable")
		case c.Generation != 0 && c.Generation != f.Generation:
			return Superseded()
		}
	}
	return nil
}

// Superseded is the result of a mirror's step whose generation has ended.
func Superseded() *Result {
	return failf(object.KindBusy, "a later attempt or a promotion has superseded this transfer")
}

// bucketsChangedBy returns the buckets whose files a command changes. A bucket's setting is no file.
func (s *state) bucketsChangedBy(c *Command) (buckets []object.InodeID) {
	switch x := c.SetXattr; {
	case c.NewUpload != nil: // the bucket's root may be in another partition
		return []object.InodeID{c.NewUpload.Rec.Bucket}
	case c.has(passesFence), x != nil && strings.HasPrefix(x.Name, SettingsXattr) && s.isBucketRoot(x.Inode):
		return nil
	}
	for _, id := range c.guarded(fenceGuard) {
		if r := s.inode(id); r != nil {
			buckets = append(buckets, r.I.Labels()...)
		}
	}
	return buckets
}

func (s *state) isBucketRoot(id object.InodeID) bool {
	r := s.inode(id)
	return r != nil && r.I.Parent == object.RootInode
}

// imprint gives an inode exactly the attributes that a mirror sends. A bucket's root keeps its owner
// and its settings. Only an Imported one has a version ID and a lock.
func (s *state) imprint(r *inodeRec, like *object.Inode) *Result {
	n := &r.I
	if n.Type != like.Type || n.Type == object.TypeRegular && n.Size != like.Size {
		return failf(object.KindInvalid, "inode %s has another type or size than the source's", n.ID)
	}
	if formats.History.In(s.protocol) && s.isLocked(r, false) { // it has a name in another bucket
		return locked()
	}
	if like.Imported {
		n.Imported, n.Null, n.Local, n.Retain, r.LockCopied = true, like.Null, like.Local, like.Retain, false
	}
	if n.Parent == object.RootInode {
		n.Xattrs = WithSettingsOf(like.Xattrs, n.Xattrs)
	} else {
		n.Xattrs, n.Meta, n.Implicit, n.Btime = like.Xattrs, like.Meta, like.Implicit, like.Btime
	}
	n.Mode, n.UID, n.GID, n.ContentType, n.ETagValue, n.SHA256 = like.Mode, like.UID, like.GID, like.ContentType, like.ETagValue, like.SHA256
	n.Atime, n.Mtime, n.Modified, n.Moved = like.Atime, like.Mtime, like.Modified, like.Moved
	if n.Split != nil {
		r.MtimeSet = s.index
	}
	if s.changed(r); like.Imported && like.Ctime != 0 { // a noncurrent version's is when it became one
		n.Ctime = like.Ctime
		s.storeInode(r)
	}
	return &Result{}
}

// WithSettingsOf returns the attributes of a bucket's root with the settings of another.
func WithSettingsOf(xattrs, other map[string][]byte) map[string][]byte {
	merged := map[string][]byte{}
	maps.Copy(merged, xattrs)
	maps.DeleteFunc(merged, func(name string, _ []byte) bool { return strings.HasPrefix(name, SettingsXattr) })
	for name, value := range other {
		if strings.HasPrefix(name, SettingsXattr) {
			merged[name] = value
		}
	}
	return merged
}
