package fs

import (
	"errors"
	"maps"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/history"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// errNothingUnsent ends the last successor of many that have crashed, unless that has a loss to report.
var errNothingUnsent = errors.New("it has crashed too often, and nothing is left to store")

// inherit restores the client and the handles from the journal, and finds the unanswered requests. It
// sends nothing to the cluster. If the client then has a loss, the mount must fail.
func (f *filesystem) inherit() error {
	unanswered, reopened := f.conn.Inherit(func(node uint64) { f.client.NoteLostPage(f.inodeID(node)) })
	isUnanswered := func(id calls.ID) bool { return unanswered[uint64(id)] }
	from := f.client.Inherit(isUnanswered)
	if from.Reopened = reopened; f.opts.Keeper.Last {
		f.client.GiveUp()
	}
	if f.client.Loss() != nil {
		return nil
	} else if f.opts.Keeper.Last {
		return errNothingUnsent
	}
	for record, v := range journal.Inherited[journal.Opened](f.journal) {
		if isUnanswered(calls.ID(v.Fh)) { // the kernel has not got it
			f.journal.Remove(&record)
		} else {
			f.handles.restore(v.Fh, tableHandle{f.reopen(from, v), record})
		}
	}
	f.progress.inherit(unanswered)
	if f.latePages.ended = time.Now(); from.Crashed {
		f.kernel.ExpireRecent()
	}
	return nil
}

// reopen returns what the handle table had for a handle.
func (f *filesystem) reopen(from *client.Inheritance, v journal.Opened) any {
	snapshot, _ := f.snapshotNodes.get(v.Node)
	switch {
	case v.Dir:
		var d *client.Dir
		if version, ok := f.versionNodes.get(v.Node); ok {
			d = f.openVersionDir(v.Node, version)
		} else if snapshot != nil {
			d = f.openSnapshotDir(snapshot)
		} else {
			d = f.client.OpenDir(f.inodeID(v.Node))
		}
		from.ClaimDir(v.ID, d)
		return newDirHandle(d, v.Flags)
	case v.Node == statsNode:
		text, _ := renderMetrics(f.client.Metrics.Registry) // otherwise it is empty
		return statsFile(text)
	case snapshot != nil:
		return f.client.Snapshots.Reopen(snapshot)
	}
	opened := from.ClaimHandle(v.ID)
	if opened == nil {
		return nil
	}
	h := f.wrap(opened, v.Opener, v.Flags)
	h.direct, h.commits = v.Direct, v.Commits
	if h.countAppender(1); !h.direct && v.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		h.cached.AddReader(v.Opener)
	}
	f.kernel.NoteInherited(h.cached)
	return h
}

// inheritSynthetic restores the nodes in .versions and .snapshots.
func (f *filesystem) inheritSynthetic() {
	source, _ := f.opts.Backend.(history.Source)
	restore := history.Restorer(source)
	for record, v := range journal.Inherited[journal.Synthetic](f.journal) {
		if f.snapshotNodes.covers(v.ID) {
			f.snapshotNodes.restore(record, v, snapshotPath{v.Dir, v.Name, v.SnapshotID}, restore(v.Snapshot))
		} else {
			n := versionNodeOf(v)
			f.versionNodes.restore(record, v, n.VersionPath, n)
		}
	}
}

// formerReplayers has the replaying threads of earlier workers that have not ended yet. Their calls would
// be taken for a program's, and change real files. It is safe for concurrent use.
type formerReplayers struct {
	journal *journal.Journal
	mu      sync.Mutex
	threads map[journal.Record]journal.Replayer
}

// inherit returns what device.Options.Refuse must be.
func (r *formerReplayers) inherit(j *journal.Journal) func(uint32) fuse.Status {
	r.journal, r.threads = j, maps.Collect(journal.Inherited[journal.Replayer](j))
	if r.dropEnded(); len(r.threads) == 0 {
		return nil
	}
	return r.refuse
}

func (r *formerReplayers) refuse(thread uint32) fuse.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.threads {
		if v.Thread == int(thread) {
			return statusDeclined
		}
	}
	return fuse.OK
}

// dropEnded must be called often, since another thread may get the ID.
func (r *formerReplayers) dropEnded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for record, v := range r.threads {
		if syscall.Tgkill(v.Process, v.Thread, 0) == syscall.ESRCH {
			delete(r.threads, record)
			r.journal.Remove(&record)
		}
	}
}
