package mounts_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A mount has queued creates with reserved IDs when the upgrade is finished.
func TestReservedIDsOutlastTheBindingOfTheirHolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		cfg := NewConfig(t)
		cfg.Partitions, cfg.Env.Protocol = 2, formats.AutomaticProtocol
		n := SwitchTo(t, OpenNode(t, cfg), formats.Protocol)
		Must(t, errors.Join(n.Parts.Coord.Require(t.Context(), formats.Mirrors), n.HoldUpgrade(t.Context(), true)))
		b, err := n.CreateBucket(t.Context(), "held", "")
		Must(t, err)
		h, file := NewHolder(t, n), replication.NewNode{Type: object.TypeRegular, Mode: 0o644}
		as := func(user string) context.Context { return replication.WithHolderOf(h.Own(), h.ID, user) }
		create := func(user, name string, id object.InodeID) (*object.Inode, error) {
			made, _, err := n.CreateDelegated(as(user), replication.DelegatedCreation{Dir: b.Root, Name: name, Node: file, Body: strings.NewReader(""), ID: id, Reserve: id == 0})
			return made, err
		}
		old, err := create("ana", "old", 0)
		if Must(t, err); n.HolderOf(h.ID, "ana") != h.ID {
			t.Fatal("the holder has another ID than at a node of the previous release")
		}

		Must(t, n.FinishUpgrade(t.Context()))
		WaitFor(t, "the floor", func() bool { return n.HolderOf(h.ID, "ana") != h.ID })
		_, err = create("ana", "alone", old.ID+1)
		Must(t, err)
		calls := []replication.DelegatedCall{
			{Op: replication.DelegatedCreate, Dir: b.Root, Name: "dir", Inode: old.ID + 2, Node: replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}},
			{Op: replication.DelegatedCreate, Dir: old.ID + 2, Name: "file", Inode: old.ID + 3, Node: file},
		}
		if applied, err := n.ApplyBatch(as("ana"), replication.DelegatedBatch{Calls: calls}); err != nil || applied.Calls != len(calls) {
			t.Fatalf("the batch: %+v, %v", applied, err)
		}
		_, err = create("ana", "twice", old.ID+3)
		assert.Kind(t, err, object.KindInvalid)

		bound, err := create("ana", "bound", 0)
		Must(t, err)
		_, err = create("ben", "stolen", bound.ID+1)
		assert.Kind(t, err, object.KindInvalid)
		_, err = create("ana", "own", bound.ID+1)
		Must(t, err)
		_, err = create("", "late", bound.ID+2) // as a node does that has not seen the upgrade finish
		Must(t, err)
	})
}
