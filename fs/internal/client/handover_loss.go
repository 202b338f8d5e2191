package client

import (
	"cmp"
	"path"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A successor serves only if nothing that was accepted is lost. This file finds the losses, and ends
// the work of a client that has some. See "A failed mount" in internal/keeper/DESIGN.md.

// NoteLoss records that the crash has lost a change of a file. Call it before the evidence is erased,
// so that the next successor fails too.
func (in *Inheritance) NoteLoss(ino object.InodeID) {
	loss := journal.CrashLoss{Call: "write", Path: in.c.lastPath(ino)}
	in.c.opts.Journal.Put(new(journal.Record), &loss)
	in.losses = append(in.losses, loss)
}

// inheritLosses finds the queued calls, and what earlier successors have noted. Their records stay.
func (in *Inheritance) inheritLosses() {
	j := in.c.opts.Journal
	for _, loss := range journal.Inherited[journal.CrashLoss](j) {
		in.losses = append(in.losses, loss)
	}
	for _, call := range journal.Inherited[journal.Call](j) {
		dir := call.DirPath
		if !path.IsAbs(dir) { // a worker of 0.4.0 had inherited the directory
			dir = in.c.lastPath(call.Dir)
		}
		in.losses = append(in.losses, journal.CrashLoss{Call: call.Op, Path: path.Join(dir, cmp.Or(call.NewName, call.Name))})
	}
}

// Loss logs each change that the crash may have lost, and returns an error if there is any.
func (in *Inheritance) Loss() error {
	if len(in.losses) == 0 {
		return nil
	}
	slices.SortFunc(in.losses, func(a, b journal.CrashLoss) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Call, b.Call))
	})
	in.losses = slices.Compact(in.losses)
	for _, loss := range in.losses {
		in.c.opts.Log.Error("a change that had returned may be lost in the crash", "call", loss.Call, "path", loss.Path)
	}
	return object.Errorf(object.KindIncomplete, "its process crashed before %d change(s) were known to be stored, which its log names", len(in.losses))
}

// WindDown replaces Start after a Loss. It fences the crashed worker, completes the publications that
// had begun, and then stops the client, which frees its locks and open files. It lasts as long as an
// outage.
func (c *Client) WindDown() {
	ctx := c.Ops.Context
	c.wg.Go(func() { c.session.Run(ctx) }) // a publication may rely on the locks
	c.session.RunFence(ctx, c.Writer.FinishPublications)
	for _, fl := range c.Files.All() {
		c.references.MarkRegistered(fl.ID)
	}
	c.opts.Journal.Seal() // Stop would mark every writable file as unsent
	c.Stop()
}

// LogDroppedPages names a file whose mapped pages a failed mount has refused.
func (c *Client) LogDroppedPages(ino object.InodeID) {
	c.opts.Log.Error("changes through a mapping are lost, because the mount has failed", "path", c.lastPath(ino))
}
