package quota

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Client describes the sender of a request as a holder of grants.
type Client struct {
	// Grant identifies its grant in each bucket. With the zero ID the request spends none.
	Grant namespace.GrantID
	// Queues means that it queues a call only once its grant covers that.
	Queues bool
}

type clientKey struct{}

// WithClient names the sender of the requests made with ctx. Otherwise a session's ID is its grant's.
func WithClient(ctx context.Context, c Client) context.Context {
	return context.WithValue(ctx, clientKey{}, c)
}

func grantOf(ctx context.Context, mut txn.Mutation) namespace.GrantID {
	if c, ok := ctx.Value(clientKey{}).(Client); ok {
		return c.Grant
	}
	return mut.Token.Session
}

// Grants reports whether a bucket has a quota of which clients can get grants.
func (enf *Enforcer) Grants(bucket object.InodeID) bool {
	return enf.Cluster.Quota(bucket).Limits()
}

// AllowsQueue reports whether a bucket's quota cannot refuse what the client of ctx queues.
func (enf *Enforcer) AllowsQueue(ctx context.Context, bucket object.InodeID) bool {
	c, _ := ctx.Value(clientKey{}).(Client)
	return !enf.Cluster.Quota(bucket).Limits() || c.Queues && enf.Grants(bucket)
}

// renewal sets what is left of a client's grant to at least least, and up to most.
type renewal struct {
	quota       control.Quota
	grant       namespace.GrantID
	least, most namespace.Usage
	token       types.Token // orders the client's requests
	brief       bool
}

// renewed is the outcome of a renewal.
type renewed struct {
	got   namespace.Usage // less than least if it was refused
	tally *tally
}

// reserveGrant implements Reserve for a bucket with a quota.
func (enf *Enforcer) reserveGrant(ctx context.Context, mut txn.Mutation, q control.Quota, o ReserveOptions) (Reservation, error) {
	q, o = enf.withGrace(q, o)
	most := namespace.Usage{Bytes: o.Most, Inodes: o.MostFiles}
	req := renewal{quota: q, grant: grantOf(ctx, mut), token: mut.Token,
		least: limited(q, namespace.Usage{Bytes: o.Least, Inodes: o.LeastFiles}), most: limited(q, most)}
	if req.grant.IsZero() {
		return Reservation{}, object.Errorf(object.KindInvalid, "a request that spends no grant cannot ask for one")
	}
	r, err := enf.renew(ctx, req)
	for attempt := 0; object.IsKind(err, object.KindConflict) && attempt < maxRefills; attempt++ {
		if err = background.Backoff(ctx, attempt); err == nil {
			r, err = enf.renew(ctx, req)
		}
	}
	if err != nil {
		return Reservation{}, err
	}
	got := r.got.Plus(most.Minus(req.most)) // what the quota does not limit
	out := Reservation{Bytes: got.Bytes, Files: got.Inodes, Anywhere: true, Granted: true, Versioned: enf.Cluster.Versioning(q.Bucket) != nil}
	if missing := req.least.Over(r.got); missing != (namespace.Usage{}) {
		t := r.tally
		out.Quota, out.Contested = true, missing.Fits(t.left(q).Minus(r.got))
		awaited := t.awaited(req.grant, cmp.Or(t.ledger.Recall, math.MaxUint64)) // or the recall begins below
		out.Recalling = missing.Fits(t.reachable(q).Plus(awaited))
		if out.Contested {
			err = enf.recallSpare(ctx, t.ledger)
		}
	}
	return out, err
}

