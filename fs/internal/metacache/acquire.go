package metacache

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// pageSize is how many entries an acquisition lists, unless the kernel asks for the page.
	pageSize = 1000
	// shortPage is how many it lists for the sake of one name.
	shortPage = 64
	// changeMisses is how many reads cost as much as a change that waits for its own commit.
	changeMisses = 16
	// changesPerPage is how many such changes cost as much as a short page and a claim.
	changesPerPage = 3
	// maxDemands bounds the undelegated directories whose use is tracked.
	maxDemands = 4096
	// A directory that was refused is not asked for during a pause that doubles between these.
	minPause, maxPause = 250 * time.Millisecond, 16 * time.Second
)

// acquisitions is the state of asking for delegations.
type acquisitions struct {
	acquiring map[object.InodeID]chan struct{} // closed when the directory's request has ended
	watches   []*watch
	demand    *simplelru.LRU[object.InodeID, *demand]
	granted   bool // an acquisition was, once; until then no request needs to name the holder
}

// demand describes the use of an undelegated directory.
type demand struct {
	misses     int
	pause      time.Duration
	pauseUntil time.Duration
}

// watch records what may have outdated the response to a request in flight: recalls, which can
// overtake it, and this client's own changes.
type watch struct {
	touched map[object.InodeID]bool
	spoiled bool
	seq     uint64
	sent    time.Duration
}

func (c *Cache) beginWatch() *watch {
	c.seq++
	w := &watch{touched: map[object.InodeID]bool{}, seq: c.seq, sent: c.Now()}
	for id := range c.changing {
		w.touched[id] = true
	}
	for id := range c.writer.Pending() {
		w.touched[id] = true
	}
	c.watches = append(c.watches, w)
	return w
}

func (c *Cache) endWatch(w *watch) {
	c.watches = slices.DeleteFunc(c.watches, func(other *watch) bool { return other == w })
}

func (w *watch) outdated(id object.InodeID) bool { return w.spoiled || w.touched[id] }

func (c *Cache) touch(id object.InodeID) {
	for _, w := range c.watches {
		w.touched[id] = true
	}
}

func (c *Cache) spoilWatches() {
	for _, w := range c.watches {
		w.spoiled = true
	}
}

func (c *Cache) demandOf(id object.InodeID) *demand {
	d, ok := c.demand.Get(id)
	if !ok {
		d = &demand{}
		c.demand.Add(id, d)
	}
	return d
}

// enabled reports whether the cache asks for delegations.
func (c *Cache) enabled() bool { return c.Client != nil && !c.mu.IsClosed() }

// mayAcquire reports whether asking for a directory is likely to be of use.
func (c *Cache) mayAcquire(id object.InodeID) bool {
	_, busy := c.acquiring[id]
	if d, ok := c.demand.Peek(id); busy || ok && c.Now() < d.pauseUntil {
		return false
	}
	// A stalled node's grant would be as useless as the one that it replaces.
	if d := c.dirs[id]; d != nil && slices.ContainsFunc(d.parts, func(p part) bool { return p.channel.stalled }) {
		return false
	}
	return id.Partition() != object.Control && c.changing[id] == nil && c.writer.Pending()[id] == 0 && !c.writer.HasInherited() && c.enabled()
}

// awaitAcquisition waits for a directory's request in flight, releasing mu meanwhile.
func (c *Cache) awaitAcquisition(ctx context.Context, id object.InodeID) {
	if done, busy := c.acquiring[id]; busy {
		c.mu.Await(ctx, done)
	}
}

// acquire lists a page and asks for the delegation, releasing mu meanwhile. The page is valid
// whether or not it was granted. The caller has checked mayAcquire.
func (c *Cache) acquire(ctx context.Context, id object.InodeID, cursor string, limit int) (*api.DelegatedPage, error) {
	pages, err := c.acquireEach(ctx, []object.InodeID{id}, cursor, limit, missCredit)
	if err != nil {
		return nil, err
	}
	return pages[0], nil
}

// acquireEach is acquire for several directories, of which the node may omit all but the first. Only a
// single one may have a cursor. Those that are new to the cache earn a walk some credit. With hitCredit they
// are prefetched: the request ends no claims, and its pages serve only the cache.
func (c *Cache) acquireEach(ctx context.Context, ids []object.InodeID, cursor string, limit, credit int) (pages []*api.DelegatedPage, err error) {
	done := make(chan struct{})
	for _, id := range ids {
		c.acquiring[id] = done
	}
	for _, ch := range c.channels {
		maps.DeleteFunc(ch.returned, func(_, dir object.InodeID) bool { return slices.Contains(ids, dir) })
	}
	w := c.beginWatch()
	ctx = api.WithLinks(api.WithHolder(ctx, &api.Holder{ID: c.holder}))
	c.mu.Unlock()
	if credit == hitCredit {
		pages, err = c.Client.DelegateEach(ctx, ids, w.seq, limit)
	} else {
		pages = make([]*api.DelegatedPage, 1)
		pages[0], err = c.Client.Delegate(ctx, ids[0], w.seq, cursor, limit)
	}
	c.mu.Lock()
	for _, id := range ids {
		delete(c.acquiring, id)
	}
	close(done)
	c.endWatch(w)
	if err != nil {
		c.pause(ids[0])
		return nil, err
	}
	for _, page := range pages {
		id := object.InodeID(page.Dir.ID)
		isNew := c.dirs[id] == nil
		if d := c.install(page, cursor, w); d == nil {
			c.pause(id)
		} else if c.demand.Remove(id); isNew {
			d.walk.credit = credit
		}
	}
	return pages, nil
}

