package fs

import (
	"fmt"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nobody is the ID shown for stored IDs that the map does not cover.
const nobody = 65534

// IDRange maps Count IDs starting at Local to those starting at Stored.
type IDRange struct{ Local, Stored, Count uint32 }

// IDMap maps this machine's IDs to the cluster's. The empty map is the identity. In any other map,
// an unmapped stored ID appears as nobody (65534), and an unmapped local ID cannot be stored
// (EINVAL, as in an ID-mapped mount).
type IDMap []IDRange

func (m IDMap) validate(what string) error {
	for i, r := range m {
		if r.Count == 0 || uint64(r.Local)+uint64(r.Count) > 1<<32 || uint64(r.Stored)+uint64(r.Count) > 1<<32 {
			return object.Errorf(object.KindInvalid, "%s map: range %d (%+v) is empty or exceeds 32 bits", what, i, r)
		}
		for _, q := range m[:i] {
			if overlap(r.Local, q.Local, r.Count, q.Count) || overlap(r.Stored, q.Stored, r.Count, q.Count) {
				return object.Errorf(object.KindInvalid, "%s map: ranges %s and %s overlap", what, fmt.Sprint(q), fmt.Sprint(r))
			}
		}
	}
	return nil
}

func overlap(a, b, na, nb uint32) bool {
	return uint64(a) < uint64(b)+uint64(nb) && uint64(b) < uint64(a)+uint64(na)
}

// local returns the ID to show for a stored one.
func (m IDMap) local(id uint32) uint32 {
	if len(m) == 0 {
		return id
	}
	for _, r := range m {
		if id >= r.Stored && id-r.Stored < r.Count {
			return r.Local + (id - r.Stored)
		}
	}
	return nobody
}

// stored returns the ID to store for a local one, if it is mapped.
func (m IDMap) stored(id uint32) (uint32, bool) {
	if len(m) == 0 {
		return id, true
	}
	for _, r := range m {
		if id >= r.Local && id-r.Local < r.Count {
			return r.Stored + (id - r.Local), true
		}
	}
	return 0, false
}

// owner returns the user to show for a file.
func (o *Options) owner(n *object.Inode) uint32 {
	if o.Owner != nil {
		return *o.Owner
	}
	return o.UIDs.local(n.UID)
}

// group returns the group to show for a file.
func (o *Options) group(n *object.Inode) uint32 {
	if o.Group != nil {
		return *o.Group
	}
	return o.GIDs.local(n.GID)
}
