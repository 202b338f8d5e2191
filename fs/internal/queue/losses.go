package queue

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxLostCalls bounds Losses.
const maxLostCalls = 4096

// lostCall is a queued call that has failed, or the unflushed changes of a file that the mount has dropped.
type lostCall struct {
	journal.LostCall
	record journal.Record
	heir   object.InodeID // another client's file that has taken the name of a dropped one, or 0
}

// Losses decides which fsync reports a lost call: that of its file, or of whatever has the name
// now, and that of its directory. As with the kernel's errseq_t, each descriptor that was open at
// the time reports it once, and a later one only if none has. Until then the call's user may destroy no
// data, in any mode of the mount. See "Behind a loss" in fs/DESIGN.md. It is safe for concurrent use.
type Losses struct {
	Journal *journal.Journal // may be nil
	// OnReplaced, if not nil, learns under the lock that the end of a file has reported its loss. It serves tests.
	OnReplaced func(file object.InodeID)

	count      atomic.Uint64 // of all calls that were lost
	unreported atomic.Bool   // some are; spares each write the lock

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
	l.add(journal.LostCall{Number: number, Inode: inode, At: f.spot(), Made: f.Node != nil, Cause: !f.Withheld || f.Version != 0,
		User: uint32(f.User), Content: f.Node != nil || f.Version != 0, Withheld: f.Withheld})
	if f.Op == api.StepRename {
		l.add(journal.LostCall{Number: number, Inode: inode, At: object.Spot{Dir: object.InodeID(f.Dir), Name: string(f.Name)}, User: uint32(f.User)})
	}
}

// AddDropped records that the mount has dropped what some users had written to a file. It reports false if
// that is known, and still unreported. at has a name only if another client has taken that from the file.
func (l *Losses) AddDropped(file object.InodeID, at object.Spot, users []op.User, cause error) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, user := range users {
		if !slices.ContainsFunc(l.calls, func(call lostCall) bool { return call.isDropOf(file) && !call.Reported && call.User == uint32(user) }) {
			l.add(journal.LostCall{Number: l.count.Add(1), Inode: file, At: at, Made: at.Name != "", Cause: true, User: uint32(user), Content: true, Dropped: true,
				Withheld: errors.Is(cause, ErrAfterRefusal)})
			added = true
		}
	}
	return added
}

func (call *lostCall) isDropOf(file object.InodeID) bool {
	return call.Inode == file && call.Dropped
}

// isFor reports whether a user's sync counts as the call's report. Root's does for all.
func (call *lostCall) isFor(user op.User) bool {
	return user == op.UserWithID(0) || user.MayBe(op.User(call.User))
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
	l.unreported.Store(true)
}

// Report returns whether a user's fsync of an inode with some names and a ctime has to fail. seen is the
// count at its descriptor's open or last fsync. failing is called before the report is recorded.
func (l *Losses) Report(user op.User, ino object.InodeID, names []object.Spot, ctime int64, seen *atomic.Uint64, failing func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := seen.Swap(l.count.Load())
	reported, files := map[uint64]bool{}, map[object.InodeID]bool{} // by number, and those whose content that concerns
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
		if !*flag || l.calls[i].Number > before || !l.calls[i].Reported && l.calls[i].isFor(user) {
			*flag, reported[l.calls[i].Number] = true, true
			files[l.calls[i].Inode] = files[l.calls[i].Inode] || l.calls[i].Content
		}
	}
	if len(reported) > 0 {
		failing()
	}
	l.markReported(func(call *lostCall) bool {
		return call.isFor(user) && (reported[call.Number] || files[call.Inode] && call.Dropped)
	})
	return l.overflow || len(reported) > 0
}

// markReported records the report of some calls. The caller holds l.mu.
func (l *Losses) markReported(is func(*lostCall) bool) {
	for i := range l.calls {
		if is(&l.calls[i]) {
			l.calls[i].Reported = true
			l.save(i)
		}
	}
	l.noteUnreported()
}

// noteUnreported updates l.unreported. The caller holds l.mu.
func (l *Losses) noteUnreported() {
	l.unreported.Store(l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool { return !call.Reported }))
}

