package chunks

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// repairPart is the missing chunks of an owner whose margin is at most some number.
type repairPart struct {
	owner  object.PartitionID
	margin int
	last   bool // it covers all that the owner's earlier parts have left, whatever the margin
}

// repairQueue hands out the parts that are closest to loss first. One goroutine adds and one takes.
type repairQueue struct {
	changed wait.Signal

	mu     sync.Mutex // guards what follows
	parts  []repairPart
	closed bool
}

func newRepairQueue() *repairQueue { return &repairQueue{changed: wait.NewSignal()} }

// add queues a part for each margin among an owner's missing chunks.
func (q *repairQueue) add(owner object.PartitionID, margins map[int]bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, margin := range slices.Sorted(maps.Keys(margins)) {
		q.parts = append(q.parts, repairPart{owner, margin, i == len(margins)-1})
	}
	slices.SortStableFunc(q.parts, func(a, b repairPart) int { return cmp.Compare(a.margin, b.margin) })
	q.changed.Notify()
}

func (q *repairQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Notify()
}

// take waits for a part. It returns false when the queue is closed and empty.
func (q *repairQueue) take() (part repairPart, ok bool) {
	for {
		q.mu.Lock()
		if ok = len(q.parts) > 0; ok {
			part, q.parts = q.parts[0], q.parts[1:]
		}
		closed := q.closed
		q.mu.Unlock()
		if ok || closed {
			return part, ok
		}
		<-q.changed
	}
}
