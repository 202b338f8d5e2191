package replication

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// fenceAbove sets the fence of another attempt of a retry. That begins with the bytes of high.
func fenceAbove(t *testing.T, n *Node, retry context.Context, id object.PartitionID, high []byte) {
	t.Helper()
	token := mutationOf(retry).LogToken()
	token.Fence = append(high, make([]byte, len(object.FenceID{})-len(high))...)
	_, err := n.coord.Apply(t.Context(), id, &namespace.Command{Token: token, Fence: &namespace.Fence{}})
	must(t, err)
}

// Each retry whose connection was reset has left its fence, and the highest of them stays.
func TestRetryOvercomesTheFencesOfEarlierRetries(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, err := n.Resolve(ctx, "box", "")
		must(t, err)
		_, retry := attempts(ctx)
		fenceAbove(t, n, retry, root.ID.Partition(), []byte{0xff, 0xff})
		_, _, err = n.Create(retry, root.ID, "dir", NewNode{Type: object.TypeDirectory, Mode: 0o755}, true)
		must(t, err)
	})
}

// The other retry may never finish, so this one must not report that it has lost.
func TestMkdirThatAnotherRetryHasFencedGoesOn(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		root, err := n.Resolve(ctx, "box", "")
		must(t, err)
		_, retry := attempts(ctx)
		var fenced atomic.Bool
		watchEntries(n, func(c *namespace.Command, propose func() (*namespace.Result, error)) (*namespace.Result, error) {
			if c.Token != nil && c.Fence == nil && !fenced.Swap(true) {
				fenceAbove(t, n, retry, root.ID.Partition(), []byte{0xff, 0xff, 0xff})
			}
			return propose()
		})
		if _, _, err = n.Create(retry, root.ID, "dir", NewNode{Type: object.TypeDirectory, Mode: 0o755}, true); err != nil || !fenced.Load() {
			t.Errorf("mkdir returned %v; it was fenced: %t", err, fenced.Load())
		}
	})
}
