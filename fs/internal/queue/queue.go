// Package queue has the calls that have returned before their commit. It keeps them in order, sends
// them in batches, retries, and decides who learns of a failure. See "The write pipeline" in
// fs/DESIGN.md.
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
	// batchDelay is how long a batch stays open.
	batchDelay = 250 * time.Millisecond
	// retryDelay is the delay between attempts to send one.
	retryDelay = 500 * time.Millisecond
	// maxBatches bounds the queue, and with it how long a recall waits.
	maxBatches = 4
	// CallBytes is at least the size of a call's JSON, without its names. A byte of a name takes at
	// most NameBytes.
	CallBytes, NameBytes = 512, 6
)

// Options configure a Queue. All are required.
type Options struct {
	// Monitor guards the queue, whose methods need it locked. Those that wait release it meanwhile.
	Monitor *op.Monitor
	Cluster interface {
		ApplyBatch(ctx context.Context, b api.Batch) (*api.BatchApplied, error)
	}
	Owner  Owner
	Losses *Losses
	// MemoryBytes is the memory that the queue shares with the cache.
	MemoryBytes int64
	// Now reads a clock that counts suspension.
	Now func() time.Duration
	// Keep returns a context with an idempotency token, and the function that ends the token.
	Keep func(context.Context) (context.Context, func())
}

// Owner shows the effects of queued calls, and so must learn their outcomes. No later call is sent
// until its methods return.
type Owner interface {
	// Sealing reports a create that can no longer be amended. It may set Unfilled.
	Sealing(*Call)
	// Committing precedes the removal of committed calls from the queue. It may release the lock.
	Committing(Commit)
	// Committed follows it, and returns the states that later calls may expect.
	Committed(Commit) map[object.InodeID]api.SeenState
	// Failed reports calls that will never be committed. It may release the lock.
	Failed([]Failed)
}

// Commit is the result of one request.
type Commit struct {
	*api.BatchApplied
	Inodes  []*object.Inode // of its Attrs
	Done    []*Call
	Changed map[object.InodeID]int // how many of those calls change an inode
	// Stamped says of each of those whether its Change is the entry. It is not for a directory in which
	// files were only filled.
	Stamped map[object.InodeID]bool
}

// Queue has the calls that have returned but are not committed.
type Queue struct {
	Options

	batches []*batch               // in order; all but the last are sealed
	pending map[object.InodeID]int // how many of their calls change an inode
	bytes   int64
	last    uint64 // the number of the newest batch
	calls   uint64 // and of the newest call

	sending  bool
	tried    chan struct{} // closed and replaced after each attempt
	failure  error         // of the last attempt, if that will be repeated
	failing  bool          // a refusal is being reported
	refusals uint64
	saved    journal.Call // reused by save
}

// New returns an empty queue.
func New(o Options) *Queue {
	return &Queue{Options: o, pending: map[object.InodeID]int{}, tried: make(chan struct{})}
}

// IDs are the inode IDs that are reserved in a partition.
type IDs struct {
	Next      object.InodeID
	Left      int
	Reserved  time.Duration // when, by Options.Now
	Requested bool          // by a request in flight, or by a batch
	InUse     bool          // by a create in flight; the cluster takes the IDs only in order
}

// Take returns the next ID. One must be left.
func (r *IDs) Take() api.ID {
	r.Next, r.Left = r.Next+1, r.Left-1
	return api.ID(r.Next - 1)
}

// ReservedBy returns the IDs that the entry at an index has reserved.
func ReservedBy(partition object.PartitionID, index uint64, now time.Duration) IDs {
	return IDs{Next: object.NewInodeID(partition, index, 1), Left: object.MaxBirths - 1, Reserved: now}
}

