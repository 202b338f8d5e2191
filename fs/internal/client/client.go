// Package client is a filesystem on a cluster, without FUSE. It has one method for each filesystem
// call, which a frontend such as package fs calls for programs. The frontend checks permissions, maps
// user IDs, and keeps its own caches coherent. fs/DESIGN.md follows a write through the parts.
package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/locks"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/readahead"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/fs/internal/space"
	"github.com/skshohagmiah/bucketdb/internal/credit"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Frontend is what the client needs from whatever serves programs and caches on their behalf. No
// method but Revalidate may block.
type Frontend interface {
	// InvalidateName says that a name has changed. removed is the file that it led to, if that is
	// known to have no other name, and otherwise 0.
	InvalidateName(at object.Spot, removed object.InodeID)
	// InvalidateInode says that an inode's attributes, and perhaps its content, have changed with the
	// log entry at an index, which may be events.Always.
	InvalidateInode(ino object.InodeID, content bool, index uint64)
	// InvalidateAll says that events are late or lost, so that nothing may be cached for longer than
	// metacache.ShortTTL.
	InvalidateAll()
	// Revalidate precedes the grant of a lock on n. It returns once the frontend caches no name that
	// may have changed, and nothing of that file that is older than n.
	Revalidate(ctx context.Context, n *object.Inode) error
	// NamesOf returns the names by which programs may have reached an inode lately.
	NamesOf(ino object.InodeID) []object.Spot
}

// Options configure a Client. fs.Options documents those that it shares; here none has a default.
type Options struct {
	Frontend Frontend
	// DropPages returns once the frontend has written back and dropped what it caches of an open file's
	// content, or ctx has ended. It is nil if the frontend caches none.
	DropPages func(ctx context.Context, ino object.InodeID)
	Log       *slog.Logger
	// Dir is where programs see the root, for the log.
	Dir string

	ReadOnly, NoAtime, NoDirAtime, StrictAtime bool
	NoDelegations, Writeback                   bool
	// ByHandle says that any call may have reached its file by a handle, and not by a current name.
	ByHandle bool

	MemoryBytes int64
	Disk        *diskcache.Cache // nil if there is none; the Client closes it
	// Journal, if not nil, gets what a successor needs. The Backend must then be the REST client.
	Journal *journal.Journal
	// OnLoss is called once if a successor that has started finds a loss. The frontend must then fail every
	// call, also those in progress, and call WindDown. It must not block.
	OnLoss func(error)

	CacheTTL, OpTimeout, WritebackDelay, OverwriteDelay, HoldRenew time.Duration

	// Only tests set these. Clock replaces session.SinceBoot, and the others the defaults of those
	// options of packages events and content.
	Clock                   func() time.Duration
	ResponseWait, TokenLife time.Duration
}

// responseWait is the default of Options.ResponseWait.
const responseWait = 300 * time.Millisecond

// Client is one client of a cluster. It is safe for concurrent use.
//
// Each call takes the context of its caller, which only says when that stops waiting. The client adds
// OpTimeout, except while it waits for a flush. Errors are *object.Error, or a syscall.Errno that
// programs must get as it is.
type Client struct {
	Target
	// A frontend with caches of its own uses these to keep them coherent.
	Ops    *op.Runner
	Inodes *inodes.Table
	Cache  *metacache.Cache
	Events *events.Follower
	Files  *content.Table
	Writer *content.Writer

	// Arena has the bytes of unsent changes. The frontend trims it, and ends each of Calls after its reply.
	Arena *arena.Arena
	Calls *calls.Table

	Pipeline  *pipeline.Pipeline
	Snapshots *history.Snapshots // nil if the cluster has none
	Versions  *history.Versions
	Metrics   *Metrics

	opts       Options
	session    *session.Session
	references *session.References
	space      *space.Reserver
	reader     *content.Reader
	locks      *locks.Manager
	atimes     *atimeBatcher
	dirs       *dirLister
	searching  chan struct{} // semaphore: held during each request of a search for a file's name

	inheritance *Inheritance // until Start
	recovery    recovery
	discarding  atomic.Int32 // counts the losses of locks whose changes are still being discarded
	// beforeFence returns the context of a request that a crashed worker's fence must not overtake.
	beforeFence func(context.Context) context.Context

	lastRoot  atomic.Pointer[object.Inode] // the fallbacks of lastKnown
	lastUsage atomic.Pointer[api.Usage]
	lastSaved journal.Record // of both

	stopping atomic.Bool
	quit     context.CancelFunc
	wg       sync.WaitGroup
}

