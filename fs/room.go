package fs

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A program hears that a disk or a quota is full from write(2), not only from the close that many do not look at. So bytes
// are taken in only while it is known that they fit: the answers to open, create and write tell how much room there is
// where that is little. With twice as much as is unsent, nothing is asked; with less, the cluster is, and
// what is unsent goes first where that decides.

const (
	// roomFresh is for how long the room that an answer told is believed.
	roomFresh = 5 * time.Second
	// roomLate is how long after a removal the disks have its room at the latest, as a rule.
	roomLate = 8 * time.Second
	// roomAgain is how often who waits for room, there or in memory, tries again.
	roomAgain = 500 * time.Millisecond
)

// freed notes that this mount has removed or overwritten something.
func (f *filesystem) freed() { f.freedAt.Store(time.Now().UnixNano()) }

// roomComes waits a moment, and reports true, if full disks may be about to get back what was freed; not for ever, to who has waited since a time.
func (f *filesystem) roomComes(ctx context.Context, since time.Time) bool {
	return time.Since(since) < 2*roomLate && time.Since(time.Unix(0, f.freedAt.Load())) < roomLate && pause(ctx, roomAgain)
}

// noRoom reports whether an error is that of full disks or a quota.
func noRoom(err error) bool {
	return object.IsKind(err, object.KindNoSpace) || object.IsKind(err, object.KindQuota)
}

// fits refuses a write of length bytes, for which held bytes of memory are taken already, that has no room at the cluster. The
// caller calls taken, also after an error, when the bytes are in the layer or never will be.
func (f *filesystem) fits(by caller, fl *file, off, length, held int64, tail bool) (taken func(), err error) {
	taken = func() {}
	fl.mu.Lock()
	room, since := fl.base.Room, fl.baseAt
	need, holes := length, false
	if now := fl.look(); room != nil && !tail && off < now.Size {
		if holes = fl.base.Blocks < fl.base.Size || now.Blocks < now.Size; !holes {
			need -= min(off+length, now.Size) - off
		}
	}
	fl.mu.Unlock()
	if room == nil || need <= 0 {
		return taken, nil
	}
	if most, _ := f.wmem.stats(); most <= *room/2 && time.Since(since) < roomFresh {
		return taken, nil
	}
	unsent := f.unsent() - held + length
	ctx, done := f.begin(by)
	left, _, err := f.roomFor(ctx, fl)
	if done(); err != nil || unsent <= left {
		return taken, nil // who flushes hears of errors
	}
	if err := f.flushInode(by, fl.ino); noRoom(err) {
		return taken, err
	}
	ctx, done = f.begin(by)
	defer done()
	select {
	case f.tight <- struct{}{}:
		taken = sync.OnceFunc(func() { <-f.tight })
	case <-ctx.Done():
		return taken, nil
	}
	f.claimRoom(ctx)
	if holes { // only the cluster knows where
		if first, err := f.b.Seek(ctx, fl.ino, off, true); err == nil {
			need = off + length - first
		}
	}
	for since := time.Now(); ; {
		left, full, err := f.roomFor(ctx, fl)
		if err != nil || need <= left {
			return taken, nil
		}
		if full != syscall.ENOSPC || !f.roomComes(ctx, since) {
			return taken, full
		}
	}
}

// unsent is the bytes of all layers, and what writes under way have taken for theirs.
func (f *filesystem) unsent() int64 {
	n, _ := f.wmem.stats() // first: a layer that is sent meanwhile counts, for the room may have been told before
	for _, fl := range f.nodes.files() {
		fl.mu.Lock()
		if n -= fl.dirty.memory - fl.dirty.bytes; fl.flushing != nil {
			n -= fl.flushing.memory - fl.flushing.bytes
		}
		fl.mu.Unlock()
	}
	return n
}

// claimRoom sends the bytes of all files that grow, and have little room, to their drafts, where the cluster counts them.
func (f *filesystem) claimRoom(ctx context.Context) {
	for range 2 { // a job under way does not have what was written since
		var jobs []*flushJob
		for _, fl := range f.nodes.files() {
			fl.mu.Lock()
			needs := fl.base.Room != nil && fl.look().Blocks > fl.base.Blocks
			if needs && fl.inFlight == nil && fl.dirty.bytes > 0 {
				f.spill(fl, true)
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

// roomFor asks the cluster how much room there is for a file; full is the error of who needs more.
func (f *filesystem) roomFor(ctx context.Context, fl *file) (left int64, full, err error) {
	u, err := f.b.StatFS(ctx, fl.ino)
	if err != nil {
		return 0, nil, err
	}
	left, full = int64(u.FreeBytes), syscall.ENOSPC
	if u.Quota {
		full = syscall.EDQUOT
	}
	fl.hasRoom(left)
	return left, full, nil
}

// hasRoom notes what the cluster has just told.
func (fl *file) hasRoom(left int64) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	n := *fl.base
	n.Room = &left
	fl.base, fl.baseAt = &n, time.Now()
}
