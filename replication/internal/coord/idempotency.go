package coord

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func InodeOf(r *namespace.Result, err error) (*object.Inode, error) {
	if err != nil {
		return nil, err
	}
	return r.Inode, nil
}

// replication/DESIGN.md, "Idempotency", has the protocol.

// StoredResult is the kept result of a token that may have been sent before. A
// retry may resolve to other partitions than the first attempt did, so all are asked.
func (co *Coordinator) StoredResult(ctx context.Context, mut Mutation) (*namespace.Result, error) {
	if !mut.isRetry() {
		return nil, nil
	}
	for id := range co.PartitionIDs(object.Control) {
		var r *namespace.Result
		err := co.InView(ctx, id, func(v *namespace.View) (err error) {
			r, err = v.Result(namespace.Token{Session: mut.Token.Session, Seq: mut.Token.Seq})
			return err
		})
		if err != nil || r != nil {
			return r, err
		}
	}
	return nil, nil
}

// Happened reports whether the mutation of ctx's token succeeded in an earlier attempt.
func (co *Coordinator) Happened(ctx context.Context, mut Mutation) (bool, error) {
	r, err := co.StoredResult(ctx, mut)
	return r != nil && !r.Failed, err
}

// OrStoredResult is what a step before the mutation failed with, unless an earlier
// attempt of the mutation happened: then its result.
func (co *Coordinator) OrStoredResult(ctx context.Context, mut Mutation, err error) (*namespace.Result, error) {
	if r, rerr := co.StoredResult(ctx, mut); rerr == nil && r != nil {
		return r, r.Err()
	}
	return nil, err
}

// fence makes every partition refuse the entries of earlier attempts that are
// still on their way, or finds the result of one that got through. KindSessionEnded
// says that the session is being ended and that nothing is on its way any more: no
// earlier attempt happened, and none will.
func (co *Coordinator) fence(ctx context.Context, mut Mutation) (Mutation, *namespace.Result, error) {
	mut.fence = types.RandomID()
	kept := make([]*namespace.Result, 1+co.DataPartitions)
	ended := make([]error, 1+co.DataPartitions)
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for id := range co.PartitionIDs(object.Control) {
		g.Go(func() error {
			r, err := co.Propose(gctx, id, &namespace.Command{Token: mut.LogToken(), Fence: &namespace.Fence{}})
			switch {
			case err != nil:
				return err
			case r.Recalled:
				kept[id] = r
				return nil
			case r.Fenced:
				return Again(r.Err()) // with another number
			case r.Failed && r.Kind == object.KindSessionEnded:
				ended[id] = r.Err() // of this partition alone: the others have yet to say so, or to take the fence
				return nil
			}
			return r.Err()
		})
	}
	err := g.Wait()
	for _, r := range kept {
		if r != nil {
			return mut, r, nil
		}
	}
	for _, e := range ended {
		if err == nil {
			err = e
		}
	}
	return mut, nil, err
}

// doubts are the partitions in which an entry of a mutation may still be applied
// although the mutation went on: an attempt of unknown outcome, and after it an answer
// that is not kept for the token (a transaction was in the way, the path has to be resolved
// anew). A kept result, of any entry of the token in that partition, ends the doubt.
type doubts struct {
	mu sync.Mutex
	in map[object.PartitionID]bool
}

// note notes what the result of an entry with a token says of those before it.
func (d *doubts) note(id object.PartitionID, cmd *namespace.Command, r *namespace.Result) {
	if d == nil || cmd.Token == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case r.Kept():
		delete(d.in, id)
	case r.Doubtful:
		if d.in == nil {
			d.in = map[object.PartitionID]bool{}
		}
		d.in[id] = true
	}
}

// unless is err, or, while there are doubts, an error that says that the outcome is unknown.
func (d *doubts) unless(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil || len(d.in) == 0 || types.IsIndeterminate(err) {
		return err
	}
	return object.Errorf(object.KindTimeout, "whether the change was made is unknown; look, or retry it with the same token: %w", err)
}

// ownTokens are for the mutations that came without a token, from S3 or curl: the node can then
// propose their entries again when an answer is lost. Each is one mutation's at a time, and the
// next one acknowledges it, so that few results are kept.
type ownTokens struct {
	mu   sync.Mutex // guards free
	free []ownToken // used last stands last
}

type ownToken struct {
	types.Token
	used time.Time
}

// ownFor is how long a session that rests may be used again. Each partition ends those that it
// has not seen for sessionIdle.
const ownFor = time.Hour

func (o *ownTokens) take() types.Token {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := len(o.free) - 1
	if last < 0 || time.Since(o.free[last].used) > ownFor {
		o.free = nil
		return NewSessionToken()
	}
	t := o.free[last].Token
	o.free = o.free[:last]
	t.Seq, t.Ack = t.Seq+1, t.Seq
	return t
}

// done gives a token back. One whose outcome is unknown is never used again: its entry may come yet.
func (o *ownTokens) done(t types.Token, err error) {
	if err != nil && types.IsIndeterminate(err) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.free = append(o.free, ownToken{t, time.Now()})
}

// Idempotent runs a mutation, or answers with what an earlier attempt of the same
// token came to. An error of a retry is answered only after another look: the
// first attempt may have been on its way.
func (co *Coordinator) Idempotent(ctx context.Context, mut Mutation, op func(Mutation) (*namespace.Result, error)) (_ *namespace.Result, failed error) {
	// To keep results costs a small PUT a quarter of its speed, and a node alone loses no answers.
	if mut.Token.Session.IsZero() && !co.Cluster.Alone() {
		own := co.ownTokens.take()
		defer func() { co.ownTokens.done(own, failed) }()
		mut.Token = own
	}
	if r, err := co.StoredResult(ctx, mut); err != nil || r != nil {
		if err != nil {
			return nil, err
		}
		return r, r.Err()
	}
	second := mut.isRetry()
	mut.doubts = &doubts{}
	var r *namespace.Result
	err := co.Retry(ctx, func() (err error) {
		mut := mut
		if second {
			var kept *namespace.Result
			if mut, kept, err = co.fence(ctx, mut); err != nil || kept != nil {
				r = kept
				return err
			}
		}
		r, err = op(mut)
		if second && err != nil && r != nil && r.Fenced {
			return Again(err) // another retry came between
		}
		return err
	})
	err = mut.doubts.unless(err)
	switch {
	case err != nil && second:
		return co.OrStoredResult(ctx, mut, err)
	case err == nil && r != nil && r.Recalled:
		return r, r.Err()
	}
	return r, err
}
