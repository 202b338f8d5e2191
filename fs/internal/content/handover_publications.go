package content

import (
	"context"
	"encoding/json"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file keeps a crash from leaving a file half published, even if the mount then fails and drops its changes.

// notePublication records a publication until end is called. chosen says that a program has set its mtime.
func (w *Writer) notePublication(fl *File, p api.Publish, chosen bool) (end func()) {
	var record journal.Record
	if request, err := json.Marshal(p); err == nil && fl.journal != nil {
		fl.journal.Put(&record, &journal.Publication{File: fl.ID, Session: w.Session.Backend.Session(), Request: string(request), ChosenMtime: chosen})
	}
	return func() { fl.journal.Remove(&record) }
}

// ResumePublications repeats those that the fence has stopped, for a successor that serves. It lasts as long as
// an outage.
func (w *Writer) ResumePublications() {
	for record, v := range journal.Inherited[journal.Publication](w.Files.journal) {
		if fl := w.Files.Get(v.File); fl != nil && fl.currentDraft() != nil {
			_ = w.Deliver(fl) // the file's next flush reports a refusal
		}
		if w.Ops.Context.Err() == nil {
			w.Files.journal.Remove(&record)
		}
	}
}

// FinishPublications repeats those of a crashed worker, for a mount that has failed. The fence has stopped
// them wherever they were, and so a long one may have left a file partly new.
func (w *Writer) FinishPublications(ctx context.Context) {
	for record, v := range journal.Inherited[journal.Publication](w.Files.journal) {
		var p api.Publish
		err := json.Unmarshal([]byte(v.Request), &p)
		// In another session, the locks that it relied on may be lost.
		for again := err == nil; again && v.Session == w.Session.Backend.Session(); again = cluster.IsOutage(err) && wait.Sleep(ctx, deliverRetry) == nil {
			err = w.republish(ctx, v, p)
		}
		if ctx.Err() != nil {
			return
		}
		if w.Files.journal.Remove(&record); err != nil && !cluster.IsGone(err) { // otherwise it had ended
			w.Log.Error("cannot finish a change that the crash has interrupted; the file may have only a part of it",
				"inode", v.File, "path", w.PathOf(v.File), "error", err)
		}
	}
}

// republishTimeout bounds the time between looking at a file and publishing over it. A node completes a
// publication whose client has stopped waiting.
const republishTimeout = 5 * time.Second

// NextMountWait is how long the next mount waits for a failed one to finish its publications.
const NextMountWait = 10 * time.Second

// republish repeats a publication, unless another client has written the file since. After an outage
// that may be the next mount, with a program that has recovered from the crash. An untouched file has
// the version that the crashed worker knew, or the mtime that each step of the publication sets. A
// program that has chosen this mtime may choose it again, so that one counts only until the next mount.
func (w *Writer) republish(ctx context.Context, v journal.Publication, p api.Publish) error {
	ctx, cancel := context.WithTimeout(ctx, republishTimeout)
	defer cancel()
	n, err := w.Pipeline.Backend.GetAttr(ctx, v.File)
	if err != nil {
		return err
	}
	fl := w.Files.Get(v.File)
	begun := p.Attr.Mtime != nil && *p.Attr.Mtime == n.Mtime && (!v.ChosenMtime || time.Since(w.began) < NextMountWait)
	untouched := begun || fl != nil && fl.View().Version == n.Version
	if !untouched && !p.Discard {
		return object.Errorf(object.KindConflict, "another client has written the file since, or may have")
	}
	_, err = w.Pipeline.Backend.Publish(ctx, v.File, p)
	return err
}
