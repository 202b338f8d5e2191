package delegations

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Scope says where the directories of a holder are whose user may read only some buckets.
type Scope struct {
	// Buckets are the roots of the buckets that contained the directories in RenameEpoch.
	Buckets     []object.InodeID `cbor:"1,keyasint"`
	RenameEpoch uint64           `cbor:"2,keyasint"`
}

// Authorize returns nil if a user may read all of these buckets, given by their roots.
type Authorize func(buckets []object.InodeID) error

// DelegateWithin is Delegate for a user who may read only some buckets.
func (svc *Service) DelegateWithin(ctx context.Context, req Request, authorize Authorize) (*Page, error) {
	buckets, epoch, err := svc.Paths.DirBucketsInEpoch(ctx, req.Dir)
	if err == nil {
		err = authorize(buckets)
	}
	if err != nil {
		return nil, err
	}
	req.Scope = &Scope{Buckets: buckets, RenameEpoch: epoch}
	return svc.Delegate(ctx, req)
}

// RenewWithin is Renew for a user who may read only some buckets. It ends the delegations unless it
// can show that the user may still read them all.
func (svc *Service) RenewWithin(ctx context.Context, node string, req Renewal, authorize Authorize) (*Renewed, error) {
	resp, err := svc.Renew(ctx, node, req)
	if err != nil || resp.Ended || req.Idle || req.End {
		return resp, err
	}
	if scope := resp.Scope; scope != nil {
		if epoch, err := svc.Paths.CurrentEpoch(ctx); err == nil && epoch == scope.RenameEpoch && authorize(scope.Buckets) == nil {
			return resp, nil
		}
	}
	return svc.Renew(ctx, node, Renewal{Holder: req.Holder, Epoch: req.Epoch, Revoke: true})
}

// admits reports whether a holder with this scope may be granted a directory with the other.
func (s *Scope) admits(other *Scope) bool {
	return s == nil && other == nil || s != nil && other != nil && s.RenameEpoch == other.RenameEpoch
}

// with returns a scope that also has the other's buckets. Responses share s, so it stays as it is.
func (s *Scope) with(other *Scope) *Scope {
	if s == nil || other == nil {
		return other
	}
	for _, root := range other.Buckets {
		if !slices.Contains(s.Buckets, root) {
			s = &Scope{Buckets: append(slices.Clip(s.Buckets), root), RenameEpoch: s.RenameEpoch}
		}
	}
	return s
}
