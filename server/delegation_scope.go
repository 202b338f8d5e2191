package server

import (
	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// readsSome reports whether the caller of an inode route may read only some buckets.
func readsSome(c *gin.Context) bool {
	scope := scopeOf(c)
	return scope != nil && !scope.readsAll
}

// authorizedPage asks for a delegation, and removes from the page what the caller may not see.
func (s delegationAPI) authorizedPage(c *gin.Context, req replication.DelegationRequest) (*replication.DelegationPage, error) {
	if !readsSome(c) {
		return s.delegationStore.Delegate(c.Request.Context(), req)
	}
	page, err := s.delegationStore.DelegateWithin(c.Request.Context(), req, func(buckets []object.InodeID) error {
		return s.allowBuckets(c, req.Dir, auth.Read, buckets)
	})
	if err != nil {
		return nil, err
	}
	page.Dir = s.redact(c, page.Dir)
	for i := range page.Entries {
		e := &page.Entries[i]
		s.markFound(c, e.Attr)
		e.Attr = s.redact(c, e.Attr)
	}
	return page, nil
}

// authorizedRenewal renews delegations, or ends them if the caller may no longer read them all.
func (s delegationAPI) authorizedRenewal(c *gin.Context, node string, req replication.DelegationRenewal) (*replication.DelegationRenewed, error) {
	if !readsSome(c) {
		return s.delegationStore.RenewDelegations(c.Request.Context(), node, req)
	}
	defer s.renewals.Add(-1)
	if err := s.countRestricted(&s.renewals, "renewals"); err != nil {
		return nil, err
	}
	return s.delegationStore.RenewDelegationsWithin(c.Request.Context(), node, req, func(buckets []object.InodeID) error {
		return s.allowBuckets(c, 0, auth.Read, buckets)
	})
}
