package data_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkRanges: of owners that have no replica at a node, the leader's sums agree with the
// node's files; a file that goes is told by its range, and comes back.
func checkRanges(t *testing.T, nodes []*Node) {
	t.Helper()
	asked, live := 0, LiveChunks(t, nodes[0])
	for _, c := range live {
		i := slices.IndexFunc(nodes, func(n *Node) bool {
			return n.Parts.Coord.Partitions()[c.ID.Owner].Local() == nil && n.Parts.Repair.StoresNow(placement.NodeID(n.Config.NodeID), c)
		})
		if i < 0 {
			continue
		}
		n := nodes[i]
		Eventually(t, "the same map at the owner", func() error {
			if err := keepExactly(t.Context(), n, c.ID.Owner, live); err != nil {
				return err
			}
			if list, err := n.Parts.Repair.DifferingRanges(t.Context(), c.ID.Owner); err != nil || len(list) > 0 {
				return fmt.Errorf("ranges %d of partition %d differ: %v", list, c.ID.Owner, err)
			}
			return nil
		})
		if err := n.Parts.Chunks.Delete(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
		var list []int
		var err error
		WaitFor(t, "the owner's leader to answer", func() bool { // until then all ranges differ
			list, err = n.Parts.Repair.DifferingRanges(t.Context(), c.ID.Owner)
			return len(list) < chunks.Ranges
		})
		if err != nil || len(list) != 1 || list[0] != int(c.ID.Upload[0]) {
			t.Fatalf("ranges %d differ, %v went: %v", list, c.ID, err)
		}
		if left, err := n.Parts.Repair.CompareOnce(t.Context()); left || err != nil {
			t.Fatalf("left %v, %v", left, err)
		}
		if ok, err := n.Parts.Chunks.Has(c.ID); err != nil || !ok {
			t.Fatalf("%v did not come back: %v", c.ID, err)
		}
		if asked++; asked == 3 {
			break
		}
	}
	if asked == 0 {
		t.Fatal("no chunk of an owner elsewhere")
	}
}

// keepExactly makes a node fetch the live chunks of an owner that it lacks, and deletes its other
// files of that owner: a canceled put leaves some until the orphan audit.
func keepExactly(ctx context.Context, n *Node, owner object.PartitionID, live []namespace.ChunkRef) error {
	var orphans []object.ChunkID
	err := n.Parts.Chunks.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
		if !slices.ContainsFunc(live, func(c namespace.ChunkRef) bool { return c.ID == id }) {
			orphans = append(orphans, id)
		}
		return nil
	})
	for _, id := range orphans {
		err = errors.Join(err, n.Parts.Chunks.Delete(ctx, id))
	}
	if err == nil {
		_, err = n.Parts.Repair.CompareOnce(ctx)
	}
	return err
}
