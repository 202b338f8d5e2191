package session

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// ReferenceDelay is how long a file is open before it is registered. Most files are closed by then
// and cost no request. A leader leaves garbage alone for 2 s, so a file that another client unlinks
// meanwhile is still registered in time.
const ReferenceDelay = 250 * time.Millisecond

// referenceBatch bounds the files per request, to keep requests small and fast.
const referenceBatch = 1000

// References maintains the client's open-file references, which keep a file alive at the cluster
// after its last name is removed. It is safe for concurrent use.
type References struct {
	backend ReferenceBackend
	log     *slog.Logger

	requesting chan struct{} // semaphore: one request at a time
	resend     atomic.Bool   // the session has changed, so every reference must be sent again

	mu   sync.Mutex // guards the fields below
	open map[object.InodeID]bool
	// references that were requested; false if the file no longer exists
	held map[object.InodeID]bool
	// left has the references that are not in held, and that the cluster may still have. It keeps a silent
	// client's for a day, so their release is repeated until it succeeds.
	left    map[object.ClientID]map[object.InodeID]bool
	removed chan struct{} // closed by the next Remove; nil if nobody waits
}

// ReferenceBackend is the part of the cluster that References uses.
type ReferenceBackend interface {
	Hold(ctx context.Context, inos []object.InodeID) error
	ReleaseOf(ctx context.Context, session object.ClientID, inos []object.InodeID) error
	Session() object.ClientID
	Endpoint() string
}

// NewReferences returns an empty set of references.
func NewReferences(b ReferenceBackend, log *slog.Logger) *References {
	return &References{backend: b, log: log, requesting: make(chan struct{}, 1), open: map[object.InodeID]bool{}, held: map[object.InodeID]bool{},
		left: map[object.ClientID]map[object.InodeID]bool{}}
}

// Resend makes the next round send every reference again.
func (r *References) Resend() { r.resend.Store(true) }

// MoveFrom is Resend for a new session. The references of the former one are released after that.
func (r *References) MoveFrom(former object.ClientID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Resend()
	for ino := range r.held {
		r.leave(former, ino)
	}
}

// leave adds a reference to left. The caller holds mu.
func (r *References) leave(session object.ClientID, ino object.InodeID) {
	if r.left[session] == nil {
		r.left[session] = map[object.InodeID]bool{}
	}
	r.left[session][ino] = true
}

// Add records that a file is open.
func (r *References) Add(ino object.InodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open[ino] = true
}

// MarkRegistered records that the cluster already has a reference to an open file.
func (r *References) MarkRegistered(ino object.InodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held[ino] = true
}

// Remove records that a file is closed.
func (r *References) Remove(ino object.InodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.open, ino); r.removed != nil {
		close(r.removed)
		r.removed = nil
	}
}

// AwaitClosed waits up to a limit for a file to be closed, unless it is registered. It reports whether it is closed.
func (r *References) AwaitClosed(ino object.InodeID, limit time.Duration) bool {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		r.mu.Lock()
		open, held := r.open[ino], r.held[ino]
		if r.removed == nil {
			r.removed = make(chan struct{})
		}
		removed := r.removed
		if r.mu.Unlock(); !open || held {
			return !open
		}
		select {
		case <-removed:
		case <-timeout.C:
			return false
		}
	}
}

// diff returns the references to take and to release.
func (r *References) diff() (hold, release []object.InodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ino := range r.open {
		if _, requested := r.held[ino]; !requested {
			hold = append(hold, ino)
		}
	}
	for ino := range r.held {
		if !r.open[ino] {
			release = append(release, ino)
		}
	}
	return hold, release
}

// Sync returns once the cluster has a reference to every file that was open at the call. Call it
// before removing a name.
func (r *References) Sync(ctx context.Context) error {
	if hold, _ := r.diff(); len(hold) == 0 {
		return nil
	}
	return r.sync(ctx, false)
}

// Renew is Sync, and also renews the other references.
func (r *References) Renew(ctx context.Context) error { return r.sync(ctx, true) }

func (r *References) sync(ctx context.Context, renew bool) (err error) {
	select {
	case r.requesting <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-r.requesting }()
	if renew {
		err = r.renew(ctx)
	}
	hold, _ := r.diff()
	return errors.Join(err, r.hold(ctx, hold))
}

// hold takes references; a failed batch does not stop the others. The caller holds requesting.
func (r *References) hold(ctx context.Context, inos []object.InodeID) error {
	var errs []error
	for batch := range slices.Chunk(inos, referenceBatch) {
		errs = append(errs, r.request(ctx, batch))
	}
	return errors.Join(errs...)
}

