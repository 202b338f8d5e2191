package fs

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// writeback buffers changes to files and flushes them.
type writeback struct {
	*core
	memory    *membuf.Limiter // for dirty and flushing layers
	pieces    membuf.Pool
	sending   chan struct{}             // semaphore: write requests in flight
	turn      chan struct{}             // semaphore: held by the next writer to get memory
	queued    atomic.Int32              // writers waiting for memory
	sentAt    atomic.Pointer[time.Time] // when the cluster last accepted data
	bodyLimit atomic.Int64              // the most bytes per write request
	failures  atomic.Uint64             // failed flushes
	ranges    rangeRoute
	exits     exits
	dropped   droppedFiles
}

func newWriteback(c *core) *writeback {
	wb := &writeback{core: c, memory: membuf.NewLimiter(c.opts.MemoryBytes / 2), pieces: membuf.Pool{Size: dirty.PieceSize},
		sending: make(chan struct{}, maxSending), turn: make(chan struct{}, 1)}
	wb.bodyLimit.Store(dirty.PieceSize)
	if wb.ranges.backend, _ = c.opts.Backend.(rangeBackend); wb.ranges.backend != nil && c.delegated != nil {
		wb.ranges.backend = delegatedRanges{c.delegated, wb.ranges.backend}
	}
	return wb
}

// maxSending bounds the write requests in flight, across all files.
const maxSending = 8

// flushJob is one flush of one file. It runs in its own goroutine, so a signal ends the wait for it
// but never tears a write.
type flushJob struct {
	done    chan struct{}
	err     error      // valid after done
	resolve bool       // only resolves an indeterminate request; the next job sends the dirty data
	more    bool       // the response requires another change; valid after done
	spill   bool       // only frees memory, without publishing
	copy    *draftCopy // with spill: a copy to perform afterwards
	// its changes were discarded, so no request may start; guarded by Session.Fence and file.mu
	canceled bool
}

