package space

import (
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// contentionWait is how long a writer waits for other clients to renew their reservations, and
	// recallWait for one that does not return its credit, until its grant lapses.
	contentionWait, recallWait = 3 * time.Second, 15 * time.Second
	// reclaimDelay is how long the disks usually take, at most, to reclaim deleted data.
	reclaimDelay = 8 * time.Second
	// Retry is the retry interval when waiting for space or memory, and the renewal interval.
	Retry = 500 * time.Millisecond
)

// Secret returns the secret of a client's grants, which its successors continue. j may be nil.
func Secret(j *journal.Journal) string {
	for _, v := range journal.Inherited[journal.Grant](j) {
		return v.Secret
	}
	var id object.ClientID
	cryptorand.Read(id[:]) // never fails
	j.Put(new(journal.Record), &journal.Grant{Secret: id.String()})
	return id.String()
}

// Resume renews the reservation at a directory for unsent data that did not come through
// ReserveWrite, such as that of an earlier worker.
func (sr *Reserver) Resume(in object.InodeID, granted bool) { sr.close(sr.open(in, granted), Amount{}) }

// NoteFreed records that this client deleted or overwrote data.
func (sr *Reserver) NoteFreed() { sr.freedAt.Store(time.Now().UnixNano()) }

// AwaitReclaim sleeps briefly and reports true if the disks may be about to reclaim space that this
// mount freed. since, the start of the caller's wait, bounds the total.
func (sr *Reserver) AwaitReclaim(ctx context.Context, since time.Time) bool {
	return time.Since(since) < 2*reclaimDelay && time.Since(time.Unix(0, sr.freedAt.Load())) < reclaimDelay && wait.Sleep(ctx, Retry) == nil
}

// ReserveFile takes one file of a bucket's grant, for a create that is to be queued. Without one the
// create is sent at once, and so gets the cluster's verdict. done is as for ReserveWrite.
func (sr *Reserver) ReserveFile(ctx context.Context, in object.InodeID) (ok bool, done func()) {
	r, need := sr.open(in, true), Amount{Files: 1}
	ok, st := sr.take(r, need)
	if !ok && !st.refused && !st.failed {
		_, ok, _ = sr.reserve(ctx, r, spaceRequest{need: need, spare: true})
	}
	if !ok {
		need = Amount{}
	}
	return ok, func() { sr.close(r, need) }
}

// Write is a write that needs space.
type Write struct {
	In      object.InodeID // the directory at which to reserve
	Granted bool           // a quota is the only reason for that
	Length  int64
	Growth  int64 // how much of Length may be new to the file
	File    File
}

// File is the file of a Write, for when space is short.
type File interface {
	// Settle waits for what the client is sending anyway, which may free space or count twice meanwhile.
	Settle(ctx context.Context)
	// Flush sends its changes.
	Flush(ctx context.Context) error
	// Growth has the cluster count all unsent data exactly, and returns the write's Growth, which it
	// may lower if refine is set.
	Growth(ctx context.Context, estimate int64, refine bool) int64
}

// Cover says what is reserved for a write that was not refused.
type Cover int

const (
	// Partial may lack some bytes, such as those that overwrite.
	Partial Cover = iota
	// Full has all of its bytes.
	Full
	// Crowded has none, because too many clients have reservations. Only sending it shows whether it fits.
	Crowded
	// Gone is like Crowded, but because the client may no longer ask, as in a deleted bucket.
	Gone
	// Tight is like Crowded, but because the disks are full. An overwrite needs new space too, unless it is small.
	Tight
)

// NeedsVerdict reports whether the write must be sent before it returns.
func (c Cover) NeedsVerdict() bool { return c >= Crowded }

