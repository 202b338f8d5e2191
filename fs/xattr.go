package fs

import (
	"context"
	"encoding/binary"
	"sort"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkXattrName returns OK if attributes of this name are supported. The kernel checks who may
// read and set them.
func checkXattrName(name string) fuse.Status {
	if isACL(name) {
		return fuse.OK
	}
	for _, prefix := range []string{"user.", "trusted.", "security."} {
		if strings.HasPrefix(name, prefix) {
			if len(name) == len(prefix) {
				return fuse.EINVAL
			}
			return fuse.OK
		}
	}
	return fuse.ENOTSUP
}

func isACL(name string) bool { return name == object.XattrACL || name == object.XattrDefaultACL }

// xattrs returns an inode's extended attributes, without a request if it is cached as having none.
func (am *attrManager) xattrs(ctx context.Context, ino object.InodeID) (map[string][]byte, error) {
	if ino == statsNode || am.cache.HasNoXattrs(ino) {
		return nil, nil
	}
	stamp := am.cache.Stamp()
	get := am.backend.GetAttr
	if ino == am.root {
		get = am.rootAttr // ls -l of the parent directory requests them
	}
	n, err := get(ctx, ino)
	if err != nil {
		return nil, err
	}
	am.cache.PutXattrs(n, stamp)
	return n.Xattrs, nil
}

// GetXAttr reads an extended attribute. The kernel requests security.capability before any write
// that finds no cached attributes. For an open file that is served locally; a stale value is
// harmless, because the cluster drops it on every content change.
func (f *filesystem) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if st := checkXattrName(name); st != fuse.OK {
		return 0, st
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ino := f.inodeID(in.NodeId)
	var all map[string][]byte
	if fl := f.files.get(ino); fl != nil && name == object.XattrCapability {
		fl.mu.Lock()
		all = fl.base.Xattrs
		fl.mu.Unlock()
	} else {
		var err error
		if all, err = f.attrs.xattrs(ctx, ino); err != nil {
			if _, ok := f.nodes.RemovedAttr(ino, err); ok {
				return 0, fuse.ENODATA // the kernel requests the ACL for its permission check
			}
			return 0, statusOfInode(err)
		}
	}
	return f.attrs.replyValue(all, name, dest)
}

// replyValue replies with one of an inode's extended attributes.
func (am *attrManager) replyValue(all map[string][]byte, name string, dest []byte) (uint32, fuse.Status) {
	value, ok := all[name]
	if !ok {
		return 0, fuse.ENODATA
	}
	if isACL(name) {
		value = mapACL(value, am.opts.UIDs.local, am.opts.GIDs.local)
	}
	return replyXattr(value, dest)
}

// ListXAttr lists the supported attributes. Only root sees trusted.*.
func (f *filesystem) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	all, err := f.attrs.xattrs(ctx, f.inodeID(in.NodeId))
	if err != nil {
		return 0, statusOfInode(err)
	}
	return replyNames(all, in.Uid, dest)
}

// replyNames replies with the names of the extended attributes that a user may see.
func replyNames(all map[string][]byte, uid uint32, dest []byte) (uint32, fuse.Status) {
	var names []string
	for name := range all {
		if checkXattrName(name) == fuse.OK && (uid == 0 || !strings.HasPrefix(name, "trusted.")) {
			names = append(names, name+"\x00")
		}
	}
	sort.Strings(names)
	return replyXattr([]byte(strings.Join(names, "")), dest)
}

// replyXattr copies b into the kernel's buffer, or returns the size needed.
func replyXattr(b, dest []byte) (uint32, fuse.Status) {
	if len(b) > len(dest) {
		return uint32(len(b)), fuse.ERANGE
	}
	return uint32(copy(dest, b)), fuse.OK
}

// mapACL maps the IDs in an encoded ACL. It returns any other value unchanged.
func mapACL(value []byte, uid, gid func(uint32) uint32) []byte {
	list, err := object.ParseACL(value)
	if err != nil {
		return value
	}
	for i := range list {
		switch list[i].Tag {
		case object.ACLUser:
			list[i].ID = uid(list[i].ID)
		case object.ACLGroup:
			list[i].ID = gid(list[i].ID)
		}
	}
	return list.Encode()
}

// storedACL maps a local ACL to stored IDs.
func (am *attrManager) storedACL(value []byte) ([]byte, fuse.Status) {
	st := fuse.OK
	to := func(m IDMap) func(uint32) uint32 {
		return func(id uint32) uint32 {
			out, ok := m.stored(id)
			if !ok {
				st = fuse.EINVAL
			}
			return out
		}
	}
	return mapACL(value, to(am.opts.UIDs), to(am.opts.GIDs)), st
}

