package check

import (
	"context"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file shares the partitions of a survey among their leaders.

const (
	// helperAttempts is how often a node may fail in a round before the checking node does its share.
	helperAttempts = 2
	// electionPause lets the partitions of a failed node elect other leaders.
	electionPause = 5 * time.Second
)

// helpers are the other nodes. They are safe for concurrent use.
type helpers interface {
	// leader returns the node that leads a partition, or "" for this or an unknown one.
	leader(object.PartitionID) string
	// survey has a node survey a partition, and calls use with the result unless that fails.
	survey(ctx context.Context, node string, req workRequest, use func(*findings)) error
}

// surveyRemaining adds the partitions that are not done to sum. Each node takes its own in turn.
func (c *checker) surveyRemaining(ctx context.Context, sum *findings) error {
	var mu sync.Mutex // guards failures
	failures := map[string]int{}
	for parts := c.remaining(); len(parts) > 0; parts = c.remaining() {
		shares := c.assign(parts, failures)
		group, ctx := errgroup.WithContext(ctx)
		for _, node := range slices.Sorted(maps.Keys(shares)) {
			group.Go(func() error {
				if node == "" {
					return c.surveyHere(ctx, shares[node], sum)
				}
				err := c.surveyAt(ctx, node, shares[node], sum)
				if err == nil {
					return nil
				}
				mu.Lock()
				failures[node]++
				mu.Unlock()
				if object.IsKind(err, object.KindNotSupported) {
					return nil
				}
				return wait.Sleep(ctx, min(c.timeout(), electionPause))
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// assign returns the partitions that each node is to survey. "" is this node.
func (c *checker) assign(parts []object.PartitionID, failures map[string]int) map[string][]object.PartitionID {
	shares := map[string][]object.PartitionID{}
	for _, p := range parts {
		node := ""
		if c.helpers != nil {
			node = c.helpers.leader(p)
		}
		if failures[node] >= helperAttempts || c.isUnreachable(node) {
			node = ""
		}
		shares[node] = append(shares[node], p)
	}
	return shares
}

func (c *checker) surveyHere(ctx context.Context, parts []object.PartitionID, sum *findings) error {
	return c.walk(ctx, parts, func(p object.PartitionID, v targetView) error {
		share := newChecker(c.store, c.limits)
		share.self, share.beforeSurvey = c.self, c.beforeSurvey
		err := share.surveyAsRequested(ctx, c.requestFor(p), v)
		if err == nil {
			c.addPartition(sum, p, &share.findings)
		}
		return err
	})
}

func (c *checker) surveyAt(ctx context.Context, node string, parts []object.PartitionID, sum *findings) error {
	for _, p := range parts {
		if err := c.helpers.survey(ctx, node, c.requestFor(p), func(f *findings) { c.addPartition(sum, p, f) }); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) requestFor(p object.PartitionID) workRequest {
	c.stepping.Lock()
	defer c.stepping.Unlock()
	return workRequest{Key: workKey{Pass: c.Hash.Seed, Survey: true, Round: c.Rechecks, Partition: p}, Subject: c.self,
		Unreachable: slices.Collect(maps.Keys(c.Unreachable)), Timeout: c.timeout(), Sums: c.limits.Sums,
		Headers: c.Headers.rangeOf(p, time.Now())}
}

func (c *checker) addPartition(sum *findings, p object.PartitionID, f *findings) {
	c.step(func() {
		sum.merge(f)
		c.Done[p] = true
	})
}

// surveyAsRequested makes a new checker survey one partition.
func (c *checker) surveyAsRequested(ctx context.Context, req workRequest, v targetView) error {
	c.Hash.Seed, c.headers, c.began = req.Key.Pass, req.Headers, time.Now()
	if req.Subject != c.self {
		c.subject = req.Subject
	}
	if req.Timeout > 0 { // it grows with the age of the check
		c.timeout = func() time.Duration { return timeoutAt(req.Timeout*timeoutDivisor + time.Since(c.began)) }
	}
	for _, node := range req.Unreachable {
		c.Unreachable[node] = unreachableNode{}
	}
	if c.beforeSurvey != nil && req.Key.Round == 0 {
		c.beforeSurvey(ctx, req.Key.Partition)
	}
	return c.surveyPartition(ctx, req.Key.Partition, v, req.Key.Round == 0)
}

// surveyFor surveys a partition for another node, and returns the encoded findings.
func (svc *Service) surveyFor(ctx context.Context, req workRequest) ([]byte, error) {
	if req.Sums < 2 || req.Sums > maxSums || bits.OnesCount(uint(req.Sums)) != 1 {
		return nil, object.Errorf(object.KindInvalid, "a survey cannot have %d sums", req.Sums)
	}
	if !svc.Ready() {
		return nil, object.Errorf(object.KindUnavailable, "it is starting")
	}
	if err := svc.awaitMap(ctx); err != nil {
		return nil, err
	}
	if _, err := svc.Coord.Partition(req.Key.Partition); err != nil {
		return nil, err
	}
	c := svc.newChecker(Limits{Sums: req.Sums})
	err := c.walk(ctx, []object.PartitionID{req.Key.Partition}, func(_ object.PartitionID, v targetView) error {
		return c.surveyAsRequested(ctx, req, v)
	})
	if err != nil {
		return nil, err
	}
	return encode(&c.findings)
}

// leaders are the helpers of a real cluster.
type leaders struct {
	svc      *Service
	fetching wait.Mutex // keeps all but one result on the nodes that have them
}

func (l *leaders) leader(p object.PartitionID) string {
	if node, known := l.svc.Coord.Access.Leader(p); known && node != l.svc.Cluster.NodeID {
		return node
	}
	return ""
}

func (l *leaders) survey(ctx context.Context, node string, req workRequest, use func(*findings)) error {
	first, err := l.svc.awaitWork(ctx, node, req)
	if err != nil {
		if ctx.Err() == nil {
			l.svc.Log.Info("a node failed to survey a partition for a check", "peer", node, "partition", req.Key.Partition, "err", err)
		}
		return err
	}
	l.fetching.Lock()
	defer l.fetching.Unlock()
	result, err := first.whole(func(offset int) (slice, error) {
		req.Offset = offset
		resp, err := poll[workResponse](ctx, l.svc.Cluster, node, member.MethodCheckWork, req)
		return resp.Result, err
	})
	if err != nil {
		return err
	}
	f := newFindings(Limits{Sums: req.Sums})
	if err := decode(result, f); err != nil {
		return err
	}
	if slices.ContainsFunc(f.Report.Problems, func(p Problem) bool { return p.Kind >= problemKinds }) {
		return object.Errorf(object.KindNotSupported, "node %s has found a kind of problem that this release lacks", node)
	}
	use(f)
	return nil
}
