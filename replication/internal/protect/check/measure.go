package check

import (
	"context"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// measureNodes has every node read its chunk directories, so that its lists show the files that came
// or went behind its back. Another node that fails to is not checked. A node of 0.4.0 needs no
// request, since it reads its directories for every list.
func (svc *Service) measureNodes(ctx context.Context, c *checker) error {
	var calls sync.WaitGroup
	for _, node := range svc.Cluster.Others() {
		calls.Go(func() {
			err := svc.awaitWork(ctx, node, workRequest{Key: workKey{Pass: c.hash.Seed}})
			if err != nil && !object.IsKind(err, object.KindNotSupported) {
				c.recordUnreachable(node, 0, err)
			}
		})
	}
	err := svc.Store.Measure(ctx)
	calls.Wait()
	return err
}
