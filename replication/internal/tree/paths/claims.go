package paths

import (
	"cmp"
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

	// passing is the subdirectory to which the name leads under another client's whole claim, or 0.
	passing object.InodeID
	inodes  txn.Claims // over the inodes that were read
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
	c.found = claim.Index != 0 && claim.Holder != c.coord.Holder(ctx) && (claim.Batched || !c.onlyBatched) &&
		!(claim.Whole && txn.PassesClaims(ctx))
	return err
}

// lookAt is look for the entry, or nil, that a lookup has found. A subdirectory keeps its name under a whole
// claim unless it is claimed too, so settle checks that one instead.
func (c *claimCheck) lookAt(ctx context.Context, v *namespace.View, e *namespace.Entry) error {
	if c.found, c.passing = false, 0; !isMissingOrMarked(e) {
		return nil
	}
	err := c.look(ctx, v)
	if c.found && e != nil && e.Claimed && e.Type == object.TypeDirectory {
		c.found, c.passing = false, e.Inode
	}
	return err
}

// settle ends the claim that lookAt has found, and reports whether the name has to be looked up again.
func (c *claimCheck) settle(ctx context.Context) (again bool, _ error) {
	if c.passing != 0 {
		switch _, err := c.coord.GetAttrNoting(ctx, &c.inodes, c.passing); {
		case err == nil:
			return c.coord.EndClaims(ctx, &c.inodes)
		case !object.IsKind(err, object.KindStale):
			return false, err
		}
		c.found = true // its removal may have been queued when the name was read
	}
	if !c.found {
		return false, nil
	}
	return true, c.recall(ctx)
}

func (c *claimCheck) recall(ctx context.Context) error {
	c.found, c.recalled = false, true
	return c.coord.Unclaim(ctx, c.dir)
}

// endClaims ends the claims over an inode that a name has led to. It then returns txn.ErrAgain, because the
// name may lead elsewhere by now.
func (res *Resolver) endClaims(ctx context.Context, claims *txn.Claims) error {
	again, err := res.Coord.EndClaims(ctx, claims)
	if again && err == nil {
		return txn.Again(object.Errorf(object.KindConflict, "a mount had queued changes of the file"))
	}
	return err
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

// NotingClaims returns a resolver whose listings leave the claims over the listed inodes to the caller.
func (res *Resolver) NotingClaims(claims *txn.Claims) *Resolver {
	noting := *res
	noting.noted = claims
	return &noting
}

// listed returns where a listing notes the claims over its inodes, or nil.
func (res *Resolver) listed(c *claimCheck) *txn.Claims {
	if res.ignoresClaims {
		return nil
	}
	return cmp.Or(res.noted, &c.inodes)
}

// IgnoringClaims returns a resolver whose listings may lack the changes that mounts have queued.
func (res *Resolver) IgnoringClaims() *Resolver {
	ignoring := *res
	ignoring.ignoresClaims = true
	return &ignoring
}
