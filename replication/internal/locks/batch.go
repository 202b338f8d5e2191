package locks

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Who waits for a lock at another node takes one of the calls that a connection has room
// for. When those for locks are taken, all others who wait there ask together: one call
// after another, each for all of them.

const (
	// crowdWait is how long one such call waits for the first decision; who comes meanwhile
	// is in the next one.
	crowdWait = time.Second
	// maxCrowd bounds who asks in one call.
	maxCrowd = 4096
)

// lockCrowds are those who ask together, by the node that they ask.
type lockCrowds struct {
	mgr *Manager

	mu      sync.Mutex // guards what follows
	at      map[string][]*crowded
	running map[string]bool // a goroutine asks for them
}

// crowded is one who waits in a crowd.
type crowded struct {
	ask    *lockAsk
	over   chan struct{} // closed when what follows is set
	answer Answer
	err    error
}

// crowdAsk is the question of a crowd; crowdAnswer what came of one ask of it.
type crowdAsk struct {
	Asks []lockAsk `cbor:"1,keyasint"`
	Wait int64     `cbor:"2,keyasint"` // ms
}

type crowdAnswer struct {
	Answer  Answer      `cbor:"1,keyasint"`
	Failed  bool        `cbor:"2,keyasint,omitempty"`
	Kind    object.Kind `cbor:"3,keyasint,omitempty"`
	Message string      `cbor:"4,keyasint,omitempty"`
}

func newLockCrowds(mgr *Manager) *lockCrowds {
	return &lockCrowds{mgr: mgr, at: map[string][]*crowded{}, running: map[string]bool{}}
}

// poll is lockQueues.poll at another node.
func (l *lockCrowds) poll(ctx context.Context, node string, ask *lockAsk, wait time.Duration) (Answer, error) {
	one := &crowded{ask: ask, over: make(chan struct{})}
	l.mu.Lock()
	l.at[node] = append(l.at[node], one)
	if !l.running[node] {
		l.running[node] = true
		l.mgr.Background.Go(func() { l.run(node) })
	}
	l.mu.Unlock()
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-one.over:
		return one.answer, one.err
	case <-timer.C:
	case <-ctx.Done():
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.at[node] = slices.DeleteFunc(l.at[node], func(c *crowded) bool { return c == one })
	select {
	case <-one.over: // it was decided at this moment
		return one.answer, one.err
	default:
		return Answer{}, ctx.Err()
	}
}

// run asks a node until nobody waits there any more.
func (l *lockCrowds) run(node string) {
	for {
		l.mu.Lock()
		crowd := slices.Clone(l.at[node][:min(len(l.at[node]), maxCrowd)])
		if len(crowd) == 0 {
			delete(l.at, node)
			delete(l.running, node)
		}
		l.mu.Unlock()
		if len(crowd) == 0 {
			return
		}
		answers, err := l.ask(node, crowd)
		l.mu.Lock()
		for i, one := range crowd {
			a := crowdAnswer{}
			if err == nil {
				a = answers[i]
			}
			switch {
			case err != nil:
				one.err = err
			case a.Failed:
				one.err = object.Errorf(a.Kind, "%s", a.Message)
			case !a.Answer.Granted:
				continue
			}
			one.answer = a.Answer
			close(one.over)
			l.at[node] = slices.DeleteFunc(l.at[node], func(c *crowded) bool { return c == one })
		}
		l.mu.Unlock()
	}
}

func (l *lockCrowds) ask(node string, crowd []*crowded) ([]crowdAnswer, error) {
	q := crowdAsk{Wait: crowdWait.Milliseconds()}
	for _, one := range crowd {
		q.Asks = append(q.Asks, *one.ask)
	}
	ctx, cancel := context.WithTimeout(l.mgr.Background.Context(), crowdWait+lockRoom)
	defer cancel()
	answers, err := cluster.Call[[]crowdAnswer](ctx, l.mgr.Cluster, node, cluster.MethodLockBatch, &q)
	if err == nil && len(answers) != len(crowd) {
		err = object.Errorf(object.KindInternal, "node %s gives %d answers to %d who wait for locks", node, len(answers), len(crowd))
	}
	return answers, err
}

// serveLockCrowd is who leads, asked by a crowd. It answers as soon as one is decided.
func (mgr *Manager) serveLockCrowd(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var q crowdAsk
	if err := cbor.Unmarshal(request, &q); err != nil || len(q.Asks) > maxCrowd {
		return nil, object.Errorf(object.KindInvalid, "a question for %d locks cannot be read: %w", len(q.Asks), err)
	}
	first, done := context.WithCancel(ctx)
	defer done()
	answers := make([]crowdAnswer, len(q.Asks))
	var all sync.WaitGroup
	for i := range q.Asks {
		all.Go(func() {
			a, err := mgr.waiters.poll(first, &q.Asks[i], time.Duration(q.Wait)*time.Millisecond)
			switch {
			case err != nil && first.Err() != nil: // another one was decided, and this one asks again
				return
			case err != nil:
				answers[i] = crowdAnswer{Failed: true, Kind: object.KindOf(err), Message: err.Error()}
			default:
				answers[i].Answer = a
			}
			if err != nil || a.Granted {
				done()
			}
		})
	}
	all.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return cbor.Marshal(answers)
}