// New returns a client of a target. Call Start.
func New(t Target, o Options) *Client {
	c := &Client{Target: t, opts: o, Inodes: inodes.New(), Arena: arena.New(o.Journal), Calls: calls.New(o.Journal), searching: make(chan struct{}, 1)}
	b, secret, clock := t.Backend, space.Secret(o.Journal), o.Clock
	if clock == nil {
		clock = session.SinceBoot
	}
	if b, ok := b.(interface{ OutlastRejections() }); ok { // from here on there is data to lose
		b.OutlastRejections()
	}
	c.Inodes.Journal = o.Journal
	c.lastRoot.Store(t.Root)
	c.lastUsage.Store(t.Usage)
	c.Inodes.Remember(t.Root.ID) // frontends reference it without a lookup, and never forget it

	debt := new(credit.Account)
	id := sha256.Sum256([]byte(secret))
	identified := func(ctx context.Context) context.Context {
		return api.WithMount(api.WithGrant(credit.With(ctx, debt), secret), binary.BigEndian.Uint64(id[:]))
	}
	ctx, quit := context.WithCancel(identified(context.Background()))
	if c.Inodes.PathHints = isRestricted(t.User); c.Inodes.PathHints {
		ctx = api.WithTickets(api.WithWays(ctx, c.Inodes.Hints), c.ticketOf)
	}
	c.quit, c.Metrics = quit, newMetrics()
	c.session = session.New(session.Options{Backend: b, Log: o.Log, Now: clock, Journal: o.Journal,
		Locked: func() []object.InodeID { return c.locks.Locked() }, Unsure: c.hideLocked, Revoke: c.revoke})
	// A lease that is too old is noticed first, for example after the machine was suspended.
	c.Ops = &op.Runner{Context: ctx, Timeout: o.OpTimeout, Credit: debt, Before: func() { c.session.Current() }, After: c.Metrics.observe}
	c.Ops.SetGate(c.session.Gate())
	c.space = space.New(space.Options{Ops: c.Ops, Backend: b, Unsent: c.unsent})
	reads, changes := c.delegator()
	c.opts.TokenLife = cmp.Or(o.TokenLife, tokenLifeOf(b))
	c.Cache = metacache.New(metacache.Options{
		Client: reads, Log: o.Log, Journal: o.Journal, MemoryBytes: o.MemoryBytes / 8 * 3, MaxTTL: o.CacheTTL,
		Now: clock, Begin: c.Ops.Background, CachedVersion: c.Inodes.FullyCachedVersion,
	})
	c.beforeFence = func(ctx context.Context) context.Context {
		return sendgate.With(identified(ctx), c.session.GateBeforeFence())
	}
	c.Pipeline = pipeline.New(pipeline.Options{
		Backend: b, Delegated: changes, Cache: c.Cache, Arena: c.Arena, Calls: c.Calls, Writeback: o.Writeback, ReserveFile: c.space.ReserveFile,
		PathOf: c.lastPath, NamesOf: o.Frontend.NamesOf, CheckContent: func(ino object.InodeID) error { return c.Files.Reverted.Check(ino) },
		OnCommit: c.stepsCommitted, OnFailed: c.stepFailed, TokenLife: c.opts.TokenLife,
		StepToken: func(ctx context.Context) (context.Context, *api.Kept) {
			ctx, token := b.Keep(c.beforeFence(ctx)) // until the fence, only inherited steps are queued
			return ctx, token.(*api.Kept)            // only the REST client has delegations
		},
	})
	c.Events = events.New(events.Options{Context: ctx, Backend: b, Bucket: t.BucketRoot, Root: t.Root.ID,
		GetAttr: c.Pipeline.GetAttr, Cache: c.Cache, Inodes: c.Inodes,
		Frontend: o.Frontend, Log: o.Log, ResponseWait: cmp.Or(o.ResponseWait, responseWait)})
	c.references = session.NewReferences(referenceBackend{releaser{b}, c.Pipeline, t.User, c.openFile}, o.Log)
	buffers := (o.MemoryBytes - c.Arena.LimitHeadroom(o.MemoryBytes/8)) / 2 // for writes, and again for reads
	c.Files = content.NewTable(c.Inodes, c.references, c.Arena, c.Calls, &c.Pipeline.Losses, buffers)
	c.Files.Reverted.OnAdd, c.Files.IsSharedMemory = c.reportReverted, locks.IsSharedMemory
	c.Writer = content.NewWriter(content.WriterOptions{Files: c.Files, Pipeline: c.Pipeline, Ops: c.Ops, Space: c.space, Session: c.session,
		Events: c.Events, Inodes: c.Inodes, Cache: c.Cache, Log: o.Log, PathOf: c.lastPath, AppendDelay: o.WritebackDelay, OverwriteDelay: o.OverwriteDelay,
		TokenLife: c.opts.TokenLife, SaveLocked: c.saveLocked, LocksRange: func(fl *content.File) bool { return c.locks.LocksRange(fl) }})
	c.reader = content.NewReader(c.Writer, content.ReaderOptions{Pipeline: c.Pipeline, Ops: c.Ops, Events: c.Events, Inodes: c.Inodes,
		Cache: c.Cache, Budget: readahead.NewBudget(buffers), Disk: o.Disk})
	c.locks = locks.New(locks.Options{Pipeline: c.Pipeline, Backend: b, Ops: c.Ops, Session: c.session, Writer: c.Writer, Log: o.Log,
		Cover: c.Cache.Cover, Revalidate: c.revalidate, Journal: o.Journal, NameOf: c.lastName, PathOf: c.lastPath})
	if b, ok := b.(session.RecallBackend); ok && c.Cache.Client != nil {
		c.locks.Recalls = session.NewRecalls(b)
	}
	c.atimes = &atimeBatcher{off: o.ReadOnly || o.NoAtime, strict: o.StrictAtime, ops: c.Ops, send: c.sendAtimes, log: o.Log,
		sending: make(chan struct{}, 1), pending: map[object.InodeID]api.Access{}}
	c.dirs = &dirLister{source: c.Pipeline, additions: newAdditions(o.Journal), cache: c.Cache, memory: membuf.NewLimiter(o.MemoryBytes / 16),
		positions: newPositions(o.MemoryBytes / 16), journal: o.Journal}
	c.Versions = &history.Versions{Backend: b, Drain: c.Pipeline.Drain}
	if source, ok := b.(history.Source); ok {
		c.Snapshots = &history.Snapshots{Source: source, Live: c.Pipeline, Ops: c.Ops, Inodes: c.Inodes, Budget: c.reader.Budget,
			Bucket: t.Bucket, Root: t.Root.ID}
	}
	c.registerGauges()
	return c
}

