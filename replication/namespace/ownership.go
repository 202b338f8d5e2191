package namespace

import (
	"maps"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Ownership says how an object that is put by key gets its owner and permissions. Since version 8
// of the protocol.
type Ownership struct {
	// Mode, UID and GID are what the client stated. They override what is inherited.
	Mode *uint32 `cbor:"1,keyasint,omitempty"`
	UID  *uint32 `cbor:"2,keyasint,omitempty"`
	GID  *uint32 `cbor:"3,keyasint,omitempty"`
	// Inherited: the inode has what it inherits already, and takes nothing from its directory.
	Inherited bool `cbor:"4,keyasint,omitempty"`
}

// Replacing gives a new file the owner and permissions of the file that it replaces, and returns the
// Ownership that remains to be applied. A nil Ownership follows the rules of protocol 7.
func (o *Ownership) Replacing(i, replaced *object.Inode) *Ownership {
	switch {
	case replaced.Type != object.TypeRegular:
		return o
	case o == nil:
		i.Mode, i.UID, i.GID = replaced.Mode, replaced.UID, replaced.GID
		return nil
	case o.Inherited || i.Type != object.TypeRegular:
		return o
	}
	i.Mode, i.UID, i.GID = replaced.Mode, replaced.UID, replaced.GID
	i.Xattrs = maps.Clone(i.Xattrs)
	delete(i.Xattrs, object.XattrACL)
	if list, err := object.ParseACL(replaced.Xattrs[object.XattrACL]); err == nil {
		i.SetACL(list)
	}
	return &Ownership{Mode: o.Mode, UID: o.UID, GID: o.GID, Inherited: true}
}

func (o *Ownership) apply(i, dir *object.Inode) {
	if !o.Inherited {
		InheritOwner(i, dir)
	}
	if o.UID != nil && *o.UID != i.UID || o.GID != nil && *o.GID != i.GID { // as chown does
		i.Mode &= 0o1777
	}
	if o.Mode != nil && i.Type != object.TypeSymlink {
		i.Chmod(*o.Mode)
	}
	if o.UID != nil {
		i.UID = *o.UID
	}
	if o.GID != nil {
		i.GID = *o.GID
	}
}

// InheritOwner gives an inode that is created by key the owner, the group and the default ACL of its
// directory. The default modes count as 0666 and 0777 under a umask of 022, which a default ACL replaces.
func InheritOwner(i, dir *object.Inode) {
	umasked := uint32(0)
	if i.Mode == 0o644 || i.Mode == 0o755 {
		umasked = 0o022
	}
	i.UID, i.GID = dir.UID, dir.GID
	i.Inherit(dir, umasked)
}
