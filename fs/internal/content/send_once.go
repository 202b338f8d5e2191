package content

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/pipeline"
	"github.com/skshohagmiah/bucketdb/internal/sendgate"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A request that appends or sets the size must not happen twice. It could append again, or truncate what
// other clients have appended since. So its token is in the journal before it is sent, and its outcome
// before the token is done with.

// effect is what such a request does for its layer.
type effect struct {
	cuts, punches, completes bool
	// An append has this part of an extent, in offsets of the layer. Otherwise part is empty.
	extent int
	part   dirty.Span
}

// indeterminate is such a request that may or may not have happened.
type indeterminate struct {
	effect
	token cluster.Kept
	// since is when it was first sent, by the wall clock, which counts suspension. It is zero if no
	// attempt has reached a node.
	since   time.Time
	version uint64 // of the file before it
}

var errAppendForgotten = object.Errorf(object.KindIncomplete, "the cluster can no longer say whether it has stored an append")

// sendOnce sends such a request. If the outcome is unknown it keeps the token for resolve.
func (s *sender) sendOnce(does effect, send func(ctx context.Context) error) error {
	return s.conditionally(func(guard func(context.Context) context.Context) error {
		return s.tryOnce(does, func(ctx context.Context) error { return send(guard(ctx)) })
	})
}

// tryOnce is sendOnce with one token.
func (s *sender) tryOnce(does effect, send func(ctx context.Context) error) error {
	ctx, end := s.w.Ops.Background()
	defer end()
	ctx, token, err := s.newToken(ctx)
	if err != nil {
		return err
	}
	s.pending = &indeterminate{effect: does, token: token, since: time.Now().Round(0), version: s.baseVersion()}
	s.saveProgress()
	err = send(ctx)
	// Evaluated at apply time, so it covers earlier attempts too.
	refused := object.IsKind(err, object.KindPrecondition) || object.IsKind(err, object.KindOvertaken)
	if err == nil || refused || !cluster.OutcomeUnknown(err) && !token.Unheard() {
		s.conclude(err == nil)
	} else if cluster.IsOutage(err) && !token.Unheard() {
		s.pending.since = time.Time{}
	}
	return err
}

// sendRecorded sends a request that is safe to repeat, but would then undo what other clients have written
// since, or conflict with that. So one that has an effect is resolved after an outage. It reports whether some
// attempt got no response.
func (s *sender) sendRecorded(does effect, send func(ctx context.Context) error) (unanswered bool, err error) {
	err = s.conditionally(func(guard func(context.Context) context.Context) error {
		unheard, err := s.tryRecorded(does, func(ctx context.Context) error { return send(guard(ctx)) })
		unanswered = unanswered || unheard
		return err
	})
	return unanswered, err
}

// tryRecorded is sendRecorded with one token, and without a condition.
func (s *sender) tryRecorded(does effect, send func(ctx context.Context) error) (unanswered bool, err error) {
	ctx, end := s.w.Ops.Background()
	defer end()
	ctx, token, err := s.newToken(ctx)
	if err != nil {
		return false, err
	}
	if does == (effect{}) { // others may be in flight
		defer token.Done()
	} else {
		s.pending = &indeterminate{effect: does, token: token, since: time.Now().Round(0)}
		s.saveProgress()
		defer func() {
			if !cluster.LacksVerdict(err) || !unanswered {
				s.conclude(err == nil)
			}
		}()
	}
	err = send(ctx)
	return token.Unheard(), err
}

// conclude records the outcome of the indeterminate request, and then lets the cluster forget it.
func (s *sender) conclude(happened bool) {
	p := s.pending
	if s.pending = nil; happened {
		s.cutDone, s.punched, s.all = s.cutDone || p.cuts, s.punched || p.punches, s.all || p.completes
	}
	if happened && !p.part.Empty() {
		s.noteAppended(p.extent, int(p.part.To-s.layer.Extents[p.extent].Off))
	}
	s.saveProgress()
	p.token.Done()
}

