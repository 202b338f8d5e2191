package notify

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file decides when to break the kernel's leases on a file. See "Leases" in DESIGN.md.

const (
	// ownLeaseWait bounds the wait for the response to a local request, which may show that a change is
	// this mount's. A needless break only costs the holder its cache.
	ownLeaseWait = time.Second
	// leaseRetry is the pause after a break that has failed.
	leaseRetry = time.Second
)

// staleLease is an open file that has changed, and whose leases are still to be broken.
type staleLease struct {
	since time.Time
	edits []edit
	retry time.Time // after a failure
}

// startLeases finds out whether the thread can break leases. err is that of its own probe.
func (r *Replayer) startLeases(err error) {
	if err == nil {
		err = r.thread.do(r.probeLeases)
	}
	if err == nil {
		return
	}
	r.Log.Warn("the mount cannot break leases, so NFS 4 and SMB clients that hold one miss the changes of other mounts; "+
		"mount as root, or run: sysctl fs.leases-enable=0", "error", err)
	r.locked(func() {
		r.breaks = false
		clear(r.stale)
	})
}

// observeLeases notes the open files that another client's event concerns. The caller holds the lock.
func (r *Replayer) observeLeases(e api.Event) {
	switch e.Kind {
	case api.EventGap:
		for _, ino := range r.Mount.OpenFiles() {
			r.noteStale(ino, edit{})
		}
	case api.EventEntry, api.EventInode:
		for _, ino := range []api.ID{e.Inode, e.Removed, e.Unlinked} {
			if r.Mount.IsOpen(object.InodeID(ino)) {
				r.noteStale(object.InodeID(ino), edit{logEntry{e.Partition, e.Index}, e.Version == e.Index})
			}
		}
	}
}

func (r *Replayer) noteStale(ino object.InodeID, e edit) {
	s := cmp.Or(r.stale[ino], &staleLease{since: time.Now()})
	s.edits = append(slices.DeleteFunc(s.edits, r.isOwn), e)
	if len(s.edits) > maxEdits {
		s.edits = []edit{{}}
	}
	r.stale[ino] = s
	r.wake.Notify()
}

// takeStale removes the files whose leases are due, and returns how long the others may be put off. The
// caller holds the lock.
func (r *Replayer) takeStale() (due map[object.InodeID]*staleLease, idle time.Duration) {
	due, idle = map[object.InodeID]*staleLease{}, time.Hour
	for ino, s := range r.stale {
		busy := r.isChanging(ino)
		s.edits = slices.DeleteFunc(s.edits, r.isOwn)
		switch {
		case len(s.edits) == 0 || !r.Mount.IsOpen(ino):
			delete(r.stale, ino)
		case busy && time.Since(s.since) < ownLeaseWait:
			idle = poll
		case time.Now().Before(s.retry):
			idle = min(idle, time.Until(s.retry))
		default:
			due[ino] = s
			delete(r.stale, ino)
		}
	}
	return due, idle
}

// breakLeases breaks the leases that are due, and returns how long it may be put off.
func (r *Replayer) breakLeases() (idle time.Duration) {
	var due map[object.InodeID]*staleLease
	if r.locked(func() { due, idle = r.takeStale() }); len(due) == 0 {
		return idle
	}
	r.await(time.Now().Add(settleWait), r.Mount.IsSettled) // a holder reads again at once
	for ino, s := range due {
		err := r.attempt(func(ctx context.Context) error { return r.breakLease(ctx, ino) })
		if err == nil || r.ctx.Err() != nil || !r.Mount.IsOpen(ino) {
			continue
		}
		if s.retry.IsZero() {
			r.Log.Warn("cannot break the leases on a file yet, so NFS 4 and SMB clients may read its old content", "inode", ino, "error", err)
		}
		s.edits, s.retry = []edit{{}}, time.Now().Add(leaseRetry)
		r.locked(func() { r.stale[ino] = s })
	}
	return 0
}
