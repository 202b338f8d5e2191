package clienttest

import (
	"context"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The exported methods in this file are those of client.Client.

// call is one attempt of a call.
type call struct {
	context.Context
	*worker
	kept *Kept
	id   calls.ID

	// These are what its reply gives the frontend.
	entry  client.Entry
	opened *client.Handle
}

func (c *call) CallID() calls.ID { return c.id }

// handle returns the worker's handle for that of any worker. h may be nil.
func (c *call) handle(h *client.Handle) *client.Handle {
	c.kept.mu.Lock()
	defer c.kept.mu.Unlock()
	if h == nil || c.journal == nil {
		return h
	}
	return c.handles[h.ID]
}

// serve makes a call until a worker has outlived it, and returns that attempt.
func (k *Kept) serve(ctx context.Context, opens bool, do func(*call) error) (*call, error) {
	var id calls.ID
	for {
		if loss := k.Loss(); loss != nil {
			return &call{}, loss
		}
		w := k.current()
		if w.journal == nil {
			c := &call{Context: ctx, worker: w, kept: k}
			return c, do(c)
		}
		if k.mu.Lock(); id == 0 {
			k.lastCall++
			id, k.unanswered[k.lastCall] = k.lastCall, opens
		}
		k.mu.Unlock()
		attempt, stop := w.untilKill(ctx)
		c := &call{Context: attempt, worker: w, kept: k, id: id}
		err := do(c)
		if stop(); k.reply(c, err) {
			w.Calls.End(id)
			if loss := k.Loss(); loss != nil {
				return &call{}, loss
			}
			return c, err
		}
	}
}

func (w *worker) untilKill(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	detach := context.AfterFunc(w.life, cancel)
	return ctx, func() { detach(); cancel() }
}

// reply reports whether the worker has lived to send the reply.
func (k *Kept) reply(c *call, err error) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if c.life.Err() != nil {
		return false
	}
	if delete(k.unanswered, c.id); k.reopening[c.id] {
		if delete(k.reopening, c.id); len(k.reopening) == 0 {
			close(k.reopened)
		}
	}
	if err == nil && c.entry.Inode != nil {
		k.references[c.entry.Inode.ID]++
	}
	if err == nil && c.opened != nil {
		c.handles[c.opened.ID] = c.opened
	}
	return true
}

func (k *Kept) do(ctx context.Context, do func(*call) error) error {
	_, err := k.serve(ctx, false, do)
	return err
}

func get[T any](ctx context.Context, k *Kept, do func(*call) (T, error)) (result T, err error) {
	err = k.do(ctx, func(c *call) (err error) {
		result, err = do(c)
		return err
	})
	return result, err
}

func (k *Kept) enter(ctx context.Context, do func(*call) (client.Entry, error)) (client.Entry, error) {
	c, err := k.serve(ctx, false, func(c *call) (err error) {
		c.entry, err = do(c)
		return err
	})
	return c.entry, err
}

func (k *Kept) open(ctx context.Context, do func(*call) (*client.Handle, client.Entry, error)) (*client.Handle, client.Entry, error) {
	c, err := k.serve(ctx, true, func(c *call) (err error) {
		c.opened, c.entry, err = do(c)
		return err
	})
	return c.opened, c.entry, err
}

func (k *Kept) Lookup(ctx context.Context, at object.Spot) (client.Entry, error) {
	return k.enter(ctx, func(c *call) (client.Entry, error) { return c.Lookup(c, at) })
}

func (k *Kept) Resolve(ctx context.Context, at object.Spot) (object.InodeID, error) {
	return get(ctx, k, func(c *call) (object.InodeID, error) { return c.Resolve(c, at) })
}

func (k *Kept) Forget(ino object.InodeID, count uint64) {
	w := k.current()
	k.mu.Lock()
	if k.references[ino] -= min(count, k.references[ino]); k.references[ino] == 0 {
		delete(k.references, ino)
	}
	k.mu.Unlock()
	w.Forget(ino, count)
}

