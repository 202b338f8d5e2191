package client

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file makes changes durable.

var errCallFailed = object.Errorf(object.KindInternal, "an earlier call could not be committed; the mount's log has its path")

// flush flushes an inode if it is open.
func (c *Client) flush(caller context.Context, ino object.InodeID) error {
	return c.Writer.Await(caller, c.Files.Get(ino))
}

// flushToPublish is flush before a file gets a name. It also fails if the file has lost changes.
func (c *Client) flushToPublish(caller context.Context, ino object.InodeID) error {
	fl := c.Files.Get(ino)
	err := c.Writer.Await(caller, fl)
	if err == nil && fl != nil {
		err = fl.UnreportedLoss()
	}
	return cmp.Or(err, c.Files.Reverted.Check(ino))
}

// Sync makes a file's content and attributes durable, and reports the lost calls that concern it.
func (c *Client) Sync(caller context.Context, who op.Caller, h *Handle) error {
	defer h.Save()
	err := c.Writer.Sync(caller, who, h)
	if object.IsKind(err, object.KindCanceled) {
		return err
	}
	return errors.Join(err, c.reportLostCalls(caller, h.File.ID, h.File.View().Ctime, &h.CallsSeen))
}

// SyncDir makes a directory durable. It needs only the queued calls: all other names are durable when
// their call returns.
func (c *Client) SyncDir(caller context.Context, d *Dir) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	if err := c.Pipeline.Drain(ctx); err != nil {
		return err
	}
	defer c.dirs.saveCallsSeen(d)
	return c.reportLostCalls(caller, d.ino, 0, &d.callsSeen)
}

// SyncRoot is SyncDir, and also flushes every file. Its caller may ignore the result, so SyncAll
// still reports what no close has. If own is not nil, only the errors of those files are returned.
func (c *Client) SyncRoot(caller context.Context, d *Dir, own map[*content.File]bool) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	err := c.Writer.SyncFiles(ctx, own)
	if ctx.Err() != nil {
		return err
	}
	defer c.dirs.saveCallsSeen(d)
	return errors.Join(err, c.reportLostCalls(caller, d.ino, 0, &d.callsSeen))
}

// SyncAll makes everything written so far durable, and reports changes that were lost since the last
// call.
func (c *Client) SyncAll(caller context.Context) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	return c.Writer.SyncAll(ctx)
}

// quietDelivery is how long DeliverAll waits before it names what it is waiting for.
const quietDelivery = time.Second

// DeliverAll returns once the cluster has stored or refused everything written so far, or the client has
// ended. It reports no loss. If that takes long, it logs the files that an end of the process would lose.
func (c *Client) DeliverAll() {
	defer time.AfterFunc(quietDelivery, c.logUnsent).Stop()
	c.Writer.DeliverAll()
	for c.Pipeline.Drain(c.Ops.Context) != nil && c.Ops.Context.Err() == nil { // the queue pauses between attempts
	}
}

func (c *Client) logUnsent() {
	paths := c.Pipeline.QueuedPaths()
	for _, ino := range c.Files.Unflushed() {
		paths = append(paths, c.lastPath(ino))
	}
	slices.Sort(paths)
	for _, where := range slices.Compact(paths) {
		c.opts.Log.Warn("the mount waits for the cluster to store a change, which is lost if the mount is killed or gets a second signal",
			"path", where)
	}
}

// reportLostCalls returns the error that an fsync of a file or directory owes for queued calls. seen
// belongs to its descriptor, and ctime is 0 for a directory.
func (c *Client) reportLostCalls(caller context.Context, ino object.InodeID, ctime int64, seen *atomic.Uint64) error {
	call, losses := op.CallOf(caller), &c.Pipeline.Losses
	if losses.Count() > 0 && losses.Report(op.UserOf(caller), ino, c.opts.Frontend.NamesOf(ino), ctime, seen, func() { c.Calls.Fail(call, errCallFailed) }) {
		return errCallFailed
	}
	return c.Calls.Failure(call)
}

// lastPath returns the path by which programs have last reached an inode, for the log.
func (c *Client) lastPath(ino object.InodeID) (below string) {
	for ino != c.Root.ID {
		names := c.opts.Frontend.NamesOf(ino)
		if len(names) == 0 || len(below) > object.MaxPath { // outdated names could form a loop
			return path.Join("inode "+ino.String(), below)
		}
		ino, below = names[len(names)-1].Dir, path.Join(names[len(names)-1].Name, below)
	}
	return path.Join(c.opts.Dir, below)
}
