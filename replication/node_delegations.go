package replication

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/replication/internal/mounts/delegations"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/mirror"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The types of the delegation protocol, which the REST server speaks with mounts.
type (
	DelegationClient  = delegations.Client
	DelegationRequest = delegations.Request
	DelegationPage    = delegations.Page
	DelegationGrant   = delegations.Grant
	DelegationLease   = delegations.Lease
	DelegationRenewal = delegations.Renewal
	DelegationRenewed = delegations.Renewed
	DelegatedCreation = delegations.Creation
	DelegationClaim   = namespace.ClaimRef
	DelegationStats   = delegations.Stats
	WantedClaim       = delegations.WantedClaim
	GrantedClaim      = delegations.GrantedClaim
)

// WithHolder says that the requests made with ctx come from a holder of delegations.
func WithHolder(ctx context.Context, id object.ClientID) context.Context {
	return txn.WithHolder(ctx, id)
}

// WithHolderOf is WithHolder for an ID that a user has named. The holder is that of Node.HolderOf.
func WithHolderOf(ctx context.Context, id object.ClientID, user string) context.Context {
	return txn.WithHolderOf(ctx, id, user)
}

// WithoutRecall marks reads that can do without what a mount has queued. They do not wait for a mount with a
// whole claim.
func WithoutRecall(ctx context.Context) context.Context { return txn.PassClaims(ctx) }

// HolderOf returns the holder that a user means by an ID. No other user can name that holder.
func (n *Node) HolderOf(id object.ClientID, user string) object.ClientID {
	return n.coord.BindHolder(id, user)
}

// Delegate returns a page of a directory, with a grant if its leader delegates it.
func (n *Node) Delegate(ctx context.Context, req DelegationRequest) (*DelegationPage, error) {
	return byID(ctx, n, req.Dir, func(dir *mirror.Shown) (*DelegationPage, error) { return n.shownPage(ctx, dir, req) },
		func() (*DelegationPage, error) { return n.delegations.Delegate(ctx, req) })
}

// RenewDelegations polls the node that granted a holder's delegations for recalls and leases.
func (n *Node) RenewDelegations(ctx context.Context, node string, req DelegationRenewal) (*DelegationRenewed, error) {
	return n.delegations.Renew(ctx, node, req)
}

// DelegateWithin is Delegate for a user who may read only the buckets that authorize accepts.
func (n *Node) DelegateWithin(ctx context.Context, req DelegationRequest, authorize func(buckets []object.InodeID) error) (*DelegationPage, error) {
	return byID(ctx, n, req.Dir, func(dir *mirror.Shown) (*DelegationPage, error) {
		found, err := n.Labels(ctx, req.Dir) // it omits the directories of noncurrent versions
		if _, ok := found[req.Dir]; !ok {
			return nil, cmp.Or[error](err, object.Errorf(object.KindStale, "the directory was deleted"))
		}
		if err := authorize(dir.Attr.Labels()); err != nil {
			return nil, err
		}
		return n.shownPage(ctx, dir, req)
	}, func() (*DelegationPage, error) { return n.delegations.DelegateWithin(ctx, req, authorize) })
}

// RenewDelegationsWithin is RenewDelegations for such a user.
func (n *Node) RenewDelegationsWithin(
	ctx context.Context, node string, req DelegationRenewal, authorize func(buckets []object.InodeID) error,
) (*DelegationRenewed, error) {
	return n.delegations.RenewWithin(ctx, node, req, authorize)
}

// CreateDelegated creates a file or directory for the holder of ctx.
func (n *Node) CreateDelegated(ctx context.Context, c DelegatedCreation) (_ *object.Inode, reserved bool, _ error) {
	return n.delegations.Create(ctx, mutationOf(ctx), c)
}

// Claim makes whole claims for the holder of ctx, and returns an item for each wanted one.
func (n *Node) Claim(ctx context.Context, wanted []WantedClaim) ([]GrantedClaim, error) {
	return n.delegations.Claim(ctx, mutationOf(ctx), wanted)
}

// Unclaim ends claims that the holder of ctx has on directories and files.
func (n *Node) Unclaim(ctx context.Context, claims []DelegationClaim) error {
	return n.delegations.Unclaim(ctx, claims)
}

// DelegationStats returns this node's counters of delegations.
func (n *Node) DelegationStats() DelegationStats { return n.delegations.Stats() }
