package delegation

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A claim is made by a create that follows another within claimIdle, and is returned by the
	// first sweep after that long without one.
	claimIdle  = time.Second
	claimSweep = 2 * time.Second
	// rangeLife is how long reserved inode IDs are used. The cluster keeps them for a day.
	rangeLife = time.Hour
)

// exclusive is the state of exclusive delegations.
type exclusive struct {
	deferred *deferred
	claims   map[object.InodeID]claim // to be returned, whether or not they can still be used
	sweeping bool
	ranges   map[object.PartitionID]*idRange
	lowSpace bool // creates must return the free space, for writes to be refused in time
}

type claim struct {
	index  uint64
	usedAt time.Duration
}

// claimState says whether creates in a directory may be deferred.
type claimState struct {
	held      bool
	batched   bool // it is held, and allows queued mkdirs
	requested bool // by a create in flight
	refused   bool
	createdAt time.Duration
}

// idRange has the inode IDs that are reserved in a partition.
type idRange struct {
	next       object.InodeID
	left       int
	reservedAt time.Duration
	requested  bool // by a create in flight
}

// reservedBy returns the IDs that the entry at an index has reserved.
func reservedBy(partition object.PartitionID, index uint64) idRange {
	return idRange{next: object.NewInodeID(partition, index, 1), left: object.MaxBirths - 1, reservedAt: now()}
}

// idsLeft returns how many reserved IDs can be used in a partition.
func (c *Cache) idsLeft(id object.PartitionID) int {
	r := c.ranges[id]
	if r == nil || now()-r.reservedAt > rangeLife {
		return 0
	}
	return r.left
}

// Created is the result of Create. Parent lacks extended attributes, and may be nil.
type Created struct {
	Inode, Parent *object.Inode
	// Provisional means that the create is deferred. See Commit.
	Provisional bool
}

// Create creates a directory or a regular file. mayDefer says that the file is about to be written
// and closed. It returns nil if the caller must send an ordinary request.
func (c *Cache) Create(ctx context.Context, at object.Spot, node api.NewNode, mayDefer bool) (*Created, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Queue && (mayDefer || node.Type == api.Type(object.TypeDirectory)) {
		if created, err := c.queueCreate(ctx, at, node); created != nil || err != nil {
			return created, err
		}
	}
	if err := c.awaitTurn(ctx); err != nil {
		return nil, err
	}
	switch {
	case isAlias(at.Name) || at.Dir.Partition() == object.Control || !c.enabled():
		return nil, nil
	case node.Type == api.Type(object.TypeDirectory):
		return c.mkdir(ctx, at, node)
	case !mayDefer || !c.DeferCreates:
		return nil, nil
	}
	d := c.use(ctx, at.Dir)
	if d == nil || !d.complete || d.claim.refused {
		return nil, nil
	}
	recent := now()-d.claim.createdAt < claimIdle
	d.claim.createdAt = now()
	if n := c.deferCreate(d, at.Name, node); n != nil {
		return &Created{Inode: n, Provisional: true}, nil
	}
	if !recent && !d.claim.held {
		return nil, nil
	}
	out, err := c.sendCreate(ctx, c.beginChange(c.holder, nil, at), d, api.DelegatedCreate{Node: node}, nil)
	if c.noteUnsupported(err) {
		return nil, nil
	}
	return out, err
}

// mkdir creates a directory that is delegated, and claimed, from the start.
func (c *Cache) mkdir(ctx context.Context, at object.Spot, node api.NewNode) (*Created, error) {
	w := c.beginWatch()
	defer c.endWatch(w)
	ch := c.beginChange(c.holder, nil, at)
	in := api.DelegatedCreate{Node: node, Seq: w.seq, Claim: c.DeferCreates && c.granted && !c.lowSpace}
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
	if in.Claim {
		c.noteClaim(out.Inode.ID, out.Inode.ID.Born())
	}
	if c.granted = resp.Page != nil && resp.Page.Grant != nil; c.granted && c.dirs[out.Inode.ID] == nil {
		if d := c.install(resp.Page, "", w); d != nil {
			d.claim.held = in.Claim && resp.Page.Grant.Claim != 0
		}
	}
	return out, nil
}

// sendCreate creates a file in d as the change ch, releasing mu meanwhile. The same entry claims
// the directory and reserves inode IDs, if those are needed.
func (c *Cache) sendCreate(ctx context.Context, ch *Change, d *dir, in api.DelegatedCreate, content []byte) (*Created, error) {
	partition := d.id.Partition()
	if c.ranges[partition] == nil {
		c.ranges[partition] = &idRange{}
	}
	r := c.ranges[partition]
	if c.holds(d) && !c.lowSpace { // so the holder is the current one
		in.Claim = in.Inode == 0 && !d.claim.held && !d.claim.requested
		in.Reserve = c.idsLeft(partition) == 0 && !r.requested
	}
	d.claim.requested, r.requested = d.claim.requested || in.Claim, r.requested || in.Reserve
	c.mu.Unlock()
	resp, err := c.Client.CreateDelegated(api.WithHolder(ctx, ch.holder), d.id, ch.names[0].name, in, content)
	c.mu.Lock()
	d.claim.requested, r.requested = d.claim.requested && !in.Claim, r.requested && !in.Reserve
	if err != nil {
		ch.end(err)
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
		*r = reservedBy(partition, index)
	}
	c.lowSpace = out.Inode.Room != nil
	d.claim.refused = out.Inode.Keeps || (in.Claim || in.Reserve) && !resp.Claimed && !ch.holder.Retried.Load()
	return out, nil
}

// noteClaim records a claim that must be returned.
func (c *Cache) noteClaim(id object.InodeID, index uint64) {
	c.claims[id] = claim{index: max(index, c.claims[id].index), usedAt: now()}
	if !c.sweeping {
		c.sweeping = true
		time.AfterFunc(claimSweep, c.sweepClaims)
	}
}

func (c *Cache) sweepClaims() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.background(func() {
		c.returnClaims(claimIdle)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.sweeping = len(c.claims) > 0; c.sweeping {
			time.AfterFunc(claimSweep, c.sweepClaims)
		}
	})
}

// returnClaims ends the claims that were not used for a while, so that other clients need not. One
// that cannot be returned costs its first reader a commit.
func (c *Cache) returnClaims(idle time.Duration) {
	c.mu.Lock()
	var ended []api.DirectoryClaim
	for id, claim := range c.claims {
		if now()-claim.usedAt < idle || c.deferred != nil && c.deferred.dir.id == id || c.pending[id] > 0 {
			continue
		}
		if d := c.dirs[id]; d != nil {
			d.claim.held, d.claim.batched = false, false
		}
		delete(c.claims, id)
		ended = append(ended, api.DirectoryClaim{Dir: api.ID(id), Index: claim.index})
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