// renew makes one attempt at a renewal. After KindConflict the next may succeed.
func (enf *Enforcer) renew(ctx context.Context, req renewal) (renewed, error) {
	t, err := enf.tally(ctx, req.quota.Bucket, time.Now())
	if err == nil && t.ledger.Born == 0 && req.most != (namespace.Usage{}) {
		t, err = enf.openTally(ctx, t.ledger, time.Now())
	}
	if err == nil && t.namelessTakeQuota(req.quota) {
		if _, err = enf.dismissClosed(ctx, t); err == nil {
			t, err = enf.tally(ctx, req.quota.Bucket, time.Now())
		}
	}
	if err != nil {
		return renewed{}, err
	}
	g, found := t.ledger.Grant(req.grant)
	if g.Seq > req.token.Seq && g.Session == req.token.Session {
		return renewed{}, object.Errorf(object.KindPrecondition, "a later request of the session has renewed the grant")
	}
	if t.incomplete != nil && !req.least.Fits(t.assured(g)) {
		return renewed{}, t.incomplete
	}
	if recall := req.sharesInTheWay(t, g); len(recall) > 0 {
		// A partition that does not respond keeps its shares.
		if err := enf.recallShares(ctx, req.quota.Bucket, recall...); err != nil && !types.IsTransient(err) {
			return renewed{}, err
		}
		if t, err = enf.tally(ctx, req.quota.Bucket, time.Now()); err != nil {
			return renewed{}, err
		}
		g, found = t.ledger.Grant(req.grant)
	}
	op, got := req.plan(t, g)
	if found || op.Issue != (namespace.Usage{}) {
		_, err = enf.changeLedger(ctx, op)
	}
	return renewed{got, t}, err
}

// target returns how much the grant should have left. Beyond its need, a client gets a part of what
// is free, and nothing during a recall. A refusal keeps what the grant has.
func (req renewal) target(t *tally, g namespace.Grant) namespace.Usage {
	has, free := t.assured(g), t.headroom(req.quota).Free
	want := req.least
	if t.ledger.Recall == 0 && req.least.Fits(has.Plus(free)) {
		want = want.Plus(has.Plus(free).Over(req.least).Div(spareDivisor)).Min(req.most)
	}
	reach := has.Plus(free.Max(namespace.Usage{}))
	if want.Bytes > reach.Bytes {
		want.Bytes = has.Bytes
	}
	if want.Inodes > reach.Inodes {
		want.Inodes = has.Inodes
	}
	return want.Max(namespace.Usage{})
}

// sharesInTheWay returns the grants whose shares must be recalled first: the nodes', if the client
// needs them, and its own, if it must give up more than its pool.
func (req renewal) sharesInTheWay(t *tally, g namespace.Grant) (recall []namespace.Grant) {
	missing, free := req.least.Over(t.assured(g)), t.headroom(req.quota).Free
	if nodes, found := t.ledger.Grant(nodesGrant()); found && !missing.Fits(free) && missing.Fits(t.reachable(req.quota)) {
		recall = append(recall, nodes)
	}
	ending, tight := req.most == namespace.Usage{}, t.ledger.Recall != 0 || free != free.Max(namespace.Usage{})
	if len(g.Shares) > 0 && (ending || tight && !t.shares[g.ID].Minus(t.unread[g.ID]).Fits(req.target(t, g))) {
		recall = append(recall, g)
	}
	return recall
}

// plan returns the entry that renews g, and how much the client may count on after it.
func (req renewal) plan(t *tally, g namespace.Grant) (_ *namespace.LedgerOp, got namespace.Usage) {
	has, want := t.assured(g), req.target(t, g)
	c := &namespace.RenewGrant{Was: g.Renewed, Lapsed: g.Lapsed, Brief: req.brief, Session: req.token.Session, Seq: req.token.Seq}
	op := &namespace.LedgerOp{Bucket: req.quota.Bucket, Grant: g.ID, Headroom: t.headroom(req.quota), Renew: c}
	switch {
	case !g.Lapsed:
		op.Issue, c.Trim = want.Over(has), has.Over(want).Min(g.Pool)
	case req.least.Fits(want):
		op.Issue, c.Revive = want.Over(has), true
	default: // it keeps what the client has accepted, and covers nothing new
		c.Trim = g.Pool.Over(req.least)
		return op, has.Min(want)
	}
	c.Spare = has.Plus(op.Issue).Minus(c.Trim).Over(req.least)
	return op, want
}