// ReportAll records that a user's flush of the whole mount reports the first calls that were lost. It calls
// failing before that, if any of them has kept a user from destroying data.
func (l *Losses) ReportAll(user op.User, count uint64, failing func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	reports := func(call *lostCall) bool { return !call.Reported && call.Number <= count && call.isFor(user) }
	if slices.ContainsFunc(l.calls, func(call lostCall) bool { return call.Cause && reports(&call) }) {
		failing()
	}
	l.setOverflow(l.overflow && count < l.count.Load())
	l.markReported(reports)
}

// NoteNames precedes the end of a file with some names. If it has replaced one that has lost its unflushed
// changes, programs know it as that file.
func (l *Losses) NoteNames(file object.InodeID, names ...object.Spot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.calls {
		if call := &l.calls[i]; call.Dropped && slices.Contains(names, call.At) {
			call.heir = file
		}
	}
}

// HasContentOf reports whether a file has lost content, and no program has learned that.
func (l *Losses) HasContentOf(file object.InodeID) bool {
	if !l.unreported.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.calls, func(call lostCall) bool { return call.isContentOf(file) })
}

// ReportReplaced records that a program has removed a file, or replaced its content. That counts as the report of
// the content that the file has lost.
func (l *Losses) ReportReplaced(file object.InodeID) {
	if !l.unreported.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.markReplaced(func(id object.InodeID) bool { return id == file })
}

// markReplaced records the report of the content that some files have lost. The caller holds l.mu.
func (l *Losses) markReplaced(is func(file object.InodeID) bool) {
	l.markReported(func(call *lostCall) bool {
		replaced := (is(call.Inode) || call.heir != 0 && is(call.heir)) && call.isContentOf(call.Inode)
		if replaced && l.OnReplaced != nil {
			l.OnReplaced(call.Inode)
		}
		return replaced
	})
}

// ReportRecreated is ReportReplaced for a file that was never stored, and whose name a new one has taken.
func (l *Losses) ReportRecreated(at object.Spot) {
	if !l.unreported.Load() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	files := map[object.InodeID]bool{}
	for _, call := range l.calls {
		files[call.Inode] = files[call.Inode] || call.Made && call.At == at
	}
	l.markReplaced(func(file object.InodeID) bool { return files[file] })
}

// isContentOf reports whether the call is an unreported loss of a file's content.
func (call *lostCall) isContentOf(file object.InodeID) bool {
	return call.Content && (call.Inode == file || call.heir == file && file != 0) && !call.Reported
}

// AnyUnreported reports whether Allows can be false.
func (l *Losses) AnyUnreported() bool { return l.unreported.Load() }

// Concerns reports whether a name may not be what a program believes, because its call is lost.
func (l *Losses) Concerns(at object.Spot) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.overflow || slices.ContainsFunc(l.calls, func(call lostCall) bool {
		return !call.Reported && call.At == at
	})
}

// Destroyer is a change that destroys data.
type Destroyer struct {
	User op.User
	// File is the one that it removes or empties, or 0 if that is unknown or it leaves a part.
	File object.InodeID
}

// Allows reports whether a change may destroy data: a program has learned of each refusal and each lost content
// of its user, or the change ends a file that has lost content. If that file's change was only withheld, its
// stored content may be the last copy of what an earlier loss has cost.
func (l *Losses) Allows(d Destroyer) bool { return l.allows(d, math.MaxUint64) }

// allows is Allows, for which a loss after some count is unreported in any case.
func (l *Losses) allows(d Destroyer, count uint64) bool {
	if !l.unreported.Load() && l.Count() <= count {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	binds := func(call lostCall) bool {
		return call.Cause && (!call.Reported || call.Number > count) && d.User.MayBe(op.User(call.User))
	}
	isLast := !l.overflow && !slices.ContainsFunc(l.calls, func(call lostCall) bool { return binds(call) && !call.Withheld })
	endsLoss := slices.ContainsFunc(l.calls, func(call lostCall) bool {
		return call.isContentOf(d.File) && call.Number <= count && (!call.Withheld || isLast)
	})
	return endsLoss || !l.overflow && !slices.ContainsFunc(l.calls, binds)
}
