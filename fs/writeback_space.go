package fs

import (
	"context"
	"crypto/rand"
	mathrand "math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// write(2) should report a full disk or quota, because many programs ignore the result of close.
// Responses to open, create and write say if a quota applies or the disks are low. From then on the
// mount buffers data only against a reservation (writeback_reservation.go).

const (
	// contentionWait is how long a writer waits for other clients to renew their reservations, and
	// recallWait for one that does not return its credit, until its grant lapses.
	contentionWait, recallWait = 3 * time.Second, 15 * time.Second
	// reclaimDelay is how long the disks usually take, at most, to reclaim deleted data.
	reclaimDelay = 8 * time.Second
	// spaceRetry is the retry interval when waiting for space or memory, and the renewal interval.
	spaceRetry = 500 * time.Millisecond
	// largeAllocation is the size from which fallocate checks free space even if that is not low.
	largeAllocation = 1 << 30
)

// newGrantSecret returns the secret of a mount's grants.
func newGrantSecret() string {
	var id object.ClientID
	rand.Read(id[:]) // never fails
	return id.String()
}

// noteFreed records that this mount deleted or overwrote data.
func (sr *spaceReserver) noteFreed() { sr.freedAt.Store(time.Now().UnixNano()) }

// awaitReclaim sleeps briefly and reports true if the disks may be about to reclaim space that this
// mount freed. since, the start of the caller's wait, bounds the total.
func (sr *spaceReserver) awaitReclaim(ctx context.Context, since time.Time) bool {
	return time.Since(since) < 2*reclaimDelay && time.Since(time.Unix(0, sr.freedAt.Load())) < reclaimDelay && wait.Sleep(ctx, spaceRetry) == nil
}

// isNoSpace reports whether err is a full disk or an exceeded quota.
func isNoSpace(err error) bool {
	return object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota)
}

// reserveFile takes one file of a bucket's grant, for a create that is to be queued. Without one the
// create is sent at once, and so gets the cluster's verdict. done is as for reserveWrite.
func (sr *spaceReserver) reserveFile(ctx context.Context, in object.InodeID) (ok bool, done func()) {
	r, need := sr.open(in, true), amount{files: 1}
	ok, st := sr.take(r, need)
	if !ok && !st.refused && !st.failed {
		_, ok, _ = sr.reserve(ctx, r, spaceRequest{need: need, spare: true})
	}
	if !ok {
		need = amount{}
	}
	return ok, func() { sr.close(r, need) }
}

// reserveWrite refuses a write that does not fit the cluster. The caller must call taken, even
// after an error, once the bytes are in the layer or never will be.
//
// After a refusal, unsent data may need less space than its size, because it overwrites. So one
// writer at a time sends it, and then reserves only the bytes that it adds.
func (sr *spaceReserver) reserveWrite(by caller, fl *file, off, length int64, appended bool) (taken func(), err error) {
	fl.mu.Lock()
	in, granted, need, holes := fl.reserveIn, fl.granted, length, false
	if in == 0 {
		fl.mu.Unlock()
		return func() {}, nil
	}
	if now := fl.view(); !appended && off < now.Size {
		if holes = fl.base.Blocks < fl.base.Size || now.Blocks < now.Size || fl.hasUnsentHoles(); !holes {
			need -= min(off+length, now.Size) - off
		}
	}
	fl.mu.Unlock()
	r, took, last := sr.open(in, granted), length, false
	taken = sync.OnceFunc(func() {
		if sr.close(r, amount{bytes: took}); last {
			<-sr.lastSpace
		}
	})
	// Overwrites use credit too while there is some, because they may pass through a draft.
	ok, st := sr.take(r, amount{bytes: length})
	if ok {
		return taken, nil
	}
	took = 0
	defer func() {
		if err == nil && took < length {
			fl.setUncovered(true)
		}
	}()
	if st.failed && !st.limited {
		return taken, nil
	}
	if need > 0 || !st.refused || st.versioned {
		ctx, done := sr.begin(by)
		got, outcome, err := sr.reserveForWrite(ctx, r, spaceRequest{need: amount{bytes: length}, spare: true})
		if done(); outcome == reserved {
			took = length
		}
		if outcome != refused {
			return taken, err
		}
		st.versioned = got.Versioned
	}
	if st.versioned { // the old bytes stay in a version
		need, holes = length, false
	}
	if need <= 0 {
		return taken, nil
	}
	if err := sr.writeback.flushInode(by, fl.ino); isNoSpace(err) {
		return taken, err
	}
	ctx, done := sr.begin(by)
	defer done()
	select {
	case sr.lastSpace <- struct{}{}:
		last = true
	case <-ctx.Done():
		return taken, context.Cause(ctx)
	}
	sr.spillGrowing(ctx, in)
	_ = sr.drainQueue(ctx) // its unlinks free space; if it fails, its calls still count
	if holes {             // only the cluster knows where they are
		if first, err := sr.backend.Seek(ctx, fl.ino, off, 1, true); err == nil {
			need = off + length - first
		}
	}
	if need > 0 {
		took, err = sr.reserveLast(ctx, r, need)
	}
	return taken, err
}

// reserveOutcome is how a write's request for a reservation has ended.
type reserveOutcome int

const (
	reserved reserveOutcome = iota
	refused
	unanswered
)

