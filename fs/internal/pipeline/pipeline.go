// Package pipeline is the one way by which the client changes files and names, and reads them back.
// A change is queued if the client holds all that it touches, and otherwise sent after the queue. See
// "The write pipeline" in fs/DESIGN.md, and ../queue/DESIGN.md.
package pipeline

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Delegated is the part of api.Client that changes directories as the holder of their delegations.
type Delegated interface {
	CreateDelegated(ctx context.Context, dir object.InodeID, name string, in api.DelegatedCreate, content []byte) (*api.DelegatedCreated, error)
	queue.Cluster
	Claim(ctx context.Context, r api.ClaimRequest) (*api.Claimed, error)
	RenameAndStat(ctx context.Context, from, to object.Spot, f api.RenameFlags) (*api.Renamed, error)
	Unclaim(ctx context.Context, claims []api.DirectoryClaim) error
}

// Options configure a Pipeline. It shares the cache's lock, clock, log, journal and memory.
type Options struct {
	Backend   cluster.Backend
	Delegated Delegated // nil if the cache asks for no delegations
	Cache     *metacache.Cache
	// Arena has the content of the steps. Calls learns of the change that decides a call.
	Arena *arena.Arena
	Calls *calls.Table

	// Writeback lets changes to what the client holds return before their commit.
	Writeback bool
	// StepToken and TokenLife are for queue.Options. PathOf returns an inode's path, and NamesOf the names by
	// which programs have reached it lately. None may call the Pipeline or the Cache.
	StepToken func(context.Context) (context.Context, *api.Kept)
	TokenLife time.Duration
	PathOf    func(object.InodeID) string
	NamesOf   func(object.InodeID) []object.Spot
	// ReserveFile takes one file of the client's grant in a bucket with a quota. done is called,
	// perhaps under the lock, once Queued counts the file or never will.
	ReserveFile func(ctx context.Context, bucket object.InodeID) (ok bool, done func())
	// CheckContent fails if a file has lost changes. It is called under the lock.
	CheckContent func(object.InodeID) error
	// OnCommit is called when steps were committed, and OnFailed when one never will be. No later change is
	// sent until they return.
	OnCommit func(Commit)
	OnFailed func(queue.Failed)
	// OnQueued, if not nil, learns under the lock which step of the log has taken in a change. It serves tests.
	OnQueued func(change *queue.Step, number uint64)
}

// Pipeline is safe for concurrent use. Each of its calls is one linearizable step.
type Pipeline struct {
	Options
	Losses queue.Losses
	// BeginRevision, if set before the first call, precedes each request that saves a version of a file.
	BeginRevision func(ctx context.Context, ino object.InodeID) (end func())

	// mu guards the fields below and the cache, so that a call is checked, queued and shown in one
	// step, which no recall can divide. It is never held during a request.
	mu    *op.Monitor
	view  metacache.View
	queue *queue.Queue
	dirs  map[object.InodeID]*dir
	claims
	fetches  map[*fetching]struct{}
	ids      map[object.PartitionID]*reservedIDs
	creates  int    // counts up to spreadAfter
	versions uint64 // the last provisional one
	discards int    // counts the calls of Discard

	tails    bool // as in api.Claimed
	lowSpace bool // the disks are low, so that each change must get the cluster's verdict
}

// New returns the pipeline to a cluster, as the writer of a new cache.
func New(o Options) *Pipeline {
	p := &Pipeline{Options: o, dirs: map[object.InodeID]*dir{}, ids: map[object.PartitionID]*reservedIDs{}, versions: inodes.Provisional + o.Cache.Journal.Base()}
	p.Losses.Journal = o.Cache.Journal
	p.granted, p.fetches = map[object.InodeID]*granted{}, map[*fetching]struct{}{}
	w := &writer{pipeline: p}
	p.view, p.mu = o.Cache.Attach(w)
	p.queue = queue.New(queue.Options{Monitor: p.mu, Cluster: o.Delegated, Owner: outcomes{p}, Losses: &p.Losses, Journal: o.Cache.Journal,
		MemoryBytes: o.Cache.MemoryBytes, Keep: o.StepToken, TokenLife: o.TokenLife})
	w.Queue = p.queue
	return p
}

func (p *Pipeline) now() time.Duration { return p.Cache.Now() }

// closeWait bounds how long Close waits for the cluster, which forgets a silent holder by itself.
const closeWait = 2 * time.Second

// Close returns all claims and delegations, and ends the cache. Call Drain first.
func (p *Pipeline) Close() {
	defer time.AfterFunc(closeWait, p.mu.Cancel).Stop()
	p.returnClaims(true)
	p.mu.Close(p.view.Reset)
}

// Op says what a change touches and what it depends on. Every change follows all queued calls, so
// that a crash leaves a prefix. Changes that are sent by themselves do not wait for each other.
type Op struct {
	// Inode and Names are all that it may change of what can be cached.
	Inode object.InodeID
	Names []object.Spot
	// Destroys says that it removes data, which may be the source of a queued copy. It then fails
	// with queue.ErrAfterRefusal unless each earlier call has taken effect, or a program has learned
	// that it has not.
	Destroys bool
	// Ends is as queue.Destroyer.File.
	Ends object.InodeID
	// Content is a file whose content it copies or publishes, or 0. It fails if a step has lost some of that.
	Content object.InodeID
}

// Send sends the one request of a change, and returns the inode as that left it, or nil.
type Send func(ctx context.Context, b cluster.Backend) (*object.Inode, error)

// Do waits for what a change depends on, sends it, and caches the result. If the error wraps
// cluster.ErrNotSent, the change was not sent.
func (p *Pipeline) Do(ctx context.Context, o Op, send Send) (n *object.Inode, err error) {
	err = p.do(ctx, o, func(ctx context.Context, change *metacache.Change) (err error) {
		if n, err = send(ctx, p.Backend); o.Inode != 0 {
			change.Returned(n)
		}
		return err
	})
	return n, err
}

