package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Encrypt exchanges the content of a file for a staged one that has the same bytes, encrypted. The file
// keeps its ETag and its times. Since formats.EncryptedArrivals.
type Encrypt struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	// Version is that of the content which was read. If the file has changed, it is refused.
	Version uint64      `cbor:"2,keyasint"`
	Body    Body        `cbor:"3,keyasint"`
	SSE     *object.SSE `cbor:"4,keyasint"`
	// InPlace says that compactions have encrypted the extents, so that Body replaces only inline content.
	// Like them it keeps the version and the ctime, and passes in a read-only bucket. Since
	// formats.EncryptionQueue.
	InPlace bool `cbor:"5,keyasint,omitempty"`
}

func (s *state) encrypt(c *Encrypt) *Result {
	r, bad := s.regular(c.Inode)
	if bad = cmp.Or(bad, s.checkBody(&c.Body)); bad != nil {
		return bad
	}
	if c.InPlace {
		return s.encryptInPlace(r, c)
	}
	if r.I.Version != c.Version {
		return failf(object.KindConflict, "a file was written while it was being encrypted for its new bucket: try again")
	}
	s.unshare(r, everything(), everything()...)
	s.leaveSuccessor(r, 0)
	if r.I.Inline {
		s.setInline(r, nil)
	} else if !r.I.Content.IsZero() {
		s.retire(r, garbageContent)
	}
	r.I.ETagValue = r.I.ETag()
	r.I.Version, r.I.SSE, r.Encrypted = s.index, c.SSE, true
	if s.attach(&r.I, &c.Body); c.Body.Staged && (c.Body.Mixed || c.Body.Made != r.I.Scheme) {
		s.stray(r.I.ID)
	}
	s.changed(r)
	return &Result{}
}

func (s *state) encryptInPlace(r *inodeRec, c *Encrypt) *Result {
	if r.I.Inline || c.Body.Size > 0 {
		if !r.I.Inline || r.I.Version != c.Version {
			return failf(object.KindPrecondition, "the content was changed concurrently")
		}
		s.setInline(r, nil)
		s.attach(&r.I, &c.Body)
	}
	r.I.Change, r.I.SSE, r.Encrypted = s.index, c.SSE, true
	s.storeInode(r)
	return &Result{}
}

// A directory enters a bucket in one step, and its files follow one by one. A walk through the tree
// would miss those that are renamed, linked or saved as versions meanwhile. But whatever happens to a
// file, some entry gives it the label of its new bucket, so that entry queues it. A partition does not
// know which buckets encrypt; the job that drains the queue does.

// queueIfArrived queues an existing file that gains a bucket in its label.
func (s *state) queueIfArrived(r *inodeRec) {
	isNew := func(bucket object.InodeID) bool { return bucket != r.home && !slices.Contains(r.others, bucket) }
	if s.queuesPlaintext && r.home != 0 && r.isUnencrypted() && slices.ContainsFunc(r.I.Labels(), isNew) {
		s.queuePlaintext(r.I.ID)
	}
}

// queueCopy queues a version that shares the data of a file which is queued, has yet to be, or was
// when the copy was staged.
func (s *state) queueCopy(o *Origin, copied *inodeRec) {
	if !s.queuesPlaintext || o == nil {
		return
	}
	file := s.inode(o.Inode)
	if s.awaitsEncryption(o.Inode) || file != nil && copied.isUnencrypted() && (file.Encrypted || !file.I.IsIn(copied.I.Home())) {
		s.queuePlaintext(copied.I.ID)
	}
}

func (r *inodeRec) isUnencrypted() bool {
	return r.I.Type == object.TypeRegular && r.I.SSE == nil && r.I.DraftOf == 0
}

func (s *state) queuePlaintext(id object.InodeID) {
	s.store(strayKey(id), &strayRec{Marked: s.index, Plaintext: true})
	s.strayed = true
}

func (s *state) awaitsEncryption(id object.InodeID) bool {
	var rec strayRec
	return s.load(strayKey(id), &rec) && rec.Plaintext
}

// refusePlaintext refuses a write whose data was stored before its file was encrypted. The refusal is not
// stored for the token, so a retry can succeed.
func (r *inodeRec) refusePlaintext(c *Splice) *Result {
	if r.Encrypted && (len(c.Data) > 0 || slices.ContainsFunc(c.Extents, func(e object.Extent) bool { return e.Cipher == nil })) {
		return failf(object.KindUnavailable, "the file was encrypted during the write: send it again")
	}
	return nil
}
