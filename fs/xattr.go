package fs

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// GetXAttr reads an extended attribute.
func (f *filesystem) GetXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if in.NodeId == statsNode || client.CheckXattrName(name) != nil {
		return f.opts.replyValue(nil, name, dest)
	}
	if name == object.XattrCapability {
		f.grants.take(f.inodeID(in.NodeId), in.Pid)
	}
	r := f.request(cancel, in)
	defer r.end()
	all, err := f.client.XattrsFor(r, f.inodeID(in.NodeId), name)
	if err != nil {
		return 0, statusOfInode(err)
	}
	return f.opts.replyValue(all, name, dest)
}

// ListXAttr lists the supported attributes.
func (f *filesystem) ListXAttr(cancel <-chan struct{}, in *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	if in.NodeId == statsNode {
		return 0, fuse.OK
	}
	r := f.request(cancel, in)
	defer r.end()
	all, err := f.client.Xattrs(r, f.inodeID(in.NodeId))
	if err != nil {
		return 0, statusOfInode(err)
	}
	return r.replyNames(all, dest)
}

// replyValue replies with one of an inode's extended attributes.
func (o *Options) replyValue(all map[string][]byte, name string, dest []byte) (uint32, fuse.Status) {
	if err := client.CheckXattrName(name); err != nil {
		return 0, status(err)
	}
	value, ok := all[name]
	if !ok {
		return 0, fuse.ENODATA
	}
	if client.IsACL(name) {
		value = mapACL(value, o.UIDs.localInACL, o.GIDs.localInACL)
	}
	return replyXattr(value, dest)
}

// storeXattrs is the prefix of the attributes in which the store keeps the settings of buckets, and the
// tags, headers and S3 ACLs of objects.
const storeXattrs = "trusted.bucketdb."

// replyNames replies with the names of the extended attributes that the caller may see. Only root
// sees trusted.*, and an unknown caller, who may be root making a backup. The kernel guards the
// values.
//
// Nobody sees the store's own attributes. cp -a would copy them into another bucket, and rsync -X would
// remove those that its source lacks.
func (r *request) replyNames(all map[string][]byte, dest []byte) (uint32, fuse.Status) {
	var names []string
	for name := range all {
		if client.CheckXattrName(name) != nil || strings.HasPrefix(name, storeXattrs) {
			continue
		}
		if !strings.HasPrefix(name, "trusted.") || slices.Contains([]uint32{0, unknownID}, r.uid()) {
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
func (o *Options) storedACL(value []byte) ([]byte, fuse.Status) {
	st := fuse.OK
	to := func(m IDMap) func(uint32) uint32 {
		return func(id uint32) uint32 {
			out, ok := m.storedInACL(id)
			if !ok {
				st = fuse.EINVAL
			}
			return out
		}
	}
	return mapACL(value, to(o.UIDs), to(o.GIDs)), st
}

// SetXAttr sets an extended attribute.
func (f *filesystem) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, data []byte) fuse.Status {
	x := client.Xattr{Name: name, Value: append([]byte(nil), data...), Create: in.Flags&unix.XATTR_CREATE != 0,
		Replace: in.Flags&unix.XATTR_REPLACE != 0, KillSetgid: in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0,
		Commit: f.commitsFor(in.Pid)}
	st := status(client.CheckXattrName(name))
	switch {
	case st != fuse.OK:
	case len(data) > object.MaxXattrValue:
		st = fuse.Status(syscall.E2BIG)
	case client.IsACL(name) && (len(data) < 4 || binary.LittleEndian.Uint32(data) != 2):
		st = fuse.ENOTSUP
	case client.IsACL(name):
		x.Value, st = f.opts.storedACL(x.Value)
	}
	if st != fuse.OK {
		return st
	}
	r := f.request(cancel, &in.InHeader)
	defer r.end()
	if err := f.refuseSetting(r, f.inodeID(in.NodeId), name); err != nil {
		return statusOfInode(err)
	}
	if err := r.completeKillSetgid(f.inodeID(in.NodeId), &x); err != nil {
		return statusOfInode(err)
	}
	n, err := f.client.SetXattr(r, f.inodeID(in.NodeId), x)
	if err == nil && name == object.XattrCapability {
		f.grants.add(f.inodeID(in.NodeId), in.Pid)
	}
	return f.afterXattr(r, name, n, err)
}

// RemoveXAttr removes an extended attribute.
func (f *filesystem) RemoveXAttr(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	if err := client.CheckXattrName(name); err != nil {
		return status(err)
	}
	r := f.request(cancel, in)
	defer r.end()
	if err := f.refuseSetting(r, f.inodeID(in.NodeId), name); err != nil {
		return statusOfInode(err)
	}
	n, err := f.client.RemoveXattr(r, f.inodeID(in.NodeId), name)
	return f.afterXattr(r, name, n, err)
}

// refuseSetting returns EPERM for a change of the store's own attributes on a directory, which is or may
// become a bucket, and of any S3 ACL. A tree that was copied from a mount that listed them still has its
// bucket's settings, and the ACLs of objects that may have been closed since.
func (f *filesystem) refuseSetting(r *request, ino object.InodeID, name string) error {
	if !strings.HasPrefix(name, storeXattrs) {
		return nil
	}
	n, _, err := f.client.GetAttr(r, ino)
	if err != nil || n.Type != object.TypeDirectory && name != storeXattrs+"acl" {
		return err
	}
	f.opts.Logger.Warn("a mount changes no bucket setting and no S3 ACL: use 'bucketdb bucket' or S3, and remove the attribute from the tree that is being copied", "attribute", name)
	return syscall.EPERM
}

// afterXattr returns the reply to a change, which has left n if that is not nil.
func (f *filesystem) afterXattr(r *request, name string, n *object.Inode, err error) fuse.Status {
	if n != nil && client.IsACL(name) {
		ctx, done := f.client.Ops.Begin(r)
		defer done()
		f.kernel.BeforeKernelDrop(ctx, n)
	}
	return statusOfInode(err)
}
