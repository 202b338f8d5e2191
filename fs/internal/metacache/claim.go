package metacache

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A claim is made by a create that follows another within claimIdle, and is returned by the
	// first sweep after that long without one.
	claimIdle  = time.Second
	claimSweep = 2 * time.Second
	// claimLinger replaces claimIdle for a new directory while the client goes on creating. Programs
	// such as rsync make directories well ahead of their files.
	claimLinger = 10 * time.Second
	// claimReturn is how soon a claim is returned once its delegation is gone. A new leader makes
	// other clients wait for that.
	claimReturn = 100 * time.Millisecond
	// rangeLife is how long reserved inode IDs are used. The cluster keeps them for a day, and for an hour
	// however wrong its clocks are.
	rangeLife = 30 * time.Minute
)

// exclusive is the state of exclusive delegations.
type exclusive struct {
	claims     map[object.InodeID]claim // to be returned, whether or not they can still be used
	sweep      *time.Timer              // nil unless a sweep is due, at sweepAt
	sweepAt    time.Duration
	ranges     map[object.PartitionID]*queue.IDs
	lowSpace   bool          // the disks are low, so creates must return the free space
	spaceKnown bool          // a create has shown whether that is so
	createdAt  time.Duration // when a program last made a create that might be queued
}

type claim struct {
	index  uint64
	usedAt time.Duration
	// fragments has the index of the claim on each, if the directory is split.
	fragments map[object.InodeID]uint64
}

// claimState says whether calls in a directory may be queued.
type claimState struct {
	held      bool
	batched   bool // it is held, and allows queued mkdirs
	made      bool // it has been held since this client made the directory
	requested bool // by a create in flight
	refused   bool
	createdAt time.Duration
	round     uint32 // counts from 1, and rises when the claim is returned
}

func (c *Cache) rangeOf(id object.PartitionID) *queue.IDs {
	if c.ranges[id] == nil {
		c.ranges[id] = &queue.IDs{}
	}
	return c.ranges[id]
}

// idsLeft returns how many reserved IDs can be used in a partition.
func (c *Cache) idsLeft(id object.PartitionID) int {
	r := c.ranges[id]
	if r == nil || c.Now()-r.Reserved > simhook.Size(simhook.ReservedIDLife, rangeLife) {
		return 0
	}
	return r.Left
}

// Created is the result of Create. Parent lacks extended attributes, and may be nil.
type Created struct {
	Inode, Parent *object.Inode
}

// Create creates an inode. mayQueue says that it is a regular file that is about to be written and
// closed. It returns nil if the caller must send an ordinary request.
func (c *Cache) Create(ctx context.Context, at object.Spot, node api.NewNode, mayQueue bool) (*Created, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Writeback && (mayQueue || node.Type == api.Type(object.TypeDirectory) || node.Type == api.Type(object.TypeSymlink) && c.trees) {
		if created, err := c.queueCreate(ctx, at, node); created != nil || err != nil {
			return created, err
		}
	}
	if err := c.queue.AwaitTurn(ctx); err != nil {
		return nil, err
	}
	switch {
	case isAlias(at.Name) || at.Dir.Partition() == object.Control || !c.enabled():
		return nil, nil
	case node.Type == api.Type(object.TypeDirectory):
		return c.mkdir(ctx, at, node)
	case !mayQueue || c.lowSpace || c.Writeback && !c.mayClaim():
		return nil, nil
	}
	d := c.use(ctx, at.Dir)
	if d == nil || !d.complete || d.claim.refused {
		return nil, nil
	}
	recent := c.Now()-d.claim.createdAt < claimIdle
	d.claim.createdAt = c.Now()
	if c.Writeback && !recent && !d.claim.held {
		return nil, nil
	}
	out, err := c.createFile(ctx, d, at.Name, node)
	if c.noteUnsupported(err) {
		return nil, nil
	}
	return out, err
}

