package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
)

func saveCursor(t *testing.T, n *Node, name string, position []byte) {
	t.Helper()
	store := *n.Parts.Cursors
	store.Interval = 0
	c, err := store.Open(t.Context(), name, new([]byte))
	Must(t, err)
	c.Save(t.Context(), position)
}

func storedCursor(t *testing.T, n *Node, name string) (position []byte) {
	t.Helper()
	_, err := n.Parts.Cursors.Open(t.Context(), name, &position)
	Must(t, err)
	return position
}

func TestLateCursorEntryUndoesNoOther(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := TwoNodes(t, nil)
		BeforeEntry(nodes[0], func(c *namespace.Command) bool { return c.SetXattr != nil }, func() {
			time.Sleep(time.Millisecond) // simulated
			saveCursor(t, nodes[1], "early", []byte("e"))
		})
		saveCursor(t, nodes[0], "late", []byte("l"))
		if early, late := storedCursor(t, nodes[0], "early"), storedCursor(t, nodes[1], "late"); string(early)+string(late) != "el" {
			t.Errorf("the cursors are %q and %q", early, late)
		}
	})
}

func TestCursorsLeaveSpaceForPauses(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		for i := range 40 {
			saveCursor(t, n, fmt.Sprint(i), make([]byte, 4<<10))
		}
		if storedCursor(t, n, "0") == nil || storedCursor(t, n, "39") != nil {
			t.Error("the first cursors must stay, and the last be refused")
		}
		_, err := n.PauseJob(ctx, "vacuum", true)
		Must(t, err)
	})
}

func TestRecoveryVoidsCursors(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := TwoNodes(t, nil)
		saveCursor(t, nodes[0], "walk", []byte("far"))
		AwaitApplied(t, nodes...)
		CloseAll(t, nodes...)
		cfg := nodes[0].Config
		Must(t, replication.Recover(t.Context(), cfg.Config, PlanOf(t, []control.NodeID{"n2"}, ReportOf(t, cfg))))
		n := OpenMember(t, cfg)
		if position := storedCursor(t, n, "walk"); position != nil {
			t.Errorf("the walk resumes at %q", position)
		}
		if saveCursor(t, n, "walk", []byte("near")); string(storedCursor(t, n, "walk")) != "near" {
			t.Error("a new position is not stored")
		}
	})
}