func (k *Kept) Make(ctx context.Context, at object.Spot, node api.NewNode) (client.Entry, error) {
	return k.enter(ctx, func(c *call) (client.Entry, error) { return c.Make(c, at, node) })
}

func (k *Kept) Link(ctx context.Context, ino object.InodeID, at object.Spot) (client.Entry, error) {
	return k.enter(ctx, func(c *call) (client.Entry, error) { return c.Link(c, ino, at) })
}

func (k *Kept) Unlink(ctx context.Context, at object.Spot) error {
	return k.do(ctx, func(c *call) error { return c.Unlink(c, at) })
}

func (k *Kept) Rmdir(ctx context.Context, at object.Spot) error {
	return k.do(ctx, func(c *call) error { return c.Rmdir(c, at) })
}

func (k *Kept) Rename(ctx context.Context, from, to object.Spot, f api.RenameFlags) error {
	return k.do(ctx, func(c *call) error { return c.Rename(c, from, to, f) })
}

// Stat is GetAttr without the TTL.
func (k *Kept) Stat(ctx context.Context, ino object.InodeID) (*object.Inode, error) {
	return get(ctx, k, func(c *call) (*object.Inode, error) {
		n, _, err := c.GetAttr(c, ino)
		return n, err
	})
}

func (k *Kept) SetAttr(ctx context.Context, who op.Caller, ino object.InodeID, change client.AttrChange) (*object.Inode, error) {
	return get(ctx, k, func(c *call) (*object.Inode, error) {
		change := change
		change.Handle = c.handle(change.Handle)
		return c.SetAttr(c, who, ino, change)
	})
}

func (k *Kept) SetXattr(ctx context.Context, ino object.InodeID, x client.Xattr) (*object.Inode, error) {
	return get(ctx, k, func(c *call) (*object.Inode, error) { return c.SetXattr(c, ino, x) })
}

func (k *Kept) RemoveXattr(ctx context.Context, ino object.InodeID, name string) (*object.Inode, error) {
	return get(ctx, k, func(c *call) (*object.Inode, error) { return c.RemoveXattr(c, ino, name) })
}

func (k *Kept) Create(ctx context.Context, at object.Spot, node api.NewNode, flags uint32) (*client.Handle, client.Entry, error) {
	return k.open(ctx, func(c *call) (*client.Handle, client.Entry, error) { return c.Create(c, at, node, flags) })
}

func (k *Kept) Tmpfile(ctx context.Context, dir object.InodeID, node api.NewNode, flags uint32) (*client.Handle, client.Entry, error) {
	return k.open(ctx, func(c *call) (*client.Handle, client.Entry, error) { return c.Tmpfile(c, dir, node, flags) })
}

// Open is BeginOpen and Open. It also returns the inode that the first has found, if any.
func (k *Kept) Open(ctx context.Context, ino object.InodeID, flags uint32) (h *client.Handle, n *object.Inode, err error) {
	h, _, err = k.open(ctx, func(c *call) (h *client.Handle, _ client.Entry, _ error) {
		o, err := c.BeginOpen(c, ino, flags)
		if n = o.Inode; err == nil {
			h, err = c.Open(c, o, nil)
		}
		return h, client.Entry{}, err
	})
	return h, n, err
}

func (k *Kept) OpenVersion(ctx context.Context, ino object.InodeID) (*client.Handle, error) {
	h, _, err := k.open(ctx, func(c *call) (*client.Handle, client.Entry, error) {
		h, err := c.OpenVersion(c, ino)
		return h, client.Entry{}, err
	})
	return h, err
}

func (k *Kept) Read(ctx context.Context, h *client.Handle, r client.Reading, buf []byte) (int, error) {
	return get(ctx, k, func(c *call) (int, error) { return c.Read(c, c.handle(h), r, buf) })
}

