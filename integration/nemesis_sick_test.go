package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/workload"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// progressTime bounds the wait for the well nodes. The simulator checks the promised 10 s.
const progressTime = time.Minute

// faultsOfHalfWorkingNodes strike the control leader, and last until the others have made progress.
var faultsOfHalfWorkingNodes = []fault{
	{"close a leader's peer port", harmLinks(func(nodes, sick int) []harness.Cut {
		return harness.ToPeerPort(harness.Deafen(nodes, sick))
	})},
	{"keep a leader from dialing", harmLinks(func(nodes, sick int) []harness.Cut {
		return harness.ToPeerPort(harness.Mute(nodes, sick))
	})},
	{"lose 40 % of a leader's packets", harmLinks(func(nodes, sick int) []harness.Cut {
		return harness.Lossy(harness.Isolate(nodes, sick), 0.4)
	})},
	{"cut one link of a leader", func(ctx context.Context, n *nemesis) error {
		end, err := n.controlLeader(ctx)
		if err != nil {
			return err
		}
		if err := n.c.Cut(ctx, harness.Split([]int{end}, []int{(end + 1) % len(n.c.Nodes)})...); err != nil {
			return err
		}
		return errors.Join(n.awaitProgress(ctx, -1), n.c.Cut(ctx))
	}},
	{"starve a leader", func(ctx context.Context, n *nemesis) error {
		sick, err := n.controlLeader(ctx)
		if err != nil {
			return err
		}
		starving, feed := context.WithCancel(ctx)
		var g errgroup.Group
		g.Go(func() (err error) {
			for node := n.c.Nodes[sick]; err == nil && wait.Sleep(starving, 20*time.Millisecond) == nil; {
				err = errors.Join(node.Pause(), wait.Sleep(ctx, 850*time.Millisecond), node.Resume())
			}
			return err
		})
		err = n.awaitProgress(ctx, sick)
		feed()
		return errors.Join(err, g.Wait())
	}},
}

func harmLinks(cuts func(nodes, sick int) []harness.Cut) func(context.Context, *nemesis) error {
	return func(ctx context.Context, n *nemesis) error {
		sick, err := n.controlLeader(ctx)
		if err != nil {
			return err
		}
		if err := n.c.Cut(ctx, cuts(len(n.c.Nodes), sick)...); err != nil {
			return err
		}
		return errors.Join(n.awaitProgress(ctx, sick), n.c.Cut(ctx))
	}
}

// controlLeader returns the node that leads the control group, if all nodes are well.
func (n *nemesis) controlLeader(ctx context.Context) (int, error) {
	var s api.Cluster
	err := harness.Poll(ctx, progressTime, func() error {
		done, err := n.command(ctx, "status", func(c *api.Client) (err error) { s, err = c.Cluster(ctx); return err })
		if err == nil && (!done || len(s.Faults) > 0 || len(s.Partitions) == 0 || s.Partitions[object.Control].Leader == "") {
			err = fmt.Errorf("the cluster has not recovered from the last fault: %+v", s.Faults)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	leader, _, _ := strings.Cut(s.Partitions[object.Control].Leader, "#")
	return slices.IndexFunc(n.c.Nodes, func(node *harness.Node) bool { return node.ID == leader }), nil
}

// awaitProgress waits until each node but the sick one names a fault, and has by itself served
// writes to all partitions and a change of a bucket's settings.
func (n *nemesis) awaitProgress(ctx context.Context, sick int) error {
	var g errgroup.Group
	for i, node := range n.c.Nodes {
		if i == sick {
			continue
		}
		g.Go(func() error {
			c, err := node.Client(api.ClientOptions{AnswerTimeout: 10 * time.Second, Retries: -1})
			if err != nil {
				return err
			}
			defer c.Close()
			return harness.Poll(ctx, progressTime, func() error {
				if h, err := c.HealthReport(ctx, 0); err != nil || h.Faults == "" {
					return fmt.Errorf("%s is not ready, or names no fault: %v", node.ID, err)
				}
				if _, err := c.SetVersioning(ctx, workload.Bucket, false); err != nil { // records an epoch in every partition
					return fmt.Errorf("%s makes no progress: %w", node.ID, err)
				}
				return nil
			})
		})
	}
	return g.Wait()
}
