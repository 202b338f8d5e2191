package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Claims are returned once no step has been queued for claimIdle, or none under them for claimLinger.
	// Programs such as rsync make directories well ahead of their files.
	claimIdle, claimLinger = time.Second, 10 * time.Second
	// claimSweep is how often that is checked.
	claimSweep = time.Second
	// claimReturn is how soon a claim is returned once its delegation is gone. A new leader makes
	// other clients wait for that.
	claimReturn = 100 * time.Millisecond
	// claimPause is for how long a claim is not requested again after it was refused.
	claimPause = 5 * time.Second
)

// claims is the state of all claims.
type claims struct {
	granted  map[object.InodeID]*granted // by directory, whether or not they can still be used
	claiming chan struct{}               // closed when the request in flight has ended
	sweep    *time.Timer                 // nil unless a sweep is due, at sweepAt
	sweepAt  time.Duration
	usedAt   time.Duration  // when any claim was last used
	reach    int            // how many directories the next request may claim
	top      object.InodeID // of the smallest subtree with all that the current series has needed
}

// granted has the claims to return with a directory's: those on it, on its parts and on single files.
type granted struct {
	indexes map[object.InodeID]uint64
	usedAt  time.Duration
	usedBy  uint64 // the number of the last step that may rely on them
}

// dirClaim says whether steps may be queued in a directory.
type dirClaim struct {
	held        bool
	made        bool          // it has been held since this client made the directory
	keeps       bool          // as object.Inode.Keeps, for its files
	round       uint32        // counts from 1, and rises when the claim ends, which ends those of its files
	pausedUntil time.Duration // 0 unless it was refused, or other clients keep reading it
}

func (d *dir) endClaim() {
	d.claim = dirClaim{round: d.claim.round + 1, pausedUntil: d.claim.pausedUntil}
}

// isClaimed reports whether steps may be queued under the claim on a directory.
func (p *Pipeline) isClaimed(id object.InodeID) bool {
	return p.dirs[id] != nil && p.dirs[id].claim.held
}

// use records that the steps so far rely on a directory, and puts the return of its claims off.
func (p *Pipeline) use(d *dir) *granted {
	g := p.granted[d.ID]
	if g == nil {
		g = &granted{indexes: map[object.InodeID]uint64{}}
		p.granted[d.ID] = g
		p.sweepWithin(claimSweep)
	}
	p.usedAt, g.usedAt, g.usedBy, d.usedBy = p.now(), p.now(), p.queue.Newest(), p.queue.Newest()
	return g
}

// claim requests the claims that a step lacks, and those that later steps are likely to. It releases mu
// meanwhile. That changes nothing that programs see, so it may overtake steps on other inodes.
func (p *Pipeline) claim(ctx context.Context, needed []wanted) (bool, error) {
	if p.claiming != nil {
		return p.mu.Await(ctx, p.claiming), nil
	}
	for _, w := range needed {
		// The cluster must know the inodes.
		if slices.ContainsFunc(w.files, p.isPending) || p.isPending(w.dir.ID) && (!w.dir.claim.held || w.dir.claim.made) {
			return true, p.queue.AwaitTurn(ctx)
		}
	}
	all := p.planClaims(needed)
	req, rounds := api.ClaimRequest{Dirs: make([]api.WantedClaim, len(all))}, make([]uint32, len(all))
	files := make([][]*metacache.File, len(all))
	for i, w := range all {
		req.Dirs[i], rounds[i] = w.request(), w.dir.claim.round
		for _, id := range w.files {
			files[i] = append(files[i], p.view.File(id))
		}
	}
	resp, err := p.requestClaims(ctx, req)
	if err != nil {
		needed[0].dir.claim.pausedUntil = p.now() + claimPause
		return false, nil // the change reports an error
	}
	p.lowSpace, p.tails = resp.LowSpace, resp.Tails
	for i, w := range all {
		if !p.noteGranted(w.dir, rounds[i], resp.Dirs[i]) {
			continue
		}
		for j, f := range files[i] {
			f.Claim = metacache.FileClaim{Round: rounds[i], Refused: slices.Contains(resp.Dirs[i].Refused, api.ID(w.files[j]))}
		}
	}
	return true, nil
}

func (p *Pipeline) isPending(id object.InodeID) bool { return p.queue.Pending()[id] > 0 }

// requestClaims sends the one request for claims that may be in flight, releasing mu meanwhile.
func (p *Pipeline) requestClaims(ctx context.Context, req api.ClaimRequest) (resp *api.Claimed, err error) {
	p.claiming, ctx = make(chan struct{}), p.view.AsHolder(ctx)
	p.unlocked(func() { resp, err = p.Delegated.Claim(ctx, req) })
	close(p.claiming)
	p.claiming = nil
	return resp, err
}

// noteGranted takes in the outcome for a directory, and reports whether its claim is held. round is that
// of the request.
func (p *Pipeline) noteGranted(d *dir, round uint32, outcome api.GrantedClaim) bool {
	g := p.use(d)
	for _, c := range outcome.Claims {
		g.note(object.InodeID(c.Dir), c.Index)
	}
	switch {
	case p.dirs[d.ID] != d || d.claim.round != round:
		p.sweepWithin(claimReturn)
		return false
	case !outcome.Held:
		d.endClaim()
		d.claim.pausedUntil = p.now() + claimPause
		return false
	}
	d.claim.held, d.claim.keeps = true, outcome.Keeps
	return true
}

func (g *granted) note(id object.InodeID, index uint64) { g.indexes[id] = max(g.indexes[id], index) }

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
	p.mu.Go(func() { p.returnClaims(false) })
}

// returnClaims ends the claims that are idle or have lost their delegation, or all, so that other clients
// need not. One that cannot be returned costs its first reader a commit.
func (p *Pipeline) returnClaims(all bool) {
	p.mu.Lock()
	var ended []api.DirectoryClaim
	for id, g := range p.granted {
		switch held := p.isClaimed(id); {
		case held && !all && (p.now()-p.usedAt < claimIdle && p.now()-g.usedAt < claimLinger || p.queue.Has(g.usedBy) || p.claiming != nil):
			p.sweepWithin(claimSweep)
			continue
		case p.queue.Has(g.usedBy):
			p.sweepWithin(claimReturn)
			continue
		case held:
			p.dirs[id].endClaim()
		}
		delete(p.granted, id)
		for claimed, index := range g.indexes {
			ended = append(ended, api.DirectoryClaim{Dir: api.ID(claimed), Index: index})
		}
	}
	holder := &api.Holder{ID: p.view.Holder()}
	p.mu.Unlock()
	for some := range slices.Chunk(ended, api.MaxDelegationList) {
		ctx, done := p.mu.Begin()
		err := p.Delegated.Unclaim(api.WithHolder(ctx, holder), some)
		if done(); err != nil {
			p.Cache.Log.Debug("cannot return claims", "error", err)
			return
		}
	}
}
