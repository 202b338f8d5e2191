// Package space reserves quota and disk space for the changes that the client has not sent yet, so
// that write(2) reports a full disk or quota. Many programs ignore the result of close.
package space

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A reservation covers everything that is unsent in a bucket, plus some credit for the next calls.
// Under a quota it is a grant, and otherwise one node's promise of disk space. Each request says how
// much is unsent, so the client keeps no count that could drift from the cluster's. See "Grants" in
// fs/DESIGN.md.

const (
	// reservationTTL is how long a reservation is trusted: half of its lease.
	reservationTTL = 5 * time.Second
	// spareBytes is the credit requested of the disks, and grantBytes and grantFiles that of a quota.
	spareBytes             = 32 << 20
	grantBytes, grantFiles = 256 << 20, 8192
	// grantRenewal is how often a grant is renewed, which bounds how long a recall takes, and
	// grantIdle how long its unused credit is kept.
	grantRenewal, grantIdle = time.Second, 3 * time.Second
	// reserveTimeout bounds a request, and is the backoff after a failure.
	reserveTimeout = 10 * time.Second
	// returnWait bounds how long an unmount waits to return its grants, which otherwise lapse.
	returnWait = 2 * time.Second
)

// Amount is a quantity of space.
type Amount struct{ Bytes, Files int64 }

func (a Amount) plus(b Amount) Amount { return Amount{a.Bytes + b.Bytes, a.Files + b.Files} }

func (a Amount) minus(b Amount) Amount { return Amount{a.Bytes - b.Bytes, a.Files - b.Files} }

func (a Amount) min(b Amount) Amount { return Amount{min(a.Bytes, b.Bytes), min(a.Files, b.Files)} }

// covers reports whether b can be taken from a, which may be negative in what b does not need.
func (a Amount) covers(b Amount) bool {
	return (b.Bytes == 0 || b.Bytes <= a.Bytes) && (b.Files == 0 || b.Files <= a.Files)
}

// Options configure a Reserver. All are required.
type Options struct {
	Ops     *op.Runner
	Backend interface {
		Reserve(ctx context.Context, dir object.InodeID, least, most int64) (api.Reservation, error)
	}
	// Unsent sums what is buffered and queued for the reservation at a directory. With growth it
	// leaves out the bytes that overwrite.
	Unsent func(in object.InodeID, growth bool) Amount
}

// Reserver manages the client's space reservations, by directory. It is safe for concurrent
// use.
type Reserver struct {
	Options
	lastSpace  chan struct{} // semaphore: held by the writer that competes for the last space
	freedAt    atomic.Int64  // Unix ns of the last NoteFreed
	runningLow chan struct{} // wakes run

	mu  sync.Mutex // guards the maps, and every reservation in all
	all map[object.InodeID]*reservation
	// unlimited has the directories whose last reservation was no grant. Low disks hide from a file's
	// record whether a quota applies, so elsewhere one is assumed.
	unlimited map[object.InodeID]bool
}

// New returns a Reserver without reservations. Call Run.
func New(o Options) *Reserver {
	return &Reserver{Options: o, lastSpace: make(chan struct{}, 1), runningLow: make(chan struct{}, 1),
		all: map[object.InodeID]*reservation{}, unlimited: map[object.InodeID]bool{}}
}

// reservation is the space reserved at one directory.
type reservation struct {
	dir        object.InodeID
	requesting chan struct{} // semaphore: held during a request

	granted   bool // it is a grant of a quota, and the disks are not low
	versioned bool // overwrites need space too
	crowded   bool // the last request found too many reservations of other clients
	gone      bool // it was for a grant, and found the bucket deleted or forbidden
	users     int  // calls that are using it
	renewing  bool // run is renewing it

	credit    Amount // reserved, and taken by no call
	taken     Amount // since the last request began
	inTransit Amount // taken, but not yet in a layer or in the queue

	requestedAt time.Time // when the last successful request began
	takenAt     time.Time // when a call last took credit
	filesAt     time.Time // when one last needed a file
	refusedAt   time.Time // when a request last got less than it needed
	failedAt    time.Time // when the last request failed, if it did
}

