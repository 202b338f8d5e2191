// Package queue is the log of the changes that have returned before their commit. It keeps them in
// order, sends them, retries, and decides who learns of a failure. See DESIGN.md.
package queue

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// The log is sent once it has dueSteps steps, or its first is dueAge old.
	dueSteps, dueAge = 128, 250 * time.Millisecond
	// leastMemory is what the log may take however small the cache is.
	leastMemory = 2 << 20
	// SmallRequest is the size of the bodies that every proxy is assumed to pass, in bytes.
	SmallRequest = 1 << 20
)

// Cluster is the part of api.Client that applies steps.
type Cluster interface {
	ApplyLog(ctx context.Context, l api.Log) (*api.LogApplied, error)
}

// Options configure a Queue. All are required.
type Options struct {
	// Monitor guards the queue, whose methods need it locked. Those that wait release it meanwhile.
	Monitor *op.Monitor
	Cluster Cluster
	Owner   Owner
	Losses  *Losses
	Journal *journal.Journal // may be nil
	// MemoryBytes is the memory that the queue shares with the cache.
	MemoryBytes int64
	// Keep returns a context with an idempotency token, and that token. TokenLife is how long the cluster
	// is trusted to know one.
	Keep      func(context.Context) (context.Context, *api.Kept)
	TokenLife time.Duration
}

// Owner shows the effects of queued steps, and so must learn their outcomes. Its methods may release the
// lock. Until they return, no later step is sent, and no wait for those steps ends.
type Owner interface {
	Committed(Commit)
	Failed([]Failed)
}

// Commit is the result of one request.
type Commit struct {
	Steps []*Step
	Runs  []api.LogRun
	Attrs map[object.InodeID]*object.Inode // of the inodes that the steps change; some may be missing
	// Settled has those of the inodes that no further step changes, with their last provisional version, or 0.
	Settled map[object.InodeID]uint64
}

// Queue is the log.
type Queue struct {
	Options
	steps   []*Step
	pending map[object.InodeID]int // how many of them change an inode
	shown   map[object.InodeID]*shown
	bytes   int64
	cost    float64
	last    uint64 // the number of the newest step
	ended   uint64 // the steps up to this number have ended, and the Owner knows
	awaited uint64 // somebody waits for those up to this one

	sender
	recording
	discarded discarded
	failing   bool // a refusal is being reported
}

// shown is what the steps make of an inode.
type shown struct {
	version uint64 // the last provisional one, or 0
	whole   *Step  // has all content of that version; may be nil
	// appendOffset is the lowest offset that an append was given.
	appendOffset int64
}

// New returns an empty queue.
func New(o Options) *Queue {
	return &Queue{Options: o, pending: map[object.InodeID]int{}, shown: map[object.InodeID]*shown{}, recording: recording{Tx: journal.Tx{Journal: o.Journal}},
		sender: sender{tried: make(chan struct{}), rate: firstRate, passes: SmallRequest, limit: api.MaxLogSteps}}
}

// Bytes returns the memory that the steps take.
func (q *Queue) Bytes() int64 { return q.bytes }

// Pending returns, for each inode, how many steps change it. The caller must not modify that.
func (q *Queue) Pending() map[object.InodeID]int { return q.pending }

// All returns the steps in order.
func (q *Queue) All() iter.Seq[*Step] { return slices.Values(q.steps) }

// Newest returns the number of the last step that was queued.
func (q *Queue) Newest() uint64 { return q.last }

// Last returns the newest step if another may be merged into it, or nil.
func (q *Queue) Last() *Step {
	if n := len(q.steps); n > 0 && q.steps[n-1].token == nil && q.steps[n-1].number > max(q.sent, q.discarded.upTo) {
		return q.steps[n-1]
	}
	return nil
}

// Content returns the whole content of a file's provisional version if a step has it, or nil. The caller
// must not modify that, nor use it without the lock.
func (q *Queue) Content(id object.InodeID, version uint64) []byte {
	if s := q.shown[id]; s != nil && s.version == version && s.whole != nil {
		return s.whole.Content
	}
	return nil
}

// AppendOffset returns the lowest offset at which programs may have seen a queued append to a file, or else
// object.MaxFileSize. Another client can still take that place.
func (q *Queue) AppendOffset(file object.InodeID) int64 {
	if s := q.shown[file]; s != nil {
		return s.appendOffset
	}
	return object.MaxFileSize
}

// Push queues a step.
func (q *Queue) Push(s *Step) {
	q.last++
	s.number = q.last
	q.add(s)
	q.saveStep(s)
	q.schedule()
}

