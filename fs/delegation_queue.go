package fs

import (
	"cmp"
	"context"
	"path"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/delegation"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With Options.Writeback, package delegation queues calls. This file handles their outcomes, which
// arrive after the calls have returned.

var errCallFailed = object.Errorf(object.KindInternal, "an earlier call could not be committed; the mount's log has its path")

// callsApplied replaces provisional inodes.
func (c *core) callsApplied(results []delegation.Applied) {
	for _, r := range results {
		if r.Own {
			c.inval.noteOwn(r.Inode)
			c.nodes.KeepCtime(r.Inode, r.ShownCtime)
		}
		if fl := c.files.get(r.Inode.ID); fl != nil {
			fl.mu.Lock()
			fl.update(r.Inode)
			fl.mu.Unlock()
		}
	}
}

// nameSkipped withdraws the announcements of a name for which no event will come.
func (c *core) nameSkipped(at object.Spot) {
	c.inval.consume(nameChange{at.Dir, at.Name, false})
	c.inval.consume(nameChange{at.Dir, at.Name, true})
}

// callFailed records a queued call that the cluster has refused, and makes the kernel forget it.
func (c *core) callFailed(f delegation.Failed) {
	dir, ino := object.InodeID(f.Dir), object.InodeID(f.Inode)
	where := path.Join(f.DirPath, string(f.Name))
	if f.Withheld {
		c.log.Error("an unlink that had returned is undone, because an earlier call was lost", "path", where)
	} else {
		c.log.Error("a call that had returned could not be committed and is lost; nothing can be removed or truncated until an fsync reports it",
			"call", f.Op, "path", where, "error", f.Cause)
	}
	// The cause's own kind, such as EEXIST, would make no sense from fsync.
	c.writeback.dropped.add(object.Errorf(object.KindInternal, "%s %s: %v", f.Op, where, f.Cause))
	c.lostCalls.add(lostCall{ino: ino, at: icache.Dentry{Dir: dir, Name: string(cmp.Or(f.NewName, f.Name))}, cause: !f.Withheld})
	if fl := c.files.get(ino); fl != nil && f.Node != nil {
		c.failFile(fl)
	}
	c.cache.InvalidateDir(dir, icache.Listings)
	c.inval.enqueue(invalidation{ino: dir}, always)
	for _, name := range []string{string(f.Name), string(f.NewName)} {
		if name != "" {
			c.inval.consume(nameChange{dir, name, name == string(f.Name) && f.Node == nil})
			c.inval.enqueue(invalidation{ino: dir, name: name}, always)
		}
	}
}

// failFile fails an open file whose create is lost.
func (c *core) failFile(fl *file) {
	c.writeback.dropChanges(fl, errCallFailed, func(h *handle) bool { return h.write })
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.lost, fl.losses = errCallFailed, fl.losses+1 // also if it had no content
}

// drainQueue returns once every queued call is durable or lost.
func (c *core) drainQueue(ctx context.Context) error {
	if !c.opts.Writeback || c.delegations == nil {
		return nil
	}
	return c.delegations.Drain(ctx)
}

// reportLostCalls returns the error that an fsync of a file or directory owes for queued calls. seen
// belongs to its descriptor, and ctime is 0 for a directory.
func (c *core) reportLostCalls(ino object.InodeID, ctime int64, seen *atomic.Uint64) error {
	if c.lostCalls.count.Load() > 0 && c.lostCalls.report(ino, c.nodes.IssuedNames(ino), ctime, seen) {
		return errCallFailed
	}
	return nil
}

// beforeTruncation must precede a call that cuts a file or punches a hole in it. If that destroys
// stored data, the data may be the source of a copy that is still queued, or lost.
func (c *core) beforeTruncation(by caller, destroys bool) error {
	if !destroys || !c.opts.Writeback || c.delegations == nil {
		return nil
	}
	ctx, done := c.begin(by)
	defer done()
	return c.delegations.AwaitSuccess(ctx)
}

// pathOf returns a directory's path under the mount point, for the log.
func (c *core) pathOf(dir object.InodeID) string {
	from, below := c.nodes.Path(dir, c.root)
	if from != c.root {
		return path.Join("inode "+from.String(), below)
	}
	return path.Join(c.opts.Dir, below)
}
