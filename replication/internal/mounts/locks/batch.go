package locks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A wait at another node occupies one of the connection's limited call slots. Waiters beyond
// maxRemoteWaits therefore share one repeated call per node.

const (
	// batchWait is how long a batched call waits for its first decision. New waiters join the next
	// call.
	batchWait = time.Second
	// maxBatch bounds the waiters in one call.
	maxBatch = 4096
)

// batcher polls other nodes for many waiters at once.
type batcher struct {
	mgr *Manager

	mu      sync.Mutex // guards the maps, whose keys are node IDs
	pending map[string][]*batchedWait
	running map[string]bool // a goroutine is polling the node
}

// batchedWait is one waiter in a batch.
type batchedWait struct {
	req    *lockRequest
	done   chan struct{} // closed once answer and err are set
	answer Answer
	err    error
}

// batchRequest is the request of MethodLockBatch. The response has one batchResult per request.
type batchRequest struct {
	Requests []lockRequest `cbor:"1,keyasint"`
	Wait     int64         `cbor:"2,keyasint"` // ms
}

type batchResult struct {
	Answer  Answer      `cbor:"1,keyasint"`
	Failed  bool        `cbor:"2,keyasint,omitempty"`
	Kind    object.Kind `cbor:"3,keyasint,omitempty"`
	Message string      `cbor:"4,keyasint,omitempty"`
}

func newBatcher(mgr *Manager) *batcher {
	return &batcher{mgr: mgr, pending: map[string][]*batchedWait{}, running: map[string]bool{}}
}

// poll waits at another node like queueTable.poll.
func (b *batcher) poll(ctx context.Context, node string, req *lockRequest, wait time.Duration) (Answer, error) {
	w := &batchedWait{req: req, done: make(chan struct{})}
	b.mu.Lock()
	b.pending[node] = append(b.pending[node], w)
	if !b.running[node] {
		b.running[node] = true
		b.mgr.Background.Go(func() { b.run(node) })
	}
	b.mu.Unlock()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-w.done:
		return w.answer, w.err
	case <-timer.C:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending[node] = slices.DeleteFunc(b.pending[node], func(c *batchedWait) bool { return c == w })
	select {
	case <-w.done: // decided at the last moment
		return w.answer, w.err
	default:
		return Answer{}, ctx.Err()
	}
}

// run polls a node until it has no waiters left.
func (b *batcher) run(node string) {
	for {
		b.mu.Lock()
		batch := slices.Clone(b.pending[node][:min(len(b.pending[node]), maxBatch)])
		if len(batch) == 0 {
			delete(b.pending, node)
			delete(b.running, node)
		}
		b.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		answers, err := b.call(node, batch)
		b.mu.Lock()
		for i, w := range batch {
			a := batchResult{}
			if err == nil {
				a = answers[i]
			}
			switch {
			case err != nil:
				w.err = err
			case a.Failed:
				w.err = object.Errorf(a.Kind, "%s", a.Message)
			case !a.Answer.Granted:
				continue
			}
			w.answer = a.Answer
			close(w.done)
			b.pending[node] = slices.DeleteFunc(b.pending[node], func(c *batchedWait) bool { return c == w })
		}
		b.mu.Unlock()
	}
}

func (b *batcher) call(node string, batch []*batchedWait) ([]batchResult, error) {
	q := batchRequest{Wait: batchWait.Milliseconds()}
	for _, w := range batch {
		q.Requests = append(q.Requests, *w.req)
	}
	ctx, cancel := context.WithTimeout(b.mgr.Background.Context(), batchWait+callMargin)
	defer cancel()
	answers, err := member.Call[[]batchResult](ctx, b.mgr.Cluster, node, member.MethodLockBatch, &q)
	if err == nil && len(answers) != len(batch) {
		err = object.Errorf(object.KindInternal, "node %s returned %d results for %d lock requests", node, len(answers), len(batch))
	}
	return answers, err
}

// serveBatch serves MethodLockBatch. It responds as soon as one request is decided.
func (mgr *Manager) serveBatch(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var q batchRequest
	if err := cbor.Unmarshal(request, &q); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a batch of lock requests: %w", err)
	}
	if len(q.Requests) > maxBatch {
		return nil, object.Errorf(object.KindInvalid, "a batch has %d lock requests: the limit is %d", len(q.Requests), maxBatch)
	}
	first, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make([]batchResult, len(q.Requests))
	var all sync.WaitGroup
	for i := range q.Requests {
		all.Go(func() {
			a, err := mgr.queues.poll(first, &q.Requests[i], time.Duration(q.Wait)*time.Millisecond)
			switch {
			case err != nil && first.Err() != nil: // another request was decided; this one polls again
				return
			case err != nil:
				answers[i] = batchResult{Failed: true, Kind: object.KindOf(err), Message: err.Error()}
			default:
				answers[i].Answer = a
			}
			if err != nil || a.Granted {
				cancel()
			}
		})
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return cbor.Marshal(answers)
}