// SetXAttr sets an extended attribute. For an access ACL the cluster also updates the mode.
func (f *filesystem) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	if st := checkXattrName(name); st != fuse.OK {
		return st
	}
	if len(data) > object.MaxXattrValue {
		return fuse.Status(syscall.E2BIG)
	}
	by, killSetgid := caller{cancel, in.Pid}, in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0
	ino, value := f.inodeID(in.NodeId), append([]byte(nil), data...)
	if isACL(name) {
		if len(value) < 4 || binary.LittleEndian.Uint32(value) != 2 {
			return fuse.ENOTSUP
		}
		var st fuse.Status
		if value, st = f.attrs.storedACL(value); st != fuse.OK {
			return st
		}
		if mode, ok := f.attrs.aclAsMode(ino, name, value); ok && in.Flags == 0 && !killSetgid {
			ctx, done := f.begin(by)
			defer done()
			_, err := f.attrs.setattr(ctx, ino, api.SetAttr{Mode: &mode}, nil)
			return statusOfInode(err)
		}
	}
	// A buffered chmod or write that landed later would undo it.
	if isACL(name) || name == object.XattrCapability {
		if err := f.writeback.flushInode(by, ino); err != nil {
			return statusOfInode(err)
		}
	}
	ctx, done := f.begin(by)
	defer done()
	if killSetgid {
		if st := f.attrs.dropSetgid(ctx, ino); st != fuse.OK {
			return st
		}
	}
	create, replace := in.Flags&unix.XATTR_CREATE != 0, in.Flags&unix.XATTR_REPLACE != 0
	err := f.backend.SetXattr(ctx, ino, name, value, create, replace)
	f.attrs.xattrsChanged(ctx, ino, name, err)
	if object.IsKind(err, object.KindTooLarge) {
		return fuse.Status(syscall.ENOSPC) // as xattr(7) specifies
	}
	return statusOfInode(err)
}

// aclAsMode returns the mode equivalent to an access ACL, if there is one and the inode is an open
// file or a cached directory with no ACL to replace. cp -a sets such an ACL on everything; as a
// chmod it travels with a file's flush, and keeps a directory cached.
func (am *attrManager) aclAsMode(ino object.InodeID, name string, value []byte) (mode uint32, ok bool) {
	fl := am.files.get(ino)
	list, err := object.ParseACL(value)
	if err != nil || name != object.XattrACL {
		return 0, false
	}
	if fl == nil && am.delegations != nil {
		if dir := am.delegations.DirAttr(ino); dir != nil && len(dir.Xattrs) == 0 {
			return list.Mode(dir.Mode)
		}
	}
	if fl == nil || !am.cache.HasNoXattrs(ino) {
		return 0, false
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return list.Mode(fl.view().Mode)
}

// dropSetgid clears setgid, for a caller that sets an ACL and may not keep the bit.
func (am *attrManager) dropSetgid(ctx context.Context, ino object.InodeID) fuse.Status {
	n, err := am.backend.GetAttr(ctx, ino)
	if err == nil && n.Mode&object.ModeSetgid != 0 {
		mode := n.Mode &^ object.ModeSetgid
		n, err = am.backend.SetAttr(ctx, ino, api.SetAttr{Mode: &mode})
		if err == nil {
			am.inval.noteOwn(n)
		}
	}
	return statusOfInode(err)
}

// RemoveXAttr removes an extended attribute. Removing a missing ACL succeeds.
func (f *filesystem) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if st := checkXattrName(name); st != fuse.OK {
		return st
	}
	ctx, done := f.begin(caller{cancel, in.Pid})
	defer done()
	ino := f.inodeID(in.NodeId)
	n, err := f.backend.GetAttr(ctx, ino)
	if err != nil {
		return statusOfInode(err)
	}
	// Checking first saves a commit, for every directory that cp -a copies.
	if _, ok := n.Xattrs[name]; ok {
		err = f.backend.RemoveXattr(ctx, ino, name)
		f.attrs.xattrsChanged(ctx, ino, name, err)
	} else {
		err = &object.Error{Kind: object.KindNoAttr}
	}
	if isACL(name) && object.IsKind(err, object.KindNoAttr) {
		err = nil
	}
	return statusOfInode(err)
}

// xattrsChanged invalidates an inode's extended attributes after a local change, whatever its
// outcome, and refreshes the open file.
func (am *attrManager) xattrsChanged(ctx context.Context, ino object.InodeID, name string, err error) {
	am.cache.NoteChange(ino, 0)
	fl := am.files.get(ino)
	if err != nil || fl == nil && !isACL(name) {
		return
	}
	n, err := am.backend.GetAttr(ctx, ino)
	if err != nil {
		return
	}
	if fl != nil {
		fl.mu.Lock()
		fl.update(n)
		fl.mu.Unlock()
	}
	if isACL(name) {
		am.inval.beforeKernelDrop(ctx, n)
	}
}
