package client

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The calls in this file change names. Every client sees the change once the call returns: O_EXCL and
// lock files depend on that.

// Make creates an inode that is not opened at once. A directory at the root of all buckets is a
// bucket.
func (c *Client) Make(caller context.Context, at object.Spot, node api.NewNode) (Entry, error) {
	if len(node.Target) > object.MaxSymlink {
		return Entry{}, syscall.ENAMETOOLONG
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	n, stamp, err := c.create(ctx, at, node, false)
	if err != nil {
		return Entry{}, err
	}
	return c.reference(at, n, stamp, false), nil
}

// create creates an inode under a new name. forWriting is as in pipeline.Pipeline.Create.
func (c *Client) create(ctx context.Context, at object.Spot, node api.NewNode, forWriting bool) (*object.Inode, metacache.Stamp, error) {
	stamp := c.Cache.Stamp()
	if len(at.Name) > object.MaxName {
		return nil, stamp, syscall.ENAMETOOLONG
	}
	if n, err := c.decidedName(ctx, at, forWriting); n != nil || err != nil {
		return n, stamp, err
	}
	undo := c.Events.Announce(at, false)
	made, err := c.Pipeline.Create(deciding(ctx), at, node, forWriting)
	if err != nil {
		c.invalidateAttrs()
		undo()
		return nil, stamp, err
	}
	c.dirs.additions.add(at)
	c.cacheParent(made.Parent, stamp)
	c.Events.NoteOwn(made.Inode)
	return made.Inode, stamp, nil
}

// Link adds a name to a file. It flushes first, because programs use link to publish a finished file.
func (c *Client) Link(caller context.Context, ino object.InodeID, at object.Spot) (Entry, error) {
	if len(at.Name) > object.MaxName {
		return Entry{}, syscall.ENAMETOOLONG
	}
	stamp := c.Cache.Stamp()
	if n, err := c.decidedName(caller, at, false); err != nil {
		return Entry{}, err
	} else if n != nil {
		return c.reference(at, n, stamp, false), nil
	}
	if err := c.flushToPublish(caller, ino); err != nil {
		return Entry{}, err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	undo, stamp := c.Events.Announce(at, false), c.Cache.Stamp()
	n, err := c.Pipeline.Link(deciding(ctx), ino, at)
	if c.invalidateAttrs(); err != nil {
		undo()
		return Entry{}, err
	}
	c.dirs.additions.add(at)
	c.Events.NoteOwn(n)
	return c.reference(at, n, stamp, false), nil
}

// Unlink removes a name.
func (c *Client) Unlink(caller context.Context, at object.Spot) error {
	if _, done, err := c.decided(caller); done || err != nil {
		return err
	}
	if err := c.flushVersion(caller, at); err != nil {
		return err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if err := c.protectOpenFile(ctx, at); err != nil {
		return err
	}
	ends, err := c.admitRemoval(ctx, at)
	if err != nil {
		return err
	}
	undo, stamp := c.Events.Announce(at, true), c.Cache.Stamp()
	parent, err := c.Pipeline.Unlink(deciding(ctx), at, ends.ID)
	c.space.NoteFreed()
	c.Cache.Invalidate(metacache.Listings, metacache.FileAttrs)
	if c.cacheParent(parent, stamp); err != nil {
		undo()
	} else if ends.ID != 0 {
		c.Writer.NoteRemoved(&ends)
	}
	return err
}

// Rmdir removes an empty directory or, at the root of all buckets, a bucket.
func (c *Client) Rmdir(caller context.Context, at object.Spot) error {
	if _, done, err := c.decided(caller); done || err != nil {
		return err
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	undo := c.Events.Announce(at, true)
	err := c.Pipeline.Rmdir(deciding(ctx), at)
	if c.invalidateAttrs(); err != nil {
		undo()
	}
	return err
}

// Rename moves a file or directory. It flushes the file first; otherwise a crash could leave neither
// the old content nor the new.
func (c *Client) Rename(caller context.Context, from, to object.Spot, f api.RenameFlags) error {
	if len(to.Name) > object.MaxName {
		return syscall.ENAMETOOLONG
	}
	if done, err := c.decidedRename(caller, from, to, f.Exchange); done || err != nil {
		return err
	}
	if err := c.flushRenamed(caller, from, to, f.Exchange); err != nil {
		return err
	}
	if !f.NoReplace {
		if err := c.flushVersion(caller, to); err != nil {
			return err
		}
	}
	ctx, done := c.Ops.Begin(caller)
	defer done()
	if err := c.protectOpenFile(ctx, to); err != nil {
		return err
	}
	var ends object.Inode
	if !f.NoReplace && !f.Exchange {
		var err error
		if ends, err = c.admitRemoval(ctx, to); err != nil {
			return err
		}
	}
	adds := c.addsToListing(ctx, to)
	undoFrom, undoTo := c.Events.Announce(from, !f.Exchange && !f.Whiteout), c.Events.Announce(to, false)
	if c.Inodes.PathHints {
		c.Inodes.BeginRename(from, to, f.Exchange)
	}
	merged, err := c.Pipeline.Rename(deciding(ctx), from, to, f, ends.ID, func() error {
		if c.Files.Reverted.Empty() {
			return nil
		}
		return c.flushRenamed(caller, from, to, f.Exchange)
	})
	if merged { // the cluster never has the old name
		c.Events.Withdraw(from, false)
		c.Events.Withdraw(from, true)
	}
	if c.invalidateAttrs(); from.Dir != to.Dir {
		c.Inodes.InvalidateParents()
	}
	if err == nil {
		if c.Inodes.Rename(from, to, f.Exchange); adds {
			c.dirs.additions.add(to)
		}
		if ends.ID != 0 {
			c.Writer.NoteRemoved(&ends)
		}
		return nil
	}
	undoFrom()
	undoTo()
	if object.IsKind(err, object.KindNotSupported) {
		return syscall.EINVAL // renameat2's error for an unsupported flag
	}
	return err
}

// flushVersion flushes a file that is about to become a noncurrent version, which gets no later data.
func (c *Client) flushVersion(caller context.Context, at object.Spot) error {
	ino := c.Inodes.VersionedAt(at)
	versioned := ino != 0
	if !versioned {
		ctx, done := c.Ops.Begin(caller)
		ino, _ = c.Cache.Resolve(ctx, at)
		done()
	}
	fl := c.Files.Get(ino)
	if fl == nil {
		return nil
	}
	// A queued create has not shown whether its bucket is versioned.
	if s := fl.State(); s.Dirty && (versioned || s.Stored.Keeps || c.opts.Writeback && s.Stored.Size == 0) {
		return c.Writer.FlushVersion(caller, fl)
	}
	return nil
}

// flushRenamed flushes the files that a rename will move, which costs a lookup while any file is
// dirty or reverted. Neither a reverted file nor lack of space blocks a rename to an unused name, so
// that logs can still be rotated.
func (c *Client) flushRenamed(caller context.Context, from, to object.Spot, exchange bool) error {
	if c.Files.Reverted.Empty() && !slices.ContainsFunc(c.Files.All(), func(fl *content.File) bool { return fl.State().Dirty || fl.UnreportedLoss() != nil }) {
		return nil
	}
	find := func(at object.Spot) (*object.Inode, error) {
		ctx, done := c.Ops.Begin(caller)
		defer done()
		return c.Pipeline.Lookup(ctx, at.Dir, at.Name)
	}
	n, err := find(from)
	if err == nil {
		err = c.flushToPublish(caller, n.ID)
	}
	switch {
	case err == nil && exchange:
		return c.flushRenamed(caller, to, from, false)
	case cluster.IsNoSpace(err), errors.Is(err, content.ErrReverted):
		if _, there := find(to); cluster.IsGone(there) {
			return nil
		}
	}
	return err
}

// protectOpenFile lets an open file survive a change to its name. It registers the open files with
// the cluster, unless a delegation shows that the name leads to none of them.
func (c *Client) protectOpenFile(ctx context.Context, at object.Spot) error {
	if ino, ok := c.Cache.Resolve(ctx, at); !ok || c.staysOpen(ino) {
		return c.references.Sync(ctx)
	}
	return nil
}

// releaseWait is how long a removal that could be queued waits for the release of its file. The kernel
// sends that after close has returned, so a program that closes a file and then replaces it overtakes it.
const releaseWait = 2 * time.Millisecond

// staysOpen reports whether a file is open, and is not just being released.
func (c *Client) staysOpen(ino object.InodeID) bool {
	return c.Inodes.IsOpen(ino) && (!c.Pipeline.Writeback || !c.references.AwaitClosed(ino, releaseWait))
}

// invalidateAttrs follows a change whose response does not name every inode that it affects.
func (c *Client) invalidateAttrs() {
	c.Cache.Invalidate(metacache.Listings, metacache.FileAttrs, metacache.DirAttrs)
}

// cacheParent caches a directory after a local change to it. parent is nil if no response carried it.
func (c *Client) cacheParent(parent *object.Inode, stamp metacache.Stamp) {
	if parent == nil {
		c.invalidateAttrs()
	} else {
		c.Cache.Put(parent, stamp)
	}
}
