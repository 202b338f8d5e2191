package client

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A successor learns what the cluster has of its predecessor's changes, and sends the rest. See "A crash" in
// internal/keeper/DESIGN.md.

const (
	// recoveryRetry is the pause before a request of the recovery is repeated in an outage.
	recoveryRetry = 500 * time.Millisecond
	// maxRepeats bounds the requests that are repeated at a time.
	maxRepeats = 16
)

// recovery is the state of finishing a predecessor's work.
type recovery struct {
	work     sync.WaitGroup // that a retirement must wait for
	finished chan struct{}  // closed with that; nil until Start
	stepsEnd chan struct{}  // closed once the inherited steps have ended; nil until Start

	mu     sync.Mutex // guards the fields below
	losses map[journal.CrashLoss]bool
	loss   error
}

// inBackground starts work that belongs to the recovery.
func (c *Client) inBackground(work func()) {
	c.recovery.work.Add(1)
	c.wg.Go(func() {
		defer c.recovery.work.Done()
		work()
	})
}

func (c *Client) awaitRecovery(ctx context.Context) error {
	if c.recovery.finished == nil {
		return nil
	}
	if err := await(ctx, c.recovery.finished); err != nil {
		return err
	}
	return c.Loss()
}

func await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type tokenResumer interface {
	ResumeToken(ctx context.Context, id object.ClientID, seq uint64) (context.Context, *api.Kept)
}

// resumeToken is a cluster.ResumeFunc.
func (c *Client) resumeToken(t journal.Token) (context.Context, *api.Kept) {
	return c.Backend.(tokenResumer).ResumeToken(c.beforeFence(context.WithoutCancel(c.Ops.Context)), t.Session, t.Seq)
}

// inheritedRequest may have decided a call.
type inheritedRequest struct {
	call  *calls.Inherited
	ctx   context.Context
	token *api.Kept
}

func (in *Inheritance) inheritRequests(isUnanswered func(calls.ID) bool) {
	for _, call := range in.c.Calls.Inherit(isUnanswered) {
		ctx, token := in.c.resumeToken(call.Token)
		in.requests = append(in.requests, inheritedRequest{call, ctx, token})
	}
}

// recover starts the recovery, which lasts as long as an outage. It follows all other calls of inBackground.
func (in *Inheritance) recover() {
	c, r, ctx := in.c, &in.c.recovery, in.c.Ops.Context
	r.finished, r.stepsEnd = make(chan struct{}), make(chan struct{})
	for _, reservations := range []map[object.InodeID]bool{c.Files.Reservations(), c.Pipeline.QuotaBuckets()} {
		for dir, granted := range reservations {
			c.space.Resume(dir, granted)
		}
	}
	// A kill for lack of memory has not freed the buffers. So nothing is read ahead until they are sent.
	var withheld int64
	if buffered, _ := c.Files.Memory(); in.Crashed && buffered > 0 {
		withheld = c.opts.MemoryBytes
		c.Writer.HoldWrites()
	}
	c.reader.Budget.Release(-withheld)
	c.inBackground(func() {
		defer c.reader.Budget.Release(withheld)
		c.sendInheritedSteps(ctx)
		if close(r.stepsEnd); c.Loss() != nil { // WindDown goes on
			return
		}
		_ = op.Parallel(maxRepeats, in.requests, func(r inheritedRequest) error { c.repeat(r); return nil })
		c.Writer.ResolveInherited()
		if ctx.Err() == nil { // otherwise the fence would erase an outcome that nobody has learned
			c.session.RunFence(ctx)
		}
		if ctx.Err() != nil {
			return
		}
		c.session.EndFence(nil)
		if c.Writer.ResumePublications(); withheld > 0 {
			c.Writer.Spill()
		}
	})
	c.wg.Go(func() {
		r.work.Wait()
		close(r.finished)
	})
}

// sendInheritedSteps returns once the cluster has stored or refused them, and then frees their claims.
func (c *Client) sendInheritedSteps(ctx context.Context) {
	for c.Pipeline.AwaitInherited(ctx) != nil { // the queue pauses between attempts
		if ctx.Err() != nil {
			return
		}
	}
	c.Cache.EndInherited(ctx)
}

// repeat learns the outcome of a request, for as long as its call waits. Unless a refusal fails the
// call, it says that the call has had no effect so far.
func (c *Client) repeat(r inheritedRequest) {
	defer r.token.Done()
	for !c.Calls.HasEnded(calls.ID(r.call.ID)) && time.Since(r.call.Token.Sent()) < c.opts.TokenLife {
		ctx, cancel := context.WithTimeout(r.ctx, c.opts.OpTimeout)
		stop := context.AfterFunc(c.Ops.Context, cancel)
		result, err := c.Pipeline.Repeat(ctx, r.call.Call)
		stop()
		cancel()
		if pipeline.ForbidsRetry(err) {
			c.Calls.Abandon(r.call, err)
			return
		}
		if c.Ops.Context.Err() == nil && !cluster.IsOutage(err) {
			c.Calls.Resolve(r.call, result, err == nil)
			return
		}
		if wait.Sleep(c.Ops.Context, recoveryRetry) != nil {
			return
		}
	}
}
