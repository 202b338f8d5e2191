package pipeline

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dir is a delegated directory, with the pipeline's state of it. Both end with the delegation.
type dir struct {
	*metacache.Dir
	claim  dirClaim
	usedBy uint64 // the number of the last step that relies on it
	births int    // counts the queued creates
	turn   int    // the index of the part that hosts them
}

// dir returns a delegated directory, with or without a lease, or nil.
func (p *Pipeline) dir(id object.InodeID) *dir {
	if p.dirs[id] == nil {
		if cached := p.view.Dir(id); cached != nil {
			p.dirs[id] = &dir{Dir: cached, claim: dirClaim{round: 1, pausedUntil: cached.ClaimAfter()}}
		}
	}
	return p.dirs[id]
}

func (d *dir) isSplit() bool { return len(d.Parts) > 1 }

// host returns the part in whose partition the next queued create is born. The parts take turns, so
// that the files spread. The directory's own comes first, because only that can make it explicit.
func (d *dir) host() object.InodeID { return d.Parts[d.turn] }

// noteBirth counts a queued create, and passes the turn on to another partition when it is due.
func (d *dir) noteBirth() {
	if d.births++; d.births%spreadAfter != 0 {
		return
	}
	for d.turn = (d.turn + 1) % len(d.Parts); d.PartIn(d.host().Partition()) != d.host(); {
		d.turn = (d.turn + 1) % len(d.Parts)
	}
}

// via returns the Part of a request that is decided by a part.
func (d *dir) via(part object.InodeID) api.ID {
	if !d.isSplit() {
		return 0
	}
	return api.ID(part)
}

// writer is the pipeline as the cache sees it.
type writer struct {
	*queue.Queue
	pipeline *Pipeline
	dropped  uint64 // the steps up to this number may rely on a delegation that is gone
}

func (w *writer) IsClaimed(id object.InodeID) bool { return w.pipeline.isClaimed(id) }

func (w *writer) HolderEnding() {
	w.Barrier()
	clear(w.pipeline.ids)
}

// Dropped has a directory's claims returned and its steps sent. The leader learns of a new directory's
// delegation only through its parent's, so those are given up too.
func (w *writer) Dropped(id object.InodeID, pending bool) {
	p := w.pipeline
	d := p.dirs[id]
	delete(p.dirs, id)
	if p.granted[id] != nil {
		p.sweepWithin(claimReturn)
	}
	if !pending && (d == nil || !w.Has(d.usedBy)) {
		return
	}
	w.dropped = w.Barrier()
	for s := range w.All() {
		if born := p.dirs[object.InodeID(s.Inode)]; born != nil && s.Op == api.StepCreate && object.InodeID(s.Dir) == id {
			born.GiveUp()
		}
	}
}

func (w *writer) LastRelying() uint64 { return w.dropped }

// AwaitStep waits only briefly, because the lease needs renewing meanwhile.
func (w *writer) AwaitStep(number uint64, limit time.Duration) bool {
	if w.Has(number) && limit > 0 {
		ctx, cancel := context.WithTimeout(w.Monitor.Context, limit)
		defer cancel()
		if w.Await(ctx, number) != nil && w.Has(number) {
			w.Monitor.Await(ctx, nil) // a failure must not turn the renewals into a busy loop
		}
	}
	return !w.Has(number)
}
