package content

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A file is overdue if a close has returned without its changes, although the cluster has not refused
// them. See "Closing in an outage" in fs/DESIGN.md.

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

// noteOverdue records a close that has failed.
func (t *Table) noteOverdue(fl *File, err error) {
	if cluster.LacksVerdict(err) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.byID[fl.ID] == fl {
			t.overdue[fl]++
			fl.setOverdue(true)
		}
	}
}

func (fl *File) setOverdue(overdue bool) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	fl.overdue = overdue
}

// DeliverOverdue returns once the cluster has stored or refused the changes of all overdue files.
func (w *Writer) DeliverOverdue() {
	_ = w.eachOverdue(func(fl *File) error { return w.Deliver(fl) }) // fails only when the client ends
}

// AwaitOverdue is DeliverOverdue with one attempt, for a caller's context.
func (w *Writer) AwaitOverdue(caller context.Context) error {
	return w.eachOverdue(func(fl *File) error { return w.Await(caller, fl) })
}

// eachOverdue flushes the overdue files. It returns no refusals, which their closes could not have
// prevented either.
func (w *Writer) eachOverdue(flush func(*File) error) error {
	t := w.Files
	t.mu.Lock()
	if len(t.overdue) == 0 {
		t.mu.Unlock()
		return nil
	}
	closes := maps.Clone(t.overdue)
	t.mu.Unlock()
	return op.Parallel(maxSending, slices.Collect(maps.Keys(closes)), func(fl *File) error {
		if err := flush(fl); cluster.LacksVerdict(err) {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.overdue[fl] == closes[fl] { // otherwise another close has failed since
			delete(t.overdue, fl)
			fl.setOverdue(false)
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
