package delegation

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps and sends the calls that a mount with Options.Queue has answered from the cache.
// queue_calls.go makes them. See "Queued calls" in fs/DESIGN.md.

const (
	// batchDelay is how long a batch stays open.
	batchDelay = 250 * time.Millisecond
	// maxBatches bounds the queue, and with it how long a recall waits.
	maxBatches = 4
	// callBytes is at least the size of a call's JSON, without its names. A byte of a name takes at
	// most nameBytes.
	callBytes, nameBytes = 512, 6
)

// queue has the calls that have returned but are not committed.
type queue struct {
	batches []*batch               // in order; all but the last are sealed
	pending map[object.InodeID]int // how many of their calls change an inode
	last    uint64                 // the number of the newest batch
	// Recalls are not acknowledged until the batches up to this number have ended.
	recalled uint64
	sending  bool
	tried    chan struct{} // closed and replaced after each attempt
	failure  error         // of the last attempt, if that will be repeated
	mkdirs   int
	unlinked time.Duration // when this mount last removed a file
}

// batch is a run of calls in one partition, which the cluster applies as one entry.
type batch struct {
	number    uint64
	holder    string
	partition object.PartitionID
	calls     []*call
	marks     int // calls that are sent with a mark
	bytes     int
	born      map[object.InodeID]*call // nil once it is sealed
	timer     *time.Timer
	reserve   *idRange // to be refilled by it
	discarded error    // why it must not be sent any more

	// The request has the first limit calls. It keeps its token until its outcome is known.
	limit     int
	token     context.Context
	tokenDone func()
}

type call struct {
	api.BatchCall
	dirPath string
	// mark is the name that the call makes, if a later call of its batch removes it. The entry that
	// makes it marks it, so that its readers wait for the rest of a batch that was split.
	mark api.Name
}

func (k *call) dir() object.InodeID { return object.InodeID(k.Dir) }

func (k *call) bytes() int {
	bytes := callBytes + nameBytes*(len(k.Name)+len(k.NewName)) + len(k.Content)
	if k.mark != "" {
		bytes += callBytes + nameBytes*len(k.mark)
	}
	return bytes
}

// changes returns the inodes that the call changes.
func (k *call) changes() []object.InodeID {
	if k.Inode == 0 {
		return []object.InodeID{k.dir()}
	}
	return []object.InodeID{k.dir(), object.InodeID(k.Inode)}
}

// Failed describes a queued call that will never be committed.
type Failed struct {
	api.BatchCall
	DirPath string
	Cause   error
}

// openBatch returns the batch that still takes calls, or nil.
func (c *Cache) openBatch() *batch {
	if n := len(c.batches); n > 0 && c.batches[n-1].born != nil {
		return c.batches[n-1]
	}
	return nil
}

func (b *batch) fits(calls, bytes int) bool {
	return len(b.calls)+b.marks+calls <= api.MaxBatchCalls && b.bytes+bytes <= api.MaxBatchBytes-callBytes
}

// push queues a call.
func (c *Cache) push(k *call) {
	b := c.openBatch()
	if b == nil || b.partition != k.dir().Partition() || !b.fits(1, k.bytes()) {
		b = c.startBatch(k.dir().Partition())
	}
	if n := len(b.calls); n > 0 && b.calls[n-1].Dir == k.Dir {
		k.dirPath = b.calls[n-1].dirPath
	} else {
		k.dirPath = c.PathOf(k.dir())
	}
	b.calls = append(b.calls, k)
	c.grow(b, k.bytes())
	for _, id := range k.changes() {
		c.pending[id]++
		c.touch(id)
	}
	if k.Op == api.BatchCreate {
		b.born[object.InodeID(k.Inode)] = k
	}
}

func (c *Cache) startBatch(partition object.PartitionID) *batch {
	c.seal()
	c.last++
	b := &batch{number: c.last, holder: c.holder, partition: partition, born: map[object.InodeID]*call{}, limit: api.MaxBatchCalls}
	b.timer = time.AfterFunc(batchDelay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.openBatch() == b {
			c.seal()
		}
	})
	c.batches = append(c.batches, b)
	return b
}

