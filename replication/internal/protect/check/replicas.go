package check

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// concurrentComparisons is how many partitions are compared at a time.
	concurrentComparisons = 4
	// compareAttempts allows for a replica that moves, restarts or skips the marker by a snapshot.
	compareAttempts = 2
	// retryPause precedes the second attempt. In that time a lost connection is dialed again.
	retryPause = time.Second
)

// comparison compares the replicas of all partitions. See "Replicas" in DESIGN.md.
type comparison struct {
	svc *Service
	c   *checker
}

// skippedNode is a node whose further replicas are not compared, so that it delays a check once.
type skippedNode struct {
	Replicas int
	Cause    string
}

// compareReplicas adds to c's report which replicas differ, and which were not compared.
func (svc *Service) compareReplicas(ctx context.Context, c *checker) error {
	run := &comparison{svc: svc, c: c}
	for parts := c.remaining(); len(parts) > 0; parts = c.remaining() {
		group, groupCtx := errgroup.WithContext(ctx)
		group.SetLimit(concurrentComparisons)
		for _, id := range parts {
			group.Go(func() error { return run.comparePartition(groupCtx, id) })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	for _, node := range slices.Sorted(maps.Keys(c.Skipped)) {
		skip := c.Skipped[node]
		c.addProblem(ProblemUnchecked, "%d replicas on node %s were not compared (%s)", skip.Replicas, node, skip.Cause)
	}
	return nil
}

func (run *comparison) comparePartition(ctx context.Context, id object.PartitionID) error {
	var waitUntil time.Time // for a node that restarts
	for attempt := 1; ; attempt++ {
		digests, failures, err := run.collect(ctx, id, run.nodesOf(id))
		if err != nil && (attempt >= compareAttempts || !types.IsTransient(err)) {
			return err
		}
		if attempt == 1 {
			waitUntil = time.Now().Add(run.c.timeout())
		}
		if err != nil || len(failures) > 0 && attempt < compareAttempts || run.mayReturn(failures) && time.Until(waitUntil) >= retryPause {
			if err := wait.Sleep(ctx, retryPause); err != nil {
				return err
			}
			continue
		}
		run.c.step(func() {
			run.record(id, digests, failures)
			if text := describeDifference(digests); text != "" {
				run.c.addProblem(ProblemReplicas, "partition %d %s", id, text)
			}
			run.c.Done[id] = true
		})
		return nil
	}
}

// mayReturn reports whether a node that has failed is worth waiting for.
func (run *comparison) mayReturn(failures map[string]error) bool {
	for node, err := range failures {
		if !object.IsKind(err, object.KindNotSupported) && !run.c.store.isGone(node) {
			return true
		}
	}
	return false
}

// nodesOf returns the nodes whose replica of a partition follows its log, by the adopted map.
func (run *comparison) nodesOf(id object.PartitionID) (nodes []string) {
	for _, r := range run.svc.Cluster.State().Replicas(id) {
		if !r.Lost && r.State >= control.Learner && r.State <= control.Demoting {
			nodes = append(nodes, string(r.ID.Node))
		}
	}
	return nodes
}

// collect returns the digests that the nodes not yet skipped have at one index, and why any has none.
func (run *comparison) collect(ctx context.Context, id object.PartitionID, nodes []string) (map[string]digest, map[string]error, error) {
	if len(nodes) < 2 {
		return nil, nil, nil
	}
	run.c.stepping.Lock()
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return run.c.Skipped[node] != nil })
	run.c.stepping.Unlock()

	m, failures := marker{id, object.ContentID(types.RandomID())}, map[string]error{}
	capturing := callEach(ctx, nodes, run.svc.requestCapture, m, failures)
	if _, err := run.svc.Coord.Propose(ctx, id, &namespace.Command{Unstage: &namespace.Unstage{Content: m.ID}}); err != nil {
		return nil, nil, err
	}
	digests := callEach(ctx, slices.Collect(maps.Keys(capturing)), run.svc.awaitDigest, m, failures)

	// The log may have the marker twice, and a replica may have skipped the first.
	first := ^uint64(0)
	for _, d := range digests {
		first = min(first, d.Index)
	}
	for node, d := range digests {
		if d.Index != first {
			failures[node] = object.Errorf(object.KindBusy, "its replica was catching up")
			delete(digests, node)
		}
	}
	return digests, failures, ctx.Err()
}

// callEach calls nodes concurrently. It adds their errors to failures.
func callEach[Resp any](ctx context.Context, nodes []string, call func(context.Context, string, marker) (Resp, error),
	m marker, failures map[string]error,
) map[string]Resp {
	responses, errs := make([]Resp, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { responses[i], errs[i] = call(ctx, node, m) })
	}
	calls.Wait()
	byNode := map[string]Resp{}
	for i, node := range nodes {
		if errs[i] != nil {
			failures[node] = errs[i]
		} else {
			byNode[node] = responses[i]
		}
	}
	return byNode
}

// record counts a partition's replicas as compared or skipped. One that has left is neither.
func (run *comparison) record(id object.PartitionID, digests map[string]digest, failures map[string]error) {
	skipped := run.c.Skipped
	if len(digests) > 1 {
		run.c.Report.Replicas += len(digests)
	}
	nodes := run.nodesOf(id)
	for _, node := range nodes {
		if _, has := digests[node]; has || len(nodes) < 2 {
			continue
		}
		if err := failures[node]; skipped[node] == nil && err != nil {
			skipped[node] = &skippedNode{Cause: err.Error()}
		}
		if skip := skipped[node]; skip != nil {
			skip.Replicas++
		}
	}
}

// describeDifference names the replicas that differ from the majority, or all if there is none. It
// returns "" if all are equal.
func describeDifference(digests map[string]digest) string {
	var alike [][]string // nodes with equal digests, the largest set first
	for _, node := range slices.Sorted(maps.Keys(digests)) {
		i := slices.IndexFunc(alike, func(nodes []string) bool { return maps.Equal(digests[nodes[0]].Sums, digests[node].Sums) })
		if i < 0 {
			i, alike = len(alike), append(alike, nil)
		}
		alike[i] = append(alike[i], node)
	}
	if len(alike) < 2 {
		return ""
	}
	slices.SortStableFunc(alike, func(a, b []string) int { return len(b) - len(a) })
	base := digests[alike[0][0]]
	var letters []string
	for letter := range 256 {
		if slices.ContainsFunc(alike, func(nodes []string) bool { return digests[nodes[0]].Sums[byte(letter)] != base.Sums[byte(letter)] }) {
			letters = append(letters, fmt.Sprintf("%q", rune(letter)))
		}
	}
	where := fmt.Sprintf("at index %d, in the records whose keys start with %s", base.Index, strings.Join(letters, ", "))
	if len(alike[0]) > len(digests)/2 {
		return fmt.Sprintf("differs on node %s from the majority (%s) %s",
			strings.Join(slices.Concat(alike[1:]...), " and node "), strings.Join(alike[0], ", "), where)
	}
	sets := make([]string, len(alike))
	for i, nodes := range alike {
		sets[i] = strings.Join(nodes, ", ")
	}
	return fmt.Sprintf("differs between nodes %s %s; no majority agrees", strings.Join(sets, " and "), where)
}
