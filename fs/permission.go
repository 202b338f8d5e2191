package fs

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// permits reports whether an inode's mode and ACL give a local user the wanted bits of rwx, by the
// algorithm of acl(5). The kernel does this for every open but that of openExisting.
func (o *Options) permits(n *object.Inode, uid uint32, groups []uint32, want uint32) bool {
	has := func(bits uint32) bool { return bits&want == want }
	if uid == o.owner(n) {
		return has(n.Mode >> 6)
	}
	mask := n.Mode >> 3 // the group's bits are the mask of an ACL
	list, err := object.ParseACL(n.Xattrs[object.XattrACL])
	if err != nil || mask&7 == 0 { // Linux ignores an ACL with an empty mask
		list = object.ACL{{Tag: object.ACLGroupObj, Perm: 7}}
	}
	inGroup := false
	for _, e := range list { // users precede groups
		switch {
		case e.Tag == object.ACLUser && o.UIDs.local(e.ID) == uid:
			return has(uint32(e.Perm) & mask)
		case e.Tag == object.ACLGroupObj && slices.Contains(groups, o.group(n)), e.Tag == object.ACLGroup && slices.Contains(groups, o.GIDs.local(e.ID)):
			if inGroup = true; has(uint32(e.Perm) & mask) {
				return true
			}
		}
	}
	return !inGroup && has(n.Mode)
}