// batch is a run of calls in one partition, which the cluster applies as one entry.
type batch struct {
	number     uint64
	holder     string
	partition  object.PartitionID
	calls      []*Call
	marks      int // calls that are sent with a mark
	bytes      int
	born       map[object.InodeID]*Call // nil once it is sealed
	timer      *time.Timer
	reserve    *IDs   // to be refilled by it
	reservedBy uint64 // the number of the call that has asked for that
	discarded  error  // why it must not be sent any more

	// The request has the first limit calls. It keeps its token until its outcome is known.
	// Meanwhile it may be shortened; whole is the number of calls with which the token was first sent.
	limit     int
	whole     int
	token     context.Context
	tokenDone func()
}

// Call is a queued call.
type Call struct {
	api.BatchCall
	DirPath  string
	QuotaIn  object.InodeID // its bucket, if that has a quota
	number   uint64
	amended  uint64 // the calls up to this number must not be in a later batch
	overtook uint64 // and those up to this one precede a call that was merged into it
	queuedAt time.Time
	record   journal.Record
	// mark is the name that the call makes, if a later call of its batch removes it. The entry that
	// makes it marks it, so that its readers wait for the rest of a batch that was split.
	mark api.Name
}

// Directory returns the directory of the call.
func (k *Call) Directory() object.InodeID { return object.InodeID(k.Dir) }

// IsRemoval reports whether the call is an unlink or rmdir.
func (k *Call) IsRemoval() bool { return k.Op == api.BatchUnlink || k.Op == api.BatchRmdir }

func (k *Call) bytes() int {
	bytes := CallBytes + NameBytes*(len(k.Name)+len(k.NewName)) + len(k.Content)
	if k.Node != nil {
		bytes += NameBytes * len(k.Node.Target)
	}
	if k.mark != "" {
		bytes += CallBytes + NameBytes*len(k.mark)
	}
	return bytes
}

// changes returns the inodes that the call changes.
func (k *Call) changes() []object.InodeID {
	if k.Inode == 0 {
		return []object.InodeID{k.Directory()}
	}
	return []object.InodeID{k.Directory(), object.InodeID(k.Inode)}
}

// Failed describes a queued call that will never be committed.
type Failed struct {
	api.BatchCall
	DirPath string
	Holder  string
	Cause   error
	// Withheld means that it is an unlink or rmdir, and was not sent because an earlier call had failed.
	Withheld bool
}

// openBatch returns the batch that still takes calls, or nil.
func (q *Queue) openBatch() *batch {
	if n := len(q.batches); n > 0 && q.batches[n-1].born != nil {
		return q.batches[n-1]
	}
	return nil
}

// batchCalls is how many calls a batch takes.
func batchCalls() int { return simhook.Size(simhook.BatchCalls, api.MaxBatchCalls) }

func (b *batch) fits(calls, bytes int) bool {
	return len(b.calls)+b.marks+calls <= batchCalls() && b.bytes+bytes <= api.MaxBatchBytes-CallBytes
}

// IsMarked reports whether the call marks the name that it makes.
func (k *Call) IsMarked() bool { return k.mark != "" }

// Bytes returns the memory that the calls take.
func (q *Queue) Bytes() int64 { return q.bytes }

// Pending returns, for each inode, how many calls change it. The caller must not modify that.
func (q *Queue) Pending() map[object.InodeID]int { return q.pending }

// All returns the calls in order.
func (q *Queue) All() iter.Seq[*Call] {
	return func(yield func(*Call) bool) {
		for _, b := range q.batches {
			for _, k := range b.calls {
				if !yield(k) {
					return
				}
			}
		}
	}
}

// Fits reports whether there is an open batch, with room for more calls and bytes.
func (q *Queue) Fits(calls, bytes int) bool {
	b := q.openBatch()
	return b != nil && b.fits(calls, bytes)
}

// HasOnlyOtherBirths reports whether the open batch creates inodes, but not this one.
func (q *Queue) HasOnlyOtherBirths(id object.InodeID) bool {
	b := q.openBatch()
	return b != nil && len(b.born) > 0 && b.born[id] == nil
}

