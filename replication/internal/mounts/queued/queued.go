// Package queued applies the log of a mount with --writeback: it divides the steps of a request into runs,
// and commits each at most once. fs/internal/queue/DESIGN.md has the protocol.
package queued

import (
	"context"
	"errors"
	"slices"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/files"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/pipeline"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/rename"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Cluster  *member.Member
	Coord    *txn.Coordinator
	Content  *content.Store
	Paths    *paths.Resolver
	Files    *files.Service
	Pipeline *pipeline.Pipeline
	Rename   *rename.Service
	// Announce shows the demotion of a bucket that the holder of ctx is still sending steps to a partition.
	Announce func(ctx context.Context, id object.PartitionID) error
}

// Log is the steps of one request.
type Log struct {
	Steps []Step
	// Authorize, unless nil, returns how many of some steps the caller may make, from the first on. If that
	// is none, it returns why. It gets only steps that have yet to be applied, so their inodes exist unless one
	// of them creates those.
	Authorize func(steps []Step) (allowed int, _ error)
}

// Applied is the outcome of a Log.
type Applied struct {
	// Steps exceeds those of the request if an earlier attempt has applied more.
	Steps int
	Runs  []Run
	// Inodes are those that the steps have changed, as read afterwards. Some may be missing.
	Inodes []*object.Inode
}

// Run is the entry that has committed some steps.
type Run struct {
	Steps     int
	Partition object.PartitionID
	Index     uint64
}

// minRun is how many steps the node still plans together after several runs have ended early.
const minRun = 8

// request is one attempt at a Log.
type request struct {
	*Service
	Log
	mut     txn.Mutation // its token is a retry's for as long as another attempt may be ahead
	unbound namespace.HolderID

	done     int             // the steps that are applied
	admitted int             // the steps before this one are valid, authorized and planned
	plans    []pipeline.Step // by step
	limit    int             // of the next run's steps
	wasCut   bool            // the last run ended early
}

// Apply applies a prefix of the steps in order, for the holder of ctx. mut has the token of the first. An error
// concerns that step, and is final if it is a refusal.
func (svc *Service) Apply(ctx context.Context, mut txn.Mutation, l Log) (out Applied, _ error) {
	if len(l.Steps) == 0 {
		return out, nil
	}
	ctx, unbound := svc.Coord.PinHolder(ctx)
	if err := checkTokens(mut.Token, l.Steps); err != nil {
		return out, err
	} else if svc.Coord.Holder(ctx).IsZero() {
		return out, invalid("the request names no holder of delegations")
	}
	ctx = txn.ForHolder(ctx) // a recall would wait for this very request
	l.Steps, mut.SameInodes = slices.Clone(l.Steps), true
	r := &request{Service: svc, Log: l, mut: mut, unbound: unbound, plans: make([]pipeline.Step, len(l.Steps)), limit: namespace.MaxSteps}
	defer svc.Pipeline.DiscardLogged(r.plans)
	for r.done < len(r.Steps) {
		run, err := r.nextRun(ctx)
		if err != nil && r.done == 0 {
			return out, asRefusal(err)
		} else if err != nil {
			break // the mount sends that step again, as the first
		}
		out.Runs, r.done = append(out.Runs, run), r.done+run.Steps
	}
	out.Steps, out.Inodes = r.done, r.readChanged(ctx, r.Steps[:min(r.done, len(r.Steps))])
	return out, nil
}

func checkTokens(t types.Token, steps []Step) error {
	if t.Session.IsZero() || t.Seq != steps[0].Seq {
		return invalid("a log needs the idempotency token of its first step")
	}
	seen := make(map[uint64]bool, len(steps))
	for i := range steps {
		seq := steps[i].Seq
		if seen[seq] || seq <= t.Ack {
			return invalid("the sequence number %d of step %d is used twice, or was acknowledged", seq, i+1)
		}
		seen[seq] = true
	}
	return nil
}

// asRefusal returns the error of a step. The mount knew its names, so only another client can have changed them.
func asRefusal(err error) error {
	switch object.KindOf(err) {
	case object.KindExists, object.KindNotFound, object.KindNotEmpty, object.KindIsDirectory:
		return object.Errorf(object.KindConflict, "another client has changed the directory since the call was queued: %v", err)
	}
	return err
}

