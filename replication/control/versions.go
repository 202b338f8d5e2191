package control

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyVersions is followed by the number of a bucket's root directory (8 bytes) → Versioning.
const keyVersions = 'V'

// Versioning says of a bucket that it keeps what is replaced or deleted. Every node has all of them, and goes by
// them where it makes a change (package replication). A bucket without one never kept versions.
type Versioning struct {
	Bucket object.InodeID `cbor:"-"` // its root directory; in the key
	// Since is when it was enabled first, ns since 1970: what was made before has no version of its own, but shares the version "null".
	Since     int64 `cbor:"1,keyasint"`
	Suspended bool  `cbor:"4,keyasint,omitempty"`
	// Locks: its objects can be locked. So it keeps versions for ever.
	Locks  bool      `cbor:"2,keyasint,omitempty"`
	Retain Retention `cbor:"3,keyasint"`
	// MountRetention gives Retain to a file that lacks it when the file becomes a noncurrent version. Nodes
	// compare the JSON of their settings, so it is left out of that while it is off.
	MountRetention bool `cbor:"5,keyasint,omitempty" json:",omitempty"`
}

// Retention is for how long new objects are locked; the zero Retention: they are not.
type Retention struct {
	Mode  object.RetentionMode `cbor:"1,keyasint,omitempty"`
	Days  int32                `cbor:"2,keyasint,omitempty"` // or Years
	Years int32                `cbor:"3,keyasint,omitempty"`
}

// Until is when what is made at a time, ns since 1970, is not locked any more.
func (r Retention) Until(now int64) int64 {
	return time.Unix(0, now).UTC().AddDate(int(r.Years), 0, int(r.Days)).UnixNano()
}

// Enabled reports whether it is so now; else it is suspended, or never was.
func (v *Versioning) Enabled() bool { return v.Since != 0 && !v.Suspended }

// SetVersioning enables or suspends a bucket's versioning, or forgets the bucket.
type SetVersioning struct {
	Bucket  object.InodeID `cbor:"1,keyasint"`
	Enabled bool           `cbor:"2,keyasint,omitempty"`
	Forget  bool           `cbor:"3,keyasint,omitempty"`
	Now     int64          `cbor:"4,keyasint,omitempty"` // the proposer's clock, ns
	// Locks lets objects be locked from now on, and sets how long new ones are.
	Locks *Retention `cbor:"5,keyasint,omitempty"`
	// MountRetention, alone, sets Versioning.MountRetention. Since formats.MountRetention.
	MountRetention *bool `cbor:"6,keyasint,omitempty"`
}

func versionsKey(bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyVersions}, uint64(bucket))
}

func (s *change) setVersioning(c *SetVersioning) *Result {
	if n := olderThan(s.nodes(), formats.Versioning.Protocol()); n != nil {
		return failf(object.KindVersion, "node %s runs a release that does not support versioning: upgrade it first", n.ID)
	}
	key := versionsKey(c.Bucket)
	if c.Forget {
		s.put(key, nil, nil)
		return done()
	}
	v := load(s, key, func(b []byte) (*Versioning, error) { return decodeVersioning(key[1:], b) })
	if v == nil {
		v = &Versioning{}
	}
	switch {
	case s.err != nil:
		return done()
	case c.MountRetention != nil && *c.MountRetention == v.MountRetention:
		return done()
	case c.MountRetention != nil && *c.MountRetention && v.Retain.Mode == object.NoRetention:
		return failf(object.KindInvalid, "the bucket has no default retention: set one first, with S3's PutObjectLockConfiguration")
	case c.MountRetention != nil:
		v.MountRetention = *c.MountRetention
		s.store(key, v)
		return done()
	case c.Locks != nil && !v.Enabled():
		return failf(object.KindConflict, "Object Lock requires versioning: enable versioning first")
	case c.Locks != nil:
		v.Locks, v.Retain = true, *c.Locks
		s.store(key, v)
		return done()
	case c.Now <= 0:
		return failf(object.KindInvalid, "a versioning change needs a timestamp")
	case v.Enabled() == c.Enabled:
		return done()
	case v.Locks:
		return failf(object.KindConflict, "the bucket has Object Lock enabled, so versioning cannot be turned off")
	}
	if v.Suspended = !c.Enabled; v.Since == 0 {
		v.Since = c.Now
	}
	s.store(key, v)
	return done()
}

// knowsVersions refuses a node of a release that would replace objects of which versions are to be kept.
func (s *change) knowsVersions(id NodeID, v Versions) *Result {
	if formats.Versioning.In(v.Max) {
		return nil
	}
	some := false
	err := s.txn.Ascend([]byte{keyVersions}, []byte{keyVersions + 1}, func(_, _ []byte) (bool, error) { some = true; return false, nil })
	if err != nil {
		s.err = err
		return done()
	}
	if some {
		return failf(object.KindVersion, "node %s runs a release that does not support versioning, which this cluster uses: upgrade it", id)
	}
	return nil
}

func decodeVersioning(key, b []byte) (*Versioning, error) {
	v := &Versioning{}
	if err := decode("versioning", b, v); err != nil {
		return nil, err
	}
	if len(key) != 8 || v.Since <= 0 {
		return nil, damaged("versioning", "since %d, for %x", v.Since, key)
	}
	v.Bucket = object.InodeID(binary.BigEndian.Uint64(key))
	return v, nil
}

// Versioning is that of a bucket, named by its root directory; nil: it never kept versions.
func (s *State) Versioning(bucket object.InodeID) *Versioning {
	i, found := slices.BinarySearchFunc(s.Versioned, bucket, func(v *Versioning, id object.InodeID) int { return cmp.Compare(v.Bucket, id) })
	if !found {
		return nil
	}
	return s.Versioned[i]
}