// Born returns the create of an inode if that is in the open batch. Nobody else can know such an
// inode before the batch commits, so calls on it that join the batch need no earlier claim.
func (q *Queue) Born(id object.InodeID) *Call {
	if b := q.openBatch(); b != nil {
		return b.born[id]
	}
	return nil
}

// Last returns the newest call if that is in the open batch, or nil. A call that is merged into
// it overtakes no other.
func (q *Queue) Last() *Call {
	if b := q.openBatch(); b != nil && len(b.calls) > 0 {
		return b.calls[len(b.calls)-1]
	}
	return nil
}

// Push queues a call that is made under a holder's claim. It reports whether that has ended a batch
// of another partition.
func (q *Queue) Push(holder string, k *Call) (switched bool) {
	partition := k.Partition()
	if b := q.openBatch(); b != nil && b.partition != partition {
		q.Seal()
		switched = true
	}
	q.MakeRoom(1, k.bytes())
	b := q.openBatch()
	if b == nil {
		b = q.startBatch(holder, partition, batchDelay)
	}
	q.calls++
	k.number, k.queuedAt = q.calls, time.Now()
	b.calls = append(b.calls, k)
	q.save(k)
	q.grow(b, k.bytes())
	for _, id := range k.changes() {
		q.pending[id]++
	}
	if k.Op == api.BatchCreate {
		b.born[object.InodeID(k.Inode)] = k
	}
	return switched
}

// Amend merges a later call into one of the open batch. That call follows all queued ones.
func (q *Queue) Amend(k *Call, merge func()) {
	before, name := k.bytes(), k.Name
	if merge(); k.Name != name {
		q.save(k)
	}
	q.grow(q.openBatch(), k.bytes()-before)
	k.amended, k.overtook = max(k.amended, q.calls), q.calls
}

// Mark has the name of a file that is born in the open batch marked by the call that makes it. It
// must precede a call that removes the name.
func (q *Queue) Mark(id object.InodeID, name string) {
	b := q.openBatch()
	b.born[id].amended = q.calls + 1
	for _, k := range slices.Backward(b.calls) {
		if object.InodeID(k.Inode) == id {
			unmarked := k.bytes()
			k.mark = api.Name(name)
			b.marks++
			q.grow(b, k.bytes()-unmarked)
			return
		}
	}
}

// Refill has the batch of the newest call reserve the next inode IDs.
func (q *Queue) Refill(ids *IDs) {
	b := q.openBatch()
	ids.Requested, b.reserve, b.reservedBy = true, ids, q.calls
}

// startBatch seals the open batch, and opens one that is due after a delay.
func (q *Queue) startBatch(holder string, partition object.PartitionID, delay time.Duration) *batch {
	q.Seal()
	q.last++
	b := &batch{number: q.last, holder: holder, partition: partition, born: map[object.InodeID]*Call{}, limit: api.MaxBatchCalls}
	b.timer = time.AfterFunc(delay, func() {
		q.Monitor.Lock()
		defer q.Monitor.Unlock()
		if q.openBatch() == b {
			q.sealHead(b, tailBytes, tailAge)
		}
	})
	q.batches = append(q.batches, b)
	return b
}

// grow accounts for queued bytes.
func (q *Queue) grow(b *batch, bytes int) {
	b.bytes += bytes
	q.bytes += int64(bytes)
}

// forgetCall undoes the accounting of Push.
func (q *Queue) forgetCall(b *batch, k *Call) {
	q.Losses.Journal.Remove(&k.record)
	q.grow(b, -k.bytes())
	for _, id := range k.changes() {
		if q.pending[id]--; q.pending[id] == 0 {
			delete(q.pending, id)
		}
	}
}

// Seal closes the open batch, if there is one, and has it sent.
func (q *Queue) Seal() {
	if b := q.openBatch(); b != nil {
		for _, k := range b.calls {
			if k.Op == api.BatchCreate {
				q.Owner.Sealing(k)
			}
		}
		b.born = nil
		b.timer.Stop()
		q.sending = q.sending || q.Monitor.Go(q.sendBatches)
	}
}