// add appends a step that has its number.
func (q *Queue) add(s *Step) {
	s.queuedAt, s.cost = time.Now(), costOf(s.Growth())
	if n := len(q.steps); n > 0 && q.steps[n-1].partition() != s.partition() || s.Op == api.StepCopy {
		s.cost += runCost
	} else if s.Op == api.StepRevise || len(s.Ranges) > 1 {
		s.cost += aloneCost
	}
	q.steps, q.bytes, q.cost = append(q.steps, s), q.bytes+int64(s.bytes()), q.cost+s.cost
	for _, id := range s.Inodes() {
		if q.pending[id]++; q.shown[id] == nil {
			q.shown[id] = &shown{appendOffset: object.MaxFileSize}
		}
	}
	q.noteContent(s)
}

// Merge lets a function merge a later change of the same inodes into the Last step.
func (q *Queue) Merge(merge func(*Step)) {
	s := q.Last()
	bytes, cost := s.bytes(), costOf(s.Growth())
	merge(s)
	grown := costOf(s.Growth()) - cost
	q.bytes, q.cost, s.cost = q.bytes+int64(s.bytes()-bytes), q.cost+grown, s.cost+grown
	q.noteContent(s)
	q.saveStep(s)
	q.schedule()
}

func (q *Queue) noteContent(s *Step) {
	if s.Version == 0 {
		return
	}
	file := q.shown[object.InodeID(s.Inode)]
	file.version, file.whole = s.Version, nil
	if s.Append {
		file.appendOffset = min(file.appendOffset, s.Ranges[0].Offset)
	}
	if s.Op == api.StepCreate || s.Op == api.StepWrite && s.Truncate && s.Ranges[0].Offset == 0 {
		file.whole = s
	}
}

// forget undoes the accounting of Push for a step that has ended. It adds the inodes that have no further
// step to settled. Call saveLog afterwards.
func (q *Queue) forget(s *Step, settled map[object.InodeID]uint64) {
	q.endToken(s)
	if q.Tx.Remove(&s.record); s.buffer != nil {
		q.unusedBuffers = append(q.unusedBuffers, s.buffer)
	}
	if file := q.shown[object.InodeID(s.Inode)]; file != nil && file.whole == s {
		file.whole = nil
	}
	q.bytes, q.cost = q.bytes-int64(s.bytes()), max(0, q.cost-s.cost)
	for _, id := range s.Inodes() {
		if q.pending[id]--; q.pending[id] == 0 {
			settled[id] = q.shown[id].version
			delete(q.pending, id)
			delete(q.shown, id)
		}
	}
}

// noteEnded lets the waits end that need no step which is left.
func (q *Queue) noteEnded() {
	if q.ended = q.last; len(q.steps) > 0 {
		q.ended = q.steps[0].number - 1
	}
}

func (q *Queue) memory() int64 { return max(q.MemoryBytes/4, leastMemory) }

// Takes reports whether a step with so many bytes of data could be queued at all.
func (q *Queue) Takes(bytes int64) bool {
	return bytes <= api.MaxStepBytes && bytes <= q.memory()/2 && costOf(bytes) <= float64(q.rate)
}

// HasRoom reports whether such a step can be queued now. An old first step shows that the rate is too high.
func (q *Queue) HasRoom(bytes int64) bool {
	return len(q.steps) == 0 || q.cost+costOf(bytes) <= float64(q.rate) && q.bytes+bytes <= q.memory() &&
		time.Since(q.steps[0].queuedAt) < dueAge+time.Second
}

// isDue reports whether the log should be sent now.
func (q *Queue) isDue() bool {
	if len(q.steps) == 0 {
		return false
	}
	first := q.steps[0]
	return first.number <= max(q.awaited, q.sent) || len(q.steps) > simhook.Size(simhook.BatchCalls, dueSteps) ||
		q.cost >= float64(q.rate)/2 || q.bytes >= min(q.memory()/2, int64(q.mostBytes())) || time.Since(first.queuedAt) >= dueAge
}

// schedule has the log sent when that is due.
func (q *Queue) schedule() {
	switch {
	case q.sending || len(q.steps) == 0:
	case q.isDue():
		q.sending = q.Monitor.Go(q.sendAll)
	case q.timer == nil:
		q.timer = time.AfterFunc(dueAge-time.Since(q.steps[0].queuedAt), func() {
			q.Monitor.Lock()
			defer q.Monitor.Unlock()
			q.timer = nil
			q.schedule()
		})
	}
}