// ReserveWrite refuses a write that does not fit the cluster. The caller must call taken, even after
// an error, once the bytes are buffered or never will be.
//
// After a refusal, unsent data may need less space than its size, because it overwrites. So the
// writer sends it, and then one at a time reserves only the bytes that it adds. That is the last
// resort, since it shows half-written files to other clients, and a crash would leave them.
func (sr *Reserver) ReserveWrite(caller context.Context, w Write) (c Cover, taken func(), err error) {
	r, took, last := sr.open(w.In, w.Granted), w.Length, false
	taken = sync.OnceFunc(func() {
		if sr.close(r, Amount{Bytes: took}); last {
			<-sr.lastSpace
		}
	})
	// Overwrites use credit too while there is some, because they may pass through a draft.
	ok, st := sr.take(r, Amount{Bytes: w.Length})
	if ok {
		return Full, taken, nil
	}
	cover := func() Cover {
		sr.mu.Lock()
		defer sr.mu.Unlock()
		switch {
		case took >= w.Length:
			return Full
		case r.crowded:
			return Crowded
		case r.gone:
			return Gone
		}
		return Partial
	}
	if took = 0; st.failed && !st.limited {
		return cover(), taken, nil
	}
	if w.Growth > 0 || !st.refused || st.versioned {
		ctx, done := sr.Ops.BeginNow(caller)
		got, outcome, err := sr.reserveForWrite(ctx, r, spaceRequest{need: Amount{Bytes: w.Length}, spare: true})
		if done(); outcome == reserved {
			took = w.Length
		}
		if outcome != refused {
			return cover(), taken, err
		}
		st.versioned = got.Versioned
	}
	if st.versioned { // the old bytes stay in a version
		w.Growth = w.Length
	}
	defer func() {
		if err == nil && c == Partial && !w.Granted {
			c = Tight
			if flushErr := w.File.Flush(caller); cluster.IsNoSpace(flushErr) { // so that a refusal costs no earlier write
				err = flushErr
			}
		}
	}()
	if w.Growth <= 0 {
		return Partial, taken, nil
	}
	if awaited, err := sr.awaitSpace(caller, r, w); err != syscall.EDQUOT && err != syscall.ENOSPC {
		took = awaited
		return cover(), taken, err
	}
	if err := w.File.Flush(caller); cluster.IsNoSpace(err) {
		return Partial, taken, err
	}
	ctx, done := sr.Ops.BeginNow(caller)
	defer done()
	flushedAt := time.Now()
	select {
	case sr.lastSpace <- struct{}{}:
		last = true
	case <-ctx.Done():
		return Partial, taken, context.Cause(ctx)
	}
	if need := w.File.Growth(ctx, w.Growth, !st.versioned); need > 0 {
		took, err = sr.reserveLast(ctx, r, spaceRequest{need: Amount{Bytes: need}, growth: true}, flushedAt)
	}
	return cover(), taken, err
}

// awaitSpace reserves a write's growth beside all unsent data, once space that is about to be freed allows that.
func (sr *Reserver) awaitSpace(caller context.Context, r *reservation, w Write) (took int64, err error) {
	ctx, done := sr.Ops.BeginNow(caller)
	defer done()
	w.File.Settle(ctx)
	return sr.reserveLast(ctx, r, spaceRequest{need: Amount{Bytes: w.Growth}}, time.Now())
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
func (sr *Reserver) reserveForWrite(ctx context.Context, r *reservation, a spaceRequest) (api.Reservation, reserveOutcome, error) {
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
		case wait.Sleep(ctx, Retry) != nil:
			return got, unanswered, context.Cause(ctx)
		}
	}
}

// isPassing reports whether a failed request for a reservation is worth repeating. KindBusy is not:
// it tells the client to write without one.
func isPassing(err error) bool {
	return object.IsKind(err, object.KindOverload) || cluster.OutcomeUnknown(err) && !object.IsKind(err, object.KindBusy)
}

// reserveLast retries a refused reservation, waiting briefly for space that may be freed. It
// returns the bytes taken. The disks have been reclaiming during all of the caller's wait.
func (sr *Reserver) reserveLast(ctx context.Context, r *reservation, a spaceRequest, waitingSince time.Time) (took int64, full error) {
	for since := time.Now(); ; {
		got, outcome, err := sr.reserveForWrite(ctx, r, a)
		waits := got.Contested && time.Since(since) < contentionWait || got.Recalling && time.Since(since) < recallWait
		switch {
		case outcome == reserved:
			return a.need.Bytes, nil
		case outcome == unanswered:
			return 0, err
		case waits: // with jitter, to fall out of step with the other client
			if wait.Sleep(ctx, rand.N(Retry/2)) != nil {
				return 0, context.Cause(ctx)
			}
		case got.Quota:
			return 0, syscall.EDQUOT
		case !sr.AwaitReclaim(ctx, waitingSince):
			return 0, syscall.ENOSPC
		}
	}
}

// ReserveAgain sets a reservation to the unsent data, after a quota refused some of that. It reports
// whether all of the data is covered, or at least what enlarges files. A refusal is no error.
func (sr *Reserver) ReserveAgain(ctx context.Context, in object.InodeID, granted bool) (all, growth bool, _ error) {
	r := sr.open(in, granted)
	defer sr.close(r, Amount{})
	return sr.reserveUnsent(ctx, r, false)
}