// open returns the reservation at a directory. The caller must close it.
func (sr *Reserver) open(in object.InodeID, granted bool) *reservation {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	r := sr.all[in]
	if r == nil {
		r = &reservation{dir: in, granted: granted, requesting: make(chan struct{}, 1)}
		sr.all[in] = r
	}
	r.users++
	return r
}

// close records that what a call took is in a layer or in the queue, or never will be.
func (sr *Reserver) close(r *reservation, took Amount) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	r.users, r.inTransit = r.users-1, r.inTransit.minus(took)
}

// standing is what a reservation knows, for a call that its credit does not cover.
type standing struct {
	limited, versioned bool
	refused, failed    bool // a recent request
}

// isLimited reports whether a write needs the cluster's verdict, because a quota may apply. The
// caller holds sr.mu.
func (sr *Reserver) isLimited(r *reservation) bool { return r.granted || !sr.unlimited[r.dir] }

// take takes from the credit, if that covers need. A grant is renewed when half of it is gone.
func (sr *Reserver) take(r *reservation, need Amount) (ok bool, _ standing) {
	sr.mu.Lock()
	defer sr.mu.Unlock()
	if need.Files > 0 {
		r.filesAt = time.Now()
	}
	if ok = r.credit.covers(need) && time.Since(r.requestedAt) < reservationTTL; ok {
		if r.debit(need); r.isLow() && !r.renewing {
			select {
			case sr.runningLow <- struct{}{}:
			default:
			}
		}
	}
	return ok, standing{sr.isLimited(r), r.versioned, time.Since(r.refusedAt) < Retry, time.Since(r.failedAt) < reserveTimeout}
}

func (r *reservation) debit(need Amount) {
	r.credit, r.taken, r.inTransit, r.takenAt = r.credit.minus(need), r.taken.plus(need), r.inTransit.plus(need), time.Now()
}

// isLow reports whether a grant has less credit than calls have taken since the last request.
func (r *reservation) isLow() bool {
	return r.granted && len(r.requesting) == 0 && !r.credit.covers(r.taken)
}

// spare returns the credit to request.
func (r *reservation) spare() Amount {
	switch {
	case time.Since(r.filesAt) < grantIdle:
		return Amount{grantBytes, grantFiles}
	case r.granted:
		return Amount{Bytes: grantBytes}
	}
	return Amount{Bytes: spareBytes}
}

// spaceRequest is what a reservation should cover besides unsent data.
type spaceRequest struct {
	need   Amount // taken by a call at once
	spare  bool   // and credit, if there is plenty
	growth bool   // count only the unsent data that enlarges files
	// accepted lets it exceed a new quota. It must not go with a need, which is not accepted yet.
	accepted bool
}

// reserve replaces a reservation. ok means that it covers all that is needed, and that a.need was
// taken. The reservation may shrink, so calls can meanwhile take only the credit that it includes.
func (sr *Reserver) reserve(ctx context.Context, r *reservation, a spaceRequest) (got api.Reservation, ok bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
	defer cancel()
	select {
	case r.requesting <- struct{}{}:
		defer func() { <-r.requesting }()
	case <-ctx.Done():
		return got, false, ctx.Err()
	}
	if a.need != (Amount{}) {
		if ok, _ := sr.take(r, a.need); ok { // the previous request brought enough
			return got, true, nil
		}
	}
	sr.mu.Lock()
	// Each is read before the next, so that data which moves on meanwhile counts at least once.
	unsent, began, growth := r.inTransit, time.Now(), a.growth && !r.versioned
	var kept, spare Amount
	if a.spare {
		spare = r.spare()
	}
	if a.spare && a.need == (Amount{}) && r.granted { // a busy writer need not wait for a renewal
		kept = Amount{max(0, r.credit.Bytes), max(0, r.credit.Files)}.min(r.taken)
	}
	r.credit, r.taken = kept, Amount{}
	sr.mu.Unlock()
	unsent = unsent.plus(sr.Unsent(r.dir, growth))
	least := unsent.plus(kept).plus(a.need)
	got, err = sr.send(ctx, r.dir, least, least.plus(spare), a.accepted)

	sr.mu.Lock()
	defer sr.mu.Unlock()
	// An interrupt says nothing about the cluster.
	if r.failedAt = (time.Time{}); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		r.failedAt = time.Now()
	}
	r.gone = r.granted && (object.IsKind(err, object.KindStale) || object.IsKind(err, object.KindPermission))
	if r.crowded = object.IsKind(err, object.KindBusy); err == nil || !isPassing(err) {
		sr.unlimited[r.dir] = !got.Granted && !got.Anywhere
	}
	if err == nil {
		r.granted, r.versioned, r.requestedAt = got.Anywhere, got.Versioned, began
		r.credit = Amount{got.Bytes, got.Files}.minus(unsent).minus(r.taken)
		if ok = r.credit.covers(a.need) && (a.need != Amount{} || r.credit.Bytes >= 0); !ok {
			r.refusedAt = time.Now()
		} else if a.need != (Amount{}) {
			r.debit(a.need)
		}
	}
	if least.plus(spare) == (Amount{}) && r.users == 0 && sr.all[r.dir] == r {
		delete(sr.all, r.dir)
	}
	return got, ok, err
}

