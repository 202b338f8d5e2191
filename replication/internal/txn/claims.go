package txn

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A client must not read an inode under another client's whole claim, because that one may have queued
// changes of it. See "Reads" in ../mounts/delegations/DESIGN.md.

type passesClaimsKey struct{}

// PassClaims marks reads that serve the node itself. They end no whole claim, and may lack queued changes.
func PassClaims(ctx context.Context) context.Context {
	return context.WithValue(ctx, passesClaimsKey{}, true)
}

// PassesClaims reports whether ctx is from PassClaims.
func PassesClaims(ctx context.Context) bool { return ctx.Value(passesClaimsKey{}) != nil }

type avoidsClaimsKey struct{}

// ErrClaimed ends a read with a context from AvoidClaims.
var ErrClaimed = object.Errorf(object.KindConflict, "another client has a claim")

// AvoidClaims marks reads that only guess what a client will need. They fail instead of ending a claim.
func AvoidClaims(ctx context.Context) context.Context {
	return context.WithValue(ctx, avoidsClaimsKey{}, true)
}

// maxClaimRounds bounds how often one read ends claims. A recall has the holder's whole log committed, so
// the claims that keep appearing afterwards are on what it has done since the read began.
const maxClaimRounds = 4

// Claims has the whole claims of other clients that one read has met. A nil one ignores them. Only
// NoteClaims may be called concurrently.
type Claims struct {
	mu     sync.Mutex
	met    []object.InodeID // since the last End
	ended  map[object.InodeID]bool
	rounds int
}

// Any reports whether the read has met a claim since the last EndClaims, even one that it has ended before.
func (c *Claims) Any() bool { return c != nil && len(c.met) > 0 }

// NoteClaims adds the claims over the inodes that a view has read.
func (co *Coordinator) NoteClaims(ctx context.Context, c *Claims, v *namespace.View) error {
	if c == nil {
		v.ForgetClaims() // a listing goes on to use its views
		return nil
	}
	held, err := v.TakeClaims()
	if len(held) == 0 || PassesClaims(ctx) {
		return err
	}
	own := co.Holder(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, claim := range held {
		if claim.Holder != own {
			c.met = append(c.met, claim.On)
		}
	}
	return nil
}

// EndClaims ends the claims that a read has met, and reports whether it has to read again. It ends each
// only once: whatever is queued afterwards is concurrent with the read.
func (co *Coordinator) EndClaims(ctx context.Context, c *Claims) (again bool, _ error) {
	if !c.Any() {
		return false, nil
	}
	slices.Sort(c.met)
	fresh := slices.DeleteFunc(slices.Compact(c.met), func(id object.InodeID) bool { return c.ended[id] })
	if c.met = nil; len(fresh) == 0 || c.rounds == maxClaimRounds {
		return false, nil
	}
	if c.rounds++; c.ended == nil {
		c.ended = map[object.InodeID]bool{}
	}
	for _, id := range fresh {
		c.ended[id] = true
	}
	return true, co.Unclaim(ctx, fresh...)
}

// ReadUnclaimed calls read until it has met no claim that has yet to be ended.
func (co *Coordinator) ReadUnclaimed(ctx context.Context, read func(*Claims) error) error {
	var claims Claims
	for {
		failed := read(&claims)
		if again, err := co.EndClaims(ctx, &claims); err != nil {
			return err
		} else if !again {
			return failed
		}
	}
}

// GetAttrNoting is GetAttr, and notes the claim over the inode.
func (co *Coordinator) GetAttrNoting(ctx context.Context, c *Claims, ino object.InodeID) (i *object.Inode, err error) {
	err = co.InView(ctx, ino.Partition(), func(v *namespace.View) (err error) {
		if i, err = v.Inode(ino); err != nil {
			return err
		}
		return co.NoteClaims(ctx, c, v)
	})
	return i, err
}

// GetAttrForClient is GetAttr after the end of another client's claim over the inode.
func (co *Coordinator) GetAttrForClient(ctx context.Context, ino object.InodeID) (i *object.Inode, err error) {
	err = co.ReadUnclaimed(ctx, func(c *Claims) (err error) {
		i, err = co.GetAttrNoting(ctx, c, ino)
		return err
	})
	if err != nil {
		return nil, err
	}
	return i, nil
}

// Unclaim ends the claims in the records of some inodes. When it returns, their holders have committed the
// calls that they had queued under them, or their leases have ended.
func (co *Coordinator) Unclaim(ctx context.Context, inos ...object.InodeID) error {
	if ctx.Value(avoidsClaimsKey{}) != nil {
		return ErrClaimed
	}
	ctx = notForHolder(ctx) // it is no holder's return of its own claims
	byPartition := map[object.PartitionID][]namespace.ClaimRef{}
	for _, ino := range inos {
		byPartition[ino.Partition()] = append(byPartition[ino.Partition()], namespace.ClaimRef{Dir: ino})
	}
	var g errgroup.Group
	for id, refs := range byPartition {
		for some := range slices.Chunk(refs, namespace.MaxClaimedInodes) {
			g.Go(func() error {
				_, err := co.Apply(ctx, id, &namespace.Command{Unclaim: &namespace.Unclaim{Claims: some}})
				return err
			})
		}
	}
	err := g.Wait()
	if object.IsKind(err, object.KindTimeout) { // the caller has changed nothing
		return object.Errorf(object.KindUnavailable, "a mount has claimed the directory, and the claim could not be ended: try again: %w", err)
	}
	return err
}
