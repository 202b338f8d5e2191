package pipeline

import (
	"context"
	"errors"
	"sync"

	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file applies the runs of a mount's log. A body outlasts the runs that leave its step out, so storing,
// applying and discarding are separate calls. See "Runs" in DESIGN.md.

// ErrAlone refuses a run of which nothing was applied, and no result stored. If it has one step, that has to
// be applied as its own request would be.
var ErrAlone = object.Errorf(object.KindConflict, "the queued step has to be applied alone")

// StoreLogged makes those bodies of steps durable that are not yet, the large ones in parallel. A failure
// is reported by the run that begins with its step. The caller must end with DiscardLogged.
func (p *Pipeline) StoreLogged(ctx context.Context, mut txn.Mutation, steps []Step) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ciphers, slots := map[object.InodeID]*content.Cipher{}, make(chan struct{}, maxReceiving)
	for i := range steps {
		s, b := &steps[i], steps[i].Body
		if b == nil || b.stored {
			continue
		}
		c, err := p.cipherFor(ctx, s, ciphers)
		switch b.stored, b.failure = true, err; {
		case err != nil:
			clear(ciphers) // it has no cipher for this step
		case b.Size <= object.MaxInline:
			b.failure = p.receive(ctx, mut, s, c)
		default:
			slots <- struct{}{}
			wg.Go(func() {
				b.failure = p.receive(ctx, mut, s, c)
				<-slots
			})
		}
	}
}

// DiscardLogged abandons the bodies that no run has committed.
func (p *Pipeline) DiscardLogged(steps []Step) { p.Content.Discard(takeUploads(steps)...) }

// errBodySpent ends a request at a step whose body went with an entry of unknown outcome.
var errBodySpent = object.Errorf(object.KindUnavailable, "the content of the step was given up: send it again")

// takeUploads returns the bodies of steps, which no further run can then have.
func takeUploads(steps []Step) []*content.Received {
	uploads := uploadsOf(steps)
	for i := range steps {
		if b := steps[i].Body; b != nil {
			b.received, b.failure = nil, errBodySpent
		}
	}
	return uploads
}

// RunLogged applies a prefix of some steps under the token of mut, in one entry or one transaction. The
// partition of the first step's Like decides it. The steps must be in one bucket, and have a Call with Alike.
// reserve asks for inode IDs.
//
// An error that is not stored for the token may be due to any of the steps.
func (p *Pipeline) RunLogged(ctx context.Context, mut txn.Mutation, steps []Step, reserve bool) (*namespace.Result, error) {
	steps, err := p.admitRun(ctx, steps)
	if err != nil {
		return nil, err
	}
	mut, done, err := p.Quota.Spend(ctx, mut, p.growthOfRun(steps))
	if object.IsKind(err, object.KindQuota) && steps[0].Put == nil { // its own request counts what it frees
		return nil, ErrAlone
	} else if err != nil {
		return nil, err
	}
	defer done()
	out, err := p.runStored(ctx, mut, Request{Steps: steps, Logged: true, Reserve: reserve})
	switch {
	case err == nil && !out.Recalled:
		p.Content.FinishUploads(takeUploads(steps[:out.Length]), out.Result, nil)
	case err != nil && types.IsIndeterminate(err):
		p.Content.FinishUploads(takeUploads(steps), nil, err)
	}
	return out.Result, err
}

// admitRun returns the steps before the first whose body is not stored, or that mount retention concerns.
func (p *Pipeline) admitRun(ctx context.Context, steps []Step) ([]Step, error) {
	born := map[object.InodeID]bool{}
	for i := range steps {
		s, err := &steps[i], error(nil)
		file := s.written()
		switch {
		case s.Put != nil:
			born[s.Put.Delegated.ID] = true
		case s.Revise != nil:
			file = s.Revise.Inode
		case s.Unlink != nil:
			err = p.Coord.CheckRemoval(ctx)
		}
		if file != 0 && (!born[file] || s.Revise != nil) && p.retainsMounts(s.Call.Alike.Bucket) {
			err = ErrAlone
		} else if s.Body != nil {
			err = s.Body.failure
		}
		if err != nil && i == 0 {
			return nil, err
		} else if err != nil {
			return steps[:i], nil
		}
	}
	return steps, nil
}

func (p *Pipeline) retainsMounts(bucket object.InodeID) bool {
	v := p.Cluster.Versioning(bucket)
	return v != nil && v.MountRetention
}

// growthOfRun returns what steps spend of their mount's grant.
func (p *Pipeline) growthOfRun(steps []Step) quota.Growth {
	g := quota.Growth{In: steps[0].Like, Accepted: true}
	for i := range steps {
		s := &steps[i]
		if s.Put != nil || s.Revise != nil && p.Cluster.Versioning(s.Call.Alike.Bucket) != nil {
			g.Inodes++
		}
		if s.Body != nil {
			g.Bytes += s.Body.Size
		}
	}
	g.Exempt = g.Usage == namespace.Usage{}
	return g
}

// commitRun is one attempt at a run.
func (a *attempt) commitRun(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
	steps, err := a.routeRun(a.Steps)
	if err != nil {
		return nil, err
	}
	r, err := a.commit(ctx, mut, steps)
	if err != nil && (r != nil && r.Alone || errors.Is(err, errCut)) {
		return nil, ErrAlone
	}
	return r, err
}
