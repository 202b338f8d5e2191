package client

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file handles the outcomes of queued steps, which arrive after their calls have returned.

// stepsCommitted replaces provisional inodes and versions.
func (c *Client) stepsCommitted(commit pipeline.Commit) {
	for _, e := range commit.Entries {
		c.Events.NoteOwnEntry(e.Partition, e.Index)
	}
	c.Cache.Invalidate(metacache.Listings)
	for _, s := range commit.Settled {
		switch {
		case s.ShownVersion == 0:
		case s.Exact:
			c.Inodes.Resolve(s.ID, s.ShownVersion, s.Inode.Version)
		case c.Inodes.Resolve(s.ID, s.ShownVersion, 0):
			c.Events.DistrustPages(s.ID)
		}
		if s.Exact && s.Inode.Ctime != s.ShownCtime {
			c.Inodes.KeepCtime(s.Inode, s.ShownCtime)
		}
		if fl := c.Files.Get(s.ID); fl != nil && s.Inode != nil {
			fl.Update(s.Inode)
		}
	}
}

// stepFailed records a step that will never be committed, and makes the frontend forget it.
func (c *Client) stepFailed(f queue.Failed) {
	switch {
	case f.IsInherited() && !c.stopping.Load():
		c.failAfterCrash(f)
	case !f.Withheld:
		c.opts.Log.Error("a call that had returned could not be committed and is lost; nothing can be removed, truncated or overwritten until an fsync reports it",
			"call", f.Op, "path", f.Path, "error", f.Cause)
	case f.Op == api.StepUnlink || f.Op == api.StepRmdir:
		c.opts.Log.Error("a removal that had returned is undone, because an earlier call was lost", "path", f.Path)
	default:
		c.opts.Log.Error("a call that had returned is undone, because an earlier call was lost", "call", f.Op, "path", f.Path)
	}
	// The cause's own kind, such as EEXIST, would make no sense from fsync.
	c.Files.NoteLoss(object.Errorf(object.KindInternal, "%s %s: %v", f.Op, f.Path, f.Cause))
	if old := f.Returned(); old != 0 { // programs would take it for its replacement
		c.Files.Reverted.Add(old, f.Cause)
	}
	c.Pipeline.Losses.Add(f)
	ino := object.InodeID(f.Inode)
	if f.Version != 0 {
		c.Inodes.Resolve(ino, f.Version, 0)
	}
	if fl := c.Files.Get(ino); f.Op == api.StepCreate && fl != nil {
		c.Writer.FailCreate(fl, errCallFailed)
	} else if f.Op != api.StepCreate && f.Version != 0 {
		c.Writer.FailContent(ino, errCallFailed)
	}
	for _, id := range f.Inodes() {
		if fl := c.Files.Get(id); fl != nil {
			fl.DistrustProvisional()
		}
		c.Cache.NoteChange(id, 0, metacache.Listings)
		c.Events.DropAttrs(id)
	}
	if f.ChangesNames() {
		c.forgetName(f.Dir, f.Name, f.Op != api.StepCreate && f.Op != api.StepLink)
	}
	if f.Op == api.StepRename {
		c.forgetName(f.NewDir, f.NewName, false)
	}
}

// forgetName follows the loss of a step that was to make a name, or to remove it.
func (c *Client) forgetName(dir api.ID, name api.Name, removed bool) {
	at := object.Spot{Dir: object.InodeID(dir), Name: string(name)}
	c.Events.Withdraw(at, removed)
	c.opts.Frontend.InvalidateName(at, 0)
}
