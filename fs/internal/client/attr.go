package client

import (
	"cmp"
	"context"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// view returns n, just received from the cluster, with this client's pending changes applied.
func (c *Client) view(n *object.Inode) *object.Inode { return c.atimes.overlay(c.Files.Overlay(n)) }

// show returns a view as programs see it through stat(2).
func (c *Client) show(n *object.Inode) *object.Inode {
	if n.ID == c.Root.ID {
		c.lastRoot.Store(new(*n))
		c.saveLastKnown()
	}
	c.reader.NoteSmallFile(n)
	if n = c.Inodes.Show(n, true); n.Size == 0 && c.isReverted(n.ID) {
		n = new(*n)
		n.Size = 1 // tar and rsync copy an empty file without reading it
	}
	return n
}

// GetAttr implements stat(2), and says for how long the frontend may cache the result. A directory or
// FIFO that is gone at the cluster, but still in use here, has its last attributes and no links.
func (c *Client) GetAttr(caller context.Context, ino object.InodeID) (*object.Inode, time.Duration, error) {
	return c.stat(caller, ino, func(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
		return c.rootOr(ctx, ino, c.getattr)
	})
}

// GetCurrentAttr is GetAttr without the root's last known attributes in an outage.
func (c *Client) GetCurrentAttr(caller context.Context, ino object.InodeID) (*object.Inode, time.Duration, error) {
	return c.stat(caller, ino, c.getattr)
}

// attrFunc fetches an inode.
type attrFunc func(context.Context, object.InodeID) (*object.Inode, error)

func (c *Client) stat(caller context.Context, ino object.InodeID, get attrFunc) (*object.Inode, time.Duration, error) {
	if n, left := c.cachedAttr(ino); n != nil {
		return c.show(c.atimes.overlay(n)), c.coveredTTL(n, left), nil
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := get(ctx, ino)
	if err == nil {
		return c.show(n), c.coveredTTL(n, c.Cache.TTL()), nil
	}
	if last := c.Inodes.LastAttr(ino); last != nil && cluster.IsGone(err) {
		n = new(*last)
		n.Nlink = 0
		return n, c.Cache.TTL(), nil
	}
	return nil, 0, err
}

// cover is Events.Cover for a view. That of an open file may name an earlier bucket, and its open has
// covered it.
func (c *Client) cover(n *object.Inode) bool { return c.Inodes.IsOpen(n.ID) || c.Events.Cover(n) }

func (c *Client) coveredTTL(n *object.Inode, ttl time.Duration) time.Duration {
	if c.isReverted(n.ID) {
		return 0
	}
	if !c.cover(n) {
		return min(ttl, metacache.ShortTTL)
	}
	return ttl
}

// AttrTTL limits for how long the frontend may cache attributes that do not come from GetAttr.
func (c *Client) AttrTTL(ino object.InodeID, most time.Duration) time.Duration {
	if c.isReverted(ino) {
		return 0
	}
	return most
}

// cachedAttr returns the cached attributes of a directory or a clean open file, and their remaining
// TTL, or nil.
func (c *Client) cachedAttr(ino object.InodeID) (*object.Inode, time.Duration) {
	n, left := c.Cache.Get(ino)
	if n == nil || n.IsDir() {
		return n, left
	}
	if fl := c.Files.Get(ino); fl != nil && !fl.IsInherited() && !fl.State().Dirty {
		return fl.View(), left
	}
	return nil, 0
}

func (c *Client) getattr(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	if fl := c.Files.Get(ino); fl != nil {
		if n := c.Writer.Stat(ctx, fl); n != nil {
			return c.atimes.overlay(n), nil
		}
	}
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	return c.view(n), nil
}

// AttrChange is a call of chmod, chown, truncate or utimens. An empty one is chown(path, -1, -1).
type AttrChange struct {
	api.SetAttr
	Handle *Handle // the writable handle that it came through, or nil
	// KillSuid says that the caller may not keep the setuid and setgid bits of a file that it
	// changes.
	KillSuid bool
	// KeepPrivileges says that a new owner, or the size that the file has, leaves those bits and the
	// file's capabilities, whatever KillSuid says.
	KeepPrivileges bool
	// Commit makes the change durable before it returns.
	Commit bool
}

// SetAttr changes attributes. An ftruncate, and any change to a file with unflushed writes, is sent
// with the next flush.
func (c *Client) SetAttr(caller context.Context, who op.Caller, ino object.InodeID, change AttrChange) (*object.Inode, error) {
	if err := c.Writer.Complete(caller, c.Files.Get(ino)); err != nil {
		return nil, err
	}
	if change.KeepPrivileges {
		return c.changeKeepingPrivileges(caller, who, ino, change)
	}
	return c.changeAttr(caller, who, ino, change)
}

// changeKeepingPrivileges sets the capabilities again, which the cluster drops with every change of
// owner or size.
func (c *Client) changeKeepingPrivileges(caller context.Context, who op.Caller, ino object.InodeID, change AttrChange) (*object.Inode, error) {
	if err := c.flush(caller, ino); err != nil {
		return nil, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	before, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	if change.Size != nil && *change.Size != before.Size {
		return c.changeAttr(ctx, who, ino, change)
	}
	change.Mode, change.KillSuid = cmp.Or(change.Mode, &before.Mode), false
	n, err := c.changeAttr(ctx, who, ino, change)
	if capabilities := before.Xattrs[object.XattrCapability]; err == nil && capabilities != nil {
		_, err = c.SetXattr(ctx, ino, Xattr{Name: object.XattrCapability, Value: capabilities})
	}
	return n, err
}

func (c *Client) changeAttr(caller context.Context, who op.Caller, ino object.InodeID, change AttrChange) (n *object.Inode, err error) {
	a, h := change.SetAttr, change.Handle
	switch {
	case a.Size != nil && (*a.Size < 0 || *a.Size > object.MaxFileSize):
		err = syscall.EFBIG
	case a.Size != nil && *a.Size > 0 && c.isReverted(ino):
		err = content.ErrReverted
	case h != nil:
		err = c.Writer.CheckChange(h)
	case a.Size != nil: // truncate(2) by name is synchronous
		err = c.flush(caller, ino)
	}
	if err != nil {
		return nil, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if a.Size != nil && (h == nil || h.File.State().Stored.Size > *a.Size) {
		if err := c.admitTruncation(ctx, ino, *a.Size, h != nil); err != nil {
			return nil, err
		}
	}
	if a.Atime != nil {
		if c.Inodes.FullyCachedVersion(ino) != 0 {
			c.Inodes.AdvancePages(ino, 0, 0) // the next read must reach the client to update the atime
		}
		if err := c.atimes.forget(ctx, ino); err != nil {
			return nil, err
		}
	}
	if a.Mode == nil && (a.UID != nil || a.GID != nil || change.KillSuid || a.IsZero()) {
		if a.Mode, err = c.modeAfter(ctx, ino, who, a.IsZero()); err != nil {
			return nil, err
		}
	}
	n, err = c.setattr(ctx, ino, a, h != nil)
	// The frontend checks the ACL, which the cluster derives from the mode.
	if err == nil && (change.Commit || a.Mode != nil && n.Xattrs[object.XattrACL] != nil) {
		err = c.flush(caller, ino)
	}
	if err != nil {
		return nil, err
	}
	if h != nil && change.KillSuid {
		c.Writer.KillSuid(h.File, who) // again, in case the response shows a mode set by another client
	}
	c.cover(n)
	return c.Inodes.Show(n, false), nil
}

// setattr buffers a if a flush is due anyway, and otherwise sends it to the cluster.
func (c *Client) setattr(ctx context.Context, ino object.InodeID, a api.SetAttr, throughHandle bool) (*object.Inode, error) {
	if _, done, err := c.decided(ctx); err != nil {
		return nil, err
	} else if done {
		return c.afterDecidedAttr(ctx, ino, a)
	}
	if fl := c.Files.Get(ino); fl != nil {
		if n, err := c.Writer.SetAttr(ctx, fl, a, throughHandle); n != nil || err != nil {
			return n, err
		}
	}
	if a.Size != nil && !throughHandle {
		if err := c.saveVersionOfClosed(ctx, ino); err != nil {
			return nil, err
		}
	}
	stamp, replaces := c.Cache.Stamp(), a.Size != nil && *a.Size == 0 && c.isReverted(ino)
	n, err := c.Pipeline.SetAttr(deciding(ctx), ino, a)
	if err != nil {
		c.invalidateAttrs()
		return nil, err
	}
	if n.IsDir() {
		c.Cache.Put(n, stamp)
	}
	c.Events.NoteOwn(n)
	if a.Size != nil {
		c.Inodes.AdvancePages(ino, 0, 0)
	}
	if n = c.view(n); replaces {
		c.Files.Reverted.Remove(ino)
	}
	if a.Size != nil && *a.Size == 0 {
		c.Pipeline.Losses.ReportReplaced(ino)
	}
	return n, nil
}

// modeAfter returns a file's mode after a change of owner or size, or nil if it stays. The kernel
// sends an empty change (idle) before a write, and for chown(path, -1, -1) without checking
// permission. So only the owner's clears anything; a write does that by itself.
func (c *Client) modeAfter(ctx context.Context, ino object.InodeID, who op.Caller, idle bool) (_ *uint32, err error) {
	var n *object.Inode
	hasWriters := false
	if fl := c.Files.Get(ino); fl != nil {
		n, hasWriters = fl.View(), fl.State().Writers > 0
	} else if n, err = c.Pipeline.GetAttr(ctx, ino); err != nil {
		return nil, err
	}
	switch mode := content.ModeWithoutSuid(n, who); {
	case n.IsDir() || mode == n.Mode:
		return nil, nil
	case !idle || who.IsRoot() || who.Owns(n):
		return &mode, nil
	case hasWriters:
		return nil, nil
	}
	return nil, syscall.EPERM
}

// VersionAttr returns the attributes of a path in .versions, whose inode is ino. A version has its
// own permissions, and the listings have those of the real directory, so that deleting a hidden
// name does not expose it.
func (c *Client) VersionAttr(caller context.Context, p history.VersionPath, ino object.InodeID) (*object.Inode, error) {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, err := c.getattr(ctx, ino)
	if err != nil {
		return nil, err
	}
	n = new(*n)
	if n.Mode, n.Nlink = n.Mode&^0o7222, 1; p.Version == "" {
		n.Nlink, n.Size, n.Blocks = 2, 0, 0
	}
	return n, nil
}
