package tree_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// copyOp is one more: it writes chunks, which may be on their way to other nodes for
// longer than its entries take.
func copyOp() CrashOp {
	return CrashOp{Name: "copy", Do: func(ctx context.Context, n *Node, tr CrashTree) error {
		_, err := n.Copy(ctx, "box", tr.Key("a/big"), "box", tr.Key("copy/of/big"), replication.CopyOptions{})
		return err
	}, Look: func(ctx context.Context, n *Node, tr CrashTree) (string, error) { return tr.At(ctx, n, "copy/of/big") }, Before: "-", After: "+"}
}

// TestCrashAtEveryStep lets the coordinator vanish before each step of each
// two-partition operation; whoever comes after must find, and leave, a sound tree.
func TestCrashAtEveryStep(t *testing.T) {
	need.Long(t)
	t.Parallel()
	for _, op := range append(CrashOps(), copyOp()) {
		t.Run(op.Name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				for crashAt := 1; ; crashAt++ {
					if !crashOnce(t, op, crashAt) {
						if crashAt < 3 {
							t.Fatalf("the operation has only %d steps: is it no transaction any more?", crashAt)
						}
						return
					}
				}
			})
		})
	}
}

// crashOnce runs op with a crash before its crashAt-th entry; false: it has fewer.
func crashOnce(t *testing.T, op CrashOp, crashAt int) bool {
	t.Helper()
	n, ctx := NewNode(t)
	tr := NewCrashTree(t, n, "")
	MustPut(t, n, "a/big", RandomBytes(1, 200000))
	CheckAtRest(t, n)

	var count atomic.Int32
	step := Vanishing(&count, crashAt)
	n.Parts.Coord.Hooks.BeforePropose.Store(&step)
	err := op.Do(ctx, n, tr)
	AwaitNoTransactions(t, n)
	n.Parts.Coord.Hooks.BeforePropose.Store(nil)
	if count.Load() < int32(crashAt) {
		if err != nil {
			t.Fatalf("without a crash: %v", err)
		}
		CheckAtRest(t, n)
		return false
	}
	ResolveAll(t, n)
	t.Logf("crash before entry %d: %v", crashAt, err)
	CheckAtRest(t, n)
	if _, err := op.Outcome(ctx, n, tr, err); err != nil {
		t.Fatalf("crash before entry %d: %v", crashAt, err)
	}
	// The same operation again must find a tree that it can work on. If it has happened, its source
	// may be gone or a whiteout, and its target taken.
	err = op.Do(ctx, n, tr)
	if err != nil && !slices.Contains([]object.Kind{object.KindNotFound, object.KindExists, object.KindIsDirectory}, object.KindOf(err)) {
		t.Fatalf("crash before entry %d, then again: %v", crashAt, err)
	}
	CheckAtRest(t, n)
	return true
}
