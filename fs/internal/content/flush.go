package content

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/fs/internal/space"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// WriterOptions configure a Writer. All are required.
type WriterOptions struct {
	Files    *Table
	Pipeline *pipeline.Pipeline
	Ops      *op.Runner
	Space    *space.Reserver
	Session  *session.Session
	// A flush tells these which version it has made, so that the page cache survives it.
	Events *events.Follower
	Inodes *inodes.Table
	Cache  *metacache.Cache
	Log    *slog.Logger
	// PathOf names a file in the log.
	PathOf func(object.InodeID) string
	// SaveLocked leaves the object lock of a file to a version, so that the file can be changed.
	SaveLocked func(context.Context, object.InodeID) error
	// AppendDelay is how long added data may stay unflushed, and OverwriteDelay other changes.
	AppendDelay, OverwriteDelay time.Duration
	// TokenLife is how long the cluster is trusted to know an idempotency token.
	TokenLife time.Duration
	// LocksRange reports whether a program holds a write lock on a part of a file.
	LocksRange func(*File) bool
}

// Writer buffers changes to files and flushes them. It is safe for concurrent use.
type Writer struct {
	WriterOptions
	began     time.Time
	paused    atomic.Bool               // the timer starts no flush
	jobs      atomic.Int32              // in flight
	sending   chan struct{}             // semaphore: write requests in flight
	turn      chan struct{}             // semaphore: held by the next writer to get memory
	queued    atomic.Int32              // writers waiting for memory
	sentAt    atomic.Pointer[time.Time] // when the cluster last accepted data
	bodyLimit atomic.Int64              // the most bytes per write request
	failures  atomic.Uint64             // failed flushes

	// relieved is nil unless HoldWrites was called.
	relieved context.Context
	relieve  context.CancelFunc

	contact       contact
	warnedOfCrowd sync.Once
}

// NewWriter returns a Writer. Call Run.
func NewWriter(o WriterOptions) *Writer {
	w := &Writer{WriterOptions: o, began: time.Now(), sending: make(chan struct{}, maxSending), turn: make(chan struct{}, 1)}
	w.contact.heard = o.Session.Now()
	w.bodyLimit.Store(simhook.Size(simhook.RequestBytes, int64(dirty.PieceSize)))
	return w
}

// maxSending bounds the write requests in flight, across all files.
const maxSending = 8

// flushJob is one flush of one file. If it may have to wait, it runs in its own goroutine, so that a
// signal ends the caller's wait but never tears a write.
type flushJob struct {
	done    chan struct{}
	err     error      // valid after done
	resolve bool       // only resolves an indeterminate request; the next job sends the dirty data
	more    bool       // the response requires another change; valid after done
	spill   bool       // only frees memory, without publishing
	copy    *draftCopy // with spill: a copy to perform afterwards
	// the cause of err is gone; valid after done
	readmitted bool
	// its changes were discarded, so no request may start; guarded by Session.Fence and file.mu
	canceled bool
}

// Flush sends everything that is dirty at the call, and returns once it is durable or queued. The caller
// must hold no lock. If ctx ends, the wait ends but the flush continues.
func (w *Writer) Flush(ctx context.Context, fl *File) error {
	fl.flushWaiters.Add(1)
	defer fl.flushWaiters.Add(-1)
	before, _ := fl.lastLoss()
	err := w.flush(ctx, fl)
	if after, why := fl.lastLoss(); err == nil && after != before {
		return why // the file is clean because its changes were dropped
	}
	return err
}

func (w *Writer) flush(ctx context.Context, fl *File) error {
	for since, renewed, resent, readmitted := time.Now(), false, false, false; ; {
		job, ours := w.begin(fl)
		if job == nil {
			return nil
		}
		if err := job.wait(ctx); err != nil {
			return err
		}
		if ours && object.IsKind(job.err, object.KindNoSpace) && w.Space.AwaitReclaim(ctx, since) {
			continue
		}
		if ours && errors.Is(job.err, api.ErrRetryLimit) { // the next job resolves the append
			continue
		}
		// Unless the session had locks, the next one sends the changes.
		if ours && object.IsKind(job.err, object.KindSessionEnded) && !resent {
			resent = true
			continue
		}
		// Otherwise they were dropped, and a second flush would report success.
		if ours && object.IsKind(job.err, object.KindQuota) && !renewed && fl.dirtyBytes() > 0 {
			renewed = true
			if err := w.renewGrant(ctx, fl, job.err); err != nil {
				return err
			}
			continue
		}
		if ours && job.readmitted && !readmitted && fl.State().Dirty {
			readmitted = true
			continue
		}
		if ours && (job.err != nil || !job.resolve && !job.more) {
			return job.err
		}
		// Whatever another caller's job failed to send is dirty again, so retry.
	}
}

