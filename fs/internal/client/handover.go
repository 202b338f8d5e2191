package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file passes a client's work to a successor. See internal/keeper/DESIGN.md.

// retireWait bounds each step of a retirement that the successor can do without.
const retireWait = 2 * time.Second

// Inheritance is what was open in a predecessor. The frontend claims what it knows of, and Start closes
// the rest.
type Inheritance struct {
	// Crashed says that the predecessor has not retired.
	Crashed bool

	c        *Client
	handles  map[uint64]*Handle
	listings map[uint64]*Dir
	omitted  map[uint64]map[journal.Record][]uint64 // the hashes of each listing, by record
	repair   func()
	losses   []journal.CrashLoss
}

// Inherit restores the state in Options.Journal, which may be empty, without a request. If there is a
// journal, call it after Inodes.Adopt. Then call Start or, if the result has a Loss, WindDown.
func (c *Client) Inherit() *Inheritance {
	in := &Inheritance{c: c, Crashed: c.session.Inherit(), listings: map[uint64]*Dir{}}
	c.Pipeline.Losses.Inherit()
	in.handles = c.reader.Inherit(in.NoteLoss)
	c.Inodes.Inherit()
	c.inheritLastKnown()
	in.inheritLosses()
	in.repair = c.locks.Inherit(in.handles)
	for record, v := range journal.Inherited[journal.Listing](c.opts.Journal) {
		in.listings[v.ID] = &Dir{record: record, saved: v}
	}
	in.inheritOmitted()
	for _, fl := range c.Files.All() {
		if at, _ := c.Inodes.LastName(fl.ID); c.silly != nil && at != nil && strings.HasPrefix(at.Name, sillyPrefix) {
			c.silly.silly[fl.ID] = *at
		}
		if !in.Crashed {
			c.references.MarkRegistered(fl.ID)
		}
	}
	if c.opts.Journal.Base() > 0 {
		c.references.Resend()
		c.Events.Inherit()
	}
	c.inheritance = in
	return in
}

func (in *Inheritance) inheritOmitted() {
	in.omitted = map[uint64]map[journal.Record][]uint64{}
	for record, v := range journal.Inherited[journal.Omitted](in.c.opts.Journal) {
		if d := in.listings[v.Listing]; d == nil || !d.saved.Omits {
			in.c.opts.Journal.Remove(&record)
			continue
		}
		if in.omitted[v.Listing] == nil {
			in.omitted[v.Listing] = map[journal.Record][]uint64{}
		}
		in.omitted[v.Listing][record] = v.Hashes
	}
}

func (c *Client) inheritLastKnown() {
	for record, v := range journal.Inherited[journal.LastKnown](c.opts.Journal) {
		c.lastSaved = record
		c.lastRoot.Store(&v.Root)
		if v.TotalBytes > 0 {
			c.lastUsage.Store(&api.Usage{TotalBytes: v.TotalBytes, FreeBytes: v.FreeBytes, TotalInodes: v.TotalInodes, FreeInodes: v.FreeInodes})
		}
	}
	c.saveLastKnown()
}

func (c *Client) saveLastKnown() {
	v := journal.LastKnown{Root: *c.lastRoot.Load()}
	if u := c.lastUsage.Load(); u != nil {
		v.TotalBytes, v.FreeBytes, v.TotalInodes, v.FreeInodes = u.TotalBytes, u.FreeBytes, u.TotalInodes, u.FreeInodes
	}
	c.opts.Journal.Put(&c.lastSaved, &v)
}

// AwaitFence waits, for an operation's time at most, until no request of a crashed worker can take effect.
func (c *Client) AwaitFence() {
	ctx, done := c.Ops.Shutdown()
	defer done()
	_ = c.session.AwaitFence(ctx) // the outcome then stays open, as after any timeout
}

// ClaimHandle returns the handle that has an ID, or nil.
func (in *Inheritance) ClaimHandle(id uint64) *Handle {
	defer delete(in.handles, id)
	return in.handles[id]
}

// ClaimDir makes a directory that was just opened continue the one that had an ID.
func (in *Inheritance) ClaimDir(id uint64, d *Dir) {
	in.c.opts.Journal.Remove(&d.record)
	if d.ID, d.saved = id, (journal.Listing{}); in.listings[id] != nil {
		d.record, d.saved = in.listings[id].record, in.listings[id].saved
		delete(in.listings, id)
	}
	d.callsSeen.Store(d.saved.CallsSeen)
	if d.saved.Omits {
		in.c.dirs.additions.begin(d)
	}
	for record, hashes := range in.omitted[id] {
		in.c.dirs.additions.inherit(d, record, hashes)
	}
	delete(in.omitted, id)
}

// finish does in the background what needs the cluster.
func (in *Inheritance) finish() {
	c := in.c
	for id, d := range in.listings {
		c.opts.Journal.Remove(&d.record)
		for record := range in.omitted[id] {
			c.opts.Journal.Remove(&record)
		}
	}
	for _, h := range in.handles {
		c.wg.Go(func() { c.Release(h) })
	}
	c.wg.Go(in.repair)
	c.wg.Go(func() { c.session.RunFence(c.Ops.Context, c.Writer.FinishPublications) })
	c.wg.Go(func() {
		if in.Crashed {
			_ = c.references.Sync(c.Ops.Context) // its next round tries again
		}
		for _, fl := range c.Files.All() { // so that a later outage does not hold up their writes
			for fl.State().Writers > 0 && cluster.IsOutage(c.Writer.Complete(c.Ops.Context, fl)) && wait.Sleep(c.Ops.Context, retireWait) == nil {
			}
			if c.Ops.Context.Err() != nil {
				return
			}
		}
	})
}

// PrepareToRetire stores what was written so far, while calls go on, so that Retire has less to do.
func (c *Client) PrepareToRetire(caller context.Context) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	short, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	_ = c.references.Renew(short) // the successor may be the one that can reach the cluster
	c.pruneReverted(short)
	c.atimes.flush(retireWait)
	return c.storeAll(ctx)
}

func (c *Client) storeAll(ctx context.Context) error {
	err := c.Writer.FlushAll(ctx)
	if err == nil {
		err = c.Pipeline.Drain(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot store what programs have written: %w", err)
	}
	return c.opts.Journal.Check()
}

// Retire ends the client, but leaves its session, locks and open files to a successor. No call may be in
// progress. After an error the client goes on.
func (c *Client) Retire(caller context.Context) error {
	ctx, stop := c.Ops.Wait(caller)
	defer stop()
	if err := c.storeAll(ctx); err != nil {
		return err
	}
	if err := c.locks.Settle(ctx); err != nil {
		return fmt.Errorf("cannot finish the requests for locks: %w", err)
	}
	if c.Files.HasUnsent() {
		return errors.New("it has just lost its locks, and is dropping mapped pages; try again")
	}
	short, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	_ = c.references.Sync(short) // the successor sends all again, a moment after its start
	if c.silly != nil {
		c.silly.dropAll(short, false)
	}
	c.atimes.flush(retireWait)
	c.Pipeline.Close()
	c.space.ReturnGrants()
	c.session.Retire()
	c.opts.Journal.Seal()
	c.halt()
	return nil
}