// fileReserver is a Backend that can reserve files too.
type fileReserver interface {
	ReserveFiles(ctx context.Context, dir object.InodeID, want api.ReserveRequest) (api.Reservation, error)
}

var _ fileReserver = cluster.REST{}

func (sr *Reserver) send(ctx context.Context, dir object.InodeID, least, most Amount, accepted bool) (api.Reservation, error) {
	if b, ok := sr.Backend.(fileReserver); ok && (most.Files > 0 || accepted) {
		return b.ReserveFiles(ctx, dir, api.ReserveRequest{Least: least.Bytes, Most: most.Bytes, LeastFiles: least.Files, MostFiles: most.Files,
			Accepted: accepted})
	}
	return sr.Backend.Reserve(ctx, dir, least.Bytes, most.Bytes)
}

// reserveUnsent sets a reservation to the unsent data. If that is refused it requests only the
// growth, as write(2) did: after a change of node there may be no earlier reservation to fall back
// on. That request also gets what was accepted before the bucket had a quota.
func (sr *Reserver) reserveUnsent(ctx context.Context, r *reservation, spare bool) (all, growth bool, _ error) {
	got, all, err := sr.reserve(ctx, r, spaceRequest{spare: spare})
	if all || err != nil {
		return all, all, err
	}
	if got.Anywhere && spare { // the grant stays as it was, and data in flight may have counted twice
		return false, false, nil
	}
	_, growth, err = sr.reserve(ctx, r, spaceRequest{growth: true, accepted: got.Quota})
	return false, growth, err
}

// Run renews reservations, which also moves those of disk space to a new node, and returns the
// credit when calls stop.
func (sr *Reserver) Run() {
	var renewals sync.WaitGroup
	defer renewals.Wait()
	tick := time.NewTicker(Retry)
	defer tick.Stop()
	for ticked := false; ; {
		select {
		case <-tick.C:
			ticked = true
		case <-sr.runningLow:
			ticked = false
		case <-sr.Ops.Context.Done():
			return
		}
		sr.mu.Lock()
		for _, r := range sr.all {
			due, idle := ticked, Retry
			if r.granted {
				// A refused request keeps what it can of its need, which another client may be
				// waiting for.
				expiring := time.Since(r.requestedAt) > grantRenewal-Retry/2 || r.refusedAt.After(r.requestedAt)
				due, idle = r.isLow() || ticked && expiring, grantIdle
			}
			if !due || r.renewing {
				continue
			}
			r.renewing = true
			busy := time.Since(r.takenAt) < idle
			renewals.Go(func() {
				_, _, _ = sr.reserveUnsent(sr.Ops.Context, r, busy) // failures are retried in the next round
				sr.mu.Lock()
				defer sr.mu.Unlock()
				r.renewing = false
			})
		}
		sr.mu.Unlock()
	}
}

// ReturnGrants gives back what an ending client does not need.
func (sr *Reserver) ReturnGrants() {
	ctx, cancel := context.WithTimeout(sr.Ops.Context, returnWait)
	defer cancel()
	var returns sync.WaitGroup
	defer returns.Wait()
	sr.mu.Lock()
	defer sr.mu.Unlock()
	for _, r := range sr.all {
		if r.takenAt = (time.Time{}); r.granted {
			returns.Go(func() { _, _, _ = sr.reserve(ctx, r, spaceRequest{}) })
		}
	}
}
