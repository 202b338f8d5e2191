package pipeline

import (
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

func (p *Pipeline) rangeOf(id object.PartitionID) *queue.IDs {
	if p.ranges[id] == nil {
		p.ranges[id] = &queue.IDs{}
	}
	return p.ranges[id]
}

// idsLeft returns how many reserved IDs can be used in a partition.
func (p *Pipeline) idsLeft(id object.PartitionID) int {
	r := p.ranges[id]
	if r == nil || p.now()-r.Reserved > simhook.Size(simhook.ReservedIDLife, rangeLife) {
		return 0
	}
	return r.Left
}

// isCreating reports whether programs are in a series of creates.
func (p *Pipeline) isCreating() bool { return p.createdAt != 0 && p.now()-p.createdAt < claimIdle }

// mayClaim reports whether claims are of use, and safe.
func (p *Pipeline) mayClaim() bool { return p.Writeback && p.view.Support().Conditional && !p.lowSpace }

// noteClaim records a claim that must be returned.
func (p *Pipeline) noteClaim(id object.InodeID, index uint64) { p.noteClaimOn(id, id, index) }

// noteClaimOn is noteClaim for one part of a directory.
func (p *Pipeline) noteClaimOn(id, part object.InodeID, index uint64) {
	held := p.claims[id]
	switch held.usedAt = p.now(); {
	case part == id:
		held.index = max(index, held.index)
	case held.fragments == nil:
		held.fragments = map[object.InodeID]uint64{part: index}
	default:
		held.fragments[part] = max(index, held.fragments[part])
	}
	p.claims[id] = held
	if p.isClaimed(id) {
		p.sweepWithin(claimSweep)
	} else {
		p.sweepWithin(claimReturn)
	}
}

// useClaim puts the return of a directory's claim off.
func (p *Pipeline) useClaim(id object.InodeID) {
	if claim, ok := p.claims[id]; ok {
		claim.usedAt = p.now()
		p.claims[id] = claim
	}
}

// isClaimed reports whether calls may be queued under the claim on a directory.
func (p *Pipeline) isClaimed(id object.InodeID) bool {
	return p.dirs[id] != nil && p.dirs[id].claim.held
}

// sweepWithin has the unused claims returned after a delay, or sooner.
func (p *Pipeline) sweepWithin(delay time.Duration) {
	if at := p.now() + delay; p.sweep == nil || at < p.sweepAt && p.sweep.Stop() {
		p.sweep, p.sweepAt = time.AfterFunc(delay, p.sweepClaims), at
	}
}

func (p *Pipeline) sweepClaims() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweep = nil
	p.mu.Go(func() { p.returnClaims(claimIdle) })
}

// returnClaims ends the claims that were not used for a while or have lost their delegation, so that
// other clients need not. One that cannot be returned costs its first reader a commit.
func (p *Pipeline) returnClaims(idle time.Duration) {
	p.mu.Lock()
	var ended []api.DirectoryClaim
	for id, claim := range p.claims {
		usable, limit := p.isClaimed(id), idle
		if usable && idle > 0 && p.dirs[id].claim.made && p.isCreating() {
			limit = claimLinger
		}
		switch {
		case usable && (p.now()-claim.usedAt < limit || p.queue.Pending()[id] > 0):
			p.sweepWithin(claimSweep)
			continue
		case p.queue.Pending()[id] > 0:
			p.sweepWithin(claimReturn)
			continue
		}
		if d := p.dirs[id]; d != nil {
			d.claim.held, d.claim.batched, d.claim.made = false, false, false
			d.claim.round++
		}
		delete(p.claims, id)
		if claim.index != 0 {
			ended = append(ended, api.DirectoryClaim{Dir: api.ID(id), Index: claim.index})
		}
		for fragment, index := range claim.fragments {
			ended = append(ended, api.DirectoryClaim{Dir: api.ID(fragment), Index: index})
		}
	}
	holder := &api.Holder{ID: p.view.Holder()}
	p.mu.Unlock()
	for some := range slices.Chunk(ended, api.MaxDelegationList) {
		ctx, done := p.mu.Begin()
		err := p.Delegated.Unclaim(api.WithHolder(ctx, holder), some)
		if done(); err != nil {
			p.Cache.Log.Debug("cannot return the claims on directories", "error", err)
			return
		}
	}
}
