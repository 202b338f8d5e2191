// Package check verifies the invariants of a whole store in bounded memory, and reports violations.
package check

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/orphans"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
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
	Jobs      *jobs.Runner
	Log       *slog.Logger
	FS        vfs.FS
	// Ready reports whether the node has started. Until then it does not know where chunks belong.
	Ready func() bool
	// MetadataPath is the directory of the job's checkpoint.
	MetadataPath string
	// DescribeFile names a file for an operator.
	DescribeFile func(context.Context, object.InodeID) string

	// Lists and Probes count this node's requests for pages of names, and about single copies or shards.
	Lists, Probes atomic.Int64

	// BeforeSurvey is a hook for tests, called on the node that surveys a partition and its files.
	BeforeSurvey func(context.Context, object.PartitionID)
	// OnHashStep is a hook for tests, called at each step of hashing a replica on this node.
	OnHashStep func(context.Context)

	captures captureTable
	job      job
	work     workTable
}

// Check verifies that every dentry refers to an inode, every inode has a name, link counts are
// right, every extent's chunk is recorded with the right reference count and is on disk, no chunk
// file is an orphan, locks do not conflict, and recorded bucket usage is right. It looks for each
// chunk on all its replica nodes, but for orphans only on this node. It is exact on an idle store;
// concurrent changes may appear as problems. It also compares each partition's replicas, which is
// exact under load too.
//
// Check is one pass by this node alone, which stops when ctx ends; Start has the cluster make a check.
// It reads all chunk headers, unless the cluster is a single node.
// It uses at most 64 MiB at any store size, and walks a consistent, idle store once (see DESIGN.md).
func (svc *Service) Check(ctx context.Context) (*Report, error) {
	limits := defaultLimits()
	limits.Headers = len(svc.Cluster.Others()) > 0
	return svc.CheckWithin(ctx, limits)
}

// CheckWithin is like Check, with the given limits.
func (svc *Service) CheckWithin(ctx context.Context, limits Limits) (*Report, error) {
	c := svc.newChecker(limits)
	err := svc.awaitMap(ctx)
	if err == nil {
		err = svc.runPass(ctx, c)
	}
	if err == nil {
		err = svc.findDamaged(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	return new(c.Report), nil
}

func (svc *Service) newChecker(limits Limits) *checker {
	c := newChecker(nodeTarget{svc}, limits)
	c.self, c.beforeSurvey = svc.Cluster.NodeID, svc.BeforeSurvey
	return c
}

// awaitMap returns once this node has adopted the current map.
func (svc *Service) awaitMap(ctx context.Context) error {
	s, err := svc.Coord.Control(ctx)
	if err != nil {
		return err
	}
	return svc.Cluster.AwaitEpoch(ctx, s.Epoch)
}

// runPass continues a pass until its report is complete, but for the damaged files.
func (svc *Service) runPass(ctx context.Context, c *checker) error {
	if c.Stage == stageReplicas {
		if err := svc.compareReplicas(ctx, c); err != nil {
			return err
		}
		if err := svc.findLostCuts(ctx, c); err != nil {
			return err
		}
		c.enter(stageDirectories)
	}
	if c.Stage == stageDirectories {
		if err := svc.measureNodes(ctx, c); err != nil {
			return err
		}
	}
	_, err := c.run(ctx)
	return err
}

// Limits bounds the resources of a check.
type Limits struct {
	MaxViewIdle time.Duration // how long a view may stay open unread
	Sums        int           // per array (there are two), 8 bytes each; a power of two, at least 2
	Rows        int           // per detail walk, about 130 bytes each
	Page        int           // IDs in one request for a node's list; 0 for the default
	Headers     bool          // read the header of every copy and shard
	All         bool          // for tests: treat every ID as suspect
}

const maxSums = 1 << 19

// defaultLimits allows 8 MiB of sums and under 56 MiB of rows, including the maps' spare capacity.
func defaultLimits() Limits { return Limits{MaxViewIdle: maxViewIdle, Sums: maxSums, Rows: 1 << 18} }
