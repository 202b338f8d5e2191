package check

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/progress"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The exported fields of the types in this file are encoded by their names, in checkpoints and in the
// results of surveys.

// stage is a part of a pass. See "A pass" in DESIGN.md.
type stage uint8

const (
	stageReplicas stage = iota
	stageDirectories
	stageSurvey
	stageRecheck
	stageDetail
	stageComplete // all problems are found
	stageDamage
)

func (s stage) String() string {
	return [...]string{"replicas", "directories", "survey", "recheck", "detail", "detail", "damage"}[s]
}

// findings is what the surveys of partitions add up to.
type findings struct {
	Report         Report
	Counts         [problemKinds]int // of the problems, listed or not
	Inodes, Chunks *sums
	// Releasing counts the chunks whose files are being deleted. They are garbage, but cannot
	// account for an inode without a name.
	Releasing   int
	Unreachable map[string]unreachableNode // by node ID
	Lost        map[object.ChunkID]bool
	// HeaderEnds has the first chunk whose headers were not read, for each partition that has one.
	HeaderEnds map[object.PartitionID]object.ChunkID
}

// unreachableNode is a node that failed to respond and is no longer probed.
type unreachableNode struct {
	Chunks int // how many of its chunks were not checked
	Cause  string
}

func newFindings(limits Limits) *findings {
	return &findings{Inodes: newSums(limits.Sums), Chunks: newSums(limits.Sums),
		Unreachable: map[string]unreachableNode{}, Lost: map[object.ChunkID]bool{}, HeaderEnds: map[object.PartitionID]object.ChunkID{}}
}

// add records a problem. Each kind has its own limit, so that many of one kind do not hide another.
func (f *findings) add(p Problem) {
	if f.Counts[p.Kind]++; f.Counts[p.Kind] <= MaxProblems {
		f.Report.Problems = append(f.Report.Problems, p)
	}
}

func (f *findings) addUnreachable(node string, n unreachableNode) {
	old := f.Unreachable[node]
	f.Unreachable[node] = unreachableNode{old.Chunks + n.Chunks, cmp.Or(old.Cause, n.Cause)}
}

// merge adds the findings of another partition.
func (f *findings) merge(other *findings) {
	r, o := &f.Report, &other.Report
	r.Inodes, r.Dentries, r.Extents, r.Chunks = r.Inodes+o.Inodes, r.Dentries+o.Dentries, r.Extents+o.Extents, r.Chunks+o.Chunks
	r.Open, r.Garbage, f.Releasing = r.Open+o.Open, r.Garbage+o.Garbage, f.Releasing+other.Releasing
	r.Headers += o.Headers
	maps.Copy(f.HeaderEnds, other.HeaderEnds)
	f.Inodes.merge(other.Inodes)
	f.Chunks.merge(other.Chunks)
	for _, p := range o.Problems {
		f.add(p)
	}
	for k, n := range other.Counts {
		f.Counts[k] += max(0, n-MaxProblems)
	}
	for node, n := range other.Unreachable {
		f.addUnreachable(node, n)
	}
	for id := range other.Lost {
		if len(f.Lost) < maxLost {
			f.Lost[id] = true
		}
	}
}

// markSuspects evaluates the sums, once they include all partitions.
func (f *findings) markSuspects(all bool) {
	f.Inodes.markSuspects(f.Report.Garbage > 0, all)
	f.Chunks.markSuspects(true, all)
	f.Report.Garbage += f.Releasing
}

func (f *findings) countSuspects() int { return f.Inodes.countSuspects() + f.Chunks.countSuspects() }

// pass is all that a pass has to remember.
type pass struct {
	findings
	Hash    hasher
	Headers headerPlan
	Stage   stage
	Done    map[object.PartitionID]bool // in this stage, round or walk

	Skipped   map[string]*skippedNode // by node ID
	Measured  map[string]bool         // the nodes that have read their directories, in this pass or an earlier
	Rechecks  int                     // the rounds that have begun
	Round     *findings               // of the recheck in progress
	Inspected uint64                  // the position where the next detail walk begins
	Walk      *detailWalk             // the one in progress
}

