package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// An inode's label says which buckets have its names. This file keeps labels right as names change.
// label_marks.go says when they cannot be trusted, and label_queue.go corrects them. See
// ../internal/bucket/labels/DESIGN.md.

// Recount moves a link of a file to another bucket. It adds a link that counts in To. Committed: the
// link that counted in From goes; undone: the new one does. From is as in Entry.In.
type Recount struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	From  object.InodeID `cbor:"2,keyasint,omitempty"`
	To    object.InodeID `cbor:"3,keyasint"`
	// Dangling is set when it is applied, if the file has no links to count.
	Dangling bool `cbor:"4,keyasint,omitempty"`
}

// Within limits a client's change to the buckets in which the coordinator has authorized it.
type Within struct {
	Buckets []object.InodeID `cbor:"1,keyasint"`
	// Epoch is the Marks.Epoch under which it did so.
	Epoch uint64 `cbor:"2,keyasint,omitempty"`
}

// countLink records a link in a bucket, before Nlink is raised. Bucket 0 is the inode's own.
func (r *inodeRec) countLink(bucket object.InodeID) {
	n := &r.I
	if bucket = cmp.Or(bucket, n.Bucket); n.Buckets == nil {
		if bucket == n.Bucket || n.Nlink == 0 {
			n.Bucket = bucket
			return
		}
		n.Buckets = []object.BucketLinks{{Bucket: n.Bucket, Links: n.Nlink}}
	}
	if i := r.countOf(bucket); i >= 0 {
		n.Buckets[i].Links++
	} else {
		n.Buckets = append(n.Buckets, object.BucketLinks{Bucket: bucket, Links: 1})
	}
}

// uncountLink is the inverse of countLink. An inode's own bucket changes only with its last link
// there, so a dentry that names no bucket always means the right one.
func (r *inodeRec) uncountLink(bucket object.InodeID) {
	n := &r.I
	if n.Buckets == nil {
		return
	}
	i := 0 // its own
	if bucket != 0 {
		i = max(0, r.countOf(bucket))
	}
	if n.Buckets[i].Links--; n.Buckets[i].Links == 0 {
		n.Buckets = slices.Delete(n.Buckets, i, i+1)
	}
	if n.Bucket = n.Buckets[0].Bucket; len(n.Buckets) == 1 {
		n.Buckets = nil
	}
}

func (r *inodeRec) countOf(bucket object.InodeID) int {
	return slices.IndexFunc(r.I.Buckets, func(b object.BucketLinks) bool { return b.Bucket == bucket })
}

// CountsIn returns the bucket in which a link of a file counts, given its Entry.In.
func CountsIn(file *object.Inode, in object.InodeID) object.InodeID {
	if in != 0 && file.IsIn(in) {
		return in
	}
	return file.Bucket
}

// inFor returns the Entry.In of a link that counts in a bucket.
func (r *inodeRec) inFor(bucket object.InodeID) object.InodeID {
	if bucket == r.I.Bucket {
		return 0
	}
	return bucket
}

// recountHere makes a link of a local file count in a bucket, and returns its new Entry.In. The
// caller stores both records.
func (r *inodeRec) recountHere(in, bucket object.InodeID) object.InodeID {
	if from := CountsIn(&r.I, in); from != bucket {
		r.countLink(bucket)
		r.uncountLink(from)
	}
	return r.inFor(bucket)
}

// crosses refuses to give a file a name in dir, unless its link is first counted there.
func crosses(dir *inodeRec) *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the file is moving between buckets: try again",
		Again: true, Crosses: true, From: dir.I.Home()}
}

// mayCarry refuses to move the entry of a file of another partition to a directory, unless its link
// is known to count in that one's bucket.
func (s *state) mayCarry(e *dentryRec, from, to *inodeRec) *Result {
	if m := s.labels(); m.Started && e.Inode.Partition() != s.part && (from.I.Home() != to.I.Home() || m.Covers(to.I.Home())) {
		return crosses(to)
	}
	return nil
}

// carry returns the entry that a file gets in the directory to which it moves, and relabels the file
// if it is local. It must follow mayCarry.
func (s *state) carry(e *dentryRec, to *inodeRec) dentryRec {
	moved := dentryRec{Inode: e.Inode, Type: e.Type, In: e.In}
	if !s.labels().Started {
		return moved
	}
	if r := s.inode(e.Inode); r != nil && CountsIn(&r.I, e.In) != to.I.Home() {
		moved.In = r.recountHere(e.In, to.I.Home())
		s.storeInode(r)
	}
	return moved
}

