package client

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestLock is locks.Manager.Test.
func (c *Client) TestLock(caller context.Context, h *Handle, l object.Lock) (*object.Lock, error) {
	return c.locks.Test(caller, h, l)
}

// Lock is locks.Manager.Lock.
func (c *Client) Lock(caller context.Context, h *Handle, l object.Lock, waiting context.Context) error {
	return c.locks.Lock(caller, h, l, waiting)
}

// Unlock is locks.Manager.Unlock.
func (c *Client) Unlock(caller context.Context, h *Handle, l object.Lock) error {
	return c.locks.Unlock(caller, h, l)
}

// revalidate makes reads under a new lock see what the previous owner wrote. If it fails, the lock
// must not be used.
func (c *Client) revalidate(caller context.Context, fl *content.File) error {
	ctx, done := c.Ops.Begin(caller)
	defer done()
	c.Cache.Invalidate(metacache.Listings) // the previous owner may have changed names
	stamp := c.Cache.Stamp()
	n, err := c.pipeline.GetAttr(ctx, fl.ID)
	if err != nil {
		return err
	}
	fl.Update(n)
	c.Cache.Put(n, stamp) // databases stat the file next
	return c.opts.Frontend.Revalidate(ctx, n)
}

// revokeAll handles the loss of a session. If that had locks, it discards all unsent changes: a lock
// often guards other files (a .lock file, a journal), and a change sent under the next session could
// overwrite the next owner's work. The caller holds Session.Fence.
func (c *Client) revokeAll() (count int, changed []object.InodeID) {
	if count, changed = c.locks.RevokeAll(); count == 0 {
		return 0, nil
	}
	c.pipeline.Discard(object.Errorf(object.KindStale, "the mount has lost its locks"))
	changed = append(changed, c.Files.DiscardAll(session.ErrLocksLost)...)
	slices.Sort(changed)
	return count, slices.Compact(changed)
}

// afterRevoke invalidates the files that revokeAll returned, once the new session has begun.
func (c *Client) afterRevoke(files []object.InodeID) {
	c.references.Resend()
	for _, ino := range files {
		c.Events.DistrustPages(ino)
	}
}
