package lease

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// HoldDelay is how long a file is open before it is registered. Most files are closed by then and
// cost no request. A leader leaves garbage alone for 2 s, so a file that another client unlinks
// meanwhile is still registered in time.
const HoldDelay = 250 * time.Millisecond

// holdBatch bounds the files per request, to keep requests small and fast.
const holdBatch = 1000

// Holds maintains the mount's open-file references, which keep a file alive at the cluster after
// its last name is removed. It is safe for concurrent use.
type Holds struct {
	backend HoldBackend
	log     *slog.Logger

	requesting chan struct{} // semaphore: one request at a time
	resend     atomic.Bool   // the session has changed, so every reference must be sent again

	mu   sync.Mutex // guards the fields below
	open map[object.InodeID]bool
	// references that were requested; false if the file no longer exists
	held map[object.InodeID]bool
}

// HoldBackend is the part of the cluster that Holds uses.
type HoldBackend interface {
	Hold(ctx context.Context, inos []object.InodeID) error
	Release(ctx context.Context, inos []object.InodeID) error
	Endpoint() string
}

// NewHolds returns an empty set of references.
func NewHolds(b HoldBackend, log *slog.Logger) *Holds {
	return &Holds{backend: b, log: log, requesting: make(chan struct{}, 1), open: map[object.InodeID]bool{}, held: map[object.InodeID]bool{}}
}

// Resend makes the next round send every reference again, for a new session.
func (h *Holds) Resend() { h.resend.Store(true) }

// Add records that a file is open.
func (h *Holds) Add(ino object.InodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.open[ino] = true
}

// MarkHeld records that the cluster already has a reference to an open file.
func (h *Holds) MarkHeld(ino object.InodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held[ino] = true
}

// Remove records that a file is closed.
func (h *Holds) Remove(ino object.InodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.open, ino)
}

// diff returns the references to take and to release.
func (h *Holds) diff() (hold, release []object.InodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ino := range h.open {
		if _, requested := h.held[ino]; !requested {
			hold = append(hold, ino)
		}
	}
	for ino := range h.held {
		if !h.open[ino] {
			release = append(release, ino)
		}
	}
	return hold, release
}

// Sync returns once the cluster has a reference to every file that was open at the call. Call it
// before removing a name.
func (h *Holds) Sync(ctx context.Context) error {
	if hold, _ := h.diff(); len(hold) == 0 {
		return nil
	}
	select {
	case h.requesting <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-h.requesting }()
	hold, _ := h.diff()
	return h.hold(ctx, hold)
}

// hold takes references; a failed batch does not stop the others. The caller holds requesting.
func (h *Holds) hold(ctx context.Context, inos []object.InodeID) error {
	var errs []error
	for batch := range slices.Chunk(inos, holdBatch) {
		errs = append(errs, h.request(ctx, batch))
	}
	return errors.Join(errs...)
}

// request sends one batch. The cluster stops at the first missing file, so this bisects to find it,
// registers the rest, and does not request that file again.
func (h *Holds) request(ctx context.Context, inos []object.InodeID) error {
	err := h.backend.Hold(ctx, inos)
	switch half := len(inos) / 2; {
	case err != nil && !object.IsKind(err, object.KindNotFound) && !object.IsKind(err, object.KindStale):
		return err
	case err != nil && half > 0:
		return errors.Join(h.request(ctx, inos[:half]), h.request(ctx, inos[half:]))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ino := range inos {
		h.held[ino] = err == nil
	}
	return nil
}

// renew sends all references again. They expire after one client lease, and a restarted or
// different node has none.
func (h *Holds) renew(ctx context.Context) error {
	h.mu.Lock()
	var inos []object.InodeID
	for ino, there := range h.held {
		if there && h.open[ino] {
			inos = append(inos, ino)
		}
	}
	h.mu.Unlock()
	return h.hold(ctx, inos)
}

// Run takes, renews and releases references until ctx ends.
func (h *Holds) Run(ctx context.Context, renewEvery time.Duration, begin BeginFunc) {
	tick := time.NewTicker(HoldDelay)
	defer tick.Stop()
	old, renewed := map[object.InodeID]bool{}, time.Now()
	endpoint := h.backend.Endpoint() // the node that has the references
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			at := h.backend.Endpoint()
			resend := h.resend.Swap(false)
			renew := now.Sub(renewed) >= renewEvery || at != endpoint || resend
			if err := h.step(begin, old, renew); err != nil {
				h.resend.Store(resend || h.resend.Load())
				h.log.Warn("cannot register open files; they may be lost if another client unlinks them", "error", err)
			} else if renew {
				renewed, endpoint = now, at
			}
		}
	}
}

// step runs one round. It registers the files that were already open in the previous round.
func (h *Holds) step(begin BeginFunc, old map[object.InodeID]bool, renew bool) error {
	hold, release := h.diff()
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
	h.mu.Lock()
	renew = renew && len(h.held) > 0
	h.mu.Unlock()
	if len(due) == 0 && len(release) == 0 && !renew {
		return nil
	}
	ctx, done := begin()
	defer done()
	h.requesting <- struct{}{}
	defer func() { <-h.requesting }()
	var err error
	if renew {
		err = h.renew(ctx)
	}
	return errors.Join(err, h.hold(ctx, due), h.release(ctx))
}

// release drops the references to closed files. The caller holds requesting, which orders releases
// with holds.
func (h *Holds) release(ctx context.Context) error {
	_, inos := h.diff()
	if len(inos) == 0 {
		return nil
	}
	h.mu.Lock()
	for _, ino := range inos {
		delete(h.held, ino) // a file reopened from now on is registered again afterwards
	}
	h.mu.Unlock()
	return h.backend.Release(ctx, inos)
}

// ReleaseAll drops every reference at the end of the mount.
func (h *Holds) ReleaseAll(begin BeginFunc) {
	h.mu.Lock()
	clear(h.open)
	h.mu.Unlock()
	ctx, done := begin()
	defer done()
	select {
	case h.requesting <- struct{}{}:
	case <-ctx.Done():
		return
	}
	defer func() { <-h.requesting }()
	if err := h.release(ctx); err != nil {
		h.log.Warn("cannot release open files; they will be released when the client lease expires", "error", err)
	}
}
