package scope

import (
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file authorizes the steps of a mount's log, each inode by its own bucket.

// StepAuthorizer reads the inodes of steps that have yet to be applied, and returns the function that authorizes
// each step, in order.
func (g *Guard) StepAuthorizer(c *gin.Context, steps []replication.QueuedStep) (func(*replication.QueuedStep) error, error) {
	st := stateOf(c)
	if st == nil {
		return func(*replication.QueuedStep) error { return nil }, nil
	}
	var inodes []object.InodeID
	for i := range steps {
		inodes = append(inodes, steps[i].Inodes()...)
	}
	slices.Sort(inodes)
	clear(st.labels) // earlier steps of the request may have been applied since
	clear(st.buckets)
	err := g.readLabels(c, slices.Compact(inodes)...)
	if err != nil { // a partition that only later steps need must not stop the first
		err = g.readLabels(c, steps[0].Inodes()...)
	}
	return func(s *replication.QueuedStep) error { return g.authorizeStep(c, st, s) }, err
}

func (g *Guard) authorizeStep(c *gin.Context, st *state, s *replication.QueuedStep) error {
	switch s.Op {
	case replication.QueuedRename:
		st.hints[s.Over] = []object.Spot{{Dir: s.NewDir, Name: s.NewName}}
		fallthrough
	case replication.QueuedUnlink, replication.QueuedRevise:
		st.hints[s.Inode] = []object.Spot{{Dir: s.Dir, Name: s.Name}}
	}
	inodes := s.Inodes()
	if err := g.readLabels(c, inodes...); err != nil {
		return err
	}
	for _, id := range inodes {
		var err error
		switch {
		case st.buckets[id] != nil:
		case id == s.Part && id != s.Dir && id != s.Inode && (s.Op == replication.QueuedCreate || s.Op == replication.QueuedReserve):
			// The node creates nothing there unless it is a fragment of Dir.
		case s.Op == replication.QueuedCreate && id == s.Inode && st.labels[id].Inode == nil && st.buckets[s.Dir] != nil:
			// The create fails unless its ID is reserved for the holder, and with it all later steps.
			st.buckets[id] = st.buckets[s.Dir]
		default:
			err = g.Authorize(c, id, auth.Write)
		}
		if s.Op == replication.QueuedRevise && IsForbidden(err) && st.labels[id].Inode == nil {
			continue // it does nothing
		} else if err != nil {
			return err
		}
	}
	switch s.Op {
	case replication.QueuedLink:
		return g.AuthorizePair(c, s.Inode, s.Dir)
	case replication.QueuedCopy:
		return g.AuthorizePair(c, s.Source, s.Inode)
	case replication.QueuedRename:
		return g.AuthorizePair(c, s.Dir, s.NewDir)
	}
	return nil
}

// VisibleAfterLog returns those of the inodes, read after a log, that its response may include. If a result was
// replayed, nothing has authorized the steps that name them.
func (g *Guard) VisibleAfterLog(c *gin.Context, inodes []*object.Inode) []*object.Inode {
	st := stateOf(c)
	if st == nil || st.readsAll {
		return inodes
	}
	ids := make([]object.InodeID, len(inodes))
	for i, n := range inodes {
		ids[i] = n.ID
	}
	before := st.buckets
	st.labels, st.buckets = map[object.InodeID]replication.Label{}, map[object.InodeID][]object.InodeID{}
	if g.readLabels(c, ids...) != nil {
		return nil
	}
	return slices.DeleteFunc(inodes, func(n *object.Inode) bool {
		if roots := before[n.ID]; n.Names() == 0 && slices.Contains(roots, n.Home()) { // this request has removed its last name
			st.buckets[n.ID] = roots
			return false
		}
		return g.Authorize(c, n.ID, auth.Read) != nil
	})
}
