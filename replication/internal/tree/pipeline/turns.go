package pipeline

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
)

// turnTimeout bounds the wait for a turn, so that a request which hangs does not stop the others.
const turnTimeout = 2 * time.Second

// turns queues a node's requests for a versioned key while they contend for it. Each plans for the file
// that it has read, so all but one of those that run at once would have to start again.
type turns struct {
	mu     sync.Mutex
	queues map[txn.ObjectKey]*queue
}

type queue struct {
	slot     chan struct{}
	requests int
}

// turn is one request's place in a queue. Requests by ID have no key and never wait: the one whose turn it
// is may be recalling their mount's delegation.
type turn struct {
	*turns
	key     *txn.ObjectKey
	queue   *queue
	hasSlot bool
}

// await waits for the requests before this one, if the key has a queue. A request that has lost to
// another starts one.
func (t *turn) await(ctx context.Context, lost bool) {
	if t.key == nil || t.queue != nil || !t.join(lost) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	select {
	case t.queue.slot <- struct{}{}:
		t.hasSlot = true
	case <-ctx.Done():
	}
}

func (t *turn) join(start bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queue = t.queues[*t.key]; t.queue == nil {
		if !start {
			return false
		}
		if t.queues == nil {
			t.queues = map[txn.ObjectKey]*queue{}
		}
		t.queue = &queue{slot: make(chan struct{}, 1)}
		t.queues[*t.key] = t.queue
	}
	t.queue.requests++
	return true
}

func (t *turn) end() {
	if t.queue == nil {
		return
	}
	if t.hasSlot {
		<-t.queue.slot
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queue.requests--; t.queue.requests == 0 {
		delete(t.queues, *t.key)
	}
}