// NoteSpace takes what the response to an ordinary create says of the disks. n may be nil. Once they
// are no longer low, the next create that could be queued checks that again.
func (c *Cache) NoteSpace(n *object.Inode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lowSpace && n != nil && n.Type == object.TypeRegular && n.Room == nil {
		c.lowSpace, c.spaceKnown = false, false
	}
}

// isCreating reports whether programs are in a series of creates.
func (c *Cache) isCreating() bool { return c.createdAt != 0 && c.Now()-c.createdAt < claimIdle }

// mayClaim reports whether claims are of use, and safe.
func (c *Cache) mayClaim() bool { return c.Writeback && c.conditional && !c.lowSpace }

// mkdir creates a directory that is delegated, and if possible claimed, from the start.
func (c *Cache) mkdir(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	w := c.beginWatch()
	defer c.endWatch(w)
	ch := c.beginChange(c.holder, nil, at)
	in := api.DelegatedCreate{Node: node, Seq: w.seq, Claim: c.mayClaim() && c.granted}
	in.Conditional, in.SavesVersions = in.Claim, in.Claim
	c.mu.Unlock()
	resp, err := c.Client.CreateDelegated(api.WithHolder(ctx, ch.holder), at.Dir, at.Name, in, nil)
	c.mu.Lock()
	if err != nil {
		if ch.end(err); c.noteUnsupported(err) {
			return nil, nil
		}
		return nil, err
	}
	out := &Created{Inode: resp.Attr.Inode(), Parent: resp.Parent.Inode()}
	ch.Linked(out.Inode, out.Parent)
	ch.end(nil)
	if c.granted = resp.Page != nil && resp.Page.Grant != nil; c.granted && c.dirs[out.Inode.ID] == nil {
		if d := c.install(resp.Page, "", w); d != nil {
			d.claim.held = in.Claim && resp.Page.Grant.Claim != 0
			d.claim.made = d.claim.held
		}
	}
	if in.Claim {
		c.noteClaim(out.Inode.ID, out.Inode.ID.Born())
	}
	return out, nil
}

// createFile creates a file in d, releasing mu meanwhile. The same entry reserves inode IDs if none
// are left, and claims the directory for Options.Writeback. Without that option the file gets a
// reserved ID, so that the delegation covers it.
func (c *Cache) createFile(ctx context.Context, d *record, name string, node api.NewNode) (*Created, error) {
	ch := c.beginChange(c.holder, nil, object.Spot{Dir: d.id, Name: name})
	part := d.partFor(name)
	partition := part.id.Partition()
	r := c.rangeOf(partition)
	in := api.DelegatedCreate{Node: node, Part: d.via(part), Conditional: c.Writeback,
		Claim: c.Writeback && !d.claim.held && !d.claim.requested && !d.isSplit()}
	if !c.Writeback && !r.InUse && c.idsLeft(partition) > 0 {
		in.Inode, r.InUse = api.ID(r.Next), true
		r.Next++
		r.Left--
		defer func() { r.InUse = false }()
	}
	in.Reserve = c.idsLeft(partition) == 0 && !r.Requested && !(c.Writeback && d.isSplit()) // claimDirs does both there
	d.claim.requested, r.Requested = d.claim.requested || in.Claim, r.Requested || in.Reserve
	c.mu.Unlock()
	resp, err := c.Client.CreateDelegated(api.WithHolder(ctx, ch.holder), d.id, name, in, nil)
	c.mu.Lock()
	d.claim.requested, r.Requested = d.claim.requested && !in.Claim, r.Requested && !in.Reserve
	if err != nil {
		if ch.end(err); in.Inode != 0 && object.IsKind(err, object.KindInvalid) {
			r.Left = 0 // the cluster may have forgotten them while this machine was paused
			return nil, nil
		}
		return nil, err
	}
	out := &Created{Inode: resp.Attr.Inode(), Parent: resp.Parent.Inode()}
	ch.Linked(out.Inode, out.Parent)
	ch.names[0].covered = in.Inode != 0 && ch.names[0].dir == d && ch.holder.ID == c.holder
	ch.end(nil)
	index := out.Inode.Change
	if resp.Claimed && in.Claim {
		d.claim.held = true
		c.noteClaim(d.id, index)
	}
	if resp.Claimed && in.Reserve {
		inUse := r.InUse
		*r = queue.ReservedBy(partition, index, c.Now())
		r.InUse = inUse
	}
	d.claim.refused = (in.Claim || in.Reserve) && !resp.Claimed && !ch.holder.Retried.Load()
	c.lowSpace, c.spaceKnown = out.Inode.Room != nil, true
	return out, nil
}

