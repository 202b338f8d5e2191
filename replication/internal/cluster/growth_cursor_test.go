package cluster_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/control"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// nodeWithUnusedWidth returns a node that has more partitions than retireBriefly can scan.
func nodeWithUnusedWidth(t *testing.T) *Node {
	n, ctx := NodeOf(t, 24)
	_, err := n.PauseJob(ctx, "storage-widths", true)
	Must(t, err)
	n.Parts.Cursors.Interval = 0
	Must(t, n.Parts.Buckets.EnsurePlacement(ctx, MustScheme(t, "replicated:1")))
	return n
}

// retireBriefly works as a new control leader that lasts for a few reads. It reports whether that was enough.
func retireBriefly(t *testing.T, n *Node) (ended bool) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	type ours struct{}
	var reads atomic.Int64
	n.Parts.Coord.Hooks.BeforeRead.Store(new(func(ctx context.Context) {
		if ctx.Value(ours{}) != nil && reads.Add(1) == 20 {
			cancel()
		}
	}))
	_, err := n.Parts.Growth.RetirementTask().Step(context.WithValue(ctx, ours{}, true))
	if ctx.Err() == nil {
		Must(t, err)
	}
	return ctx.Err() == nil
}

func TestWidthIsRetiredDespiteChangesOfLeader(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := nodeWithUnusedWidth(t)
		for leaders := 0; ControlOf(t, n).Layout(1) != nil; leaders++ {
			if leaders == 20 {
				t.Fatal("the scans do not end")
			}
			retireBriefly(t, n)
		}
	})
}

func TestResumedRetirementSparesAChunkBehindItsCursor(t *testing.T) {
	for _, during := range []string{"the search", "the last scan"} {
		SimulateCase(t, during, func(t *testing.T) {
			n := nodeWithUnusedWidth(t)
			dir := BoxRoot(t, n)
			for i := 0; dir.Partition() != 1 || i == 0; i++ {
				dir = Mkdirs(t, n, fmt.Sprint(i))
			}
			for during == "the last scan" && ControlOf(t, n).Layout(1).Retiring == 0 {
				retireBriefly(t, n)
			}
			if retireBriefly(t, n) {
				t.Fatal("the scan was not interrupted")
			}
			single := MustScheme(t, "replicated:1")
			_, err := n.Parts.Coord.Apply(t.Context(), 1, &namespace.Command{SetScheme: &namespace.SetScheme{Inodes: []object.InodeID{dir}, Scheme: single}})
			Must(t, err)
			if file := NewFile(t, n, dir, "f", string(RandomBytes(1, 200_000))); !OnlyScheme(t, n, file.ID, single) {
				t.Fatalf("its chunks are %v", SchemesIn(t, n, file.ID))
			}
			// A leader that knows no cursors begins another retirement.
			r, err := n.Parts.Coord.ProposeControl(t.Context(), &control.Command{Retire: &control.Retire{Width: 1}})
			Must(t, err)
			Must(t, r.Err())
			for range 20 {
				retireBriefly(t, n)
			}
			if ControlOf(t, n).Layout(1) == nil {
				t.Error("the width was retired despite a chunk")
			}
		})
	}
}
