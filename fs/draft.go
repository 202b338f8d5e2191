package fs

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// What does not fit memory, or one request, reaches its file by way of a draft: DESIGN.md, "Drafts".

// maxDrafted bounds the places of one file that its draft has; at more it is published.
const maxDrafted = 1 << 14

// draft is changes that the cluster has and does not show yet: a layer whose bytes are there. It is never changed.
type draft struct {
	id    object.InodeID
	shape layer  // cut, end and bytes
	spans []span // in order, apart from each other
}

// with is the draft after a layer was written to it, and more behind that.
func (d *draft) with(l *layer, more ...span) *draft {
	next := &draft{id: d.id, shape: layer{cut: d.shape.cut, end: l.size(d.shape.end)}}
	if l.cutAt() < d.shape.cutAt() {
		next.shape.cut = l.cut
	}
	for _, s := range d.spans {
		more = append(more, span{s.from, min(s.to, l.cutAt())})
	}
	for _, e := range l.extents {
		more = append(more, span{e.off, e.end()})
	}
	slices.SortFunc(more, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, s := range more {
		switch n := len(next.spans); {
		case s.from >= s.to:
		case n > 0 && s.from <= next.spans[n-1].to:
			next.spans[n-1].to = max(next.spans[n-1].to, s.to)
		default:
			next.spans = append(next.spans, s)
		}
	}
	for _, s := range next.spans {
		next.shape.bytes += s.to - s.from
		next.shape.end = max(next.shape.end, s.to)
	}
	return next
}

// split parts the wanted spans into those that the draft has and those that lie below it. What it has cut off is zeroed in
// buf, whose first byte is offset off of the file.
func (d *draft) split(off int64, buf []byte, want []span) (has, missing []span) {
	for _, w := range want {
		i := sort.Search(len(d.spans), func(i int) bool { return d.spans[i].to > w.from })
		for ; i < len(d.spans) && d.spans[i].from < w.to; i++ {
			s := span{max(w.from, d.spans[i].from), min(w.to, d.spans[i].to)}
			has, missing = append(has, s), d.shape.below(off, buf, span{w.from, s.from}, missing)
			w.from = s.to
		}
		missing = d.shape.below(off, buf, w, missing)
	}
	return has, missing
}

// unpublished tells of all changes that the file lacks at the cluster: the first byte that they touch, and where they cut
// it; math.MaxInt64 for none. Nothing is held back beside appended bytes, which need their place: then there is neither.
// The lock is held.
func (fl *file) unpublished() (first, cut int64) {
	first, cut = math.MaxInt64, math.MaxInt64
	for _, l := range []*layer{fl.flushing, fl.dirty} {
		switch {
		case l == nil:
			continue
		case l.appends():
			return math.MaxInt64, math.MaxInt64
		case len(l.extents) > 0:
			first = min(first, l.extents[0].off)
		}
		cut = min(cut, l.cutAt())
	}
	if d := fl.draft; d != nil {
		if cut = min(cut, d.shape.cutAt()); len(d.spans) > 0 {
			first = min(first, d.spans[0].from)
		}
	}
	return min(first, cut), cut
}

// overwrites reports whether a flush would cost the file bytes that it has. The lock is held.
func (fl *file) overwrites() bool {
	first, _ := fl.unpublished()
	return first < fl.base.Size
}

// withheld reports whether the file's changes are not to be shown just because somebody looks at it: all but the first
// few bytes of an empty one. The lock is held.
func (fl *file) withheld() bool {
	first, _ := fl.unpublished()
	return first < math.MaxInt64 && (fl.base.Size > 0 || fl.draft != nil || fl.inFlight != nil && fl.inFlight.spill)
}

// maySpill reports whether the file's draft can take the dirty layer. The lock is held.
func (fl *file) maySpill() bool {
	return fl.unsure == nil && !fl.dirty.appends() && (fl.draft == nil || len(fl.draft.spans) < maxDrafted)
}

// spill starts a job that gets a file's dirty bytes out of memory, all or those of whole pieces, without showing them where
// that can be. The lock is held, nothing is in flight.
func (f *filesystem) spill(fl *file, all bool) {
	if !fl.maySpill() {
		f.launchAll(fl)
		return
	}
	f.launch(fl, fl.dirty.take(all), &flushJob{spill: true})
}

// ofDraft is the context of requests that name a file's draft: the names that lead to the file lead there, too.
func (f *filesystem) ofDraft(ctx context.Context, fl *file) context.Context {
	if !f.nodes.guided {
		return ctx
	}
	return api.WithWays(ctx, func(ino object.InodeID) []object.Spot {
		if ways := f.nodes.ways(ino); ways != nil {
			return ways
		}
		return f.nodes.ways(fl.ino)
	})
}

// readDraft fills spans of buf, whose first byte is offset off, from a draft. over: that was published meanwhile.
func (f *filesystem) readDraft(ctx context.Context, fl *file, d *draft, off int64, buf []byte, spans []span) (over bool, err error) {
	reach, err := f.readSpans(f.ofDraft(ctx, fl), d.id, off, buf, spans)
	if err == nil && reach < spans[len(spans)-1].to { // a draft never gets shorter
		err = object.Errorf(object.KindIncomplete, "the draft of inode %s ends early, at %d; read again, and check the cluster if it stays so", fl.ino, reach)
	}
	ended := func() bool {
		now := fl.drafted()
		return now == nil || now.id != d.id
	}
	if gone(err) && !ended() { // the answer to its publication is on its way, or was lost
		fl.mu.Lock()
		job := fl.inFlight
		if job == nil && fl.unsure != nil {
			job = f.launchAll(fl)
		}
		fl.mu.Unlock()
		if job != nil {
			select {
			case <-job.done:
			case <-ctx.Done():
			}
		}
	}
	return err != nil && ended(), err
}

// drafted is the file's draft, or nil, for who does not have the lock.
func (fl *file) drafted() *draft {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.draft
}

// share is a copy_file_range into a draft.
type share struct {
	src                 object.InodeID
	srcOff, off, length int64
	copied              int64
}

// copyBehindCut is copy_file_range into a file that was cut before that place and does not show it yet, as with cp over a
// file that is there. It copies nothing into any other: there the source's holes would have to be told from the draft's.
func (f *filesystem) copyBehindCut(ctx context.Context, fl *file, c *share) (int64, error) {
	for {
		fl.mu.Lock()
		if _, cut := fl.unpublished(); cut > c.off || !fl.maySpill() || !fl.overwrites() {
			fl.mu.Unlock()
			return 0, nil
		}
		job := fl.inFlight
		if job == nil {
			f.changeLocked(fl, (*layer).touch)
			job = f.launch(fl, fl.dirty.take(true), &flushJob{spill: true, share: c})
		}
		fl.mu.Unlock()
		select {
		case <-job.done:
			if job.share == c {
				return c.copied, job.err
			}
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
}

// run sends the layer: by way of the draft, or where that is not needed, or not possible, straight to the file.
func (s *sender) run() error {
	s.split = s.l.bytes > s.f.bodyLimit.Load()
	err := s.send()
	if object.IsKind(err, object.KindTooLarge) && s.oneRequest() && s.unsure == nil && s.l.bytes > minRequest {
		s.split = true
		err = s.send()
	}
	return err
}

func (s *sender) send() error {
	if s.l.placed() && (s.job.spill || s.fl.drafted() != nil || !s.oneRequest()) {
		err := s.toDraft()
		if object.IsKind(err, object.KindQuota) {
			if all, _ := s.f.reservesAgain(s.f.ctx, s.fl); all {
				err = s.toDraft()
			}
		}
		switch {
		case err == nil && !s.job.spill:
			return s.publish(s.l.pending(), &s.all)
		case !noDraft(err):
			return err
		}
	}
	if s.fl.drafted() != nil {
		if err := s.publish(api.SetAttr{Mode: s.l.attr.Mode}, new(bool)); err != nil {
			return err
		}
	}
	return s.direct()
}

// noDraft reports whether an error says that there is no room for two versions of a file, or that a node is of a release
// without drafts.
func noDraft(err error) bool {
	return noRoom(err) || object.IsKind(err, object.KindVersion) || object.IsKind(err, object.KindNotSupported) || object.IsKind(err, object.KindNotFound)
}

// toDraft writes the layer to the file's draft, which it makes if need be. After an error all of the layer is still to be sent,
// and goes over whatever arrived of it.
func (s *sender) toDraft() error {
	d := s.fl.drafted()
	var err error
	switch {
	case d == nil:
		err = s.request(func(ctx context.Context) error {
			n, err := s.f.b.Draft(ctx, s.fl.ino)
			if err == nil {
				d = &draft{id: n.ID, shape: *newLayer()}
				s.setDraft(d)
			}
			return err
		})
	case s.l.cutAt() < object.MaxFileSize:
		err = s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
			return s.f.b.Punch(ctx, d.id, s.l.cut, object.MaxFileSize-s.l.cut, false)
		})
	}
	if err != nil {
		return err
	}
	err = sideBySide(s.l.extents, func(e extent) error {
		return s.inTurn(func() error {
			_, err := s.f.inParts(e, func(part extent, _ bool) (bool, error) {
				return true, s.changeDraft(func(ctx context.Context) (*object.Inode, error) {
					n, _, err := s.f.b.Write(ctx, d.id, part.off, bytes.NewReader(part.data), api.WriteOptions{Size: int64(len(part.data))})
					return n, err
				})
			})
			return err
		})
	})
	var shared span
	if c := s.job.share; c != nil && err == nil {
		err = s.changeDraft(func(ctx context.Context) (n *object.Inode, err error) {
			n, c.copied, err = s.f.b.CopyRange(ctx, c.src, c.srcOff, d.id, c.off, c.length)
			return n, err
		})
		shared = span{c.off, c.off + c.copied}
	}
	if err != nil {
		return err
	}
	s.setDraft(d.with(s.l, shared))
	for i := range s.sent {
		s.sent[i] = true
	}
	s.cutDone, s.grown = true, true
	return nil
}

// changeDraft is a request that changes the draft; the room that its answer tells is the file's.
func (s *sender) changeDraft(send func(ctx context.Context) (*object.Inode, error)) error {
	return s.request(func(ctx context.Context) error {
		n, err := send(s.f.ofDraft(ctx, s.fl))
		if err == nil {
			s.fl.hasRoom(n)
		}
		return err
	})
}

func (s *sender) setDraft(d *draft) {
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	if !s.job.void {
		s.fl.draft = d
	}
}

// publish has the file show its draft, with attributes. done is set when that happened, maybe only after it was settled.
func (s *sender) publish(a api.SetAttr, done *bool) error {
	d := s.fl.drafted()
	if d == nil {
		return errLocksLost // nothing else takes it away under a job
	}
	if d.shape.cut >= 0 {
		a.Size = &d.shape.cut
	}
	p := api.Publish{Draft: api.ID(d.id), MinSize: d.shape.end, Attr: a}
	p.Discard = d.shape.empty() && !s.cutDone // it has only pieces of a layer that did not get there
	return s.once(done, func(ctx context.Context) error {
		n, err := s.f.b.Publish(ctx, s.fl.ino, p)
		if err == nil {
			s.learned(n, 0)
		}
		return err
	})
}
