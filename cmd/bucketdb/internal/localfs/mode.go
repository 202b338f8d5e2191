package localfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// modeBits are the bits of an fs.FileMode that chmod sets.
const modeBits = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid | fs.ModeSticky

var specialModeBits = map[uint32]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid, 0o1000: fs.ModeSticky}

// FileMode converts a mode of the store.
func FileMode(stored uint32) fs.FileMode {
	mode := fs.FileMode(stored).Perm()
	for bit, flag := range specialModeBits {
		if stored&bit != 0 {
			mode |= flag
		}
	}
	return mode
}

// StoredMode is the inverse of FileMode.
func StoredMode(mode fs.FileMode) uint32 {
	stored := uint32(mode.Perm())
	for bit, flag := range specialModeBits {
		if mode&flag != 0 {
			stored |= bit
		}
	}
	return stored
}

// Owner is the user and group of a setuid or setgid file. They are copied with those bits, or
// else anybody's program would come to run as the user who copied it.
type Owner struct{ UID, GID uint32 }

// RunsAsOwner reports whether a file of this mode has an Owner.
func RunsAsOwner(mode fs.FileMode) bool { return mode&(fs.ModeSetuid|fs.ModeSetgid) != 0 }

// StoredOwner returns nil unless n is a setuid or setgid file.
func StoredOwner(n *object.Inode) *Owner {
	if n.Type != object.TypeRegular || !RunsAsOwner(FileMode(n.Mode)) {
		return nil
	}
	return &Owner{n.UID, n.GID}
}

// giveTo sets the owner of a local file, if there is one and this process is root's.
func (o *Owner) giveTo(path string) error {
	if o == nil || os.Geteuid() != 0 {
		return nil
	}
	return os.Lchown(path, int(o.UID), int(o.GID))
}

// Exposes reports whether the mode have lets the group or others do something that want does not.
func Exposes(have, want fs.FileMode) bool { return have&^want&0o077 != 0 }

// SetAttributes gives a file or directory its owner, group, time, ACLs and mode. It tries all,
// because some filesystems refuse owners or modes.
func SetAttributes(path string, mode fs.FileMode, acls ACLs, group Group, modified time.Time, owner *Owner) error {
	ownerErr := owner.giveTo(path)
	if ownerErr != nil {
		mode &^= fs.ModeSetuid | fs.ModeSetgid
	}
	timeErr := os.Chtimes(path, time.Time{}, modified)
	return cmp.Or(ownerErr, timeErr, setPermissions(path, mode, acls, group))
}

// ReplaceOrRemove calls do, which replaces or removes path, whatever the mode of path.
func ReplaceOrRemove(path string, do func() error) error {
	if POSIX {
		return do()
	}
	return despiteReadOnly(path, do)
}

// despiteReadOnly is ReplaceOrRemove for Windows, which refuses both while path is read-only.
func despiteReadOnly(path string, do func() error) error {
	err := do()
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	info, statErr := os.Lstat(path)
	if statErr != nil || info.Mode()&(fs.ModeSymlink|0o200) != 0 || os.Chmod(path, info.Mode()|0o200) != nil {
		return err
	}
	if err := do(); err != nil {
		return errors.Join(err, os.Chmod(path, info.Mode()))
	}
	return nil
}

// IgnoreMissing drops the error for a local file that does not exist.
func IgnoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
