package control

import (
	"encoding/binary"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyReadOnly is followed by a bucket's root directory (8 bytes) → ReadOnlyBucket.
const keyReadOnly = 'J'

// ReadOnlyBucket is a bucket that only a mirror may change, or is about to. Its readers must look at
// the mirror's record.
type ReadOnlyBucket struct {
	Root object.InodeID `cbor:"-"` // in the key
	Name string         `cbor:"1,keyasint"`
}

// SetReadOnly adds a bucket to the read-only ones or, without a name, removes it.
type SetReadOnly struct {
	Root object.InodeID `cbor:"1,keyasint"`
	Name string         `cbor:"2,keyasint,omitempty"`
}

func (s *change) setReadOnly(c *SetReadOnly) *Result {
	if key := binary.BigEndian.AppendUint64([]byte{keyReadOnly}, uint64(c.Root)); c.Name == "" {
		s.put(key, nil, nil)
	} else {
		s.store(key, &ReadOnlyBucket{Name: c.Name})
	}
	s.bump()
	return done()
}

func decodeReadOnly(key, b []byte) (r ReadOnlyBucket, _ error) {
	if len(key) != 8 {
		return r, damaged("read-only bucket", "for %x", key)
	}
	err := decode("read-only bucket", b, &r)
	r.Root = object.InodeID(binary.BigEndian.Uint64(key))
	return r, err
}

// IsReadOnly reports whether the bucket with a root directory is among the ReadOnly ones. s may be nil.
func (s *State) IsReadOnly(root object.InodeID) bool {
	return s != nil && slices.ContainsFunc(s.ReadOnly, func(b ReadOnlyBucket) bool { return b.Root == root })
}

// MayMirror reports whether the user has the mirror role in a bucket, or in all.
func (u *User) MayMirror(bucket object.InodeID) bool {
	return slices.ContainsFunc(u.inForce(), func(g Grant) bool {
		return g.Mirror && (g.Bucket == bucket || g.Bucket == object.RootInode)
	})
}

// MirrorRole is the name of a Grant with Mirror.
const MirrorRole = "mirror"

// RoleName returns the grant's role as people write it.
func (g Grant) RoleName() string {
	if g.Mirror {
		return MirrorRole
	}
	return g.Role.String()
}
