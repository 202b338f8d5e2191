package client

import (
	"context"
	"strings"
	"syscall"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckXattrName fails unless attributes of this name are supported. The frontend checks who may
// read and set them.
func CheckXattrName(name string) error {
	if IsACL(name) {
		return nil
	}
	for _, prefix := range []string{"user.", "trusted.", "security."} {
		if strings.HasPrefix(name, prefix) {
			if len(name) == len(prefix) {
				return syscall.EINVAL
			}
			return nil
		}
	}
	return syscall.ENOTSUP
}

// IsACL reports whether an extended attribute is an ACL.
func IsACL(name string) bool { return name == object.XattrACL || name == object.XattrDefaultACL }

// Xattrs returns an inode's extended attributes, without a request if it is cached as having none.
func (c *Client) Xattrs(caller context.Context, ino object.InodeID) (map[string][]byte, error) {
	if c.Cache.HasNoXattrs(ino) {
		return nil, nil
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	stamp := c.Cache.Stamp()
	n, err := c.rootOr(ctx, ino, c.Pipeline.GetAttr) // ls -l of the root's parent requests them
	if err != nil {
		return nil, err
	}
	c.Events.Cover(n)
	c.Cache.PutXattrs(n, stamp, c.Inodes.IsOpen(ino))
	return n.Xattrs, nil
}

// XattrsFor is Xattrs for a caller that needs only one name. The kernel requests security.capability
// before any write that finds no cached attributes. For an open file that is served locally; a stale
// value is harmless, because the cluster drops it on every content change.
func (c *Client) XattrsFor(caller context.Context, ino object.InodeID, name string) (map[string][]byte, error) {
	if fl := c.Files.Get(ino); fl != nil && name == object.XattrCapability {
		err := c.Writer.Complete(caller, fl)
		return fl.State().Stored.Xattrs, err
	}
	all, err := c.Xattrs(caller, ino)
	if cluster.IsGone(err) && c.Inodes.LastAttr(ino) != nil {
		return nil, nil // as in GetAttr: a permission check requests the ACL
	}
	return all, err
}

// Xattr is a call of setxattr(2).
type Xattr struct {
	Name            string
	Value           []byte
	Create, Replace bool
	// KillSetgid says that the caller sets an ACL and may not keep the setgid bit.
	KillSetgid bool
	// Commit is as in AttrChange.
	Commit bool
}

// SetXattr sets an extended attribute. For an access ACL the cluster also updates the mode. It
// returns the inode afterwards if it has sent an ACL, and otherwise perhaps nil.
func (c *Client) SetXattr(caller context.Context, ino object.InodeID, x Xattr) (*object.Inode, error) {
	if mode, ok := c.aclAsMode(ino, x); ok && !x.Commit {
		ctx, done := c.Ops.Begin(caller)
		defer done()
		_, err := c.setattr(ctx, ino, api.SetAttr{Mode: &mode}, false)
		return nil, err
	}
	// A buffered chmod or write that landed later would undo it.
	if IsACL(x.Name) || x.Name == object.XattrCapability {
		if err := c.flush(caller, ino); err != nil {
			return nil, err
		}
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if x.KillSetgid {
		if err := c.dropSetgid(ctx, ino); err != nil {
			return nil, err
		}
	}
	n, err := c.changeXattr(ctx, ino, pipeline.Xattr{Name: x.Name, Value: x.Value, Create: x.Create, Replace: x.Replace})
	if object.IsKind(err, object.KindTooLarge) {
		return nil, syscall.ENOSPC // as xattr(7) specifies
	}
	return n, err
}

// aclAsMode returns the mode equivalent to an access ACL, if there is one and the inode is an open
// file or a cached directory with no ACL to replace. cp -a sets such an ACL on everything; as a chmod
// it travels with a file's flush, and keeps a directory cached.
func (c *Client) aclAsMode(ino object.InodeID, x Xattr) (mode uint32, ok bool) {
	list, err := object.ParseACL(x.Value)
	if err != nil || x.Name != object.XattrACL || x.Create || x.Replace || x.KillSetgid {
		return 0, false
	}
	if fl := c.Files.Get(ino); fl != nil && c.Cache.HasNoXattrs(ino) {
		return list.Mode(fl.View().Mode)
	}
	if dir := c.Cache.DirAttr(ino); dir != nil && len(dir.Xattrs) == 0 {
		return list.Mode(dir.Mode)
	}
	return 0, false
}

func (c *Client) dropSetgid(ctx context.Context, ino object.InodeID) error {
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil || n.Mode&object.ModeSetgid == 0 {
		return err
	}
	if n, err = c.Pipeline.SetAttr(ctx, ino, api.SetAttr{Mode: new(n.Mode &^ object.ModeSetgid)}); err == nil {
		c.Events.NoteOwn(n)
	}
	return err
}

// RemoveXattr removes an extended attribute, and returns what SetXattr does. Removing a missing ACL
// succeeds.
func (c *Client) RemoveXattr(caller context.Context, ino object.InodeID, name string) (*object.Inode, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	// Checking first saves a commit, for every directory that cp -a copies.
	if _, ok := n.Xattrs[name]; ok || c.IsRepeated(ctx) {
		n, err = c.changeXattr(ctx, ino, pipeline.Xattr{Name: name, Remove: true})
	} else {
		n, err = nil, &object.Error{Kind: object.KindNoAttr}
	}
	if IsACL(name) && object.IsKind(err, object.KindNoAttr) {
		return nil, nil
	}
	return n, err
}

// changeXattr makes a change, invalidates the inode whatever the outcome, and fetches it again if
// it is open or the change is to an ACL.
func (c *Client) changeXattr(ctx context.Context, ino object.InodeID, x pipeline.Xattr) (*object.Inode, error) {
	_, done, err := c.decided(ctx)
	if !done && err == nil {
		err = c.Pipeline.ChangeXattr(deciding(ctx), ino, x)
	}
	c.Cache.NoteChange(ino, 0, metacache.Listings)
	if err != nil || !c.Inodes.IsOpen(ino) && !IsACL(x.Name) {
		return nil, err
	}
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, nil // the change has succeeded
	}
	c.Files.Overlay(n)
	return n, nil
}