// reserveForWrite is reserve for a write that waits. Under a quota it repeats the request until ctx
// ends, and then fails. Otherwise an unanswered write is accepted, and its flush reports any error.
func (sr *spaceReserver) reserveForWrite(ctx context.Context, r *reservation, a spaceRequest) (api.Reservation, reserveOutcome, error) {
	for {
		got, ok, err := sr.reserve(ctx, r, a)
		sr.mu.Lock()
		limited := sr.isLimited(r)
		sr.mu.Unlock()
		switch {
		case ok:
			return got, reserved, nil
		case err == nil:
			return got, refused, nil
		case !limited || !isPassing(err):
			return got, unanswered, nil
		case wait.Sleep(ctx, spaceRetry) != nil:
			return got, unanswered, context.Cause(ctx)
		}
	}
}

// isPassing reports whether a failed request for a reservation is worth repeating. KindBusy is not:
// it tells the client to write without one.
func isPassing(err error) bool {
	return object.IsKind(err, object.KindOverload) || outcomeUnknown(err) && !object.IsKind(err, object.KindBusy)
}

// checkAllocation refuses an allocation larger than the file's blocks plus the free space, since
// programs allocate in order to fail early. If the cluster does not respond, the writes will report
// it.
func (sr *spaceReserver) checkAllocation(by caller, fl *file, length int64) error {
	fl.mu.Lock()
	// Truncated blocks may still count at the cluster.
	need, scarce := length-max(fl.view().Blocks, fl.base.Blocks), fl.reserveIn != 0
	fl.mu.Unlock()
	if need <= 0 || need < largeAllocation && !scarce {
		return nil
	}
	ctx, done := sr.begin(by)
	defer done()
	for since := time.Now(); ; {
		switch u, err := sr.backend.StatFS(ctx, fl.ino); {
		case err != nil || uint64(need) <= u.FreeBytes:
			return nil
		case u.Quota:
			return syscall.EDQUOT
		case uint64(need) > u.TotalBytes || !sr.awaitReclaim(ctx, since):
			return syscall.ENOSPC
		}
	}
}

// reserveLast retries a refused reservation, waiting briefly for space that may be freed. It
// returns the bytes taken.
func (sr *spaceReserver) reserveLast(ctx context.Context, r *reservation, need int64) (took int64, full error) {
	for since := time.Now(); ; {
		got, outcome, err := sr.reserveForWrite(ctx, r, spaceRequest{need: amount{bytes: need}, growth: true})
		waits := got.Contested && time.Since(since) < contentionWait || got.Recalling && time.Since(since) < recallWait
		switch {
		case outcome == reserved:
			return need, nil
		case outcome == unanswered:
			return 0, err
		case waits: // with jitter, to fall out of step with the other client
			if wait.Sleep(ctx, mathrand.N(spaceRetry/2)) != nil {
				return 0, context.Cause(ctx)
			}
		case got.Quota:
			return 0, syscall.EDQUOT
		case !sr.awaitReclaim(ctx, since):
			return 0, syscall.ENOSPC
		}
	}
}

// reserveAgain is reserveUnsent after a quota refused a file's data, which the reservation may not
// have covered.
func (sr *spaceReserver) reserveAgain(ctx context.Context, fl *file) (all, growth bool) {
	fl.mu.Lock()
	in, granted := fl.reserveIn, fl.granted
	fl.mu.Unlock()
	if in == 0 {
		return false, false
	}
	r := sr.open(in, granted)
	defer sr.close(r, amount{})
	if all, growth = sr.reserveUnsent(ctx, r, false); all {
		fl.setUncovered(false)
	}
	return all, growth
}

func (fl *file) setUncovered(uncovered bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.uncovered = uncovered
}

// stagingContext returns the context of a request that stores data before it frees what that
// overwrites. It must not spend the grant if that was meant for other data.
func (fl *file) stagingContext(ctx context.Context) context.Context {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.uncovered {
		return api.WithGrant(ctx, "")
	}
	return ctx
}

// spillGrowing spills the bucket's growing files to their drafts, where the cluster counts their
// size exactly. It also sends the holes that free space.
func (sr *spaceReserver) spillGrowing(ctx context.Context, in object.InodeID) {
	for range 2 { // a job in flight lacks the latest writes
		var jobs []*flushJob
		for _, fl := range sr.files.all() {
			fl.mu.Lock()
			needs := fl.reserveIn == in && (fl.view().Blocks > fl.base.Blocks || fl.hasUnsentHoles())
			if needs && fl.inFlight == nil && fl.dirty.Bytes > 0 {
				sr.writeback.spill(fl, true)
			} else if needs && fl.inFlight == nil && fl.hasUnsentHoles() {
				sr.writeback.launchAll(fl)
			}
			if needs && fl.inFlight != nil {
				jobs = append(jobs, fl.inFlight)
			}
			fl.mu.Unlock()
		}
		for _, job := range jobs {
			select {
			case <-job.done:
			case <-ctx.Done():
				return
			}
		}
	}
}

// hasUnsentHoles reports whether a punched hole is buffered. The caller holds fl.mu.
func (fl *file) hasUnsentHoles() bool {
	return len(fl.dirty.Holes) > 0 || fl.flushing != nil && len(fl.flushing.Holes) > 0
}

// noteSpace records where a response says to reserve space.
func (fl *file) noteSpace(n *object.Inode) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.noteSpaceLocked(n)
}

func (fl *file) noteSpaceLocked(n *object.Inode) {
	if n.RoomIn != 0 { // not every response says
		fl.reserveIn, fl.granted = n.RoomIn, n.Room == nil
	}
}
