package server

import (
	"cmp"
	"slices"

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

// batchAuthorizer returns the function that authorizes each call of a batch, in order. A call
// changes only its directory and what has a name there.
func (s delegationAPI) batchAuthorizer(c *gin.Context, b replication.DelegatedBatch) (func(replication.DelegatedCall) error, error) {
	scope := scopeOf(c)
	if scope == nil {
		return func(replication.DelegatedCall) error { return nil }, nil
	}
	var dirs []object.InodeID
	for _, call := range b.Calls {
		dirs = append(dirs, call.Dir)
	}
	born := map[object.InodeID]bool{}
	return func(call replication.DelegatedCall) error {
		if call.Op == replication.DelegatedCreate && call.Node.Type == object.TypeDirectory && call.Inode != call.Dir {
			defer func() { born[call.Inode] = true }()
		}
		// A create fails unless its ID is reserved for the holder, and with it all later calls.
		if scope.buckets[call.Dir] != nil || born[call.Dir] && scope.labels[call.Dir].Inode == nil {
			return nil
		}
		return s.authorizeInode(c, call.Dir, auth.Write)
	}, s.readLabels(c, slices.Compact(dirs)...)
}

// visibleResults returns those of the inodes, read after a batch, that its response may include. If
// the result was replayed, the calls that name them were never applied.
func (s delegationAPI) visibleResults(c *gin.Context, b replication.DelegatedBatch, inodes []*object.Inode) []*object.Inode {
	if !readsSome(c) {
		return inodes
	}
	scope := scopeOf(c)
	for _, call := range b.Calls {
		scope.hints[call.Inode] = []object.Spot{{Dir: call.Dir, Name: cmp.Or(call.NewName, call.Name)}}
	}
	marks := scope.labels[b.Calls[0].Dir].Marks // of the batch's one partition
	return slices.DeleteFunc(inodes, func(n *object.Inode) bool {
		if marks.Trusts(n) && n.Names() > 0 && scope.allowed[n.Home()] > 0 {
			s.markFound(c, n)
			return false
		}
		delete(scope.labels, n.ID)
		return s.authorizeInode(c, n.ID, auth.Read) != nil
	})
}
