package mirror

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/content"
	"github.com/skshohagmiah/bucketdb/replication/internal/protect/snapshots"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// inFlight bounds a transfer's requests, and with maxPartBytes its memory.
	inFlight     = 16
	maxPartBytes = 2 << 20
	// batchOps is how many operations share a request.
	batchOps = 256
	// batchFollowers is how many of them may wait for each other, so that the request is answered in time.
	batchFollowers = 32
	// checkpointEvery is how often both sides store how far a transfer is.
	checkpointEvery = 2 * time.Second
)

// item is an operation whose data is yet to be read from file.
type item struct {
	op
	file *object.Inode
	data int64 // the length of its pieces that are no holes
}

// job is one request.
type job struct {
	at    position // of its first operation
	items []item
	bytes int64
	after []*job
	done  chan struct{} // closed if it has succeeded
}

func (j *job) succeeded() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// transmitter sends the operations of one phase, in parallel requests. One goroutine adds to it.
type transmitter struct {
	*transfer
	generation uint64
	partBytes  int64
	group      *errgroup.Group
	cancel     context.CancelFunc
	ctx        context.Context
	open       *job // the batch that is being filled, or nil
	reported   time.Time

	mu         sync.Mutex // guards what follows
	jobs       []*job     // from the first that has not succeeded on
	checkpoint position
	advanced   time.Time
}

// newTransmitter also returns a context that ends when a request fails.
func newTransmitter(ctx context.Context, t *transfer, generation uint64, from position) (*transmitter, context.Context) {
	p := &transmitter{transfer: t, generation: generation, checkpoint: from, advanced: time.Now(), reported: time.Now()}
	p.partBytes = simhook.Size(simhook.MirrorBytes, int64(maxPartBytes))
	requests := int64(inFlight)
	for _, rate := range []int64{t.peer.rate, t.peer.debt.BytesPerSecond()} {
		if rate > 0 { // a request takes about a second, and those that wait carry an old checkpoint
			p.partBytes = min(p.partBytes, max(rate, minRate))
			requests = min(requests, 2+2*min(rate/p.partBytes, inFlight))
		}
	}
	if from.Phase == phaseAttach {
		requests = 1 // parents come first
	}
	ctx, p.cancel = context.WithCancel(ctx)
	p.group, p.ctx = errgroup.WithContext(ctx)
	p.group.SetLimit(int(requests))
	return p, p.ctx
}

// add adds an operation to the open batch. A resumed transfer that begins at key would repeat it.
func (p *transmitter) add(ctx context.Context, key string, it item) error {
	return p.addAt(ctx, position{Key: key}, it)
}

// addAt is add for an operation that must wait for some requests.
func (p *transmitter) addAt(ctx context.Context, at position, it item, after ...*job) error {
	size := it.data + int64(len(it.Key)+len(it.Shared)+it.Attr.bytes()+64*len(it.Pieces))
	if it.follows() != "" {
		size = max(size, p.partBytes/batchFollowers)
	}
	if j := p.open; j != nil && (len(j.items) == simhook.Size(simhook.MirrorOperations, batchOps) || j.bytes+size > p.partBytes) {
		if err := p.flush(ctx); err != nil {
			return err
		}
	}
	if p.open == nil {
		p.open = &job{at: at, done: make(chan struct{})}
	}
	if key := it.follows(); key != "" && key < p.open.at.Key { // the target orders those of one request
		after = append(after, p.finishing(key)...)
	}
	p.open.items, p.open.bytes, p.open.after = append(p.open.items, it), p.open.bytes+size, append(p.open.after, after...)
	return nil
}

// finishing returns the started request with the last operation on a key, unless that has succeeded.
func (p *transmitter) finishing(key string) []*job {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, j := range slices.Backward(p.jobs) {
		if j.at.Key <= key {
			return []*job{j}
		}
	}
	return nil
}

// send is addAt for an operation that ends its request, which it returns.
func (p *transmitter) send(ctx context.Context, at position, it item, after ...*job) (*job, error) {
	if err := p.addAt(ctx, at, it, after...); err != nil {
		return nil, err
	}
	j := p.open
	return j, p.flush(ctx)
}

