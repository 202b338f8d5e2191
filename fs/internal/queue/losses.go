package queue

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxLostCalls bounds Losses.
const maxLostCalls = 4096

// lostCall is a queued call that has failed.
type lostCall struct {
	ino   object.InodeID
	at    object.Spot // the name that it made or removed; only Dir for a directory's attributes
	made  bool        // it was to create ino
	cause bool        // it was refused for a reason of its own, not because of an earlier loss

	number            uint64
	time              int64 // when it failed
	fileSeen, dirSeen bool  // an fsync of its file, and of its directory, has reported it
	reported          bool  // some fsync has
}

// Losses decides which fsync reports a lost call: that of its file, or of whatever has the name
// now, and that of its directory. As with the kernel's errseq_t, each descriptor that was open at
// the time reports it once, and a later one only if none has. It is safe for concurrent use.
type Losses struct {
	count atomic.Uint64 // of all calls that were lost

	mu    sync.Mutex // guards the fields below; taken last
	calls []lostCall
	// overflow says that an unreported call was forgotten, so that every fsync has to fail.
	overflow bool
}

// Count returns how many calls were lost so far.
func (l *Losses) Count() uint64 { return l.count.Load() }

// Add records a lost call.
func (l *Losses) Add(f Failed) {
	call := lostCall{ino: object.InodeID(f.Inode), at: object.Spot{Dir: object.InodeID(f.Dir), Name: string(cmp.Or(f.NewName, f.Name))},
		made: f.Node != nil, cause: !f.Withheld}
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.ContainsFunc(l.calls, func(earlier lostCall) bool { return earlier.made && earlier.ino == call.at.Dir }) {
		call.cause = false // its directory is lost, which nobody can fsync
	}
	if len(l.calls) == maxLostCalls {
		l.overflow = l.overflow || !l.calls[0].reported
		l.calls = slices.Delete(l.calls, 0, 1)
	}
	call.number, call.time = l.count.Add(1), time.Now().UnixNano()
	l.calls = append(l.calls, call)
}

// Report returns whether the fsync of an inode with some names and a ctime has to fail. seen is the
// count at its descriptor's open or last fsync.
func (l *Losses) Report(ino object.InodeID, names []object.Spot, ctime int64, seen *atomic.Uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	lost, before := l.overflow, seen.Swap(l.count.Load())
	for i := range l.calls {
		var flag *bool
		switch call := &l.calls[i]; {
		case call.at.Dir == ino:
			flag = &call.dirSeen
		// Once the loss is known, a file that was written again since is another matter.
		case (call.ino == ino || slices.Contains(names, call.at)) && (!call.reported || ctime <= call.time):
			flag = &call.fileSeen
		default:
			continue
		}
		if !*flag || l.calls[i].number > before {
			lost, *flag, l.calls[i].reported = true, true, true
		}
	}
	return lost
}

// ReportAll records that a flush of the whole mount has reported the first calls that were lost.
func (l *Losses) ReportAll(count uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.overflow = l.overflow && count < l.count.Load()
	for i := range l.calls {
		l.calls[i].reported = l.calls[i].reported || l.calls[i].number <= count
	}
}

// Concerns reports whether a name may not be what a program believes, because its call is lost.
func (l *Losses) Concerns(at object.Spot) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool {
		return !call.reported && call.at == at
	})
}

// unreported reports whether no program has learned of some refusal.
func (l *Losses) unreported() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool { return call.cause && !call.reported })
}