func newPass(limits Limits) *pass {
	return &pass{findings: *newFindings(limits), Hash: newHasher(), Headers: headerPlan{Read: limits.Headers}, Done: map[object.PartitionID]bool{},
		Skipped: map[string]*skippedNode{}, Measured: map[string]bool{}}
}

// checker makes a pass, or one partition's share of it. Only the methods that take a lock are safe for
// concurrent use. The lock order is stepping, mu.
type checker struct {
	*pass
	store  target
	limits Limits
	// self is this node, and subject the checking node if that is another.
	self, subject string
	// headers says which headers the survey of one partition reads, and began when that survey did.
	headers headerRange
	began   time.Time
	// helpers survey the partitions that they lead; nil if this node works alone.
	helpers helpers
	// timeout returns how long to wait for a node that has just failed to respond.
	timeout func() time.Duration
	// checkpoint is called after each step, when the pass can be encoded and later continued.
	checkpoint func()
	// For tests: a hook, the number of detail walks, and the most rows in one.
	beforeSurvey         func(context.Context, object.PartitionID)
	detailWalks, maxRows int

	stepping wait.Mutex // guards the pass while a stage works on several partitions or nodes at a time
	mu       sync.Mutex // guards the problems, Unreachable and Lost while chunks are probed
}

func newChecker(store target, limits Limits) *checker {
	limits.Page = cmp.Or(limits.Page, maxPage)
	return &checker{pass: newPass(limits), store: store, limits: limits,
		timeout: func() time.Duration { return 0 }, checkpoint: func() {}}
}

// step makes a change that records progress.
func (c *checker) step(change func()) {
	c.stepping.Lock()
	defer c.stepping.Unlock()
	change()
	c.checkpoint()
}

// enter begins a stage, or its next round or walk.
func (c *checker) enter(s stage) {
	c.step(func() {
		c.Stage = s
		clear(c.Done)
	})
}

// remaining returns the partitions that are not done. More can appear while a stage runs.
func (c *checker) remaining() []object.PartitionID {
	return slices.DeleteFunc(c.store.partitions(), func(p object.PartitionID) bool { return c.Done[p] })
}

// persist calls try until it reports true, or the timeout since its first failure has run out.
func (c *checker) persist(ctx context.Context, try func() bool) {
	if try() {
		return
	}
	for end := time.Now().Add(c.timeout()); time.Until(end) >= retryPause; progress.Note(ctx) {
		if wait.Sleep(ctx, retryPause) != nil || try() {
			return
		}
	}
}

func (c *checker) addProblem(k ProblemKind, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.add(Problem{k, fmt.Sprintf(format, args...)})
}

// run continues the pass from its survey on, and completes the report.
func (c *checker) run(ctx context.Context) (_ *Report, err error) {
	if c.Stage < stageSurvey {
		c.enter(stageSurvey)
	}
	for c.Stage < stageComplete {
		switch c.Stage {
		case stageSurvey:
			err = c.survey(ctx)
		case stageRecheck:
			err = c.recheck(ctx)
		default:
			err = c.inspectSuspects(ctx)
		}
		if err != nil {
			return nil, err
		}
	}
	for node, n := range c.Unreachable {
		if n.Chunks > 0 {
			c.addProblem(ProblemUnchecked, "node %s did not answer: %d chunks that it should store were not checked (%s)",
				node, n.Chunks, n.Cause)
		}
	}
	r := &c.Report
	for k, n := range c.Counts {
		if n > MaxProblems {
			if r.Unlisted == nil {
				r.Unlisted = map[ProblemKind]int{}
			}
			r.Unlisted[ProblemKind(k)] = n - MaxProblems
		}
	}
	slices.SortFunc(r.Problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Text, b.Text))
	})
	return r, nil
}
