package namespace

import (
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what ../internal/vacuum reads and proposes.

// ForgetBucket drops a deleted bucket's mirror fence, and its outbox unless events wait there. No inode
// of the partition may have the bucket's label. Since formats.ForgottenBuckets.
type ForgetBucket struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
}

func (s *state) forgetBucket(c *ForgetBucket) *Result {
	if box := new(outboxRec); s.load(outboxKey(c.Bucket), box) && box.Count == 0 {
		s.drop(outboxKey(c.Bucket))
	}
	s.dropMirrorFence(c.Bucket)
	return &Result{}
}

// RememberedBuckets returns the buckets, deleted or not, of which ForgetBucket would drop a record.
func (v *View) RememberedBuckets() ([]object.InodeID, error) {
	fences, err := v.MirrorFences()
	if err != nil {
		return nil, err
	}
	buckets := map[object.InodeID]bool{}
	for _, f := range fences {
		buckets[f.Bucket] = true
	}
	err = eachRecord(v.snap, []byte{keyOutbox}, func(k []byte, box *outboxRec) bool {
		if box.Count == 0 {
			buckets[bucketOfKey(k)] = true
		}
		return true
	})
	return slices.Sorted(maps.Keys(buckets)), err
}

// InodesAfter returns up to limit inodes with higher IDs than the given one, in order.
func (v *View) InodesAfter(id object.InodeID, limit int) (list []*object.Inode, err error) {
	err = v.snap.Ascend(inodeKey(id+1), []byte{keyInode + 1}, func(k, b []byte) (bool, error) {
		n, err := decodeInode(b)
		if err != nil {
			return false, errUnreadable(k, err)
		}
		list = append(list, n)
		return len(list) < limit, nil
	})
	return list, err
}
