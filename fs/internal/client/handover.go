package client

import (
	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// This file restores a predecessor's work. See internal/keeper/DESIGN.md.

// Inheritance is what was open in a predecessor. The frontend claims what it knows of, and Start closes
// the rest.
type Inheritance struct {
	// Crashed says that the predecessor has not retired.
	Crashed bool
	// Reopened, if not nil, is closed once the frontend has served the opens that were in progress. The handles
	// of their first attempts stay until then, so that no flush shows a truncation early.
	Reopened <-chan struct{}

	c        *Client
	handles  map[uint64]*Handle
	listings map[uint64]*Dir
	omitted  map[uint64]map[journal.Record][]uint64 // the hashes of each listing, by record
	repair   func()
	requests []inheritedRequest
}

// Inherit restores the state in Options.Journal, which may be empty, without a request. isUnanswered selects the
// calls that the frontend will serve again. If there is a journal, call it after Inodes.Adopt. Then call Start
// or, if there is a Loss, WindDown.
func (c *Client) Inherit(isUnanswered func(calls.ID) bool) *Inheritance {
	in := &Inheritance{c: c, Crashed: c.session.Inherit(), listings: map[uint64]*Dir{}}
	unsendable := c.Pipeline.Inherit(c.resumeToken)
	in.handles = c.reader.Inherit(c.resumeToken, in.Crashed)
	in.inheritRequests(isUnanswered)
	c.Inodes.Inherit()
	c.inheritLastKnown()
	c.inheritLosses(unsendable)
	in.repair = c.locks.Inherit(in.handles)
	for record, v := range journal.Inherited[journal.Listing](c.opts.Journal) {
		in.listings[v.ID] = &Dir{record: record, saved: v}
	}
	in.inheritOmitted()
	for _, fl := range c.Files.All() {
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
		c.inBackground(func() {
			if in.Reopened == nil || await(c.Ops.Context, in.Reopened) == nil {
				c.Release(h)
			}
		})
	}
	c.wg.Go(in.repair)
	in.recover()
	c.wg.Go(func() {
		if in.Crashed {
			_ = c.references.Sync(c.Ops.Context) // its next round tries again
		}
		for _, fl := range c.Files.All() { // so that a later outage does not hold up their writes
			for fl.State().Writers > 0 && cluster.IsOutage(c.Writer.Complete(c.Ops.Context, fl)) && wait.Sleep(c.Ops.Context, recoveryRetry) == nil {
			}
			if c.Ops.Context.Err() != nil {
				return
			}
		}
	})
}