// grow charges queued bytes to the cache's memory.
func (c *Cache) grow(b *batch, bytes int) {
	b.bytes += bytes
	c.bytes += int64(bytes)
}

// forgetCall undoes the accounting of push.
func (c *Cache) forgetCall(b *batch, k *call) {
	c.grow(b, -k.bytes())
	for _, id := range k.changes() {
		if c.pending[id]--; c.pending[id] == 0 {
			delete(c.pending, id)
		}
	}
}

// seal closes the open batch, if there is one, and has it sent.
func (c *Cache) seal() {
	if b := c.openBatch(); b != nil {
		b.born = nil
		b.timer.Stop()
		c.sending = c.sending || c.background(c.sendBatches)
	}
}

// await returns once the batches up to a number have ended, or an attempt has failed. It releases
// mu while it waits.
func (c *Cache) await(ctx context.Context, number uint64) error {
	for c.queued(number) {
		if !c.wait(ctx, c.tried) {
			return context.Cause(ctx)
		}
		if c.failure != nil && c.queued(number) {
			return c.failure
		}
	}
	return nil
}

// queued reports whether a batch up to a number has yet to end.
func (c *Cache) queued(number uint64) bool {
	return len(c.batches) > 0 && c.batches[0].number <= number
}

// awaitRoom waits until the queue can take another batch.
func (c *Cache) awaitRoom(ctx context.Context) error {
	most := int(min(max(c.MemoryBytes/2/api.MaxBatchBytes, 2), maxBatches))
	for len(c.batches) >= most {
		if err := c.await(ctx, c.batches[0].number); err != nil {
			return notSent(err)
		}
	}
	return nil
}

// Drain returns once every queued call is durable, or was reported to OnFailed.
func (c *Cache) Drain(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.drain(ctx)
}

func (c *Cache) drain(ctx context.Context) error {
	c.seal()
	return c.await(ctx, c.last)
}

// drainFor is drain if a queued call changes one of these inodes.
func (c *Cache) drainFor(ctx context.Context, inos ...object.InodeID) error {
	if !c.isPending(inos, nil) {
		return nil
	}
	return c.drain(ctx)
}

// orphan must follow the loss of a directory that queued calls change. The leader learns of a new
// directory's delegation only through its parent's, so those are given up too.
func (c *Cache) orphan(parent *dir) {
	c.seal()
	c.recalled = c.last
	for _, b := range c.batches {
		for _, k := range b.calls {
			if d := c.dirs[object.InodeID(k.Inode)]; d != nil && k.dir() == parent.id {
				c.giveUp(d)
			}
		}
	}
}

// sendBatches sends the sealed batches, one request at a time.
func (c *Cache) sendBatches() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.batches) > 0 && c.batches[0].born == nil {
		b := c.batches[0]
		if c.failure = c.sendBatch(b); len(b.calls) == 0 {
			if b.reserve != nil {
				b.reserve.requested = false
			}
			c.batches = slices.Delete(c.batches, 0, 1)
		}
		close(c.tried)
		c.tried = make(chan struct{})
		if c.failure != nil {
			c.mu.Unlock()
			_ = wait.Sleep(c.ctx, commitDelay) // sendBatch checks the context
			c.mu.Lock()
		}
	}
	c.sending = false
}

// sendBatch makes one attempt, releasing mu meanwhile, and removes the calls that have ended. It
// returns an error if the attempt must be repeated.
func (c *Cache) sendBatch(b *batch) error {
	if c.ctx.Err() != nil {
		b.discarded = object.Errorf(object.KindUnavailable, "the mount ended before the cluster responded")
	}
	if b.discarded != nil {
		b.endRequest()
		c.fail(b, len(b.calls), b.discarded)
	}
	if len(b.calls) == 0 {
		return nil
	}
	resp, err := c.request(b)
	if isTransient(err) && !object.IsKind(err, object.KindSessionEnded) {
		return err
	}
	b.endRequest()
	sent := min(b.limit, len(b.calls))
	switch kind := object.KindOf(err); {
	case err == nil:
		c.applied(b, resp)
	case kind == object.KindSessionEnded: // nothing was applied, and the next session may send it
		return err
	case (kind == object.KindTooLarge || kind == object.KindNoSpace) && sent > 1:
		b.limit = sent / 2 // the first call may not be the cause
	default:
		c.fail(b, 1, err)
	}
	return nil
}

