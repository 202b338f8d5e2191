package nodetest

import (
	"bytes"
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Holder speaks the delegation protocol by hand.
type Holder struct {
	t           *testing.T
	Node        *Node
	ID, Session object.ClientID
	Seq         uint64
}

// NewHolder returns a holder with a new session and no delegations.
func NewHolder(t *testing.T, n *Node) *Holder {
	return &Holder{t: t, Node: n, ID: types.RandomID(), Session: types.RandomID()}
}

// Own returns the context of one of the holder's changes.
func (h *Holder) Own() context.Context {
	h.Seq++
	return replication.WithToken(replication.WithHolder(h.t.Context(), h.ID), replication.Token{Session: h.Session, Seq: h.Seq})
}

// Acquire asks until the directory is granted.
func (h *Holder) Acquire(dir object.InodeID) (page *replication.DelegationPage) {
	h.t.Helper()
	WaitFor(h.t, "a grant", func() bool {
		h.Seq++
		var err error
		page, err = h.Node.Delegate(h.t.Context(), replication.DelegationRequest{Holder: h.ID, Seq: h.Seq, Dir: dir, Limit: 100})
		return err == nil && page.Grant != nil
	})
	return page
}

// Recalls returns the directories that are recalled, and acknowledges them.
func (h *Holder) Recalls(page *replication.DelegationPage) []object.InodeID {
	h.t.Helper()
	req := replication.DelegationRenewal{Holder: h.ID, Epoch: page.Grant.Epoch}
	resp, err := h.Node.RenewDelegations(h.t.Context(), page.Grant.Node, req)
	Must(h.t, err)
	req.Acked = resp.Last
	_, err = h.Node.RenewDelegations(h.t.Context(), page.Grant.Node, req)
	Must(h.t, err)
	return resp.Recalls
}

// Create makes a delegated creation, by default of a regular file.
func (h *Holder) Create(c replication.DelegatedCreation, content string) (*object.Inode, bool, error) {
	if c.Node.Type == 0 {
		c.Node = replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
	}
	c.Body, c.Write.Size = bytes.NewReader([]byte(content)), int64(len(content))
	return h.Node.CreateDelegated(h.Own(), c)
}

// ClaimNames makes the claim that a mount of 0.4.0 leaves behind, and returns its index. It marks the names, of
// which those of directories end with a slash.
func (h *Holder) ClaimNames(dir object.InodeID, names ...string) uint64 {
	h.t.Helper()
	step := namespace.Step{Claim: &namespace.ClaimNames{Dir: dir, Names: names, Inodes: true}}
	r, err := h.Node.Parts.Coord.Apply(h.Own(), dir.Partition(), &namespace.Command{Holder: h.ID, Batch: &namespace.Batch{Steps: []namespace.Step{step}}})
	Must(h.t, err)
	return r.Index
}