// pause follows a request that has not brought a directory's delegation.
func (c *Cache) pause(id object.InodeID) {
	d := c.demandOf(id)
	d.misses, d.pause = 0, min(max(2*d.pause, minPause), maxPause)
	d.pauseUntil = c.Now() + d.pause
}

// install caches a page that was requested under w, and returns its directory if that is delegated.
func (c *Cache) install(page *api.DelegatedPage, cursor string, w *watch) *record {
	id, grants := object.InodeID(page.Dir.ID), partsOf(page)
	if len(grants) == 0 || w.spoiled || c.mu.IsClosed() {
		return nil
	}
	parts, usable := make([]part, 0, len(grants)), true
	for _, p := range grants {
		g, at := p.Grant, object.InodeID(p.ID)
		if usable = usable && g != nil && g.Log && !w.outdated(at); g == nil { // without Log it covers less than the cache assumes
			continue
		}
		// The node has begun a lease, so its recalls need an answer even if the page is of no use.
		ch := c.channelOf(g, at)
		c.granted = true
		c.activate(ch, c.Now())
		parts = append(parts, part{at, at.Partition(), p.Ways, p.Index, ch, g.Lease.Term})
	}
	d, branches := c.dirs[id], c.branchesOf(page)
	if !usable {
		if d == nil && len(grants)+len(branches) > 1 {
			c.returnParts(id, append(parts, branches...))
		}
		return nil
	}
	for i, p := range parts {
		c.adopt(p.channel, grants[i].Grant.Lease, w.seq, w.sent)
	}
	for i, p := range branches {
		c.adopt(p.channel, page.Branches[i].Lease, w.seq, w.sent)
	}
	if d != nil && (!slices.Equal(d.parts, parts) || slices.ContainsFunc(branches, d.contradicts)) {
		c.drop(d)
		d = nil
	}
	if d == nil {
		d = c.addDir(id, parts)
		d.entries = make(map[string]*Entry, len(page.Entries))
	}
	for _, p := range branches {
		c.addBranch(d, p)
	}
	if pause := claimPauseOf(page); pause > 0 {
		d.claimAfter = c.Now() + pause
	}
	if d.complete || cursor == d.filled { // any other page brings it no closer to being complete
		d.misses = 0
	}
	d.attr, d.quotaIn = cacheable(page.Dir.Inode(), nil), object.InodeID(page.Dir.RoomIn)
	c.chargeAttr(d, &d.attrBytes, d.attr)
	c.merge(d, page, cursor, w)
	c.trim()
	return c.dirs[id]
}

// claimPauseOf returns the longest that any grant of a delegated page asks for.
func claimPauseOf(page *api.DelegatedPage) time.Duration {
	var millis int64
	for _, p := range partsOf(page) {
		millis = max(millis, p.Grant.ClaimPauseMillis)
	}
	for _, g := range page.Branches {
		millis = max(millis, g.ClaimPauseMillis)
	}
	return time.Duration(millis) * time.Millisecond
}

// merge takes a page's entries, which are all that follow cursor up to the page's own.
func (c *Cache) merge(d *record, page *api.DelegatedPage, cursor string, w *watch) {
	end := string(page.Cursor)
	for name := range d.unknown {
		if name > cursor && (end == "" || name+"/" <= end) {
			c.markKnown(d, name)
		}
	}
	for _, e := range page.Entries {
		n, name := e.Attr.Inode(), string(e.Name)
		covered := n
		if !e.Covered || w.outdated(n.ID) {
			covered = nil
		}
		c.markKnown(d, name)
		c.put(d, name, n.ID, n.Type, covered).coverable = e.Covered
	}
	if !d.complete && cursor <= d.filled {
		d.filled, d.complete = max(d.filled, end), end == ""
	}
}

// isFull reports whether a directory has its share of the memory, so that the rest of a large one
// is not cached.
func (c *Cache) isFull(d *record) bool { return d.packedBytes > c.limit()*13/16 }

// noteMiss counts a request that a delegation would have saved. Once they have cost about as much
// as a listing, it acquires one, releasing mu meanwhile. It reports whether it did.
func (c *Cache) noteMiss(ctx context.Context, id object.InodeID) bool {
	cursor := ""
	switch d := c.dirs[id]; {
	case c.Client == nil:
		return false
	case d == nil:
		demand := c.demandOf(id)
		if demand.misses++; demand.misses < 2 {
			return false
		}
	case d.complete && d.count() > pageSize, !d.complete && c.isFull(d):
		return false
	default:
		if d.misses++; d.misses < 2+min(d.count(), pageSize)/16 {
			return false
		}
		if !d.complete {
			cursor = d.filled
		}
	}
	if !c.mayAcquire(id) {
		return false
	}
	_, err := c.acquire(ctx, id, cursor, pageSize)
	return err == nil
}
