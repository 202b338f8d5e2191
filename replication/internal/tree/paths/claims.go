package paths

import (
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// claimCheck keeps one read from missing a call that a mount has queued. One recall is
// enough: whatever is queued after it is concurrent with the read.
type claimCheck struct {
	coord *txn.Coordinator
	dir   object.InodeID
	// onlyBatched is for the lookup of a directory: other claims defer only files.
	onlyBatched bool

	found    bool // the view may lack a change: recall, and read again
	recalled bool
}

// isMissingOrMarked reports whether a queued call may have changed a name.
func isMissingOrMarked(e *namespace.Entry) bool { return e == nil || e.Marked }

// look checks for another client's claim, in the view that shows a name missing or marked, or
// lists dir.
func (c *claimCheck) look(ctx context.Context, v *namespace.View) error {
	if c.recalled {
		return nil
	}
	claim, err := v.Claim(c.dir)
	c.found = claim.Index != 0 && claim.Holder != c.coord.Holder(ctx) && (claim.Batched || !c.onlyBatched)
	return err
}

func (c *claimCheck) recall(ctx context.Context) error {
	c.found, c.recalled = false, true
	return c.coord.Unclaim(ctx, c.dir)
}

// RecallClaim ends another client's claim on a directory, if there is one.
func (res *Resolver) RecallClaim(ctx context.Context, dir object.InodeID) error {
	claims := claimCheck{coord: res.Coord, dir: dir}
	err := res.Coord.InView(ctx, dir.Partition(), func(v *namespace.View) error { return claims.look(ctx, v) })
	if err == nil && claims.found {
		return claims.recall(ctx)
	}
	return err
}

// IgnoringClaims returns a resolver whose listings may lack files that mounts have queued.
func (res *Resolver) IgnoringClaims() *Resolver {
	ignoring := *res
	ignoring.ignoresClaims = true
	return &ignoring
}
