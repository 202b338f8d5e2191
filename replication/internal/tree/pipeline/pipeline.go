// Package pipeline takes a change of a name or of content from a request to its log entry. It applies the
// settings of the bucket on the way, so that every API gets the same versions, retention, events, quota
// and encryption. See DESIGN.md.
package pipeline

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/quota"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/encryption"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/dentries"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Pipeline is safe for concurrent use.
type Pipeline struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Content    *content.Store
	Paths      *paths.Resolver
	Quota      *quota.Enforcer
	Encryption *encryption.Policy
	Notices    *webhooks.Notifier
	Dentries   *dentries.Editor
	Versions   *versions.Store

	VersionDirs VersionDirCache

	turns  turns
	spread spread
}

// Request is one step, or a run. Of that, a prefix is applied.
type Request struct {
	Steps []Step
	// Logged says that the steps are a run of a mount's log. See RunLogged.
	Logged bool
	// Reserve asks for inode IDs, if all steps of a run are applied.
	Reserve bool
}

// Outcome is the result of the entry that has committed a request.
type Outcome struct {
	*namespace.Result
	// Marker is the version ID of the delete marker that an unlink has stored, or a Purge has deleted.
	// A replayed result lacks it.
	Marker string
	// Partial has the versions that a file went through during a Publish of several entries.
	Partial []uint64
}

// Run applies a request of one step at most once for the token of mut. It finishes the upload of its body
// whatever the outcome.
func (p *Pipeline) Run(ctx context.Context, mut txn.Mutation, req Request) (out Outcome, err error) {
	if err := p.store(ctx, mut, req); err != nil {
		out.Result, err = p.Coord.Refuse(ctx, mut, err)
		return out, err
	}
	out, err = p.runStored(ctx, mut, req)
	p.Content.FinishUploads(uploadsOf(req.Steps), out.Result, err)
	return out, err
}

// runStored applies a request whose bodies are durable.
func (p *Pipeline) runStored(ctx context.Context, mut txn.Mutation, req Request) (out Outcome, err error) {
	turn := turn{turns: &p.turns, key: req.Steps[0].Key}
	defer turn.end()
	if p.hasMountRetention() {
		mut.Writer = mut.Token.Session
	}
	last := attempt{began: time.Now()}
	out.Result, err = p.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		turn.await(ctx, last.versioned)
		last = attempt{Pipeline: p, Request: req, began: last.began, repeated: last.Pipeline != nil, partial: last.partial}
		return last.locateAndCommit(ctx, mut)
	})
	if out.Partial = last.partial; err == nil && !out.Recalled {
		out.Marker = last.marker
	}
	return out, err
}

// Do is Run for one step.
func (p *Pipeline) Do(ctx context.Context, mut txn.Mutation, s Step) (*namespace.Result, error) {
	out, err := p.Run(ctx, mut, Request{Steps: []Step{s}})
	return out.Result, err
}

// Attempt is one attempt of Do, for a step that names its fragments and has no body. The caller replays,
// and repeats it after txn.ErrAgain.
func (p *Pipeline) Attempt(ctx context.Context, mut txn.Mutation, s Step) (*namespace.Result, error) {
	a := attempt{Pipeline: p}
	if s.Change != nil {
		return a.commitInPlace(ctx, mut, &s)
	}
	return a.commit(ctx, mut, []Step{s})
}

// attempt is one pass through the stages that are repeated after txn.ErrAgain.
type attempt struct {
	*Pipeline
	Request
	began     time.Time // the first attempt of a Run
	repeated  bool      // it is not that one
	bulk      bool      // its steps are the unlinks of deleteInBulk
	versioned bool      // it has read a key's versions
	// These are for Outcome.
	marker  string
	partial []uint64
	// markers has the marker of each step that a bulk attempt has applied.
	markers []string
}

// isSeries reports whether a prefix of the steps is applied, each after the effects of those before it.
func (a *attempt) isSeries() bool { return a.Logged || a.bulk }

// commit resolves, plans and proposes steps that have their places and their content.
func (a *attempt) commit(ctx context.Context, mut txn.Mutation, steps []Step) (*namespace.Result, error) {
	var unencrypted []object.InodeID
	if !a.isSeries() {
		spending, done, err := a.spend(ctx, mut, &steps[0])
		if err != nil {
			return nil, err
		}
		defer done()
		if unencrypted, err = a.unencryptedArrivals(ctx, &steps[0]); err != nil {
			return nil, err
		}
		mut = spending
	}
	if err := a.Notices.WatchByHints(ctx, mut, filledFiles(steps)...); err != nil {
		return nil, err
	}
	pl, err := a.resolve(ctx, mut, steps)
	if err != nil {
		return nil, err
	}
	if unencrypted != nil {
		return nil, a.encryptArrivals(ctx, mut, &steps[0], unencrypted)
	}
	r, err := a.propose(ctx, mut, pl)
	if err == nil && !r.Recalled {
		a.complete(ctx, mut, pl, r)
	}
	return r, err
}
