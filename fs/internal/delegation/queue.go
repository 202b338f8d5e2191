package delegation

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps and sends the calls that a mount with Options.Queue has answered from the cache.
// queue_calls.go makes them, queue_tail.go ends their batches, and queue_wait.go waits for them.
// See "Queued calls" in fs/DESIGN.md.

const (
	// batchDelay is how long a batch stays open.
	batchDelay = 250 * time.Millisecond
	// retryDelay is the delay between attempts to send one.
	retryDelay = 500 * time.Millisecond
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
	calls   uint64                 // and of the newest call
	// Recalls are not acknowledged until the batches up to this number have ended.
	recalled uint64
	sending  bool
	tried    chan struct{} // closed and replaced after each attempt
	failure  error         // of the last attempt, if that will be repeated
	failing  bool          // a refusal is being reported
	refusals uint64
	late     lateCalls
	mkdirs   int           // counts up to spreadEvery
	unlinked time.Duration // when this mount last removed a file
}

// batch is a run of calls in one partition, which the cluster applies as one entry.
type batch struct {
	number     uint64
	holder     string
	partition  object.PartitionID
	calls      []*call
	marks      int // calls that are sent with a mark
	bytes      int
	born       map[object.InodeID]*call // nil once it is sealed
	timer      *time.Timer
	reserve    *idRange // to be refilled by it
	reservedBy uint64   // the number of the call that has asked for that
	discarded  error    // why it must not be sent any more

	// The request has the first limit calls. It keeps its token until its outcome is known.
	limit     int
	token     context.Context
	tokenDone func()
}

type call struct {
	api.BatchCall
	dirPath  string
	quotaIn  object.InodeID // as in dir
	number   uint64
	amended  uint64 // the calls up to this number must not be in a later batch
	queuedAt time.Duration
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
	// Withheld means that it is an unlink, and was not sent because an earlier call had failed.
	Withheld bool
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
	partition := k.dir().Partition()
	if b := c.openBatch(); b != nil && b.partition != partition {
		c.seal()
		c.mkdirs = max(c.mkdirs-switchCost, -maxSpreadDelay)
	}
	c.makeRoom(1, k.bytes())
	b := c.openBatch()
	if b == nil {
		b = c.startBatch(partition, batchDelay)
	}
	c.calls++
	k.number, k.queuedAt = c.calls, now()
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

// startBatch seals the open batch, and opens one that is due after a delay.
func (c *Cache) startBatch(partition object.PartitionID, delay time.Duration) *batch {
	c.seal()
	c.last++
	b := &batch{number: c.last, holder: c.holder, partition: partition, born: map[object.InodeID]*call{}, limit: api.MaxBatchCalls}
	b.timer = time.AfterFunc(delay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.openBatch() == b {
			c.sealHead(b, tailBytes, tailAge)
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
			_ = wait.Sleep(c.ctx, retryDelay) // sendBatch checks the context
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
	if isTransient(err) {
		return err
	}
	b.endRequest()
	sent := min(b.limit, len(b.calls))
	switch kind := object.KindOf(err); {
	case err == nil:
		c.applied(b, resp)
	case kind == object.KindSessionEnded: // nothing was applied, and the next session may send it
		return err
	case (kind == object.KindTooLarge || kind == object.KindNoSpace || kind == object.KindQuota) && sent > 1:
		b.limit = sent / 2 // the first call may not be the cause
	default:
		c.fail(b, 1, err)
	}
	return nil
}

// isTransient reports whether a request that failed with err may have been applied, or may succeed
// later.
func isTransient(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindInternal, object.KindCanceled, object.KindOverload:
		return err != nil
	}
	return false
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
	req := api.Batch{Conditional: true, Reserve: b.reserve != nil && len(b.calls) <= b.limit}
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
	c.advanceConditions(counts, resp.Entry, results)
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

// advanceConditions makes the calls that are still queued, and those to come, expect what an entry
// has committed: they saw it as provisional states. changed has the entry's inodes.
func (c *Cache) advanceConditions(changed map[object.InodeID]int, entry uint64, results []Applied) {
	// An access time can raise a directory's Change at any moment, and then only its ctime counts.
	exact := map[object.InodeID]api.SeenState{}
	for _, r := range results {
		if d := c.dirs[r.Inode.ID]; r.Inode.Change == entry || d != nil && c.leased(d, now()) {
			exact[r.Inode.ID] = seen(r.Inode)
		}
	}
	for _, b := range c.batches {
		for _, k := range b.calls {
			id := cmp.Or(object.InodeID(k.Inode), k.dir())
			if changed[id] == 0 || k.Seen.Change == 0 {
				continue
			}
			k.Seen.Change = max(k.Seen.Change, entry)
			if state, ok := exact[id]; ok {
				k.Seen = state
			}
		}
	}
	for id := range changed {
		if d := c.dirs[id]; d != nil && d.attr != nil {
			d.attr.Change = max(d.attr.Change, entry)
		}
	}
}

// fail reports the first calls of a batch as lost, and with them every queued unlink, which may
// remove the only other copy of their data. The cache shows their effects, so it is dropped.
func (c *Cache) fail(first *batch, calls int, cause error) {
	c.seal()
	lost, shown := map[*call]bool{}, false
	var reports []Failed
	for _, b := range c.batches {
		for i, k := range b.calls {
			if refused := b == first && i < calls; refused || k.Op == api.BatchUnlink {
				lost[k], shown = true, shown || b.holder == c.holder
				reports = append(reports, Failed{BatchCall: k.BatchCall, DirPath: k.dirPath, Cause: cause, Withheld: !refused})
			}
		}
	}
	if shown {
		c.reset()
	}
	c.failing = true
	c.mu.Unlock()
	for _, f := range reports {
		c.OnFailed(f)
	}
	c.mu.Lock()
	c.failing = false
	c.refusals++
	for _, b := range c.batches {
		b.calls = slices.DeleteFunc(b.calls, func(k *call) bool {
			if lost[k] {
				c.forgetCall(b, k)
			}
			return lost[k]
		})
	}
}

// Applied is an inode after a batch.
type Applied struct {
	Inode      *object.Inode
	Own        bool  // its last change is the batch
	ShownCtime int64 // of the provisional inode that it replaces, or 0
}
