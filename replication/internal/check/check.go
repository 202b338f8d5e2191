// Package check verifies the invariants of a whole store in bounded memory, and reports violations.
package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/copies"
	"github.com/skshohagmiah/bucketdb/replication/internal/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/orphans"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/placement"
	"github.com/skshohagmiah/bucketdb/storage/chunk"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service runs consistency checks. It is safe for concurrent use.
type Service struct {
	Cluster *cluster.Member
	Coord   *coord.Coordinator
	Orphans *orphans.Auditor
	Copies  *copies.Store
	Store   *chunk.Store

	Places *chunks.Placement
}

// ProblemKind classifies a violated invariant by its effect on data. The list is append-only.
type ProblemKind uint8

// The kinds of problems, most severe first, except for later additions.
const (
	ProblemMissing    ProblemKind = iota // a recorded chunk has no file
	ProblemReferences                    // a chunk's reference count is wrong
	ProblemNames                         // names, inodes and link counts disagree
	ProblemStray                         // an orphan chunk: a file that no record refers to
	ProblemUnchecked                     // a node did not respond, so its chunks were not checked
	ProblemLocks                         // a file's locks are inconsistent
	ProblemUsage                         // a bucket's recorded usage differs from the sum of its inodes

	problemKinds
)

// String returns the kind's name on the wire.
func (k ProblemKind) String() string {
	switch k {
	case ProblemMissing:
		return "missing-data"
	case ProblemReferences:
		return "references"
	case ProblemNames:
		return "names"
	case ProblemStray:
		return "stray-data"
	case ProblemUnchecked:
		return "not-checked"
	case ProblemLocks:
		return "locks"
	case ProblemUsage:
		return "usage"
	}
	return fmt.Sprintf("ProblemKind(%d)", uint8(k))
}

// ProblemKinds returns all kinds in order.
func ProblemKinds() []ProblemKind {
	list := make([]ProblemKind, problemKinds)
	for k := range list {
		list[k] = ProblemKind(k)
	}
	return list
}

// Problem is one violation of an invariant.
type Problem struct {
	Kind ProblemKind
	Text string // a human-readable description
}

func (p Problem) String() string { return p.Kind.String() + ": " + p.Text }

// Report is the result of Check.
type Report struct {
	// The numbers of records examined. Chunks counts the records in the owner partitions.
	Inodes, Dentries, Extents, Chunks int
	// Open counts transactions in progress, and Garbage the items awaiting reclamation. Neither is
	// a fault, but when both are zero every count must be exact.
	Open, Garbage int
	// Problems lists at most MaxProblems of each kind, sorted by kind and text.
	Problems []Problem
	// Unlisted counts the omitted problems of each kind that has any. Which problems are listed is
	// arbitrary.
	Unlisted map[ProblemKind]int
}

// Truncated reports whether problems of a kind were omitted.
func (r *Report) Truncated(k ProblemKind) bool { return r.Unlisted[k] > 0 }

// MaxProblems is how many problems of one kind a report lists.
const MaxProblems = 1000

// Check verifies that every dentry refers to an inode, every inode has a name, link counts are
// right, every extent's chunk is recorded with the right reference count and is on disk, no chunk
// file is an orphan, locks do not conflict, and recorded bucket usage is right. It looks for each
// chunk on all its replica nodes, but for orphans only on this node. It is exact on an idle store;
// concurrent changes may appear as problems.
//
// Check uses at most 64 MiB at any store size. It walks all metadata once, and once more for every
// 256 Ki suspect IDs (see DESIGN.md). It stops when ctx ends.
func (svc *Service) Check(ctx context.Context) (*Report, error) {
	return svc.CheckWithin(ctx, defaultLimits())
}

// CheckWithin is like Check, with the given limits.
func (svc *Service) CheckWithin(ctx context.Context, limits Limits) (*Report, error) {
	return newChecker(nodeTarget{svc}, limits).run(ctx)
}

// defaultLimits allows 8 MiB of sums and under 56 MiB of rows, including the maps' spare capacity.
func defaultLimits() Limits { return Limits{Hold: maxViewIdle, Sums: 1 << 19, Rows: 1 << 18} }

// Limits bounds the resources of a check.
type Limits struct {
	Hold time.Duration // how long a view may stay open unread
	Sums int           // per array (there are two), 8 bytes each; a power of two, at least 2
	Rows int           // per detail walk, about 130 bytes each
	All  bool          // for tests: treat every ID as suspect
}

