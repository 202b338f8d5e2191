package namespace

import (
	"bytes"
	"crypto/sha256"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file that lives on under another name is saved as a copy: an inode of its own that shares the chunks.

const (
	// MaxCopyCost is the CopyCost up to which a coordinator leaves a file's extents to the entry. Beyond
	// it, the coordinator stages them.
	MaxCopyCost = 64 << 10
	// maxEntryCopyCost bounds all copies of an entry. Those of its first step fit, also after some growth.
	maxEntryCopyCost = 4 * MaxCopyCost
	// maxRunCopyCost takes its place for the steps of a mount's log.
	maxRunCopyCost = 16 * MaxCopyCost
	extentCopyCost = 256
)

// CopyCost is about how many bytes a copy of extents writes to the store.
func CopyCost(extents []object.Extent) (cost int) {
	for i := range extents {
		cost += extentCopyCost + len(extents[i].Data)
	}
	return cost
}

// extentsToCopy returns all extents of a file, or a refusal if they are too many for this entry.
func (s *state) extentsToCopy(file *object.Inode) (extents []object.Extent, _ *Result) {
	most := maxEntryCopyCost
	if s.call != nil {
		most = maxRunCopyCost
	}
	if !file.Content.IsZero() {
		extents = s.overlapping(file.Content, 0, object.MaxFileSize, most/extentCopyCost+1)
	}
	if s.copied += CopyCost(extents) + valueIf(file.Inline, int(file.Blocks)); s.copied > most {
		return nil, errReplan()
	}
	return extents, nil
}

// storeCopy stores n as the copy of a local file with these extents.
func (s *state) storeCopy(n object.Inode, file *object.Inode, extents []object.Extent) {
	if file.Inline {
		content, _ := s.loadRaw(inlineKey(file.ID))
		s.storeRaw(inlineKey(n.ID), bytes.Clone(content))
	}
	if !file.Content.IsZero() { // the file's is random, so this is as unique
		sum := sha256.Sum256(be64(bytes.Clone(file.Content[:]), uint64(n.ID)))
		n.Content = object.ContentID(sum[:len(n.Content)])
		s.addExtents(n.Content, extents, 0, false)
	}
	if s.inRun && n.CopyOf != 0 {
		s.provisional[file.ID] = n.ID
	}
	r := &inodeRec{I: n}
	s.storeInode(r)
	s.strayIfOther(r, extents)
	s.chainBefore(&Origin{file.ID, file.Content}, r)
}

// describeCopy returns the record of a file's copy. Its ctime is when it became noncurrent.
func (s *state) describeCopy(id object.InodeID, file *object.Inode, bucket object.InodeID, a VersionAttrs) object.Inode {
	n := *file
	n.ETagValue, n.Modified = file.ETag(), file.LastModified()
	n.ID, n.Version, n.Change, n.Ctime, n.Nlink, n.VersionLinks = id, s.index, s.index, s.now, 1, 1
	n.Bucket, n.Buckets, n.At, n.Previous, n.CopyOf, n.CopyAt, n.Local = bucket, nil, nil, 0, 0, 0, false
	if a.lock(&n); a.Provisional {
		n.CopyOf, n.CopyAt = file.ID, file.Version
	}
	return n
}

// completeCopy follows the commit of a copy that takes a file's place under a key. The copy hides the
// provisional one that the file has hidden, and has the object lock for which the file needed a name.
func (s *state) completeCopy(id object.InodeID, file *object.Inode) {
	copied := s.inode(id)
	if copied == nil || copied.I.CopyOf != 0 {
		return
	}
	if older := s.neighbor(copied.I.Previous); older != nil && file.Nlink <= 1 && older.I.Copies(file) {
		older.I.CopyOf, older.I.CopyAt = id, copied.I.Version
		s.storeInode(older)
	}
	if r := s.inode(file.ID); r != nil && s.isLocked(r, false) {
		r.LockCopied = true
		s.storeInode(r)
	}
}

// leaveLockToCopy ends the object lock of a file whose copy becomes the locked version. A file that has
// got another link since the plan must keep it, for the version that it is under that key.
func (r *inodeRec) leaveLockToCopy() *Result {
	if r.I.Nlink != 1 {
		return errReplan()
	}
	r.I.Retain, r.LockCopied = nil, false
	return nil
}