// resolve determines the outcome of the indeterminate request. It carries no data, so it works on a
// full disk.
func (s *sender) resolve() error {
	ctx, end := s.w.Ops.Background()
	defer end()
	p := s.pending
	if s.beforeFence {
		ctx = sendgate.With(ctx, s.w.Session.GateBeforeFence())
	}
	n, at, happened, err := p.token.Settle(ctx, s.fl.ID)
	// A refusal must not keep the whole mount from its fence. The cluster then forgets the outcome.
	if err != nil && (!s.beforeFence || cluster.LacksVerdict(err) || ctx.Err() != nil) {
		return err
	}
	if !happened && !p.part.Empty() && !p.since.IsZero() && (err != nil || time.Since(p.since) > s.w.TokenLife) {
		if forgotten, err := s.hasChanged(ctx, p.version); err != nil {
			return err
		} else if forgotten {
			s.w.Files.Reverted.Add(s.fl.ID, errAppendForgotten)
			s.noteAppended(p.extent, len(s.layer.Extents[p.extent].Data))
			s.lost = errAppendForgotten
		}
	}
	if happened {
		s.applyResult(n, 0)
	}
	if s.conclude(happened); happened && !p.part.Empty() && at != p.part.From {
		s.noteMoved(p.part.From)
	} else if happened && !p.part.Empty() {
		s.w.Events.DistrustPages(s.fl.ID)
	}
	return nil
}

// hasChanged reports whether the file has another version than before the indeterminate request. If not,
// that has not happened, whatever the cluster remembers.
func (s *sender) hasChanged(ctx context.Context, version uint64) (bool, error) {
	n, err := s.w.Pipeline.Do(ctx, pipeline.Op{}, func(ctx context.Context, b cluster.Backend) (*object.Inode, error) { return b.GetAttr(ctx, s.fl.ID) })
	if cluster.IsOutage(err) {
		return false, err
	}
	return err != nil || n.Version != version, nil
}

// noteAppended records that the cluster has the first bytes of an appended extent.
func (s *sender) noteAppended(extent, bytes int) {
	if s.sent[extent] = bytes == len(s.layer.Extents[extent].Data); s.sent[extent] {
		bytes = 0
	}
	s.partial.extent, s.partial.bytes = extent, bytes
}

// saveProgress records what a successor must not send again. No other request of the sender may be in flight.
// Appends come last and in order, so a count of extents has all that were sent.
func (s *sender) saveProgress() {
	if s.fl.journal == nil {
		return
	}
	v := journal.Progress{Extents: len(s.sent), Bytes: s.partial.bytes, Punched: s.punched, Cut: s.cutDone, Grown: s.grown, All: s.all}
	if first := slices.Index(s.sent, false); first >= 0 {
		v.Extents = first
	}
	if p := s.pending; p != nil {
		v.Token, v.Version = cluster.SavedToken(p.token, p.since), p.version
		v.Cuts, v.Punches, v.Completes, v.Extent, v.Part = p.cuts, p.punches, p.completes, p.extent, journal.Span(p.part)
	}
	s.fl.mu.Lock()
	defer s.fl.mu.Unlock()
	s.layer.SetProgress(v)
}

// inheritSender is the inverse of saveProgress, for the flushing layer. The caller holds fl.mu.
func (w *Writer) inheritSender(fl *File, resume cluster.ResumeFunc) *sender {
	v := fl.flushing.Progress()
	s := &sender{w: w, fl: fl, layer: fl.flushing, base: fl.base, sent: make([]bool, len(fl.flushing.Extents)),
		heard: w.Session.Now(), punched: v.Punched, cutDone: v.Cut, grown: v.Grown, all: v.All}
	for i := range v.Extents {
		s.sent[i] = true
	}
	if s.partial.extent, s.partial.bytes = v.Extents, v.Bytes; v.Token.Seq != 0 {
		_, token := resume(v.Token)
		s.pending = &indeterminate{effect: effect{v.Cuts, v.Punches, v.Completes, v.Extent, dirty.Span(v.Part)},
			token: token, since: v.Token.Sent(), version: v.Version}
	}
	return s
}
