package client

import (
	"context"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestLock is locks.Manager.Test.
func (c *Client) TestLock(caller context.Context, h *Handle, l object.Lock) (*object.Lock, error) {
	if err := c.Ops.Credit.AwaitCall(caller); err != nil {
		return nil, err
	}
	return c.locks.Test(caller, h, l)
}

// Lock is locks.Manager.Lock. Neither writes through a mapping nor unlocks pause for the user's rate, so
// this pauses for their bytes. Other clients may be waiting for a downgrade, so that never pauses.
func (c *Client) Lock(caller context.Context, h *Handle, l object.Lock, waiting context.Context) error {
	if c.locks.IsDowngrade(h.File, l) {
		defer c.Ops.Credit.Urge()()
		return c.locks.Lock(caller, h, l, waiting)
	}
	err := c.Ops.Credit.AwaitCall(caller)
	if err == nil && h.File.State().Mapped {
		err = c.Ops.Credit.AwaitData(caller, 0)
	}
	if err != nil {
		return err
	}
	return c.locks.Lock(caller, h, l, waiting)
}

// Unlock is locks.Manager.Unlock.
func (c *Client) Unlock(caller context.Context, h *Handle, l object.Lock) error {
	return c.locks.Unlock(caller, h, l)
}

// lastName is NameOf of locks.Options.
func (c *Client) lastName(ino object.InodeID) *object.Spot {
	at, _ := c.Inodes.LastName(ino)
	return at
}

// revalidate makes reads under a new lock see what the previous owner wrote. If it fails, the lock
// must not be used.
func (c *Client) revalidate(caller context.Context, fl *content.File) error {
	ctx, done := c.Ops.BeginNow(caller)
	defer done()
	c.Cache.Invalidate(metacache.Listings) // the previous owner may have changed names
	stamp := c.Cache.Stamp()
	n, err := c.Pipeline.GetAttr(ctx, fl.ID)
	if err != nil {
		return err
	}
	fl.Update(n)
	c.Cache.Put(n, stamp) // databases stat the file next
	return c.opts.Frontend.Revalidate(ctx, n)
}

// hideLocked makes reads of locked files reach the client, which holds them back while it is unsure.
func (c *Client) hideLocked(locked []object.InodeID) {
	for _, ino := range locked {
		c.Events.DistrustPages(ino)
		c.dropPages(ino, func() {})
	}
}

// dropPages calls Options.DropPages and then done, in the background.
func (c *Client) dropPages(ino object.InodeID, done func()) {
	if c.opts.DropPages == nil {
		done()
		return
	}
	go func() {
		defer done()
		c.opts.DropPages(c.Ops.Context, ino)
	}()
}

// revoke is that of session.Options. After a loss it discards all unsent changes: a lock often guards
// other files (a .lock file, a journal), and a change sent under the next session could overwrite
// the next owner's work.
func (c *Client) revoke(lost bool) (then func()) {
	former := c.Backend.Session()
	if !lost {
		c.locks.RevokeAll()
		return func() {
			c.references.MoveFrom(former)
			c.opts.Log.Info("the mount's session expired; it held no locks, so nothing is lost")
		}
	}
	var record journal.Record // a successor would send what is left
	c.opts.Journal.Put(&record, &journal.Discarding{})
	c.discarding.Add(1)
	locked := c.locks.RevokeAll()
	simhook.Reach(simhook.LocksLost)
	queued := c.Pipeline.Discard(object.Errorf(object.KindStale, "the mount has lost its locks"))
	changed, writable := c.Files.DiscardAll(session.ErrLocksLost, queued)
	c.Ops.SetGate(c.session.Gate())
	return func() {
		c.references.MoveFrom(former)
		for _, ino := range slices.Concat(locked, changed) {
			c.Events.DistrustPages(ino)
		}
		var dropping sync.WaitGroup
		for _, fl := range writable {
			dropping.Add(1)
			c.dropPages(fl.ID, func() { fl.AcceptMapped(); dropping.Done() })
		}
		go func() {
			dropping.Wait()
			if c.Pipeline.AwaitDiscarded(c.Ops.Context) {
				c.opts.Journal.Remove(&record)
				c.discarding.Add(-1)
			}
		}()
		c.opts.Log.Error("the mount's session expired: its locks are lost and unsent changes were dropped; their programs get EIO",
			"locked", len(locked), "changed", len(changed))
	}
}
