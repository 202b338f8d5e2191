package content

import (
	"context"
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/fs/internal/session"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Changes that exceed memory or one request are staged in a draft, so that they become visible
// together. See "Drafts" in fs/DESIGN.md.

// maxDraftSpans bounds the separate ranges in a draft. A draft that reaches it is published.
const maxDraftSpans = 1 << 14

// unpublished returns the first offset that unpublished changes touch, and their cut; math.MaxInt64
// stands for none. It reports neither if there are appends or holes, which are never held back
// because only the cluster knows their offsets and blocks. The caller holds fl.mu.
func (fl *File) unpublished() (first, cut int64) {
	first, cut = math.MaxInt64, math.MaxInt64
	for _, l := range []*dirty.Layer{fl.flushing, fl.dirty} {
		switch {
		case l == nil:
			continue
		case l.HasAppends() || len(l.Holes) > 0:
			return math.MaxInt64, math.MaxInt64
		case len(l.Extents) > 0:
			first = min(first, l.Extents[0].Off)
		}
		cut = min(cut, l.CutAt())
	}
	if d := fl.draft; d != nil {
		if cut = min(cut, d.Shape.CutAt()); len(d.Spans) > 0 {
			first = min(first, d.Spans[0].From)
		}
	}
	return min(first, cut), cut
}

// overwrites reports whether a flush would replace or truncate existing bytes. The caller holds
// fl.mu.
func (fl *File) overwrites() bool {
	first, _ := fl.unpublished()
	return first < fl.base.Size
}

// defersFlush reports whether stat leaves the file's changes unflushed. It does, except for appends
// and the first bytes of an empty file. The caller holds fl.mu.
func (fl *File) defersFlush() bool {
	first, _ := fl.unpublished()
	return first < math.MaxInt64 && (fl.base.Size > 0 || fl.draft != nil || fl.inFlight != nil && fl.inFlight.spill)
}

// maySpill reports whether the draft can take the dirty layer. The caller holds fl.mu.
func (fl *File) maySpill() bool {
	return fl.unresolved == nil && !fl.dirty.HasAppends() && (fl.draft == nil || len(fl.draft.Spans) < maxDraftSpans)
}

// spill starts a job that moves dirty bytes (all, or whole pieces) out of memory, if possible
// without publishing them. The caller holds fl.mu, and no job is in flight.
func (w *Writer) spill(fl *File, all bool) {
	if !fl.maySpill() {
		w.launchAll(fl)
		return
	}
	simhook.Reach(simhook.Spilled)
	w.launch(fl, fl.dirty.Take(all), &flushJob{spill: true})
}

// draftContext returns a context for requests on a file's draft, which uses the file's path hints
// and ticket.
func (w *Writer) draftContext(ctx context.Context, fl *File) context.Context {
	if !w.Inodes.PathHints {
		return ctx
	}
	ctx = api.WithTickets(ctx, func(object.InodeID) api.Ticket { return api.Ticket(fl.Ticket.Load()) })
	return api.WithWays(ctx, func(ino object.InodeID) []object.Spot {
		if hints := w.Inodes.Hints(ino); hints != nil {
			return hints
		}
		return w.Inodes.Hints(fl.ID)
	})
}

// currentDraft returns the file's draft, or nil. It takes fl.mu.
func (fl *File) currentDraft() *dirty.Draft {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.draft
}

// draftCopy is a copy_file_range into a draft.
type draftCopy struct {
	src                 object.InodeID
	srcOff, off, length int64
	copied              int64
}

// copyIntoDraft performs copy_file_range past an unpublished truncation, as when cp overwrites a
// file. In any other case it copies nothing, because the source's holes could not be distinguished
// from the draft's.
func (w *Writer) copyIntoDraft(ctx context.Context, fl *File, c *draftCopy) (int64, error) {
	for {
		fl.mu.Lock()
		if _, cut := fl.unpublished(); cut > c.off || !fl.maySpill() || !fl.overwrites() {
			fl.mu.Unlock()
			return 0, nil
		}
		job := fl.inFlight
		if job == nil {
			w.changeLocked(fl, (*dirty.Layer).Touch)
			job = w.launch(fl, fl.dirty.Take(true), &flushJob{spill: true, copy: c})
		}
		fl.mu.Unlock()
		select {
		case <-job.done:
			if job.copy == c {
				return c.copied, job.err
			}
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// run sends the layer's holes, and then the rest: through the draft, or directly if a draft is
// unnecessary or unavailable.
func (s *sender) run() error {
	if err := s.complete(); err != nil {
		return err
	}
	if err := s.awaitEarlier(); err != nil {
		return err
	}
	if err := s.punchHoles(); err != nil {
		return err
	}
	s.split = s.layer.Bytes > s.w.bodyLimit.Load()
	if s.fitsOneBatch() {
		if err := s.writeBatch(); !declinesRanges(err) {
			return err
		}
	}
	err := s.send()
	if object.IsKind(err, object.KindTooLarge) && s.oneRequest() && s.pending == nil && s.layer.Bytes > dirty.MinRequest {
		s.split = true
		err = s.send()
	}
	return err
}

func (s *sender) send() error {
	if s.layer.OffsetsKnown() && (s.job.spill || s.fl.currentDraft() != nil || !s.oneRequest()) {
		err := s.toDraft()
		if object.IsKind(err, object.KindQuota) {
			if all, _ := s.w.reserveAgain(s.w.Ops.Context, s.fl); all {
				err = s.toDraft()
			}
		}
		switch {
		case err == nil && !s.job.spill:
			return s.publish(s.layer.PendingAttr(), true)
		case !cluster.IsNoSpace(err): // otherwise two versions of the file do not fit
			return err
		}
	}
	if s.fl.currentDraft() != nil {
		if err := s.publish(api.SetAttr{Mode: s.layer.Attr.Mode}, false); err != nil {
			return err
		}
	}
	return s.sendDirect()
}

// toDraft writes the layer to the file's draft, creating that if needed. After an error the whole
// layer is sent again, over whatever part arrived.
func (s *sender) toDraft() error {
	d := s.fl.currentDraft()
	var err error
	switch {
	case d == nil:
		err = s.request(func(ctx context.Context) error {
			n, err := s.w.Pipeline.Do(ctx, pipeline.Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.Draft(ctx, s.fl.ID) })
			if err == nil {
				d = &dirty.Draft{ID: n.ID, Shape: dirty.Layer{Cut: -1}}
				s.setDraft(d)
			}
			return err
		})
	case s.layer.CutAt() < object.MaxFileSize:
		err = s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
			return s.w.punch(ctx, d.ID, s.layer.Cut, object.MaxFileSize-s.layer.Cut, false)
		})
	}
	if err != nil {
		return err
	}
	err = op.Parallel(maxSending, s.batches(d), func(batch []dirty.Extent) error {
		return s.withSlot(func() error {
			return sendBatch(s.w, batch,
				func(extents []dirty.Extent) error { return s.batchToDraft(d.ID, extents) },
				func(e dirty.Extent) error { return s.extentToDraft(d.ID, e) })
		})
	})
	var shared dirty.Span
	if c := s.job.copy; c != nil && err == nil {
		err = s.changeDraft(func(ctx context.Context) (n *object.Inode, err error) {
			n, c.copied, err = s.w.copyRange(ctx, pipeline.Op{Inode: d.ID}, *c)
			return n, err
		})
		shared = dirty.Span{From: c.off, To: c.off + c.copied}
	}
	if err != nil {
		return err
	}
	s.setDraft(d.With(s.layer, shared))
	for i := range s.sent {
		s.sent[i] = true
	}
	s.cutDone, s.grown = true, true
	s.saveProgress()
	return nil
}

// extentToDraft writes one extent to a draft.
func (s *sender) extentToDraft(draft object.InodeID, e dirty.Extent) error {
	_, err := s.w.sendInParts(e, func(part dirty.Extent, _ bool) (bool, error) {
		return true, s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
			n, _, err := s.w.Pipeline.Write(ctx, draft, part.Off, part.Data, api.WriteOptions{})
			return n, err
		})
	})
	return err
}