// request sends one batch. The cluster stops at the first missing file, so this bisects to find it,
// registers the rest, and does not request that file again.
func (r *References) request(ctx context.Context, inos []object.InodeID) error {
	session := r.backend.Session()
	err := r.backend.Hold(ungated(ctx), inos)
	if current := r.backend.Session(); err != nil || current != session { // the cluster may have them under either
		r.mu.Lock()
		for _, ino := range inos {
			r.leave(session, ino)
			r.leave(current, ino)
		}
		r.mu.Unlock()
	}
	switch half := len(inos) / 2; {
	case err != nil && !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindStale):
		return err
	case err != nil && half > 0:
		return errors.Join(r.request(ctx, inos[:half]), r.request(ctx, inos[half:]))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, ino := range inos {
		r.held[ino] = err == nil
	}
	return nil
}

// ungated lets a request pass while the client is unsure of its locks. References change no file, and
// would expire meanwhile.
func ungated(ctx context.Context) context.Context { return sendgate.With(ctx, nil) }

// renew sends all references again. A restarted or different node has none.
func (r *References) renew(ctx context.Context) error {
	r.mu.Lock()
	var inos []object.InodeID
	for ino, there := range r.held {
		if there && r.open[ino] {
			inos = append(inos, ino)
		}
	}
	r.mu.Unlock()
	return r.hold(ctx, inos)
}

// Run takes, renews and releases references until ctx ends.
func (r *References) Run(ctx context.Context, renewEvery time.Duration, begin BeginFunc) {
	tick := time.NewTicker(ReferenceDelay)
	defer tick.Stop()
	old, renewed := map[object.InodeID]bool{}, time.Now()
	endpoint := r.backend.Endpoint() // the node that has the references
	var warned time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			at := r.backend.Endpoint()
			resend := r.resend.Swap(false)
			renew := now.Sub(renewed) >= renewEvery || at != endpoint || resend
			if err := r.step(begin, old, renew); err != nil {
				r.resend.Store(resend || r.resend.Load())
				if now.Sub(warned) >= renewEvery { // with a revoked key, every round fails at once
					warned = now
					r.log.Warn("cannot register open files; they may be lost if another client unlinks them", "error", err)
				}
			} else if renew {
				renewed, endpoint = now, at
			}
		}
	}
}

// step runs one round. It registers the files that were already open in the previous round.
func (r *References) step(begin BeginFunc, old map[object.InodeID]bool, renew bool) error {
	hold, release := r.diff()
	var due []object.InodeID
	for _, ino := range hold {
		if old[ino] {
			due = append(due, ino)
		}
	}
	clear(old)
	for _, ino := range hold {
		old[ino] = true
	}
	r.mu.Lock()
	renew, owes := renew && len(r.held) > 0, len(r.left) > 0
	r.mu.Unlock()
	if len(due) == 0 && len(release) == 0 && !renew && !owes {
		return nil
	}
	ctx, done := begin()
	defer done()
	r.requesting <- struct{}{}
	defer func() { <-r.requesting }()
	var err error
	if renew {
		err = r.renew(ctx)
	}
	return errors.Join(err, r.hold(ctx, due), r.release(ctx, err == nil))
}

// release drops the references to closed files. If renewed is set, the current session has all references
// that the last Resend asked for, so it drops those of earlier sessions too. The caller holds requesting, which
// orders releases with holds.
func (r *References) release(ctx context.Context, renewed bool) error {
	for session, inos := range r.releasable(renewed) {
		for batch := range slices.Chunk(inos, referenceBatch) {
			if err := r.backend.ReleaseOf(ungated(ctx), session, batch); err != nil {
				return err
			}
			r.mu.Lock()
			for _, ino := range batch {
				delete(r.left[session], ino)
			}
			r.mu.Unlock()
		}
	}
	return nil
}

// releasable moves the references of closed files to left, and returns those in left that can be released.
func (r *References) releasable(renewed bool) map[object.ClientID][]object.InodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ino := range r.held {
		if !r.open[ino] {
			delete(r.held, ino) // a file reopened from now on is registered again afterwards
			r.leave(r.backend.Session(), ino)
		}
	}
	due := map[object.ClientID][]object.InodeID{}
	for session, inos := range r.left {
		isCurrent := session == r.backend.Session()
		for ino := range inos {
			_, isHeld := r.held[ino]
			switch {
			case isCurrent && isHeld: // it was taken again
				delete(inos, ino)
			case !r.open[ino], isHeld && renewed && !r.resend.Load():
				due[session] = append(due[session], ino)
			}
		}
		if len(inos) == 0 {
			delete(r.left, session)
		}
	}
	return due
}

// ReleaseAll drops every reference at the end of the client.
func (r *References) ReleaseAll(begin BeginFunc) {
	r.mu.Lock()
	clear(r.open)
	r.mu.Unlock()
	ctx, done := begin()
	defer done()
	select {
	case r.requesting <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-r.requesting }()
	if err := r.release(ctx, true); err != nil {
		r.log.Warn("cannot release open files; the cluster keeps the removed ones for a day", "error", err)
	}
}
