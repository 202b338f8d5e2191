package control

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyQuota is followed by the number of a bucket's root directory (8 bytes) → Quota.
const keyQuota = 'Q'

func quotaKey(bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyQuota}, uint64(bucket))
}

// Quota bounds what a bucket holds; 0 bounds nothing. Every node has all quotas, and judges by them
// where it makes a change (package replication).
type Quota struct {
	Bucket object.InodeID `cbor:"-"`                    // its root directory; in the key
	Bytes  int64          `cbor:"1,keyasint,omitempty"` // allocated
	Inodes int64          `cbor:"2,keyasint,omitempty"` // files, directories and everything else
	// SnapshotBytes limits what its snapshots retain. Since version 14 of the protocol.
	SnapshotBytes int64 `cbor:"3,keyasint,omitempty"`
	// Creator is the user among whose buckets this one counts, even after its deletion. Since
	// formats.UserLimits. An empty one must not change the digest of the settings, which is of JSON.
	Creator string `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Grace is for the data that mounts had accepted when Bytes was first set. Since formats.Rules25.
	Grace Grace `cbor:"5,keyasint,omitzero" json:",omitzero"`
}

// Grace lets data that was accepted without a quota exceed a new one.
type Grace struct {
	Ceiling int64 `cbor:"1,keyasint"` // of the bucket's bytes
	Until   int64 `cbor:"2,keyasint"` // Unix ns
}

// SetQuota gives a bucket a quota, or takes it away where it bounds nothing.
type SetQuota struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Quota  Quota          `cbor:"2,keyasint"`
}

func (s *change) setQuota(c *SetQuota) *Result {
	switch {
	case c.Bucket == 0 || c.Quota.Bytes < 0 || c.Quota.Inodes < 0 || c.Quota.SnapshotBytes < 0:
		return failf(object.KindInvalid, "a quota needs a bucket and a number of bytes or files; 0 is no limit")
	case c.Quota.Bytes == 0 && c.Quota.Inodes == 0 && c.Quota.SnapshotBytes == 0:
		s.put(quotaKey(c.Bucket), nil, nil)
	default:
		s.store(quotaKey(c.Bucket), &c.Quota)
	}
	return done()
}

func decodeQuota(key, b []byte) (Quota, error) {
	var q Quota
	if err := decode("quota", b, &q); err != nil {
		return q, err
	}
	if len(key) != 8 || q.Bytes < 0 || q.Inodes < 0 || q.SnapshotBytes < 0 {
		return q, damaged("quota", "%d bytes and %d inodes for %x", q.Bytes, q.Inodes, key)
	}
	q.Bucket = object.InodeID(binary.BigEndian.Uint64(key))
	return q, nil
}

// Quota is that of a bucket, named by its root directory; false: it has none.
func (s *State) Quota(bucket object.InodeID) (Quota, bool) {
	i, found := slices.BinarySearchFunc(s.Quotas, bucket, func(q Quota, id object.InodeID) int { return cmp.Compare(q.Bucket, id) })
	if !found {
		return Quota{}, false
	}
	return s.Quotas[i], true
}
