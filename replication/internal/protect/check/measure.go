package check

import (
	"context"
	"slices"
	"sync"
)

// measureNodes has every node read its chunk directories, so that its lists show the files that came
// or went behind its back. Another node that fails to is not checked.
func (svc *Service) measureNodes(ctx context.Context, c *checker) error {
	nodes := slices.DeleteFunc(append(svc.Cluster.Others(), c.self), func(node string) bool { return c.Measured[node] })
	errs := make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() {
			if errs[i] = svc.measure(ctx, c, node); errs[i] == nil {
				c.step(func() { c.Measured[node] = true })
			}
		})
	}
	calls.Wait()
	for i, err := range errs {
		if err != nil && nodes[i] == c.self {
			return err
		} else if err != nil {
			c.recordUnreachable(nodes[i], 0, err)
		}
	}
	return ctx.Err()
}

func (svc *Service) measure(ctx context.Context, c *checker, node string) (err error) {
	if node == c.self {
		return svc.Store.Measure(ctx)
	}
	c.persist(ctx, func() bool {
		_, err = svc.awaitWork(ctx, node, workRequest{Key: workKey{Pass: c.Hash.Seed}})
		return err == nil || c.store.isGone(node)
	})
	return err
}
