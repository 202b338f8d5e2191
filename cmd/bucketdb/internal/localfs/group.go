package localfs

import (
	"io/fs"
	"os"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mode such as 0640 means something else in another group: the members of the new group gain
// access. With 0604, those of the old group do. So the copy of such a file gets its source's group,
// or else permissions that are safe in any group. With 0644 or 0600 the group makes no difference,
// and the copy stays in the one that its target gives it.

// Group is the owning group of a file or directory. The zero value is an unknown one.
type Group struct {
	ID    uint32
	Known bool
}

// Usable reports whether this process may give its files to the group.
func (g Group) Usable() bool {
	if os.Geteuid() == 0 || os.Getegid() == int(g.ID) {
		return true
	}
	groups, _ := os.Getgroups() // without them, the copy gets narrower permissions
	return slices.Contains(groups, int(g.ID))
}

// giveTo puts a local file in the group, and reports whether that was possible.
func (g Group) giveTo(path string, info fs.FileInfo) bool {
	if GroupOf(info) == g {
		return true
	}
	// The new group must not get what the old one has.
	return g.Usable() && os.Chmod(path, info.Mode()&modeBits&^0o070) == nil && os.Chown(path, -1, int(g.ID)) == nil
}

// DependsOnGroup reports whether it matters which group owns a file with this mode and these ACLs.
func (a ACLs) DependsOnGroup(mode fs.FileMode) bool { return a.Access != "" || mode>>3&7 != mode&7 }

// GroupOnlyWrites reports whether everybody can read a file, and its group can also write it. A
// umask of 002 makes all files like that.
func (a ACLs) GroupOnlyWrites(mode fs.FileMode) bool {
	return a.Access == "" && (mode&0o077 == 0o064 || mode&0o077 == 0o075)
}

// ForOtherGroup returns the mode and the ACLs of a copy in another group, which give the group and
// others only what both had. But 0664 and 0775 stay if the umask makes every new file like that.
func (a ACLs) ForOtherGroup(mode fs.FileMode) (fs.FileMode, ACLs) {
	if !a.DependsOnGroup(mode) {
		return mode, a
	}
	if list, err := object.ParseACL([]byte(a.Default)); err == nil && mode&fs.ModeSetgid != 0 {
		a.Default = string(narrowGroupEntry(list).Encode()) // new entries get the directory's group
	}
	if a.GroupOnlyWrites(mode) {
		return mode &^ (umask & 0o020), a
	}
	list, err := object.ParseACL(a.AccessWith(mode))
	if err != nil {
		both := mode >> 3 & mode & 7
		return mode&^0o077 | both<<3 | both, a
	}
	list = narrowGroupEntry(list)
	stored, _ := list.Mode(StoredMode(mode))
	a.Access = string(list.Encode())
	return FileMode(stored), a
}

// narrowGroupEntry changes an ACL for another owning group. A member of that group was one of the
// others or in a named group, and a member of the old group becomes one of the others.
func narrowGroupEntry(list object.ACL) object.ACL {
	group, others := uint16(7), uint16(7)
	for _, e := range list {
		switch e.Tag {
		case object.ACLGroupObj, object.ACLOther:
			group, others = group&e.Perm, others&e.Perm
		case object.ACLGroup:
			group &= e.Perm
		case object.ACLMask:
			others &= e.Perm
		}
	}
	for i, e := range list {
		switch e.Tag {
		case object.ACLGroupObj:
			list[i].Perm = group
		case object.ACLOther:
			list[i].Perm = others
		}
	}
	return list
}

// Create calls create to make an empty file or directory at path. It ends up with mode less the
// umask, in the group if that matters, and is never more accessible than that.
func Create(path string, mode fs.FileMode, group Group, create func(fs.FileMode) error) error {
	if !group.Known || !(ACLs{}).DependsOnGroup(mode) {
		if err := create(mode); err != nil || !MaskWidens(mode) {
			return err
		}
		return dropWideningACL(path)
	}
	if err := create(mode &^ 0o077); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil || VolumeOf(path).NoModes {
		return err
	}
	return setPermissions(path, info.Mode()&fs.ModeSetgid|mode&^umask, ACLs{}, group)
}