// target is the store being checked: a node, or a test's fake. It is used by one goroutine.
type target interface {
	partitions() []object.PartitionID
	// views opens a view of each partition, at nearly the same time.
	views(ctx context.Context, parts []object.PartitionID) ([]targetView, error)
	// owners returns, in order, the partitions that may own chunk files.
	owners() ([]object.PartitionID, error)
	// files calls fn for each chunk file of an owner, in ID order.
	files(ctx context.Context, owner object.PartitionID, fn func(object.ChunkID) error) error
	// chunkState, onDisk and uploading report the current state of one chunk's record, file and
	// upload.
	chunkState(ctx context.Context, id object.ChunkID) (live, releasing bool, err error)
	onDisk(id object.ChunkID) (bool, error)
	uploading(context.Context, object.UploadID) (bool, error)
	// replicas reports whether this node, and whether any other, should store a chunk now.
	replicas(c copies.Chunk) (here, elsewhere bool)
	// probe looks for a chunk on the other replica nodes that include selects. It is safe for
	// concurrent use.
	probe(ctx context.Context, c copies.Chunk, include func(node string) bool) ([]copies.Holding, error)
}

// targetView is the part of namespace.View that a check uses.
type targetView interface {
	Walk(context.Context, namespace.Visitor) error
	Close()
}

type nodeTarget struct{ svc *Service }

func (c nodeTarget) partitions() []object.PartitionID {
	return slices.Collect(c.svc.Coord.PartitionIDs(object.Control))
}

func (c nodeTarget) views(ctx context.Context, parts []object.PartitionID) ([]targetView, error) {
	local := make([]bool, len(parts)) // the local replica has every acknowledged entry
	for i, id := range parts {
		m, err := c.svc.Coord.CurrentMachine(ctx, id)
		if err != nil {
			return nil, err
		}
		local[i] = m != nil
	}
	list := make([]targetView, len(parts))
	for i, id := range parts { // local views open without waiting
		v, err := c.viewOf(ctx, id, local[i])
		if err != nil {
			closeViews(list[:i])
			return nil, err
		}
		list[i] = v
	}
	return list, nil
}

// viewOf opens a view of a partition. It uses the local replica if that was just found current and
// is not being replaced by a snapshot.
func (c nodeTarget) viewOf(ctx context.Context, id object.PartitionID, local bool) (targetView, error) {
	if r := c.svc.Coord.Partitions[id].Local(); local && r != nil {
		if v, err := r.Machine.Local(); err == nil {
			return v, nil
		}
	}
	return c.svc.Coord.View(ctx, id)
}

func (c nodeTarget) owners() ([]object.PartitionID, error) { return c.svc.Store.Partitions() }

func (c nodeTarget) files(ctx context.Context, owner object.PartitionID, fn func(object.ChunkID) error) error {
	return c.svc.Store.Each(ctx, owner, object.ChunkID{}, fn)
}

func (c nodeTarget) chunkState(ctx context.Context, id object.ChunkID) (live, releasing bool, err error) {
	if int(id.Owner) >= len(c.svc.Coord.Partitions) {
		return false, false, nil
	}
	err = c.svc.Coord.InView(ctx, id.Owner, func(v *namespace.View) (err error) {
		live, releasing, err = v.Knows(id)
		return err
	})
	return live, releasing, err
}

func (c nodeTarget) onDisk(id object.ChunkID) (bool, error) { return c.svc.Store.Has(id) }

func (c nodeTarget) uploading(ctx context.Context, u object.UploadID) (bool, error) {
	spared, err := c.svc.Orphans.InProgress(ctx, []object.UploadID{u})
	return spared[u], err
}

func (c nodeTarget) replicas(ch copies.Chunk) (here, elsewhere bool) {
	site, err := c.svc.Places.Locate(ch.ID, ch.Scheme)
	if err != nil {
		return true, false // without a placement, no other node can have it
	}
	for i := range site.Width() {
		switch site.Now(i) {
		case placement.NodeID(c.svc.Cluster.NodeID):
			here = true
		case placement.None:
		default:
			elsewhere = true
		}
	}
	return here, elsewhere
}

func (c nodeTarget) probe(ctx context.Context, ch copies.Chunk, include func(node string) bool) ([]copies.Holding, error) {
	return c.svc.Copies.Look(ctx, ch, func(node string) bool { return node != c.svc.Cluster.NodeID && include(node) })
}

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
}

// unreachableNode is a node that failed to respond and is no longer probed.
type unreachableNode struct {
	chunks int // how many of its chunks were not checked
	cause  error
}

func newChecker(store target, limits Limits) *checker {
	return &checker{store: store, limits: limits, r: &Report{}, hash: newHasher(),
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
		c.addProblem(ProblemUnchecked, "node %s did not answer: %d chunks that it should store were not checked (%v)", node, s.chunks, s.cause)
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
