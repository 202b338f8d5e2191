package replication

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount has queued creates with reserved IDs when the upgrade is finished.
func TestReservedIDsOutlastTheBindingOfTheirHolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		cfg.Partitions, cfg.Env.Protocol = 2, formats.AutomaticProtocol
		n := switchTo(t, openNode(t, cfg), formats.Protocol)
		must(t, errors.Join(n.coord.Require(t.Context(), formats.Mirrors), n.HoldUpgrade(t.Context(), true)))
		b, err := n.CreateBucket(t.Context(), "held", "")
		must(t, err)
		h, file := newHolder(t, n), NewNode{Type: object.TypeRegular, Mode: 0o644}
		as := func(user string) context.Context { return WithHolderOf(h.own(), h.id, user) }
		create := func(user, name string, id object.InodeID) (*object.Inode, error) {
			made, _, err := n.CreateDelegated(as(user), DelegatedCreation{Dir: b.Root, Name: name, Node: file, Body: strings.NewReader(""), ID: id, Reserve: id == 0})
			return made, err
		}
		old, err := create("ana", "old", 0)
		if must(t, err); n.HolderOf(h.id, "ana") != h.id {
			t.Fatal("the holder has another ID than at a node of the previous release")
		}

		must(t, n.FinishUpgrade(t.Context()))
		waitFor(t, "the floor", func() bool { return n.HolderOf(h.id, "ana") != h.id })
		_, err = create("ana", "alone", old.ID+1)
		must(t, err)
		calls := []DelegatedCall{
			{Op: DelegatedCreate, Dir: b.Root, Name: "dir", Inode: old.ID + 2, Node: NewNode{Type: object.TypeDirectory, Mode: 0o755}},
			{Op: DelegatedCreate, Dir: old.ID + 2, Name: "file", Inode: old.ID + 3, Node: file},
		}
		if applied, err := n.ApplyBatch(as("ana"), DelegatedBatch{Calls: calls}); err != nil || applied.Calls != len(calls) {
			t.Fatalf("the batch: %+v, %v", applied, err)
		}
		_, err = create("ana", "twice", old.ID+3)
		assert.Kind(t, err, object.KindInvalid)

		bound, err := create("ana", "bound", 0)
		must(t, err)
		_, err = create("ben", "stolen", bound.ID+1)
		assert.Kind(t, err, object.KindInvalid)
		_, err = create("ana", "own", bound.ID+1)
		must(t, err)
		_, err = create("", "late", bound.ID+2) // as a node does that has not seen the upgrade finish
		must(t, err)
	})
}

// useBoundHolders reserves inode IDs under both IDs of a holder, and spends each under the other.
func useBoundHolders(t *testing.T, n *Node) {
	b, err := n.CreateBucket(t.Context(), "bound", "ana")
	must(t, err)
	h := newHolder(t, n)
	create := func(user, name string, id object.InodeID) object.InodeID {
		made, _, err := n.CreateDelegated(WithHolderOf(h.own(), h.id, user), DelegatedCreation{Dir: b.Root, Name: name,
			Node: NewNode{Type: object.TypeRegular, Mode: 0o644}, Body: strings.NewReader(""), ID: id, Reserve: id == 0})
		must(t, err)
		return made.ID
	}
	create("ana", "b", create("", "a", 0)+1)
	create("", "d", create("ana", "c", 0)+1)
}