// flush sends everything that is dirty at the call, and returns once it is durable. The caller must
// hold no lock. If ctx ends, the wait ends but the flush continues.
func (wb *writeback) flush(ctx context.Context, fl *file) error {
	fl.flushWaiters.Add(1)
	defer fl.flushWaiters.Add(-1)
	for since, renewed := time.Now(), false; ; {
		fl.mu.Lock()
		job, ours := fl.inFlight, false
		if job == nil {
			if !fl.isDirty() {
				fl.mu.Unlock()
				return nil
			}
			job, ours = wb.launchAll(fl), true
		}
		fl.mu.Unlock()
		select {
		case <-job.done:
			if ours && object.IsKind(job.err, object.KindNoSpace) && wb.space.awaitReclaim(ctx, since) {
				continue
			}
			// Otherwise they were dropped, and a second flush would report success.
			if ours && object.IsKind(job.err, object.KindQuota) && !renewed && fl.dirtyBytes() > 0 {
				renewed = true
				if _, growth := wb.space.reserveAgain(ctx, fl); growth {
					continue
				}
			}
			if ours && (job.err != nil || !job.resolve && !job.more) {
				return job.err
			}
			// Whatever another caller's job failed to send is dirty again, so retry.
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dirtyBytes returns how many bytes await a flush.
func (fl *file) dirtyBytes() int64 {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.dirty.Bytes
}

// bufferedBytes returns how many bytes await a flush or are being sent. The caller holds fl.mu.
func (fl *file) bufferedBytes() int64 {
	if fl.flushing != nil {
		return fl.dirty.Bytes + fl.flushing.Bytes
	}
	return fl.dirty.Bytes
}

// unsentBytes sums bufferedBytes over all files.
func (wb *writeback) unsentBytes() (sum int64) {
	for _, fl := range wb.files.all() {
		fl.mu.Lock()
		sum += fl.bufferedBytes()
		fl.mu.Unlock()
	}
	return sum
}

// flushAndReport is flush for callers that ask for durability. It also reports, once, a loss in an
// earlier flush that nobody may have waited for. seen is the caller's count of reported losses,
// guarded by fl.mu; as with the kernel's errseq_t, every handle sees every loss.
func (wb *writeback) flushAndReport(ctx context.Context, fl *file, seen *uint64) error {
	err := wb.flush(ctx, fl)
	if lost := fl.takeLoss(seen); lost != nil {
		return lost
	}
	return err
}

// takeLoss returns a loss that seen does not count yet, and counts it.
func (fl *file) takeLoss(seen *uint64) error {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.losses > *seen {
		*seen, fl.lossesAtOpen = fl.losses, fl.losses
		return fl.lost
	}
	return nil
}

// launchAll starts a flush of the whole dirty layer or, if a request is indeterminate, a job that
// only resolves it. The caller holds fl.mu, and no job is in flight.
func (wb *writeback) launchAll(fl *file) *flushJob {
	if s := fl.unresolved; s != nil {
		job := &flushJob{done: make(chan struct{}), resolve: true}
		fl.inFlight = job
		go func() {
			end := wb.inval.beginWrite(fl.ino)
			job.err = s.resolve()
			end()
			wb.finish(fl, s, job)
		}()
		return job
	}
	l := fl.dirty
	fl.dirty = dirty.NewLayer()
	return wb.launch(fl, l, &flushJob{})
}

// launch starts a flush of l, which has been detached from the dirty layer.
func (wb *writeback) launch(fl *file, l *dirty.Layer, job *flushJob) *flushJob {
	job.done = make(chan struct{})
	fl.flushing, fl.inFlight = l, job
	base := fl.base
	go func() {
		s := &sender{core: wb.core, fl: fl, layer: l, job: job, base: base, sent: make([]bool, len(l.Extents))}
		end := wb.inval.beginWrite(fl.ino)
		job.err = s.run()
		end()
		if object.IsKind(job.err, object.KindStale) && job.copy == nil && fl.currentDraft() != nil {
			// The draft is gone, and the rest of the change is meaningless without it.
			wb.dropChanges(fl, job.err, func(h *handle) bool { return h.write })
		}
		wb.finish(fl, s, job)
	}()
	return job
}

// finish drops the layer that was sent, or merges its unsent part back under newer writes. After an
// indeterminate request the layer stays in place until the next flush resolves it.
func (wb *writeback) finish(fl *file, s *sender, job *flushJob) {
	fl.mu.Lock()
	fl.inFlight = nil
	var freed, sent int64
	again := fl.opens > 0 && !job.canceled
	switch {
	case s.pending != nil && again:
		fl.unresolved, fl.dirtyAt = s, time.Now() // retried after another delay
	case (job.err != nil || job.resolve) && again:
		freed = fl.requeue(s)
	default:
		freed, sent = fl.flushing.Memory, fl.flushing.Bytes
		for _, e := range fl.flushing.Extents {
			wb.pieces.Put(e.Data) // readers copy under fl.mu, and the requests have ended
		}
		fl.flushing, fl.unresolved = nil, nil
		if s.pending != nil {
			s.pending.token.Done()
		}
	}
	if job.err == nil {
		fl.waitingSince.Store(nil)
	}
	job.more = job.err == nil && wb.attrs.killSuidAgain(fl) && !job.spill
	if job.spill && job.err == nil {
		// The writer is still busy.
		if fl.spilled += sent; fl.spilled >= dirty.PieceSize || job.copy != nil {
			fl.spilled, fl.dirtyAt = 0, time.Now()
		}
	}
	if s.lost != nil {
		fl.lost = s.lost
		fl.losses++
	}
	fl.mu.Unlock()
	wb.memory.Release(freed)
	if job.more {
		// The kernel may have cached the mode that another client set.
		wb.inval.enqueue(invalidation{ino: fl.ino}, always)
	}
	if s.lost != nil {
		wb.inval.distrustPages(fl.ino) // the page cache may hold bytes that the file lacks
		wb.log.Error("an append may not have reached the file and will not be retried; check the end of the file",
			"inode", fl.ino, "error", s.lost)
	}
	if job.err != nil {
		wb.failures.Add(1)
		wb.log.Warn("a flush failed; retrying until the file is closed", "inode", fl.ino, "error", job.err)
	}
	close(job.done)
}

// requeue merges the unsent part of the flushing layer back under the dirty layer, and returns the
// memory saved. The caller holds fl.mu.
func (fl *file) requeue(s *sender) (freed int64) {
	l := fl.flushing
	fl.flushing, fl.unresolved = nil, nil
	if s.pending != nil {
		s.pending.token.Done()
	}
	if s.all {
		return l.Memory
	}
	for i := range l.Extents {
		l.Extents[i].Sent = s.sent[i]
	}
	if p := s.partial; p.bytes > 0 {
		l.Extents[p.extent] = l.Extents[p.extent].Rest(p.bytes)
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
	before := l.Memory + fl.dirty.Memory
	fl.dirty = l.Merge(fl.dirty)
	fl.dirtyAt = time.Now()
	return before - fl.dirty.Memory
}

// discard drops all unsent changes, because their locks or their draft are gone, and records the
// loss. It returns the memory freed. The caller holds Session.Fence and fl.mu.
func (fl *file) discard(why error) (freed int64) {
	if !fl.isDirty() {
		return 0
	}
	freed = fl.dirty.Memory
	fl.dirty, fl.draft = dirty.NewLayer(), nil
	if fl.inFlight != nil {
		fl.inFlight.canceled = true
	} else if fl.unresolved != nil {
		freed += fl.flushing.Memory
		fl.unresolved.pending.token.Done()
		fl.flushing, fl.unresolved = nil, nil
	}
	fl.lost = why
	fl.losses++
	return freed
}

// dropChanges discards a file's unsent changes, and fails all further use of the handles that
// counted selects. counted runs with fl.mu held.
func (wb *writeback) dropChanges(fl *file, why error, counted func(*handle) bool) {
	handles := wb.handles.files()
	wb.leases.Fence.Lock()
	fl.mu.Lock()
	for _, h := range handles {
		if h.file == fl && counted(h) {
			h.locks.lost.Store(true)
		}
	}
	wb.memory.Release(fl.discard(why))
	fl.mu.Unlock()
	wb.leases.Fence.Unlock()
	wb.inval.distrustPages(fl.ino)
	wb.log.Error("changes since the last flush could not be stored and were dropped; reopen the file and write them again", "inode", fl.ino, "error", why)
}

// flushInode flushes an inode if it is open.
func (wb *writeback) flushInode(by caller, ino object.InodeID) error {
	fl := wb.files.get(ino)
	if fl == nil {
		return nil
	}
	ctx, stop := wb.beginWait(by)
	defer stop()
	return wb.flush(ctx, fl)
}

// flushRenamed flushes the files that a rename will move, which costs a lookup while any file is
// dirty. Lack of space does not block a rename to an unused name, so that logs can still be
// rotated.
func (wb *writeback) flushRenamed(by caller, from, to icache.Dentry, exchange bool) error {
	if !slices.ContainsFunc(wb.files.all(), func(fl *file) bool {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		return fl.isDirty()
	}) {
		return nil
	}
	find := func(at icache.Dentry) (*object.Inode, error) {
		ctx, done := wb.begin(by)
		defer done()
		return wb.backend.Lookup(ctx, at.Dir, at.Name)
	}
	n, err := find(from)
	if err == nil {
		err = wb.flushInode(by, n.ID)
	}
	switch {
	case err == nil && exchange:
		return wb.flushRenamed(by, to, from, false)
	case isNoSpace(err):
		if _, there := find(to); isGone(there) {
			return nil
		}
	}
	return err
}

// run flushes changes once they reach their delay, so that other clients see a file that stays
// open.
func (wb *writeback) run() {
	tick := time.NewTicker(max(min(wb.opts.WritebackDelay, wb.opts.OverwriteDelay)/4, 10*time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-wb.ctx.Done():
			return
		case now := <-tick.C:
			for _, fl := range wb.files.all() {
				fl.mu.Lock()
				delay := wb.opts.WritebackDelay
				if fl.overwrites() {
					delay = wb.opts.OverwriteDelay
				}
				if fl.inFlight == nil && fl.isDirty() && now.Sub(fl.dirtyAt) >= delay {
					wb.launchAll(fl)
				}
				fl.mu.Unlock()
			}
		}
	}
}

// stalled returns how long the cluster has accepted no data, counting from since at the earliest.
func (wb *writeback) stalled(since time.Time) time.Duration {
	if at := wb.sentAt.Load(); at != nil && at.After(since) {
		since = *at
	}
	return time.Since(since)
}
