package client

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// After a crash, the frontend makes each unanswered call again. One that a change has decided only
// completes its reply. Every other call can be repeated as a whole.

// deciding returns the context of the change that decides an operation's call.
func deciding(ctx context.Context) context.Context { return calls.Deciding(ctx, op.CallOf(ctx)) }

// IsRepeated reports whether an earlier worker has got as far as the change that decides a call.
func (c *Client) IsRepeated(caller context.Context) bool {
	return c.Calls.IsInherited(op.CallOf(caller))
}

// decided reports whether an earlier worker has made that change, and returns its inode, if that is known.
func (c *Client) decided(caller context.Context) (_ object.InodeID, done bool, _ error) {
	if !c.IsRepeated(caller) {
		return 0, false, nil
	}
	ctx, end := c.Ops.BeginNow(caller)
	defer end()
	result, done, err := c.Calls.Outcome(ctx, op.CallOf(caller))
	if done { // something may have been cached before it was committed
		c.invalidateAttrs()
	}
	return object.InodeID(result), done, err
}

// decidedName returns the inode to which an earlier worker has given a name for a call, or nil.
func (c *Client) decidedName(caller context.Context, at object.Spot, forWriting bool) (*object.Inode, error) {
	ino, done, err := c.decided(caller)
	if !done {
		return nil, err
	}
	ctx, end := c.Ops.BeginNow(caller)
	defer end()
	if c.dirs.additions.add(at); forWriting {
		return c.Pipeline.GetRoomOfOpen(ctx, ino)
	}
	return c.Pipeline.GetAttr(ctx, ino)
}

// decidedRename is decided for a rename.
func (c *Client) decidedRename(caller context.Context, from, to object.Spot, exchange bool) (bool, error) {
	_, done, err := c.decided(caller)
	if !done {
		return false, err
	}
	if c.Inodes.InvalidateParents(); exchange { // the recorded names may have been exchanged already
		c.opts.Frontend.InvalidateName(from, 0)
		c.opts.Frontend.InvalidateName(to, 0)
	} else {
		c.Inodes.Rename(from, to, false)
		c.dirs.additions.add(to)
	}
	return true, nil
}

// afterDecidedAttr completes setattr for a change that an earlier worker has made.
func (c *Client) afterDecidedAttr(ctx context.Context, ino object.InodeID, a api.SetAttr) (*object.Inode, error) {
	n, err := c.Pipeline.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	if a.Size != nil && *a.Size == 0 {
		c.Files.Reverted.Remove(ino)
	}
	return c.view(n), nil
}