// begin returns the file's job in flight, or else starts one. It returns nil if nothing is dirty.
func (w *Writer) begin(fl *File) (job *flushJob, ours bool) {
	w.noticeLapse()
	fl.mu.Lock()
	switch {
	case fl.inFlight != nil || !fl.isDirty():
		defer fl.mu.Unlock()
		return fl.inFlight, false
	case fl.unresolved != nil:
		defer fl.mu.Unlock()
		return w.launchAll(fl), true
	}
	s := w.newSender(fl, fl.takeDirty(), &flushJob{})
	fl.mu.Unlock()
	if queued, _ := s.queue(true); queued { // handing that to another goroutine would cost more than doing it
		w.finish(fl, s, s.job)
	} else {
		go s.flush()
	}
	return s.job, true
}

// wait returns once the job is done, or else the cause of ctx.
func (job *flushJob) wait(ctx context.Context) error {
	select {
	case <-job.done:
		return nil
	default: // waiting for ctx would start its timers
	}
	select {
	case <-job.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// dirtyBytes returns how many bytes await a flush.
func (fl *File) dirtyBytes() int64 {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.dirty.Bytes
}

// bufferedBytes returns how many bytes await a flush or are being sent. The caller holds fl.mu.
func (fl *File) bufferedBytes() int64 {
	if fl.flushing != nil {
		return fl.dirty.Bytes + fl.flushing.Bytes
	}
	return fl.dirty.Bytes
}

// launchAll starts a flush of the whole dirty layer or, if a request is indeterminate, a job that
// only resolves it. The caller holds fl.mu, and no job is in flight.
func (w *Writer) launchAll(fl *File) *flushJob {
	if s := fl.unresolved; s != nil {
		job := &flushJob{done: make(chan struct{}), resolve: true}
		fl.inFlight = job
		w.jobs.Add(1)
		go func() {
			end := w.Events.BeginWrite(fl.ID)
			job.err = s.resolve()
			end()
			w.finish(fl, s, job)
		}()
		return job
	}
	return w.launch(fl, fl.takeDirty(), &flushJob{})
}

// takeDirty detaches the whole dirty layer. The caller holds fl.mu.
func (fl *File) takeDirty() (l *dirty.Layer) {
	l, fl.dirty = fl.dirty, fl.store.NewLayer()
	return l
}

// dropDirty ends the dirty layer, and returns its memory. The caller holds fl.mu.
func (fl *File) dropDirty() (freed int64) {
	l := fl.takeDirty()
	l.Drop()
	return l.Memory
}

// dropFlushing ends the layer of a sender whose requests have ended, and returns its memory. The caller holds
// fl.mu, under which readers copy.
func (fl *File) dropFlushing(s *sender) (freed int64) {
	fl.flushing.Drop()
	return fl.endFlushing(s).Memory
}

// endFlushing detaches a sender's layer, and gives its indeterminate request up. The caller holds fl.mu.
func (fl *File) endFlushing(s *sender) *dirty.Layer {
	if fl.flushing, fl.unresolved = nil, nil; s.pending != nil {
		s.pending.token.Done()
	}
	return s.layer
}

// launch starts a flush of l, which has been detached from the dirty layer.
func (w *Writer) launch(fl *File, l *dirty.Layer, job *flushJob) *flushJob {
	go w.newSender(fl, l, job).flush()
	return job
}

// newSender puts a job in flight, and returns the sender that must finish it. The caller holds fl.mu.
func (w *Writer) newSender(fl *File, l *dirty.Layer, job *flushJob) *sender {
	job.done = make(chan struct{})
	fl.flushing, fl.inFlight, fl.flushingSeen = l, job, fl.seen
	w.jobs.Add(1)
	return &sender{w: w, fl: fl, layer: l, job: job, base: fl.base, sent: make([]bool, len(l.Extents)),
		changes: fl.changes, heard: w.Session.Now()}
}

// flush queues or sends the layer, and finishes the job.
func (s *sender) flush() {
	w, fl, job := s.w, s.fl, s.job
	queued, err := s.queue(false)
	if job.err = err; !queued && err == nil {
		end := w.Events.BeginWrite(fl.ID)
		job.err = s.run()
		end()
	}
	if object.IsKind(job.err, object.KindSessionEnded) && !errors.Is(job.err, session.ErrLocksLost) {
		w.Session.Suspect()
	}
	if object.IsKind(job.err, object.KindStale) && job.copy == nil && fl.currentDraft() != nil {
		// The draft is gone, and the rest of the change is meaningless without it.
		w.DropChanges(fl, job.err, isWritable)
	}
	if object.IsKind(job.err, object.KindOvertaken) {
		simhook.Reach(simhook.LateWriteRefused)
		w.DropChanges(fl, job.err, func(*Handle) bool { return false })
	}
	w.readmit(fl, job)
	w.finish(fl, s, job)
}

// finish drops the layer that was sent, or merges its unsent part back under newer writes. After an
// indeterminate request the layer stays in place until the next flush resolves it.
func (w *Writer) finish(fl *File, s *sender, job *flushJob) {
	fl.mu.Lock()
	fl.inFlight = nil
	var freed, sent int64
	again := len(fl.handles) > 0 && !job.canceled
	switch {
	case s.pending != nil && again:
		fl.unresolved, fl.dirtyAt = s, time.Now() // retried after another delay
	case (job.err != nil || job.resolve) && again:
		freed = fl.requeue(s)
	default:
		sent, freed = s.layer.Bytes, fl.dropFlushing(s)
	}
	fl.refusal = nil
	switch {
	case job.err == nil:
		if fl.waitingSince.Store(nil); !job.spill && (!job.resolve || s.all) && s.changes >= fl.lateChanges {
			fl.catchUp()
		}
	case cluster.LacksVerdict(job.err):
		fl.markLate()
	case !job.canceled:
		fl.refusal = job.err
	}
	job.more = job.err == nil && w.killSuidAgain(fl) && !job.spill
	if job.spill && job.err == nil {
		// The writer is still busy.
		if fl.spilled += sent; fl.spilled >= dirty.PieceSize || job.copy != nil {
			fl.spilled, fl.dirtyAt = 0, time.Now()
		}
	}
	if s.lost != nil {
		w.Files.Reverted.Add(fl.ID, s.lost)
		fl.noteDropped(s.lost)
		fl.recordLoss(s.lost)
	}
	fl.replacing = fl.replacing && fl.isDirty()
	fl.mu.Unlock()
	w.Files.memory.Release(freed)
	if job.more {
		// The kernel may have cached the mode that another client set.
		w.Events.DropAttrs(fl.ID)
	}
	if s.lost != nil {
		w.Events.DistrustPages(fl.ID) // the page cache may hold bytes that the file lacks
		w.Log.Error("an append may not have reached the file and will not be retried; check the end of the file",
			"inode", fl.ID, "path", w.PathOf(fl.ID), "error", s.lost)
	}
	if job.err != nil {
		w.failures.Add(1)
	}
	if job.err != nil && again {
		simhook.Reach(simhook.FlushRetried)
		w.Log.Warn("a flush failed; the mount keeps the changes and retries", "inode", fl.ID, "path", w.PathOf(fl.ID), "error", job.err)
	}
	w.jobs.Add(-1)
	close(job.done)
}

// requeue merges the unsent part of the flushing layer back under the dirty layer, and returns the
// memory saved. The caller holds fl.mu.
func (fl *File) requeue(s *sender) (freed int64) {
	if s.all {
		return fl.dropFlushing(s)
	}
	l := fl.endFlushing(s)
	before := l.Memory + fl.dirty.Memory
	for i := range l.Extents {
		l.Extents[i].Sent = s.sent[i]
	}
	if p := s.partial; p.bytes > 0 {
		l.Skip(p.extent, p.bytes)
	}
	if s.cutDone {
		l.Cut = -1 // repeating the cut would destroy later writes by other clients
	}
	if s.punched {
		l.Holes = nil
	}
	if s.grown {
		l.Grow = 0
	}
	if fl.dirty.Empty() || fl.flushingSeen < fl.seen {
		fl.seen = fl.flushingSeen
	}
	l.Merge(fl.dirty)
	fl.dirty, fl.dirtyAt = l, time.Now()
	return before - fl.dirty.Memory
}

// Run flushes changes once they reach their delay, so that other clients see a file that stays
// open.
func (w *Writer) Run() {
	tick := time.NewTicker(max(min(w.AppendDelay, w.OverwriteDelay, lapse)/4, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-w.Ops.Context.Done():
			return
		case now := <-tick.C:
			w.noticeLapse()
			for _, fl := range w.Files.All() {
				fl.mu.Lock()
				delay := w.AppendDelay
				if fl.overwrites() {
					delay = w.OverwriteDelay
				}
				if fl.inFlight == nil && fl.isDirty() && now.Sub(fl.dirtyAt) >= delay && !w.paused.Load() {
					w.launchAll(fl)
				}
				fl.mu.Unlock()
			}
		}
	}
}

// Stalled returns how long the cluster has accepted no data, counting from since at the earliest.
func (w *Writer) Stalled(since time.Time) time.Duration {
	if at := w.sentAt.Load(); at != nil && at.After(since) {
		since = *at
	}
	return time.Since(since)
}

// Await is Flush for a caller's context, which lacks the values that requests need. fl may be nil.
func (w *Writer) Await(caller context.Context, fl *File) error {
	if fl == nil {
		return nil
	}
	ctx, stop := w.Ops.Wait(caller)
	defer stop()
	return w.Flush(ctx, fl)
}

// Failures counts the flushes that have failed.
func (w *Writer) Failures() uint64 { return w.failures.Load() }
