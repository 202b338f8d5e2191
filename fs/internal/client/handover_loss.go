package client

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A successor serves only if nothing that was accepted is lost. This file finds the losses, and ends
// the work of a client that has some. See "A failed mount" in internal/keeper/DESIGN.md.

// The causes of a loss.
const (
	lostPage   = "the kernel could not copy a mapped page"
	lostStep   = "a call that had returned could not be committed"
	lostLocks  = "it was discarding changes, because it had lost its locks"
	lostWorker = "its successors keep crashing"
	lostRecord = "the memory with its unsent changes is damaged"
)

// NoteLostPage records that the crash has lost a mapped page. It may precede Inherit. Call it before the
// evidence is erased, so that the next successor fails too.
func (c *Client) NoteLostPage(ino object.InodeID) { c.recordLoss(lostPage, c.lastPath(ino)) }

// GiveUp is for the last successor of many that have crashed. It makes that a Loss if anything is unsent.
func (c *Client) GiveUp() {
	if len(c.Files.Unflushed()) > 0 || !c.Pipeline.IsIdle() {
		c.recordLoss(lostWorker, c.opts.Dir)
	}
}

func (c *Client) recordLoss(cause, path string) (first bool) {
	loss := journal.CrashLoss{Cause: cause, Path: path}
	c.opts.Journal.Put(new(journal.Record), &loss)
	return c.noteLoss(loss)
}

// noteLoss logs a loss once, and reports whether it is the first.
func (c *Client) noteLoss(loss journal.CrashLoss) (first bool) {
	r := &c.recovery
	r.mu.Lock()
	defer r.mu.Unlock()
	if first = r.loss == nil; first {
		r.losses = map[journal.CrashLoss]bool{}
		r.loss = object.Errorf(object.KindIncomplete, "its process has crashed, and %s; its log names the changes that are lost", loss.Cause)
	}
	if !r.losses[loss] {
		r.losses[loss] = true
		c.opts.Log.Error("a change that had returned is lost after a crash", "path", loss.Path, "cause", loss.Cause)
	}
	return first
}

// inheritLosses finds what earlier successors have noted, and what the journal itself shows. The records stay.
func (c *Client) inheritLosses(unsendable []*queue.Step) {
	j := c.opts.Journal
	for _, loss := range journal.Inherited[journal.CrashLoss](j) {
		c.noteLoss(loss)
	}
	for range journal.Inherited[journal.Discarding](j) {
		c.noteLoss(journal.CrashLoss{Cause: lostLocks, Path: c.opts.Dir})
		c.Pipeline.Discard(session.ErrLocksLost)
	}
	if j.IsDamaged() {
		c.noteLoss(journal.CrashLoss{Cause: lostRecord, Path: c.opts.Dir})
	}
	for _, s := range unsendable {
		if s.Path != "" {
			c.noteLoss(journal.CrashLoss{Cause: lostRecord, Path: s.Path})
		}
	}
}

// failAfterCrash follows the failure of an inherited step.
func (c *Client) failAfterCrash(f queue.Failed) {
	c.opts.Log.Error("a call from before the crash is lost", "call", f.Op, "path", f.Path, "error", f.Cause)
	if c.recordLoss(lostStep, f.Path) && c.opts.OnLoss != nil {
		c.opts.OnLoss(c.Loss())
	}
}

// Loss returns why the mount must fail, or nil.
func (c *Client) Loss() error {
	c.recovery.mu.Lock()
	defer c.recovery.mu.Unlock()
	return c.recovery.loss
}

// WindDown replaces Start after a Loss, or follows Options.OnLoss. It sends the steps that can be sent, fences
// the crashed worker, completes the publications that had begun, and then stops the client, which frees its
// locks and open files. It lasts as long as an outage.
//
// It drops the other changes of open files. Unlike a step they have no condition, and so could overwrite what
// a program has written through the next mount.
func (c *Client) WindDown() {
	ctx := c.Ops.Context
	for _, ino := range c.Files.Unflushed() {
		c.opts.Log.Error("the unflushed changes of a file are lost, because the mount has failed", "path", c.lastPath(ino))
	}
	if c.recovery.stepsEnd != nil {
		<-c.recovery.stepsEnd
	} else {
		c.wg.Go(func() { c.session.Run(ctx) }) // a step or a publication may rely on the locks
		c.sendInheritedSteps(ctx)
	}
	c.session.RunFence(ctx)
	c.Writer.FinishPublications(ctx)
	c.session.EndFence(c.Loss())
	for _, fl := range c.Files.All() {
		c.references.MarkRegistered(fl.ID)
	}
	c.opts.Journal.Seal() // so that the next successor names the same files
	c.Stop()
}

// LogUnsentSteps names what is lost if the process ends before WindDown has.
func (c *Client) LogUnsentSteps() {
	for _, path := range c.Pipeline.QueuedPaths() {
		c.opts.Log.Error("a call that had returned may be lost, because the failed mount ends in an outage", "path", path)
	}
}

// LogDroppedPages names a file whose mapped pages a failed mount has refused.
func (c *Client) LogDroppedPages(ino object.InodeID) {
	c.opts.Log.Error("changes through a mapping are lost, because the mount has failed", "path", c.lastPath(ino))
}
