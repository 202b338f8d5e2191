package content

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file is overdue if a close or an fsync has failed, until the changes that it had then are stored or
// dropped. See "Closing in an outage" and "Behind a loss" in fs/DESIGN.md.

// deliverRetry is the first pause between two attempts to deliver a file. Some attempts fail at once, as
// with a revoked key, so the pause doubles up to maxDeliverRetry.
const deliverRetry, maxDeliverRetry = 250 * time.Millisecond, 4 * time.Second

// Deliver is Flush, repeated for as long as the cluster is away, or until the client ends.
func (w *Writer) Deliver(fl *File) error {
	for pauses := wait.Doubling(deliverRetry, maxDeliverRetry, 0); ; {
		began := time.Now()
		err := w.Flush(w.Ops.Context, fl)
		if !cluster.IsOutage(err) || wait.Sleep(w.Ops.Context, max(deliverRetry, pauses.NextBackOff()-time.Since(began))) != nil {
			return err
		}
	}
}

// DeliverAll is Deliver for every file. Refusals are left for the next flush to report.
func (w *Writer) DeliverAll() { _ = w.eachFile(w.Deliver) }

// Unflushed returns the files with changes that the cluster may lack.
func (t *Table) Unflushed() (files []object.InodeID) {
	for _, fl := range t.All() {
		fl.mu.Lock()
		if fl.isDirty() {
			files = append(files, fl.ID)
		}
		fl.mu.Unlock()
	}
	return files
}

// delay is one period in which a file is overdue.
type delay struct {
	order uint64 // by its start
	ended context.Context
	end   context.CancelFunc
}

// overdueFiles is the set of those files. It is safe for concurrent use, and its lock is taken after File.mu.
type overdueFiles struct {
	nonempty atomic.Bool // spares each removal and each flush the lock

	mu     sync.Mutex
	last   uint64
	byFile map[*File]*delay
}

func (o *overdueFiles) all() map[*File]*delay {
	if !o.nonempty.Load() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.byFile)
}

// noteFailedSync follows a close or an fsync that returns an error.
func (fl *File) noteFailedSync() {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.syncFailedAt = time.Now()
	fl.beginOverdue()
}

// beginOverdue makes what is unsent overdue, and with that late. The caller holds fl.mu.
func (fl *File) beginOverdue() {
	if fl.markLate(); !fl.late || fl.overdue != nil || fl.removed || len(fl.handles) == 0 {
		return
	}
	o := &fl.table.overdue
	o.mu.Lock()
	defer o.mu.Unlock()
	o.last++
	fl.overdue = &delay{order: o.last}
	fl.overdue.ended, fl.overdue.end = context.WithCancel(context.Background())
	o.byFile[fl] = fl.overdue
	o.nonempty.Store(true)
}

// endOverdue is the inverse of beginOverdue. A loss must be recorded before. The caller holds fl.mu.
func (fl *File) endOverdue() {
	if fl.overdue == nil {
		return
	}
	o := &fl.table.overdue
	o.mu.Lock()
	defer o.mu.Unlock()
	fl.overdue.end()
	fl.overdue = nil
	delete(o.byFile, fl)
	o.nonempty.Store(len(o.byFile) > 0)
}

// DeliverOverdue returns once the cluster has stored or refused the changes of all overdue files.
func (w *Writer) DeliverOverdue() {
	_ = w.eachOverdue(func(fl *File) error { return w.Deliver(fl) }) // fails only when the client ends
}

// AwaitOverdue is DeliverOverdue with one attempt, for a caller's context.
func (w *Writer) AwaitOverdue(caller context.Context) error {
	return w.eachOverdue(func(fl *File) error { return w.Await(caller, fl) })
}

// eachOverdue flushes the overdue files that the cluster has not refused. It returns no refusals, which their
// closes could not have prevented either.
func (w *Writer) eachOverdue(flush func(*File) error) error {
	files := slices.DeleteFunc(slices.Collect(maps.Keys(w.Files.overdue.all())), func(fl *File) bool {
		fl.mu.Lock()
		defer fl.mu.Unlock()
		return fl.refusal != nil
	})
	if len(files) == 0 {
		return nil
	}
	return op.Parallel(maxSending, files, func(fl *File) error {
		if err := flush(fl); cluster.LacksVerdict(err) {
			return err
		}
		return nil
	})
}

// Abandon drops all unsent changes at the end of the client, so that none is sent once its locks are
// released.
func (w *Writer) Abandon() {
	w.Session.Fence.Lock()
	changed, _ := w.Files.DiscardAll(op.ErrStopped, nil)
	w.Session.Fence.Unlock()
	for _, ino := range changed {
		w.Log.Error("unflushed changes were lost, because the mount has ended; write them again", "inode", ino, "path", w.PathOf(ino))
	}
}
