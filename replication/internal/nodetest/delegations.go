package nodetest

import (
	"bytes"
	"context"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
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
	Must(t, n.Parts.Coord.Require(t.Context(), formats.QueuedConditions))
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

// UseTrees makes the queued calls of formats.QueuedTrees, and some that the log must refuse.
func UseTrees(t *testing.T, n *Node, root object.InodeID) {
	h, directory, file := NewHolder(t, n), replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
	dir := CreateIn(t, n, root, "tree", directory)
	first, _, err := h.Create(replication.DelegatedCreation{Dir: dir, Name: "first", Reserve: true}, "text")
	Must(t, err)
	apply := func(calls ...replication.DelegatedCall) {
		t.Helper()
		if applied, err := n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: calls}); err != nil || applied.Calls != len(calls) {
			t.Fatalf("the batch: %+v, %v", applied, err)
		}
	}
	refuse := func(kind object.Kind, call replication.DelegatedCall) {
		t.Helper()
		if _, err := n.ApplyBatch(h.Own(), replication.DelegatedBatch{Calls: []replication.DelegatedCall{call}}); !object.IsKind(err, kind) {
			t.Errorf("%+v: got %v, want kind %s", call, err, kind)
		}
	}
	wantMarked := func(name string, isDir, want bool) {
		t.Helper()
		Must(t, n.Parts.Coord.InView(t.Context(), dir.Partition(), func(v *namespace.View) error {
			e, err := v.LookupOne(dir, name, isDir)
			if err == nil && e.Marked != want {
				t.Errorf("%q is marked: %t, want %t", name, e.Marked, want)
			}
			return err
		}))
	}
	sub, link, small, large, linked := first.ID+1, first.ID+2, first.ID+3, first.ID+4, first.ID+5
	apply(replication.DelegatedCall{Op: replication.DelegatedCreate, Dir: dir, Name: "sub", Inode: sub, Node: directory},
		replication.DelegatedCall{Op: replication.DelegatedCreate, Dir: sub, Name: "link", Inode: link, Node: replication.NewNode{Type: object.TypeSymlink, Target: "../first"}},
		replication.DelegatedCall{Op: replication.DelegatedCreate, Dir: dir, Name: "small", Inode: small, Node: file, Unfilled: true},
		replication.DelegatedCall{Op: replication.DelegatedCreate, Dir: dir, Name: "large", Inode: large, Node: file, Unfilled: true},
		replication.DelegatedCall{Op: replication.DelegatedCreate, Dir: dir, Name: "linked", Inode: linked, Node: file, Unfilled: true},
		replication.DelegatedCall{Op: replication.DelegatedClaim, Dir: dir, Subdirs: []string{"sub"}})
	wantMarked("sub", true, true)
	wantMarked("small", false, true)
	if got, err := n.GetAttr(t.Context(), link); err != nil || got.Target != "../first" || got.Size != 8 {
		t.Errorf("the link is %+v, %v", got, err)
	}

	text := []byte("text")
	_, err = n.Link(h.Own(), linked, dir, "other")
	Must(t, err)
	refuse(object.KindConflict, replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "linked", Inode: linked, Content: text})
	refuse(object.KindConflict, replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "first", Inode: first.ID, Content: text})
	refuse(object.KindConflict, replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "small", Inode: large, Content: text})
	refuse(object.KindConflict, replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "small", Inode: small, Content: text, SeenChange: 1, SeenCtime: 1})
	refuse(object.KindNotEmpty, replication.DelegatedCall{Op: replication.DelegatedRmdir, Dir: dir, Name: "sub", Inode: sub})
	refuse(object.KindConflict, replication.DelegatedCall{Op: replication.DelegatedRmdir, Dir: dir, Name: "sub", Inode: dir})
	apply(replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "small", Inode: small, Content: text, Attr: replication.SetAttr{Mtime: new(int64(1000))}},
		replication.DelegatedCall{Op: replication.DelegatedFill, Dir: dir, Name: "large", Inode: large, Content: RandomBytes(3, 40_000)},
		replication.DelegatedCall{Op: replication.DelegatedUnlink, Dir: sub, Name: "link", Inode: link},
		replication.DelegatedCall{Op: replication.DelegatedRmdir, Dir: dir, Name: "sub", Inode: sub, At: 2000})
	wantMarked("small", false, false)
	if got, err := n.GetAttr(t.Context(), small); err != nil || got.Size != 4 || got.Mtime != 1000 || got.Version == small.Born() ||
		got.ETagValue != "1cb251ec0d568de6a929b520c4aed8d1" {
		t.Errorf("the filled file is %+v, %v", got, err)
	}
	if got, err := n.GetAttr(t.Context(), dir); err != nil || got.Nlink != 2 || got.Mtime != 2000 {
		t.Errorf("the directory is %+v, %v", got, err)
	}
}
