package namespace

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What a bucket holds is counted where its inodes live: a partition has a record for each bucket
// of which it has inodes, and every entry that changes one of them keeps it right. The sum over
// the partitions is what a quota bounds.
//
// An inode counts in the buckets of its label (label.go). Inodes of earlier releases have none,
// and count once they are verified.

// Holdings is all that a bucket stores, apart from what its snapshots retain.
type Holdings struct {
	Usage
	// Uploads is its multipart uploads, each as one inode, and Nameless its removed files that may be
	// open. Since formats.UnfinishedUsage.
	Uploads  Usage `cbor:"10,keyasint,omitzero"`
	Nameless Usage `cbor:"11,keyasint,omitzero"`
}

// Add returns the sum of two.
func (h Holdings) Add(o Holdings) Holdings {
	return Holdings{h.Usage.Plus(o.Usage), h.Uploads.Plus(o.Uploads), h.Nameless.Plus(o.Nameless)}
}

// total returns the holdings in the terms of grants.
func (h Holdings) total() Usage { return h.Usage.Plus(h.Uploads.Plus(h.Nameless).AsUnfinished()) }

// charge is what one inode counts for, and in which bucket.
type charge struct {
	bucket object.InodeID
	Usage
}

// isNameless reports whether a file has no name and can get none. A draft is not a file.
func (r *inodeRec) isNameless() bool { return r.I.Nlink == 0 && !r.Linkable && r.I.DraftOf == 0 }

// chargedBucket returns the first bucket in which the inode itself counts. A bucket's root counts in none.
func (r *inodeRec) chargedBucket() object.InodeID { return cmp.Or(r.I.Bucket, r.I.FormerBucket) }

// charge is what the inode counts for as it is now. A nameless file counts only for what it has
// grown since, so that removing a file frees its space at once. A draft counts in full.
func (r *inodeRec) charge() charge {
	bucket := r.chargedBucket()
	switch {
	case bucket == 0 || r.I.Fragment != nil:
		return charge{}
	case r.isNameless() && r.Unlinked && r.I.Blocks > r.Uncharged:
		return charge{bucket, Usage{Bytes: r.I.Blocks - r.Uncharged}}
	case r.isNameless():
		return charge{}
	}
	bytes := r.I.Blocks
	if r.Next != 0 {
		bytes = min(bytes, r.Unshared.bytes())
	}
	return charge{bucket, Usage{Bytes: bytes, Inodes: 1}}
}

// charges is all that one inode counts for.
type charges struct {
	charge
	linked   []charge // in the further buckets that have its names
	nameless charge
}

func (r *inodeRec) charges() charges {
	c := charges{charge: r.charge()}
	if r.CountsInAll {
		for _, bucket := range r.I.Labels()[1:] {
			c.linked = append(c.linked, charge{bucket, Usage{Bytes: r.I.Blocks, Inodes: 1}})
		}
	}
	if r.MayBeOpen {
		c.nameless = charge{r.chargedBucket(), Usage{Bytes: r.Uncharged, Inodes: 1}}
	}
	return c
}

// each calls fn with the charges, multiplied by times. The bucket of an absent one is 0.
func (c *charges) each(times int64, fn func(bucket object.InodeID, h Holdings)) {
	fn(c.bucket, Holdings{Usage: c.times(times)})
	for _, l := range c.linked {
		fn(l.bucket, Holdings{Usage: l.times(times)})
	}
	fn(c.nameless.bucket, Holdings{Nameless: c.nameless.times(times)})
}

func (s *state) count(bucket object.InodeID, change Holdings) {
	if bucket == 0 {
		return
	}
	if s.usage == nil {
		s.usage = map[object.InodeID]Holdings{}
	}
	s.usage[bucket] = s.usage[bucket].Add(change)
}

// recharge replaces what an inode counts for.
func (s *state) recharge(r *inodeRec, now charges) {
	r.was.each(-1, s.count)
	now.each(1, s.count)
	s.listNameless(r, now.nameless)
	r.was = now
}

// countsUnfinished reports whether the entry begins to count uploads, nameless files and further links.
func (s *state) countsUnfinished() bool { return formats.UnfinishedUsage.In(s.protocol) }

// counted brings a bucket's usage in line with an inode that is about to be stored.
func (s *state) counted(r *inodeRec) {
	if !r.Counted && !s.counting {
		return // an entry of an earlier release: all replicas do the same, whatever their program
	}
	if r.Unlinked {
		r.Uncharged = min(r.Uncharged, r.I.Blocks)
	} else if r.isNameless() && (s.countsUnfinished() || s.labels().Started) {
		r.Unlinked, r.Uncharged, r.MayBeOpen = true, r.I.Blocks, s.countsUnfinished()
	}
	if r.I.Bucket != 0 {
		r.I.FormerBucket = 0
	}
	r.CountsInAll = r.I.Buckets != nil && (r.CountsInAll || s.countsUnfinished())
	if r.charge().bucket != r.was.bucket {
		s.leaveChain(r)
	}
	r.Counted = true
	s.recharge(r, r.charges())
}

// storeUsage writes what a batch changed of the buckets' usage.
func (s *state) storeUsage() {
	for bucket, change := range s.usage {
		if change == (Holdings{}) {
			continue
		}
		var u Holdings
		s.load(usageKey(bucket), &u)
		if u = u.Add(change); u == (Holdings{}) {
			s.drop(usageKey(bucket))
		} else {
			s.store(usageKey(bucket), &u)
		}
	}
}

// Usage is what this partition has of a bucket, named by its root directory.
func (v *View) Usage(bucket object.InodeID) (u Usage, err error) {
	h, err := v.Holdings(bucket)
	return h.Usage, err
}

// Holdings is Usage with the bucket's unfinished data.
func (v *View) Holdings(bucket object.InodeID) (h Holdings, err error) {
	_, err = v.load(usageKey(bucket), &h)
	return h, err
}