func (k *Kept) Write(ctx context.Context, h *client.Handle, w content.Write) (content.Written, error) {
	return get(ctx, k, func(c *call) (content.Written, error) { return c.Write(c, c.handle(h), w) })
}

func (k *Kept) Seek(ctx context.Context, h *client.Handle, off int64, hole bool) (int64, error) {
	return get(ctx, k, func(c *call) (int64, error) { return c.Seek(c, c.handle(h), off, hole) })
}

func (k *Kept) Allocate(ctx context.Context, who op.Caller, h *client.Handle, a content.Allocation) error {
	return k.do(ctx, func(c *call) error { return c.Allocate(c, who, c.handle(h), a) })
}

func (k *Kept) Copy(ctx context.Context, who op.Caller, src *client.Handle, from client.Reading, dst *client.Handle, off, length int64) (int64, error) {
	return get(ctx, k, func(c *call) (int64, error) { return c.Copy(c, who, c.handle(src), from, c.handle(dst), off, length) })
}

// Flush is that of the file's timer.
func (k *Kept) Flush(ctx context.Context, h *client.Handle) error {
	return k.do(ctx, func(c *call) error { return c.Writer.Await(c, c.handle(h).File) })
}

// Spill is that of a successor.
func (k *Kept) Spill(ctx context.Context) {
	_ = k.do(ctx, func(c *call) error { c.Writer.Spill(); return nil })
}

func (k *Kept) Close(ctx context.Context, who op.Caller, h *client.Handle, owner uint64) error {
	return k.do(ctx, func(c *call) error { return c.Client.Close(c, who, c.handle(h), owner) })
}

func (k *Kept) Sync(ctx context.Context, who op.Caller, h *client.Handle) error {
	return k.do(ctx, func(c *call) error { return c.Sync(c, who, c.handle(h)) })
}

func (k *Kept) Release(h *client.Handle) {
	_ = k.do(context.Background(), func(c *call) error { // a failed mount has released it
		own := c.handle(h)
		k.mu.Lock()
		isAlive := c.life.Err() == nil
		if isAlive {
			delete(c.handles, h.ID)
		}
		if k.mu.Unlock(); own != nil && isAlive {
			c.Release(own)
		}
		return nil
	})
}

func (k *Kept) Lock(ctx context.Context, h *client.Handle, l object.Lock, waiting context.Context) error {
	return k.do(ctx, func(c *call) error {
		waiting := waiting
		if waiting != nil {
			var stop func()
			waiting, stop = c.untilKill(waiting)
			defer stop()
		}
		return c.Lock(c, c.handle(h), l, waiting)
	})
}

func (k *Kept) Unlock(ctx context.Context, h *client.Handle, l object.Lock) error {
	return k.do(ctx, func(c *call) error { return c.Unlock(c, c.handle(h), l) })
}

// List reads a whole directory.
func (k *Kept) List(ctx context.Context, dir object.InodeID) ([]client.Listed, error) {
	return get(ctx, k, func(c *call) (all []client.Listed, _ error) {
		d := c.OpenDir(dir)
		defer c.ReleaseDir(d)
		for next, before := uint64(0), ^uint64(0); next != before; {
			before = next
			if err := c.ReadDir(c, d, client.Listing{From: next, Attrs: true}, func(l client.Listed) bool {
				if next = l.Next; l.Name != "." && l.Name != ".." {
					all = append(all, l)
				}
				return true
			}); err != nil {
				return all, err
			}
		}
		return all, nil
	})
}

// SyncDir opens a directory, and syncs it.
func (k *Kept) SyncDir(ctx context.Context, dir object.InodeID) error {
	return k.do(ctx, func(c *call) error {
		d := c.OpenDir(dir)
		defer c.ReleaseDir(d)
		return c.SyncDir(c, d)
	})
}

func (k *Kept) SyncAll(ctx context.Context) error {
	return k.do(ctx, func(c *call) error { return c.SyncAll(c) })
}