func (b *batch) endRequest() {
	if b.token != nil {
		b.tokenDone()
		b.token = nil
	}
}

// request sends a batch's request, releasing mu meanwhile. The response counts no marks as calls.
func (c *Cache) request(b *batch) (*api.BatchApplied, error) {
	if b.token == nil { // under mu, so that a discarded batch gets none of a later session
		b.token, b.tokenDone = c.Keep(context.Background())
	}
	req := api.Batch{Reserve: b.reserve != nil && len(b.calls) <= b.limit}
	var starts []int // of each call in the request
	for _, k := range b.calls[:min(b.limit, len(b.calls))] {
		starts = append(starts, len(req.Calls))
		if req.Calls = append(req.Calls, k.BatchCall); k.mark != "" {
			req.Calls = append(req.Calls, api.BatchCall{Op: api.BatchClaim, Dir: k.Dir, Names: []api.Name{k.mark}})
		}
	}
	ctx, cancel := context.WithCancel(api.WithHolder(b.token, &api.Holder{ID: b.holder}))
	defer cancel()
	c.mu.Unlock()
	defer c.mu.Lock()
	limit, done := c.begin()
	defer done()
	defer context.AfterFunc(limit, cancel)()
	resp, err := c.Client.ApplyBatch(ctx, req)
	if err == nil {
		resp.Calls, _ = slices.BinarySearch(starts, resp.Calls)
	} else if ctx.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the cluster has not committed earlier calls: %w", err)
	}
	return resp, err
}

// applied ends the calls that a response confirms, and replaces the provisional inodes.
func (c *Cache) applied(b *batch, resp *api.BatchApplied) {
	calls, counts := b.calls[:resp.Calls], map[object.InodeID]int{}
	for _, k := range calls {
		for _, id := range k.changes() {
			counts[id]++
		}
	}
	results := make([]Applied, len(resp.Attrs))
	for i, r := range resp.Attrs {
		n := r.Inode()
		results[i] = Applied{Inode: n, Own: n.Change == resp.Index}
		if shown := c.cachedAttr(n.ID); shown != nil && c.pending[n.ID] == counts[n.ID] {
			results[i].ShownCtime = shown.Ctime
		}
	}
	c.mu.Unlock()
	c.OnApplied(results)
	c.mu.Lock()
	for _, k := range calls {
		c.forgetCall(b, k)
		if id := object.InodeID(k.Inode); k.Op == api.BatchCreate && k.Node.Type == api.Type(object.TypeDirectory) && resp.Index != 0 {
			c.noteClaim(id, resp.Index)
		}
		if k.mark != "" && resp.Index != 0 { // it has renewed the claim
			c.noteClaim(k.dir(), resp.Index)
		}
	}
	b.calls = b.calls[resp.Calls:]
	for id := range counts {
		if c.pending[id] == 0 {
			c.forgetAttr(id)
		}
	}
	for _, r := range results {
		if c.lowSpace = c.lowSpace || r.Inode.Room != nil; c.pending[r.Inode.ID] == 0 {
			c.setAttr(r.Inode)
		}
	}
	if b.reserve != nil && len(b.calls) == 0 && resp.Index != 0 {
		*b.reserve = reservedBy(b.partition, resp.Index)
	}
}

// fail reports the first calls of a batch as lost. The cache shows their effects, so it is dropped.
func (c *Cache) fail(b *batch, calls int, cause error) {
	if b.holder == c.holder {
		c.reset()
	}
	failed := b.calls[:calls]
	c.mu.Unlock()
	for _, k := range failed {
		c.OnFailed(Failed{BatchCall: k.BatchCall, DirPath: k.dirPath, Cause: cause})
	}
	c.mu.Lock()
	for _, k := range failed {
		c.forgetCall(b, k)
	}
	b.calls = b.calls[calls:]
}

// Applied is an inode after a batch.
type Applied struct {
	Inode      *object.Inode
	Own        bool  // its last change is the batch
	ShownCtime int64 // of the provisional inode that it replaces, or 0
}