// changeDraft sends a request that modifies the draft. The free space in its response applies to
// the file.
func (s *sender) changeDraft(send func(ctx context.Context) (*object.Inode, error)) error {
	_, err := s.tryRecorded(effect{}, func(ctx context.Context) error {
		n, err := send(s.w.draftContext(s.fl.stagingContext(ctx), s.fl))
		if err == nil {
			s.fl.noteSpace(n)
			s.w.sentAt.Store(new(time.Now())) // a declined batch holds its slot for many requests
		}
		return err
	})
	s.isLate() // it notes how long that has taken
	return err
}

func (s *sender) setDraft(d *dirty.Draft) {
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	if !s.job.canceled {
		s.fl.draft = d
	}
}

// publish applies the draft and attributes to the file. completes says that the layer has nothing else.
func (s *sender) publish(a api.SetAttr, completes bool) error {
	d := s.fl.currentDraft()
	if d == nil {
		return session.ErrLocksLost // nothing else removes a draft during a job
	}
	if d.Shape.Cut >= 0 {
		a.Size = &d.Shape.Cut
	}
	chosen := a.Mtime != nil && s.layer.Attr.Mtime != nil
	if a.Mtime == nil { // a failed mount recognizes the publication by it
		a.Mtime = new(time.Now().UnixNano())
	}
	p := api.Publish{Draft: api.ID(d.ID), MinSize: d.Shape.End, Attr: a}
	p.Discard = d.Shape.Empty() && !s.cutDone // it holds only fragments of a layer that failed
	s.discarding.Store(p.Discard)
	defer s.w.notePublication(s.fl, p, chosen)()
	return s.sendOnce(effect{completes: completes}, func(ctx context.Context) error {
		simhook.Stall(ctx, simhook.StallBeforePublish, time.Second)
		ctx = api.WithSteps(ctx, func(version uint64) { s.w.Inodes.NoteLocalVersion(s.fl.ID, 0, version) })
		n, err := s.w.Pipeline.Do(ctx, pipeline.Op{Inode: s.fl.ID}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.Publish(ctx, s.fl.ID, p) })
		if err == nil {
			simhook.Reach(simhook.DraftPublished)
			s.applyResult(n, 0)
		}
		return err
	})
}
