package queue

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxLostCalls bounds Losses.
const maxLostCalls = 4096

// lostCall is a queued call that has failed.
type lostCall struct {
	journal.LostCall
	record journal.Record
}

// Losses decides which fsync reports a lost call: that of its file, or of whatever has the name
// now, and that of its directory. As with the kernel's errseq_t, each descriptor that was open at
// the time reports it once, and a later one only if none has. It is safe for concurrent use.
type Losses struct {
	Journal *journal.Journal // may be nil

	count atomic.Uint64 // of all calls that were lost

	mu    sync.Mutex // guards the fields below; taken last
	calls []lostCall
	// overflow says that an unreported call was forgotten, so that every fsync has to fail.
	overflow bool
	record   journal.Record // of that
}

// setOverflow and save change and record the state. The caller holds l.mu.
func (l *Losses) setOverflow(to bool) {
	if l.overflow != to {
		l.overflow = to
		l.Journal.Put(&l.record, &journal.Losses{Overflow: to})
	}
}

func (l *Losses) save(i int) { l.Journal.Put(&l.calls[i].record, &l.calls[i].LostCall) }

// Count returns how many calls were lost so far.
func (l *Losses) Count() uint64 { return l.count.Load() }

// Add records a lost step. A rename has a record for each of its names, under one number.
func (l *Losses) Add(f Failed) {
	l.mu.Lock()
	defer l.mu.Unlock()
	inode, number := object.InodeID(f.Inode), l.count.Add(1)
	l.add(journal.LostCall{Number: number, Inode: inode, At: f.spot(), Made: f.Node != nil, Cause: !f.Withheld || f.Version != 0})
	if f.Op == api.StepRename {
		l.add(journal.LostCall{Number: number, Inode: inode, At: object.Spot{Dir: object.InodeID(f.Dir), Name: string(f.Name)}})
	}
}

// add appends a record. The caller holds l.mu.
func (l *Losses) add(call journal.LostCall) {
	if slices.ContainsFunc(l.calls, func(earlier lostCall) bool { return earlier.Made && earlier.Inode == call.At.Dir }) {
		call.Cause = false // its directory is lost, which nobody can fsync
	}
	if len(l.calls) == maxLostCalls {
		l.setOverflow(l.overflow || !l.calls[0].Reported)
		l.Journal.Remove(&l.calls[0].record)
		l.calls = slices.Delete(l.calls, 0, 1)
	}
	call.Time = time.Now().UnixNano()
	l.calls = append(l.calls, lostCall{LostCall: call})
	l.save(len(l.calls) - 1)
}

// Report returns whether the fsync of an inode with some names and a ctime has to fail. seen is the
// count at its descriptor's open or last fsync. failing is called before the report is recorded.
func (l *Losses) Report(ino object.InodeID, names []object.Spot, ctime int64, seen *atomic.Uint64, failing func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := seen.Swap(l.count.Load())
	reported := map[uint64]bool{} // by number
	for i := range l.calls {
		var flag *bool
		switch call := &l.calls[i]; {
		case call.At.Dir == ino:
			flag = &call.DirSeen
		case call.Inode == ino && call.Number > before: // the descriptor was open at the time
			flag = &call.FileSeen
		// Once the loss is known, a file that was written again since is another matter.
		case (call.Inode == ino || slices.Contains(names, call.At)) && (!call.Reported || ctime <= call.Time):
			flag = &call.FileSeen
		default:
			continue
		}
		if !*flag || l.calls[i].Number > before {
			*flag, reported[l.calls[i].Number] = true, true
		}
	}
	if len(reported) > 0 {
		failing()
	}
	for i := range l.calls {
		if reported[l.calls[i].Number] {
			l.calls[i].Reported = true
			l.save(i)
		}
	}
	return l.overflow || len(reported) > 0
}

// ReportAll records that a flush of the whole mount has reported the first calls that were lost.
func (l *Losses) ReportAll(count uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setOverflow(l.overflow && count < l.count.Load())
	for i := range l.calls {
		if !l.calls[i].Reported && l.calls[i].Number <= count {
			l.calls[i].Reported = true
			l.save(i)
		}
	}
}

// Concerns reports whether a name may not be what a program believes, because its call is lost.
func (l *Losses) Concerns(at object.Spot) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool {
		return !call.Reported && call.At == at
	})
}

// unreported reports whether no program has learned of some refusal, or of some lost content.
func (l *Losses) unreported() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool { return call.Cause && !call.Reported })
}
