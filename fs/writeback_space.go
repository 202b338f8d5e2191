package fs

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// write(2) should report a full disk or quota, because many programs ignore the result of close.
// Responses to open, create and write say when space is low. From then on the mount buffers data
// only against a reservation, which covers everything unsent plus some credit for the next writes.

const (
	// reservationTTL is how long a reservation is trusted: half of its lease.
	reservationTTL = 5 * time.Second
	// spareBytes is the credit requested for future writes.
	spareBytes = 32 << 20
	// reserveTimeout bounds a write's wait for a reservation, and is the backoff after a failure.
	reserveTimeout = 10 * time.Second
	// contentionWait is how long a writer waits for other clients to return their credit.
	contentionWait = 3 * time.Second
	// reclaimDelay is how long the disks usually take, at most, to reclaim deleted data.
	reclaimDelay = 8 * time.Second
	// spaceRetry is the retry interval when waiting for space or memory, and the renewal interval.
	spaceRetry = 500 * time.Millisecond
	// largeAllocation is the size from which fallocate checks free space even if that is not low.
	largeAllocation = 1 << 30
)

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

// spaceReserver manages the mount's space reservations, by directory. It is safe for concurrent
// use.
type spaceReserver struct {
	*core
	lastSpace chan struct{} // semaphore: held by the writer that competes for the last space
	freedAt   atomic.Int64  // Unix ns of the last noteFreed

	mu  sync.Mutex // guards all, and every reservation in it
	all map[object.InodeID]*reservation
}

// reservation is the space reserved at one directory.
type reservation struct {
	dir        object.InodeID
	requesting chan struct{} // semaphore: held during a request

	users       int       // writes that are using it
	credit      int64     // reserved bytes that no write has taken
	requestedAt time.Time // when it was last requested
	inTransit   int64     // bytes taken by writes but not yet in a layer
	takenAt     time.Time // when a write last took credit
	refusedAt   time.Time // when a request last got less than it needed
	failedAt    time.Time // when the last request failed, if it did
}

// open returns the reservation at a directory. The caller must close it.
func (sr *spaceReserver) open(in object.InodeID) *reservation {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	r := sr.all[in]
	if r == nil {
		if sr.all == nil {
			sr.all = map[object.InodeID]*reservation{}
		}
		r = &reservation{dir: in, requesting: make(chan struct{}, 1)}
		sr.all[in] = r
	}
	r.users++
	return r
}

// close records that the bytes a write took are in a layer, or never will be.
func (sr *spaceReserver) close(r *reservation, took int64) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	r.users, r.inTransit = r.users-1, r.inTransit-took
}

// take takes bytes from the credit. If there are too few, it reports whether a request was recently
// refused or failed.
func (sr *spaceReserver) take(r *reservation, bytes int64) (ok, refused, failed bool) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	if r.credit < bytes || time.Since(r.requestedAt) > reservationTTL {
		return false, time.Since(r.refusedAt) < spaceRetry, time.Since(r.failedAt) < reserveTimeout
	}
	r.credit, r.inTransit, r.takenAt = r.credit-bytes, r.inTransit+bytes, time.Now()
	return true, false, false
}

// reserveWrite refuses a write that does not fit the cluster. The caller must call taken, even
// after an error, once the bytes are in the layer or never will be. If the cluster is unreachable
// the write is accepted, and the flush reports any error.
//
// After a refusal, unsent data may need less space than its size, because it overwrites. So one
// writer at a time sends it, and then reserves only the bytes that it adds.
func (sr *spaceReserver) reserveWrite(by caller, fl *file, off, length int64, appended bool) (taken func(), err error) {
	fl.mu.Lock()
	in, need, holes := fl.reserveIn, length, false
	if in == 0 {
		fl.mu.Unlock()
		return func() {}, nil
	}
	if now := fl.view(); !appended && off < now.Size {
		if holes = fl.base.Blocks < fl.base.Size || now.Blocks < now.Size; !holes {
			need -= min(off+length, now.Size) - off
		}
	}
	fl.mu.Unlock()
	r, took, last := sr.open(in), length, false
	taken = sync.OnceFunc(func() {
		if sr.close(r, took); last {
			<-sr.lastSpace
		}
	})
	// Overwrites use credit too while there is some, because the node charges them to the
	// reservation.
	ok, refused, failed := sr.take(r, length)
	if !ok && !failed && (need > 0 || !refused) {
		ctx, done := sr.begin(by)
		_, ok, err = sr.reserve(ctx, r, spaceRequest{bytes: length, spare: spareBytes})
		failed = err != nil
		done()
	}
	if ok {
		return taken, nil
	}
	if took = 0; failed || need <= 0 {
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
		return taken, nil
	}
	sr.spillGrowing(ctx, in)
	if holes { // only the cluster knows where they are
		if first, err := sr.backend.Seek(ctx, fl.ino, off, 1, true); err == nil {
			need = off + length - first
		}
	}
	if need > 0 {
		took, err = sr.reserveLast(ctx, r, need)
	}
	return taken, err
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
		got, ok, err := sr.reserve(ctx, r, spaceRequest{bytes: need, growth: true})
		switch {
		case ok:
			return need, nil
		case err != nil:
			return 0, nil
		// jitter, to fall out of step with the other client.
		case got.Contested && time.Since(since) < contentionWait && wait.Sleep(ctx, rand.N(spaceRetry/2)) == nil:
		case got.Quota:
			return 0, syscall.EDQUOT
		case !sr.awaitReclaim(ctx, since):
			return 0, syscall.ENOSPC
		}
	}
}