// nextRun applies the next steps, or finds that an earlier attempt has.
func (r *request) nextRun(ctx context.Context) (Run, error) {
	s := &r.Steps[r.done]
	mut := r.mut.In(s.home())
	mut.Token.Seq = s.Seq
	res, err := r.Coord.StoredResult(ctx, mut)
	if err == nil && res == nil {
		if res, err = r.commit(ctx, mut); err != nil && r.done == 0 {
			res, err = r.Coord.Refuse(ctx, mut, err)
		}
	}
	if err == nil {
		err = res.Err()
	}
	switch {
	case err != nil:
		return Run{}, err
	case res.Run == nil:
		return Run{}, invalid("the idempotency token of a step was used for another request")
	case res.Recalled: // that attempt may have gone on, and changed what was authorized
		r.mut.Token.Retry, r.admitted = true, 0
	}
	return Run{Steps: res.Run.Steps, Partition: res.Run.Partition, Index: res.Index}, nil
}

// commit applies at least the next step under its token.
func (r *request) commit(ctx context.Context, mut txn.Mutation) (*namespace.Result, error) {
	if err := r.admit(ctx, mut); err != nil {
		return nil, err
	}
	s := &r.Steps[r.done]
	steps, bucket, err := r.takeRun(ctx)
	if err == nil && r.Cluster.State().IsReadOnly(bucket) {
		err = r.Announce(ctx, s.home().Partition())
	}
	if err != nil {
		return nil, err
	}
	if len(steps) == 0 {
		return r.applyAlone(ctx, mut, s)
	}
	res, err := r.Pipeline.RunLogged(ctx, mut, steps, s.Op == OpReserve)
	if err != nil && len(steps) > 1 && !types.IsIndeterminate(err) { // a later step may have caused it
		res, err = r.Pipeline.RunLogged(ctx, mut, steps[:1], false)
	}
	if errors.Is(err, pipeline.ErrAlone) && !types.IsIndeterminate(err) {
		r.pace(len(steps), 1)
		return r.applyAlone(ctx, mut, s)
	}
	if err == nil && !res.Recalled {
		r.pace(len(steps), int(res.Length))
		r.mut.Token.Retry = false // no other attempt has got past this run, so the next one needs no fence
	}
	return res, err
}

// pace adapts the length of runs, so that steps which keep being left out are not planned and proposed over
// and over.
func (r *request) pace(offered, applied int) {
	switch isCut := applied < offered; {
	case isCut && r.wasCut:
		r.limit = min(max(minRun, 2*applied), namespace.MaxSteps)
	case !isCut:
		r.limit = min(4*r.limit, namespace.MaxSteps)
	}
	r.wasCut = applied < offered
}

// admit validates, authorizes and plans as many of the remaining steps as it can, and stores their bodies.
// It fails if that is none.
func (r *request) admit(ctx context.Context, mut txn.Mutation) (err error) {
	if r.done < r.admitted {
		return nil
	}
	steps := r.Steps[r.done:]
	for i := range steps {
		if err := steps[i].check(); err != nil && i == 0 {
			return err
		} else if err != nil {
			steps = steps[:i]
			break
		}
	}
	if r.Authorize != nil {
		allowed, err := r.Authorize(steps)
		if allowed == 0 {
			return err
		}
		steps = steps[:allowed]
	}
	if err := r.Coord.ConfirmSettingsIn(ctx, steps[0].home().Partition()); err != nil {
		return err
	}
	plans := r.plans[r.done:][:len(steps)]
	if plans, err = r.plan(ctx, steps, plans); err != nil {
		return err
	}
	r.Pipeline.StoreLogged(ctx, mut, plans)
	r.admitted = r.done + len(plans)
	return nil
}

// readChanged reads the inodes that steps have changed. The steps are applied whatever comes of it.
func (r *request) readChanged(ctx context.Context, steps []Step) (inodes []*object.Inode) {
	reader, listed := r.newReader(), map[object.InodeID]bool{}
	for i := range steps {
		s := &steps[i]
		for _, id := range s.Inodes() {
			isRead := s.Op == OpReserve || id != s.Inode && (id == s.Source || s.Op == OpRevise) || id == s.Part && id != s.Dir
			if isRead || listed[id] {
				continue
			}
			listed[id] = true
			if n, err := reader.inode(ctx, id); err == nil {
				inodes = append(inodes, n)
			}
		}
		if w := r.plans[i].Write; w != nil && w.Length > 0 && w.Length <= object.MaxInline {
			r.Content.RecordSmallWrite(reader.inodes[s.Inode])
		}
	}
	reader.close()
	for i, n := range inodes {
		inodes[i], _ = r.Paths.WithFragments(ctx, n, nil)
	}
	return slices.DeleteFunc(inodes, func(n *object.Inode) bool { return n == nil })
}
