package replication

import (
	"context"
	"errors"

	"github.com/skshohagmiah/bucketdb/replication/internal/access"
)

// repeatIfViewLost repeats a read during which the node that served it has failed.
func repeatIfViewLost[T any](read func() (T, error)) (T, error) {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		result, err := read()
		if attempt == attempts || !errors.Is(err, access.ErrViewLost) {
			return result, err
		}
	}
}

// readByKey is byKey for reads, which are safe to repeat.
func readByKey[T any](ctx context.Context, n *Node, bucket string, shown func(*SnapshotTree) (T, error), live func() (T, error)) (T, error) {
	return repeatIfViewLost(func() (T, error) { return byKey(ctx, n, bucket, shown, live) })
}