// noteClaim records a claim that must be returned.
func (c *Cache) noteClaim(id object.InodeID, index uint64) { c.noteClaimOn(id, id, index) }

// noteClaimOn is noteClaim for one part of a directory.
func (c *Cache) noteClaimOn(id, part object.InodeID, index uint64) {
	held := c.claims[id]
	switch held.usedAt = c.Now(); {
	case part == id:
		held.index = max(index, held.index)
	case held.fragments == nil:
		held.fragments = map[object.InodeID]uint64{part: index}
	default:
		held.fragments[part] = max(index, held.fragments[part])
	}
	c.claims[id] = held
	if c.isClaimed(id) {
		c.sweepWithin(claimSweep)
	} else {
		c.sweepWithin(claimReturn)
	}
}

// useClaim puts the return of a directory's claim off.
func (c *Cache) useClaim(id object.InodeID) {
	if claim, ok := c.claims[id]; ok {
		claim.usedAt = c.Now()
		c.claims[id] = claim
	}
}

// isClaimed reports whether calls may be queued under the claim on a directory.
func (c *Cache) isClaimed(id object.InodeID) bool { return c.dirs[id] != nil && c.dirs[id].claim.held }

// sweepWithin has the unused claims returned after a delay, or sooner.
func (c *Cache) sweepWithin(delay time.Duration) {
	if at := c.Now() + delay; c.sweep == nil || at < c.sweepAt && c.sweep.Stop() {
		c.sweep, c.sweepAt = time.AfterFunc(delay, c.sweepClaims), at
	}
}

func (c *Cache) sweepClaims() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweep = nil
	c.background(func() { c.returnClaims(claimIdle) })
}

// returnClaims ends the claims that were not used for a while or have lost their delegation, so that
// other clients need not. One that cannot be returned costs its first reader a commit.
func (c *Cache) returnClaims(idle time.Duration) {
	c.mu.Lock()
	var ended []api.DirectoryClaim
	for id, claim := range c.claims {
		usable, limit := c.isClaimed(id), idle
		if usable && idle > 0 && c.dirs[id].claim.made && c.isCreating() {
			limit = claimLinger
		}
		switch {
		case usable && (c.Now()-claim.usedAt < limit || c.queue.Pending()[id] > 0):
			c.sweepWithin(claimSweep)
			continue
		case c.queue.Pending()[id] > 0:
			c.sweepWithin(claimReturn)
			continue
		}
		if d := c.dirs[id]; d != nil {
			d.claim.held, d.claim.batched, d.claim.made = false, false, false
			d.claim.round++
		}
		delete(c.claims, id)
		if claim.index != 0 {
			ended = append(ended, api.DirectoryClaim{Dir: api.ID(id), Index: claim.index})
		}
		for fragment, index := range claim.fragments {
			ended = append(ended, api.DirectoryClaim{Dir: api.ID(fragment), Index: index})
		}
	}
	holder := &api.Holder{ID: c.holder}
	c.mu.Unlock()
	for some := range slices.Chunk(ended, api.MaxDelegationList) {
		ctx, done := c.begin()
		err := c.Client.Unclaim(api.WithHolder(ctx, holder), some)
		if done(); err != nil {
			c.Log.Debug("cannot return the claims on directories", "error", err)
			return
		}
	}
}
