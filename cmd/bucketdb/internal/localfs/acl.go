package localfs

import (
	"cmp"
	"io/fs"
	"math"
	"os"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mode alone does not say who can use a file that has a POSIX ACL. Its group bits are then the
// mask: the most that the owning group, and the users and groups that the ACL names, may do. That
// matters to a copy in two ways:
//
//   - A file of mode 0600 that is shared with one user shows 0660. With that mode and without the
//     ACL, the copy is open to its whole group.
//   - A copy may get an ACL from its directory, or from the file that it replaces. The mode 0640
//     then lets everybody in that ACL read it.

// ACLs are those of a file or directory, encoded as their extended attributes. "" is none.
type ACLs struct {
	Access, Default string
	Unsupported     bool // the filesystem stores none
}

// StoredACLs returns the ACLs of an inode, in the encoding that Linux would return.
func StoredACLs(n *object.Inode) ACLs {
	canonical := func(name string) string {
		list, err := object.ParseACL(n.Xattrs[name])
		if err != nil {
			return ""
		}
		for i, e := range list {
			if e.Tag != object.ACLUser && e.Tag != object.ACLGroup {
				list[i].ID = math.MaxUint32
			}
		}
		return string(list.Encode())
	}
	return ACLs{Access: canonical(object.XattrACL), Default: canonical(object.XattrDefaultACL)}
}

// AccessWith returns the access ACL as it is after a chmod, or nil if there is none.
func (a ACLs) AccessWith(mode fs.FileMode) []byte {
	list, err := object.ParseACL([]byte(a.Access))
	if err != nil {
		return nil
	}
	return list.WithMode(StoredMode(mode)).Encode()
}

// Narrow returns the mode that, without the ACL, allows nobody more than mode does with it. A user
// whom the ACL names may be in the owning group or not, so each such entry limits both classes.
func (a ACLs) Narrow(mode fs.FileMode) fs.FileMode {
	list, err := object.ParseACL([]byte(a.Access))
	if err != nil {
		return mode
	}
	mask := mode >> 3 & 7
	group, others := mask, mode&7
	for _, e := range list {
		allowed := fs.FileMode(e.Perm) & mask
		switch e.Tag {
		case object.ACLUser:
			group, others = group&allowed, others&allowed
		case object.ACLGroup:
			others &= allowed
		case object.ACLGroupObj:
			group &= allowed
		}
	}
	return mode&^0o077 | group<<3 | others
}

// MaskWidens reports whether an ACL could give somebody more than everybody has, under this mode.
// If not, as with 0644 or 0600, a copy can keep the ACL that its target gives it.
func MaskWidens(mode fs.FileMode) bool { return mode>>3&^mode&7 != 0 }

// DependsOnACL reports whether mode is safe on a copy only once the copy has the access ACL of a.
func (a ACLs) DependsOnACL(mode fs.FileMode) bool { return a.Access != "" || MaskWidens(mode) }

// AccessFits reports whether a copy with the ACLs a can keep its access ACL, for a source with this
// mode and the ACLs want.
func (a ACLs) AccessFits(mode fs.FileMode, want ACLs) bool {
	return a.Access == want.Access || !want.DependsOnACL(mode)
}

// setPermissions gives a local file a mode, ACLs and, if it matters to them, a group. A directory
// keeps its default ACL unless acls has one. If the filesystem refuses the group or the access ACL,
// the file gets narrower permissions instead.
func setPermissions(path string, mode fs.FileMode, acls ACLs, group Group) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if POSIX && group.Known && acls.DependsOnGroup(mode) && !group.giveTo(path, info) {
		mode, acls = acls.ForOtherGroup(mode)
	}
	have, err := ACLsOf(path, info)
	if err != nil {
		return err
	}
	var refused error
	switch {
	case have.Unsupported:
		mode = acls.Narrow(mode)
	case have.AccessFits(mode, acls):
	case acls.Access == "":
		// The mask becomes the group's permissions when the ACL goes.
		if err := os.Chmod(path, info.Mode()&modeBits&^0o070); err != nil {
			return err
		}
		if err := setACL(path, object.XattrACL, nil); err != nil {
			return err
		}
	default:
		if refused = setACL(path, object.XattrACL, acls.AccessWith(mode)); refused != nil {
			mode = acls.Narrow(mode) &^ 0o070 // it may have another ACL
		}
	}
	if !have.Unsupported && acls.Default != "" && acls.Default != have.Default {
		refused = cmp.Or(refused, setACL(path, object.XattrDefaultACL, []byte(acls.Default)))
	}
	if info, err = os.Stat(path); err == nil && info.Mode()&modeBits != mode {
		err = os.Chmod(path, mode)
	}
	return cmp.Or(refused, err)
}

// DropACL removes the access ACL that a new file of mode 0600 has inherited.
func DropACL(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if have, err := ACLsOf(path, info); err != nil || have.Access == "" {
		return err
	}
	return setACL(path, object.XattrACL, nil)
}

// dropWideningACL removes the access ACL that a new, empty file or directory has inherited, if that
// gives somebody more than everybody has.
func dropWideningACL(path string) error {
	info, err := os.Stat(path)
	if err != nil || !MaskWidens(info.Mode()) {
		return err
	}
	return setPermissions(path, info.Mode()&modeBits, ACLs{}, Group{})
}
