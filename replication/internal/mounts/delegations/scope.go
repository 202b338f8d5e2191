package delegations

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Scope says where the directories of a holder are whose user may read only some buckets.
type Scope struct {
	// Buckets are the roots of the buckets that contain the directories.
	Buckets []object.InodeID `cbor:"1,keyasint"`
	// RenameEpoch is 0 in a cluster with labels, which recalls the directories that leave a bucket.
	// In an older one, Buckets hold only in this epoch.
	RenameEpoch uint64 `cbor:"2,keyasint"`
}

// Authorize returns nil if a user may read all of these buckets, given by their roots.
type Authorize func(buckets []object.InodeID) error

// DelegateWithin is Delegate for a user who may read only some buckets.
func (svc *Service) DelegateWithin(ctx context.Context, req Request, authorize Authorize) (_ *Page, err error) {
	if req.Scope, err = svc.scopeOf(ctx, req.Dir); err == nil {
		err = authorize(req.Scope.Buckets)
	}
	if err != nil {
		return nil, err
	}
	return svc.Delegate(ctx, req)
}

func (svc *Service) scopeOf(ctx context.Context, dir object.InodeID) (*Scope, error) {
	found, err := svc.Labels.Of(ctx, dir)
	if err != nil {
		return nil, err
	}
	l, ok := found[dir]
	if ok && l.Trusted() {
		return &Scope{Buckets: l.Inode.Labels()}, nil
	}
	buckets, epoch, err := svc.Paths.DirBucketsInEpoch(ctx, dir)
	if ok && l.Marks.Started {
		epoch = 0
	}
	return &Scope{Buckets: buckets, RenameEpoch: epoch}, err
}

// holds reports whether a scope's directories are still in its buckets.
func (svc *Service) holds(ctx context.Context, s *Scope) bool {
	if s.RenameEpoch == 0 {
		return true
	}
	epoch, err := svc.Paths.CurrentEpoch(ctx)
	return err == nil && epoch == s.RenameEpoch
}

// RenewWithin is Renew for a user who may read only some buckets. It ends the delegations unless it
// can show that the user may still read them all.
func (svc *Service) RenewWithin(ctx context.Context, node string, req Renewal, authorize Authorize) (*Renewed, error) {
	resp, err := svc.Renew(ctx, node, req)
	if err != nil || resp.Ended || req.Idle || req.End {
		return resp, err
	}
	if scope := resp.Scope; scope != nil && svc.holds(ctx, scope) && authorize(scope.Buckets) == nil {
		return resp, nil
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
