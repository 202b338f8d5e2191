package fs

import (
	"context"
	"path"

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

// callFailed records a queued call that the cluster has refused, and makes the kernel forget it.
func (c *core) callFailed(f delegation.Failed) {
	dir, ino := object.InodeID(f.Dir), object.InodeID(f.Inode)
	where := path.Join(f.DirPath, string(f.Name))
	c.log.Error("a call that had returned could not be committed and is lost", "call", f.Op, "path", where, "error", f.Cause)
	// The cause's own kind, such as EEXIST, would make no sense from fsync.
	c.writeback.dropped.add(object.Errorf(object.KindInternal, "%s %s: %v", f.Op, where, f.Cause))
	c.callFailures.Add(1)
	c.callsFailed.Store(true)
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

// syncQueue commits the queued calls for an fsync, and reports once if any has failed. Every fsync
// that waits meanwhile reports it too.
func (c *core) syncQueue(ctx context.Context) error {
	if !c.opts.Writeback || c.delegations == nil {
		return nil
	}
	before := c.callFailures.Load()
	err := c.delegations.Drain(ctx)
	if err == nil && (c.callsFailed.Swap(false) || c.callFailures.Load() != before) {
		return errCallFailed
	}
	return err
}

// pathOf returns a directory's path under the mount point, for the log.
func (c *core) pathOf(dir object.InodeID) string {
	from, below := c.nodes.Path(dir, c.root)
	if from != c.root {
		return path.Join("inode "+from.String(), below)
	}
	return path.Join(c.opts.Dir, below)
}
