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
// (EINVAL, as in an ID-mapped mount). In an ACL, an unmapped stored ID appears with 2^31 added.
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
	if local, ok := m.lookUpLocal(id); ok {
		return local
	}
	return nobody
}

func (m IDMap) lookUpLocal(id uint32) (uint32, bool) {
	if len(m) == 0 {
		return id, true
	}
	for _, r := range m {
		if id >= r.Stored && id-r.Stored < r.Count {
			return r.Local + (id - r.Stored), true
		}
	}
	return 0, false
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

// An ACL shows an unmapped stored ID as an alias from aliasBase on, where machines have no users.
//
// sed -i and editors replace a file by a new one, and copy its ACL. If that fails, they copy the mode
// instead, whose group bits are the ACL's mask, so the group gains what only named users had. The
// entries must therefore survive being read and written back. As nobody they would not, and that local
// user would get their rights.
const (
	aliasBase = 1 << 31
	// noAlias stands for a stored ID that has no free alias. The next value is no ID for the kernel.
	noAlias = 1<<32 - 2
)

// localInACL is local for an entry of an ACL.
func (m IDMap) localInACL(id uint32) uint32 {
	if local, ok := m.lookUpLocal(id); ok {
		return local
	}
	if _, taken := m.stored(aliasBase + id); taken || id >= noAlias-aliasBase {
		return noAlias
	}
	return aliasBase + id
}

// storedInACL is stored for an entry of an ACL.
func (m IDMap) storedInACL(id uint32) (uint32, bool) {
	if stored, ok := m.stored(id); ok {
		return stored, true
	}
	if id < aliasBase || id == noAlias {
		return 0, false
	}
	return id - aliasBase, m.localInACL(id-aliasBase) == id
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
