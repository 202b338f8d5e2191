package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// checkRanges: of owners that have no replica at a node, the leader's sums agree with the
// node's files; a file that goes is told by its range, and comes back.
func checkRanges(t *testing.T, nodes []*Node) {
	t.Helper()
	asked, live := 0, liveChunks(t, nodes[0])
	for _, c := range live {
		i := slices.IndexFunc(nodes, func(n *Node) bool {
			return n.coord.Partitions()[c.ID.Owner].Local() == nil && n.repair.StoresNow(placement.NodeID(n.cfg.NodeID), c)
		})
		if i < 0 {
			continue
		}
		n := nodes[i]
		eventually(t, "the same map at the owner", func() error {
			if err := keepExactly(t.Context(), n, c.ID.Owner, live); err != nil {
				return err
			}
			if list, err := n.repair.DifferingRanges(t.Context(), c.ID.Owner); err != nil || len(list) > 0 {
				return fmt.Errorf("ranges %d of partition %d differ: %v", list, c.ID.Owner, err)
			}
			return nil
		})
		if err := n.chunks.Delete(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
		var list []int
		var err error
		waitFor(t, "the owner's leader to answer", func() bool { // until then all ranges differ
			list, err = n.repair.DifferingRanges(t.Context(), c.ID.Owner)
			return len(list) < chunks.Ranges
		})
		if err != nil || len(list) != 1 || list[0] != int(c.ID.Upload[0]) {
			t.Fatalf("ranges %d differ, %v went: %v", list, c.ID, err)
		}
		if left, err := n.repair.CompareOnce(t.Context()); left || err != nil {
			t.Fatalf("left %v, %v", left, err)
		}
		if ok, err := n.chunks.Has(c.ID); err != nil || !ok {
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
	err := n.chunks.Each(ctx, owner, object.ChunkID{}, func(id object.ChunkID) error {
		if !slices.ContainsFunc(live, func(c namespace.ChunkRef) bool { return c.ID == id }) {
			orphans = append(orphans, id)
		}
		return nil
	})
	for _, id := range orphans {
		err = errors.Join(err, n.chunks.Delete(ctx, id))
	}
	if err == nil {
		_, err = n.repair.CompareOnce(ctx)
	}
	return err
}
