package namespace

import (
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What a bucket holds is counted where its inodes live: a partition has a record for each bucket
// of which it has inodes, and every entry that changes one of them keeps it right. The sum over
// the partitions is what a quota bounds.
//
// An inode counts in the first bucket of its label (label.go). Inodes of earlier releases have none,
// and count once they are verified.

// Usage is what a bucket holds.
type Usage struct {
	Bytes  int64 `cbor:"1,keyasint,omitempty"` // allocated, as in object.Inode.Blocks
	Inodes int64 `cbor:"2,keyasint,omitempty"`
}

// Plus is the sum of two.
func (u Usage) Plus(v Usage) Usage { return Usage{u.Bytes + v.Bytes, u.Inodes + v.Inodes} }

// Minus is the difference of two.
func (u Usage) Minus(v Usage) Usage { return Usage{u.Bytes - v.Bytes, u.Inodes - v.Inodes} }

// charge is what one inode counts for, and in which bucket.
type charge struct {
	bucket object.InodeID
	Usage
}

// isNameless reports whether a file has no name and can get none. A draft is not a file.
func (r *inodeRec) isNameless() bool { return r.I.Nlink == 0 && !r.Linkable && r.I.DraftOf == 0 }

// charge is what the inode counts for as it is now. A nameless file counts only for what it has
// grown since, so that removing a file frees its space at once. A draft counts in full.
func (r *inodeRec) charge() charge {
	switch {
	case r.I.Bucket == 0 || r.I.Fragment != nil:
		return charge{}
	case r.isNameless() && r.Unlinked && r.I.Blocks > r.Uncharged:
		return charge{r.I.Bucket, Usage{Bytes: r.I.Blocks - r.Uncharged}}
	case r.isNameless():
		return charge{}
	}
	bytes := r.I.Blocks
	if r.Next != 0 {
		bytes = min(bytes, r.Unshared.bytes())
	}
	return charge{r.I.Bucket, Usage{Bytes: bytes, Inodes: 1}}
}

func (s *state) count(c charge, times int64) {
	if c.bucket == 0 {
		return
	}
	if s.usage == nil {
		s.usage = map[object.InodeID]Usage{}
	}
	u := s.usage[c.bucket]
	s.usage[c.bucket] = Usage{u.Bytes + times*c.Bytes, u.Inodes + times*c.Inodes}
}

// counted brings a bucket's usage in line with an inode that is about to be stored.
func (s *state) counted(r *inodeRec) {
	if !r.Counted && !s.counting {
		return // an entry of an earlier release: all replicas do the same, whatever their program
	}
	if r.Unlinked {
		r.Uncharged = min(r.Uncharged, r.I.Blocks)
	} else if r.isNameless() && s.labels().Started {
		r.Unlinked, r.Uncharged = true, r.I.Blocks
	}
	if r.charge().bucket != r.was.bucket {
		s.leaveChain(r)
	}
	s.count(r.was, -1)
	r.Counted, r.was = true, r.charge()
	s.count(r.was, 1)
}

// storeUsage writes what a batch changed of the buckets' usage.
func (s *state) storeUsage() {
	for bucket, change := range s.usage {
		if change == (Usage{}) {
			continue
		}
		var u Usage
		s.load(usageKey(bucket), &u)
		if u = u.Plus(change); u == (Usage{}) {
			s.drop(usageKey(bucket))
		} else {
			s.store(usageKey(bucket), &u)
		}
	}
}

// Usage is what this partition has of a bucket, named by its root directory.
func (v *View) Usage(bucket object.InodeID) (u Usage, err error) {
	b, found, err := v.snap.Get(usageKey(bucket))
	if err != nil || !found {
		return u, err
	}
	return u, codec.dec.Unmarshal(b, &u)
}
