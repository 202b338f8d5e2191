package queue

import (
	"cmp"
	"maps"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// save records a call, so that a successor can report its loss.
func (q *Queue) save(k *Call) {
	q.saved = journal.Call{Number: k.number, Dir: k.Directory(), Inode: object.InodeID(k.Inode), Op: k.Op, DirPath: k.DirPath,
		Name: string(k.Name), NewName: string(k.NewName)}
	q.Losses.Journal.Put(&k.record, &q.saved)
}

// Inherit restores the lost calls in the journal. It must precede all other calls.
func (l *Losses) Inherit() {
	for record, v := range journal.Inherited[journal.Losses](l.Journal) {
		l.record, l.overflow = record, v.Overflow
	}
	for record, v := range journal.Inherited[journal.LostCall](l.Journal) {
		l.calls = append(l.calls, lostCall{v, record})
		l.count.Store(max(l.Count(), v.Number))
	}
	slices.SortFunc(l.calls, func(a, b lostCall) int { return cmp.Compare(a.Number, b.Number) })
}

// AddContent records that a crash has lost a file's unflushed data. Its program may have exited since,
// with a close whose result nobody sees, so it counts as a lost call.
func (l *Losses) AddContent(ino object.InodeID) {
	l.add(journal.LostCall{Inode: ino, Cause: true, Content: true})
}

// ReportContent records that a program has got the error for that.
func (l *Losses) ReportContent(ino object.InodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.calls {
		if call := &l.calls[i]; call.Content && call.Inode == ino && !call.FileSeen {
			call.FileSeen, call.Reported = true, true
			l.save(i)
		}
	}
}

// FailQueued passes each call that a predecessor had queued to fail, in order.
func (l *Losses) FailQueued(cause error, fail func(Failed)) {
	queued := maps.Collect(journal.Inherited[journal.Call](l.Journal))
	for _, record := range slices.SortedFunc(maps.Keys(queued), func(a, b journal.Record) int { return cmp.Compare(queued[a].Number, queued[b].Number) }) {
		v := queued[record]
		k := Call{BatchCall: api.BatchCall{Op: v.Op, Dir: api.ID(v.Dir), Inode: api.ID(v.Inode), Name: api.Name(v.Name), NewName: api.Name(v.NewName)}}
		if k.Op == api.BatchCreate {
			k.Node = &api.NewNode{}
		}
		fail(Failed{BatchCall: k.BatchCall, DirPath: v.DirPath, Cause: cause, Withheld: k.IsRemoval()})
		l.Journal.Remove(&record)
	}
}