// delegator returns the Backend if the client asks it for delegations, and otherwise nil.
func (c *Client) delegator() (metacache.Client, pipeline.Delegated) {
	b, ok := c.Backend.(interface {
		metacache.Client
		pipeline.Delegated
	})
	if !ok || c.opts.NoDelegations {
		return nil, nil
	}
	return b, b
}

// Start launches the background work.
func (c *Client) Start() {
	ctx := c.Ops.Context
	for _, run := range []func(){c.Events.Run, c.Writer.Run, c.atimes.run, c.space.Run,
		func() { c.references.Run(ctx, c.opts.HoldRenew, c.Ops.Background) }, func() { c.session.Run(ctx) }} {
		c.wg.Go(run)
	}
	if recalls := c.locks.Recalls; recalls != nil {
		c.wg.Go(func() { recalls.Run(ctx) })
	}
	if c.inheritance != nil {
		c.inheritance.finish()
		c.inheritance = nil
	}
}

// Stop returns what the cluster has lent the client, and ends it. Call SyncAll first: unflushed
// changes are lost.
func (c *Client) Stop() {
	c.stopping.Store(true)
	c.Writer.Abandon()
	c.atimes.flush(atimeShutdownWait)
	c.references.ReleaseAll(c.Ops.Shutdown)
	c.Pipeline.Close()
	c.space.ReturnGrants()
	c.session.Close(c.Ops.Shutdown)
	c.halt()
}

// halt ends the background work.
func (c *Client) halt() {
	c.quit()
	c.wg.Wait()
	if c.opts.Disk == nil {
		return
	}
	if err := c.opts.Disk.Close(); err != nil { // its content stays for the next client
		c.opts.Log.Warn("cannot close the cache directory", "error", err)
	}
}

func (c *Client) openFile(ino object.InodeID) *content.File { return c.Files.Get(ino) }

// unsent is that of space.Options. Data moves from files to the queue, so it is counted in that
// order.
func (c *Client) unsent(in object.InodeID, growth bool) space.Amount {
	buffered := c.Files.Unsent(in, growth)
	bytes, files := c.Pipeline.Queued(in)
	return space.Amount{Bytes: buffered + bytes, Files: files}
}