// flush starts the open batch, once fewer than inFlight are running.
func (p *transmitter) flush(ctx context.Context) error {
	j := p.open
	if p.open = nil; j == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	p.mu.Lock()
	p.jobs = append(p.jobs, j)
	p.mu.Unlock()
	p.group.Go(func() error { return p.run(ctx, j) })
	if time.Since(p.reported) < checkpointEvery {
		return nil
	}
	p.reported = time.Now()
	return p.svc.updateNext(ctx, p.m, p.point.ID, func(m *record) { m.Sent = p.peer.sent.Load() })
}

// close sends the rest and waits for all requests, unless adding them has failed.
func (p *transmitter) close(failed error) error {
	defer p.cancel()
	if failed == nil {
		failed = p.flush(p.ctx)
	}
	if failed != nil && p.ctx.Err() == nil {
		p.cancel()
		_ = p.group.Wait() // they fail because of this
		return failed
	}
	return cmp.Or(p.group.Wait(), failed)
}

func (p *transmitter) run(ctx context.Context, j *job) error {
	for _, earlier := range j.after {
		if err := awaitClosed(ctx, earlier.done); err != nil {
			return err
		}
	}
	simhook.Stall(ctx, simhook.StallMirror, time.Second)
	release, err := share(ctx, p.peer.ofSite, p.svc.sending)
	if err != nil {
		return err
	}
	defer release()
	req := &applyRequest{Generation: p.generation, Ops: make([]op, len(j.items))}
	for i, it := range j.items {
		if req.Ops[i], err = p.load(ctx, it); err != nil {
			return &fileError{it.Key, object.Errorf(object.KindOf(err), "cannot read %s: %w", quoteKey(it.Key), err)}
		}
	}
	j.items, j.after, req.Done = nil, nil, p.done()
	for more := true; more; {
		resp, err := p.peer.call(ctx, request{Apply: req})
		if err != nil {
			return blame(err, req.Ops)
		}
		more = resp.More
	}
	close(j.done)
	return nil
}

// done returns a position before which everything has been applied. It changes only now and then,
// because the target stores each.
func (p *transmitter) done() position {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs = p.jobs[slices.IndexFunc(p.jobs, func(j *job) bool { return !j.succeeded() }):] // the caller's has not
	if time.Since(p.advanced) >= simhook.Size(simhook.MirrorCheckpoint, checkpointEvery) {
		p.checkpoint.Key, p.checkpoint.Offset, p.advanced = p.jobs[0].at.Key, p.jobs[0].at.Offset, time.Now()
	}
	return p.checkpoint
}

// load reads an operation's data.
func (p *transmitter) load(ctx context.Context, it item) (op, error) {
	if it.data == 0 {
		return it.op, nil
	}
	r, err := snapshots.Inodes{Tree: p.new}.OpenInode(ctx, it.file)
	if err != nil {
		return it.op, err
	}
	defer r.Close()
	if it.Pieces = slices.Clone(it.Pieces); it.file.SSE.Customer() {
		if it.Pieces, err = byKeystream(ctx, content.Ciphertext(r), it.Pieces); err != nil {
			return it.op, err
		}
	}
	for i := range it.Pieces {
		if piece := &it.Pieces[i]; !piece.hole {
			data := bytes.NewBuffer(make([]byte, 0, piece.Length))
			if err := r.WriteRange(ctx, data, piece.Offset, piece.Length); err != nil {
				return it.op, err
			}
			sum := sha256.Sum256(data.Bytes())
			piece.Data, piece.SHA256 = data.Bytes(), sum[:]
		}
	}
	return it.op, nil
}

// byKeystream divides the pieces of an SSE-C object so that each has one cipher.
func byKeystream(ctx context.Context, r *content.Reader, pieces []piece) (divided []piece, _ error) {
	for _, p := range pieces {
		err := content.EachKeystream(ctx, r, p.Offset, p.Offset+p.Length, func(off, length int64, c object.Cipher) error {
			divided = append(divided, piece{Offset: off, Length: length, Cipher: &c})
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return divided, nil
}