func (p *Pipeline) do(ctx context.Context, o Op, send func(context.Context, *metacache.Change) error) error {
	if o.Destroys {
		if err := p.AwaitSuccess(ctx, queue.Destroyer{User: op.UserOf(ctx), File: o.Ends}); err != nil {
			return err
		}
	}
	if err := pass(ctx); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.awaitCommitted(ctx, o); err != nil {
		return err
	}
	if err := p.CheckContent(o.Content); err != nil {
		return queue.NotSent(err)
	}
	change := p.view.Begin(o.Inode, o.Names...)
	ctx = change.Context(ctx, o.Destroys)
	var err error
	p.unlocked(func() { err = send(ctx, change) })
	change.End(err)
	p.lowSpace = p.lowSpace || showsLowSpace(change.Result(o.Inode))
	return err
}

// showsLowSpace reports whether the inode in a response, or nil, says that the disks are low.
func showsLowSpace(n *object.Inode) bool { return n != nil && n.Room != nil }

// awaitCommitted is AwaitTurn, after which no step changes o's inode, or the directory or the file of a name.
func (p *Pipeline) awaitCommitted(ctx context.Context, o Op) error {
	pending := p.queue.Pending()
	isPending := func(at object.Spot) bool {
		var e *metacache.Entry
		if d := p.dir(at.Dir); d != nil {
			e = d.Entry(at.Name)
		}
		return pending[at.Dir] > 0 || e != nil && pending[e.ID] > 0
	}
	err := p.queue.AwaitTurn(ctx)
	for err == nil && len(pending) > 0 && (pending[o.Inode] > 0 || slices.ContainsFunc(o.Names, isPending)) { // other programs have queued more
		err = p.queue.AwaitTurn(ctx)
	}
	return err
}

func (p *Pipeline) locked(do func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return do()
}

// unlocked releases mu for a request. It locks again even after a panic, for the caller's deferred Unlock.
func (p *Pipeline) unlocked(send func()) {
	p.mu.Unlock()
	defer p.mu.Lock()
	send()
}

// pass waits while the client is unsure of its session. The session may end meanwhile, so a change must
// take its token afterwards. The REST client waits again before each attempt, but its error does not
// say that nothing was sent.
func pass(ctx context.Context) error {
	if err := sendgate.Pass(ctx); err != nil {
		return queue.NotSent(err)
	}
	return nil
}

// Drain returns once every queued call is durable or lost.
func (p *Pipeline) Drain(ctx context.Context) error {
	return p.locked(func() error { return p.queue.Drain(ctx) })
}

// QueuedPaths returns the path of each queued call, for the log.
func (p *Pipeline) QueuedPaths() (paths []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.queue.All() {
		if s.Op != api.StepReserve {
			paths = append(paths, s.Path)
		}
	}
	return paths
}

// drainFor is Drain if a queued call changes one of these inodes.
func (p *Pipeline) drainFor(ctx context.Context, inos ...object.InodeID) error {
	return p.locked(func() error { return p.queue.DrainFor(ctx, inos...) })
}

// AwaitTurn waits as an Op does, for a change that needs no request.
func (p *Pipeline) AwaitTurn(ctx context.Context) error {
	return p.locked(func() error { return p.queue.AwaitTurn(ctx) })
}

// AwaitFile is AwaitTurn if a step changes a file.
func (p *Pipeline) AwaitFile(ctx context.Context, ino object.InodeID) error {
	if err := p.drainFor(ctx, ino); err != nil {
		return queue.NotSent(err)
	}
	return nil
}

// IsIdle reports whether no step is queued.
func (p *Pipeline) IsIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.queue.Has(p.queue.Newest())
}

// CheckSuccess is AwaitSuccess without the wait. It suits a change that will be checked again when it is
// queued or sent.
func (p *Pipeline) CheckSuccess(d queue.Destroyer) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.queue.MayDestroy(d) {
		return queue.NotSent(queue.ErrAfterRefusal)
	}
	return nil
}

// Queued returns what the steps will add to the usage of a bucket with a quota, at most.
func (p *Pipeline) Queued(bucket object.InodeID) (bytes, files int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.queue.All() {
		if s.QuotaIn != bucket {
			continue
		}
		if bytes += s.Growth(); s.Op == api.StepCreate || s.Op == api.StepRevise {
			files++
		}
	}
	return bytes, files
}

// AwaitSuccess waits as an Op that destroys data does, for such a change that is buffered.
func (p *Pipeline) AwaitSuccess(ctx context.Context, d queue.Destroyer) error {
	return p.locked(func() error { return p.queue.AwaitSuccess(ctx, d) })
}

// Discard is that of queue.Queue.
func (p *Pipeline) Discard(cause error) (files []object.InodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.discards++
	return p.queue.Discard(cause)
}

// AwaitDiscarded waits until the steps that were discarded have ended, and reports false if ctx ends first.
func (p *Pipeline) AwaitDiscarded(ctx context.Context) bool {
	for p.locked(func() error { return p.queue.AwaitDiscarded(ctx) }) != nil {
		if ctx.Err() != nil {
			return false
		}
	}
	return true
}

// Keep is that of cluster.Backend.
func (p *Pipeline) Keep(ctx context.Context) (context.Context, cluster.Kept) {
	return p.Backend.Keep(ctx)
}

// WritesRanges reports whether a Send gets a cluster.RangeWriter.
func (p *Pipeline) WritesRanges() bool {
	_, ok := p.Backend.(cluster.RangeWriter)
	return ok
}
