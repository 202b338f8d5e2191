// Package check verifies the invariants of a whole store in bounded memory, and reports violations.
package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service runs consistency checks. It is safe for concurrent use.
type Service struct {
	Background *background.Runner
	Cluster    *member.Member
	Coord      *txn.Coordinator
	Orphans    *orphans.Auditor
	Copies     *copies.Store
	Store      *chunk.Store

	Placement *chunks.Placement
	// DescribeFile names a file for an operator.
	DescribeFile func(context.Context, object.InodeID) string

	// Lists and Probes count this node's requests for pages of names, and about single copies or shards.
	Lists, Probes atomic.Int64

	captures captureTable
	work     workTable
}

// Check verifies that every dentry refers to an inode, every inode has a name, link counts are
// right, every extent's chunk is recorded with the right reference count and is on disk, no chunk
// file is an orphan, locks do not conflict, and recorded bucket usage is right. It looks for each
// chunk on all its replica nodes, but for orphans only on this node. It is exact on an idle store;
// concurrent changes may appear as problems. It also compares each partition's replicas, which is
// exact under load too.
//
// Check uses at most 64 MiB at any store size. It walks all metadata once, and once more for every
// 256 Ki suspect IDs (see DESIGN.md). It stops when ctx ends.
func (svc *Service) Check(ctx context.Context) (*Report, error) {
	return svc.CheckWithin(ctx, defaultLimits())
}

// CheckWithin is like Check, with the given limits.
func (svc *Service) CheckWithin(ctx context.Context, limits Limits) (*Report, error) {
	c := newChecker(nodeTarget{svc}, limits)
	if err := svc.compareReplicas(ctx, c); err != nil {
		return nil, err
	}
	if err := svc.findLostCuts(ctx, c); err != nil {
		return nil, err
	}
	if err := svc.measureNodes(ctx, c); err != nil {
		return nil, err
	}
	r, err := c.run(ctx)
	if err != nil {
		return nil, err
	}
	if r.Damaged, err = svc.findDamaged(ctx, c.lost); err != nil { // the findings still stand
		r.Damaged = append(r.Damaged, fmt.Sprintf("and perhaps others: %v", err))
	}
	return r, nil
}

// Limits bounds the resources of a check.
type Limits struct {
	MaxViewIdle time.Duration // how long a view may stay open unread
	Sums        int           // per array (there are two), 8 bytes each; a power of two, at least 2
	Rows        int           // per detail walk, about 130 bytes each
	Page        int           // IDs in one request for a node's list; 0 for the default
	All         bool          // for tests: treat every ID as suspect
}

// defaultLimits allows 8 MiB of sums and under 56 MiB of rows, including the maps' spare capacity.
func defaultLimits() Limits { return Limits{MaxViewIdle: maxViewIdle, Sums: 1 << 19, Rows: 1 << 18} }

// checker produces one report. Only the methods that lock mu are safe for concurrent use.
type checker struct {
	store  target
	limits Limits
	r      *Report
	hash   hasher
	inodes *sums
	chunks *sums
	// releasing counts the chunks whose files are being deleted. They are garbage, but cannot
	// account for an inode without a name.
	releasing int
	// For tests: the number of detail walks, and the most rows in one.
	detailWalks, maxRows int

	mu          sync.Mutex // guards what follows, and r.Problems
	counts      [problemKinds]int
	unreachable map[string]*unreachableNode // by node ID
	lost        map[object.ChunkID]bool
}

// unreachableNode is a node that failed to respond and is no longer probed.
type unreachableNode struct {
	chunks int // how many of its chunks were not checked
	cause  error
}

func newChecker(store target, limits Limits) *checker {
	limits.Page = cmp.Or(limits.Page, maxPage)
	return &checker{store: store, limits: limits, r: &Report{}, hash: newHasher(), lost: map[object.ChunkID]bool{},
		inodes: newSums(limits.Sums), chunks: newSums(limits.Sums)}
}

// addProblem records a problem. Each kind has its own limit, so that many of one kind do not hide
// another.
func (c *checker) addProblem(k ProblemKind, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts[k]++; c.counts[k] <= MaxProblems {
		c.r.Problems = append(c.r.Problems, Problem{k, fmt.Sprintf(format, args...)})
	}
}

// run surveys the store, inspects the suspect IDs, and completes the report.
func (c *checker) run(ctx context.Context) (*Report, error) {
	if err := c.survey(ctx); err != nil {
		return nil, err
	}
	if err := c.inspectSuspects(ctx); err != nil {
		return nil, err
	}
	for node, s := range c.unreachable {
		if s.chunks == 0 {
			continue
		}
		c.addProblem(ProblemUnchecked, "node %s did not answer: %d chunks that it should store were not checked (%v)",
			node, s.chunks, s.cause)
	}
	for k, n := range c.counts {
		if n > MaxProblems {
			if c.r.Unlisted == nil {
				c.r.Unlisted = map[ProblemKind]int{}
			}
			c.r.Unlisted[ProblemKind(k)] = n - MaxProblems
		}
	}
	slices.SortFunc(c.r.Problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Text, b.Text))
	})
	return c.r, nil
}
