package scope

import (
	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Replay returns the result of an earlier attempt of a restricted caller's request, or nil if none has
// succeeded. Its inode has yet to pass AllowStored or Current.
func (g *Guard) Replay(c *gin.Context) (*replication.StoredResult, error) {
	ctx, _, err := rest.Mutation(c)
	if err != nil {
		return nil, nil // no attempt can have passed the same check
	}
	return g.Node.StoredResult(ctx)
}

// AllowStored lets the response include the record in a stored result, if the caller may change one of the
// buckets that the inode was in then. The token may be that of any other request.
func (g *Guard) AllowStored(c *gin.Context, n *object.Inode) (err error) {
	st := stateOf(c)
	for _, root := range n.Labels() {
		if err = g.AllowBuckets(c, n.ID, auth.Write, []object.InodeID{root}); !IsForbidden(err) {
			break
		}
	}
	if err == nil {
		err = g.readLabels(c, n.ID) // for its ticket
	}
	if st.found[n.ID] = err == nil; n.Names() == 0 && !st.tickets.admit(n.ID) {
		st.tickets.mac = nil // the record does not prove that the caller has seen a name
	}
	return err
}

// Current returns an inode for the response, or nil if it is gone. It refuses one that is hidden from the
// caller.
func (g *Guard) Current(c *gin.Context, ino object.InodeID) (*object.Inode, error) {
	if err := g.readLabels(c, ino); err != nil {
		return nil, err
	}
	n := stateOf(c).labels[ino].Inode
	if n == nil || n.Names() == 0 {
		return nil, nil
	}
	return n, g.Authorize(c, ino, auth.Read)
}

// MarkGone lets the response include, without a ticket, a record that stands in for an inode that is gone.
func MarkGone(c *gin.Context, n *object.Inode) {
	st := stateOf(c)
	st.found[n.ID], st.tickets.mac = true, nil
}