// checkCounted refuses a file's new name in dir unless its link counts in that one's bucket.
func (s *state) checkCounted(t object.FileType, counted object.InodeID, dir *inodeRec) *Result {
	if t != object.TypeDirectory && s.labels().Started && counted != dir.I.Home() {
		return crosses(dir)
	}
	return nil
}

// checkHeld refuses to drop a name for a Hold that would take a link from the wrong bucket.
func (s *state) checkHeld(c *Decide) *Result {
	var at Named
	switch {
	case c.Put != nil && c.Put.Inode != 0:
		at = Named{c.Put.Dir, c.Put.Name, c.Put.Inode}
	case c.Unlink != nil:
		at = Named{c.Unlink.Dir, c.Unlink.Name, c.Unlink.Inode}
	default:
		return nil
	}
	if e := s.dentry(at.Dir, at.Name); e != nil && e.Inode == at.Inode && e.In != c.In {
		r := recounted()
		r.Crosses, r.In = true, e.In
		return r
	}
	return nil
}

func recounted() *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the name was moved to another bucket concurrently", Again: true}
}

func (s *state) recount(h *Recount) *Result {
	r := s.inode(h.Inode)
	if h.Dangling = r == nil || r.I.Nlink == 0 || r.I.IsDir(); !h.Dangling {
		if !r.I.IsIn(h.From) {
			h.From = 0 // as in CountsIn
		}
		r.addLink(false, h.To)
		s.linksChanged(r)
	}
	return &Result{}
}

func (s *state) finishRecount(h *Recount, c *Finish) {
	gone := h.To
	if c.Committed {
		gone = h.From
	}
	switch r := s.inode(h.Inode); {
	case r == nil || h.Dangling:
	case r.I.Nlink > 1:
		r.uncountLink(gone)
		r.I.Nlink--
		s.linksChanged(r)
	default: // the other name was removed meanwhile
		s.lower(h.Inode, gone)
	}
}

// linksChanged is changed for a link that is no name, so it leaves the ctime.
func (s *state) linksChanged(r *inodeRec) {
	r.I.Change = s.index
	s.storeInode(r)
	s.event(Event{Inode: r.I.ID, Version: r.I.Version, Bucket: s.trustedLabel(r)})
}

// labelNameless settles the label of a file without a name, which nothing will correct later. If
// the label may be outdated, it becomes the bucket that the coordinator has verified, or none. A
// file without a label still counts in its former bucket.
func (s *state) labelNameless(r *inodeRec) {
	switch m := s.labels(); {
	case !m.Started || !m.Covers(r.I.Bucket):
	case s.within != nil && len(s.within.Buckets) == 1:
		r.I.Bucket = s.within.Buckets[0]
	case m.IsMoving(r.I.Bucket):
		r.I.Bucket, r.I.FormerBucket = 0, valueIf(s.countsUnfinished(), r.I.Bucket)
	}
}

// trustedLabel returns the one bucket in which an inode certainly is, or 0.
func (s *state) trustedLabel(r *inodeRec) object.InodeID {
	if s.labels().Trusts(&r.I) {
		return r.I.Home()
	}
	return 0
}

// refuseOutside refuses a command that would change an inode outside its authorized buckets.
func (s *state) refuseOutside(c *Command) *Result {
	if c.Within == nil || !s.labels().Started {
		return nil
	}
	inodes := c.guarded(tenantGuard)
	slices.Sort(inodes)
	for _, id := range slices.Compact(inodes) {
		r := s.inode(id)
		if r != nil && r.I.DraftOf != 0 {
			r = s.inode(r.I.DraftOf)
		}
		if r == nil {
			continue
		}
		switch m, labels := s.labels(), r.I.Labels(); {
		case m.Epoch > c.Within.Epoch && slices.ContainsFunc(labels, m.IsMoving):
			return failf(object.KindUnavailable, "a directory is moving between buckets: try again")
		case !slices.ContainsFunc(labels, m.Covers) && !slices.ContainsFunc(c.Within.Buckets, r.I.IsIn):
			return failf(object.KindStale, "inode %s was deleted or moved: look up its name again", id)
		}
	}
	return nil
}