// spaceRequest is what a reservation should cover besides unsent data.
type spaceRequest struct {
	bytes  int64 // taken by a write at once
	spare  int64
	growth bool // count only the unsent data that enlarges files
}

// reserve replaces a reservation. ok means that it covers all that is needed, and that a.bytes were
// taken. No write takes credit meanwhile, because the reservation may shrink.
func (sr *spaceReserver) reserve(ctx context.Context, r *reservation, a spaceRequest) (got api.Reservation, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
	defer cancel()
	select {
	case r.requesting <- struct{}{}:
		defer func() { <-r.requesting }()
	case <-ctx.Done():
		return got, false, ctx.Err()
	}
	if a.bytes > 0 {
		if ok, _, _ := sr.take(r, a.bytes); ok { // the previous request brought enough
			return got, true, nil
		}
	}
	sr.mu.Lock()
	// Read first, so that bytes entering a layer meanwhile count at least once.
	least := a.bytes + r.inTransit
	r.credit, r.requestedAt = 0, time.Now()
	sr.mu.Unlock()
	least += sr.writeback.sumUnsent(func(fl *file, bytes int64) int64 {
		switch {
		case fl.reserveIn != r.dir:
			return 0
		case a.growth:
			return min(bytes, max(0, fl.view().Blocks-fl.base.Blocks))
		}
		return bytes
	})
	got, err = sr.backend.Reserve(ctx, r.dir, least, least+a.spare)
	sr.mu.Lock()
	defer sr.mu.Unlock()
	// An interrupt says nothing about the cluster.
	if r.failedAt = (time.Time{}); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		r.failedAt = time.Now()
	}
	if ok = err == nil && got.Bytes >= least; !ok {
		r.refusedAt = time.Now()
	} else if r.credit, r.inTransit = got.Bytes-least, r.inTransit+a.bytes; a.bytes > 0 {
		r.takenAt = time.Now()
	}
	if least == 0 && r.users == 0 && (got.Bytes == 0 || err != nil) {
		delete(sr.all, r.dir)
	}
	return got, ok, err
}

// reserveUnsent sets a reservation to the unsent data. If that is refused it requests only the
// growth, as write(2) did: after a change of node there is no earlier reservation to fall back on.
func (sr *spaceReserver) reserveUnsent(ctx context.Context, r *reservation, spare int64) (all, growth bool) {
	_, all, err := sr.reserve(ctx, r, spaceRequest{spare: spare})
	if all || err != nil {
		return all, all
	}
	_, growth, _ = sr.reserve(ctx, r, spaceRequest{growth: true})
	return false, growth
}

// reserveAgain is reserveUnsent after a quota refused a file's data, whose reservation may have
// been at another node.
func (sr *spaceReserver) reserveAgain(ctx context.Context, fl *file) (all, growth bool) {
	fl.mu.Lock()
	in := fl.reserveIn
	fl.mu.Unlock()
	if in == 0 {
		return false, false
	}
	r := sr.open(in)
	defer sr.close(r, 0)
	return sr.reserveUnsent(ctx, r, 0)
}

// run renews reservations, which also moves them to a new node, and returns the credit when writes
// stop.
func (sr *spaceReserver) run() {
	for wait.Sleep(sr.ctx, spaceRetry) == nil {
		spares := map[*reservation]int64{}
		sr.mu.Lock()
		for _, r := range sr.all {
			if spares[r] = 0; time.Since(r.takenAt) < spaceRetry {
				spares[r] = spareBytes
			}
		}
		sr.mu.Unlock()
		for r, spare := range spares {
			sr.reserveUnsent(sr.ctx, r, spare) // failures are retried in the next round
		}
	}
}

// sumUnsent sums count over the buffered bytes of each file. count runs with fl.mu held.
func (wb *writeback) sumUnsent(count func(fl *file, bytes int64) int64) (sum int64) {
	for _, fl := range wb.files.all() {
		fl.mu.Lock()
		bytes := fl.dirty.Bytes
		if fl.flushing != nil {
			bytes += fl.flushing.Bytes
		}
		sum += count(fl, bytes)
		fl.mu.Unlock()
	}
	return sum
}

// spillGrowing spills the bucket's growing files to their drafts, where the cluster counts their
// size exactly.
func (sr *spaceReserver) spillGrowing(ctx context.Context, in object.InodeID) {
	for range 2 { // a job in flight lacks the latest writes
		var jobs []*flushJob
		for _, fl := range sr.files.all() {
			fl.mu.Lock()
			needs := fl.reserveIn == in && fl.view().Blocks > fl.base.Blocks
			if needs && fl.inFlight == nil && fl.dirty.Bytes > 0 {
				sr.writeback.spill(fl, true)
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

// noteSpace records whether a response reported low space.
func (fl *file) noteSpace(n *object.Inode) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.reserveIn = cmp.Or(n.RoomIn, fl.reserveIn)
}
