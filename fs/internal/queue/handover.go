package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/arena"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file records the log for a successor, and restores that of a predecessor.

// recording is the part of Queue that keeps the journal up to date.
type recording struct {
	// Tx may take further records, which the next Push or Merge commits with its step.
	Tx journal.Tx

	record    journal.Record
	savedStep journal.Step
	savedLog  journal.Log
	inherited uint64 // the steps up to this number are an earlier worker's
	// Records still refer to these.
	endedTokens   []*api.Kept
	unusedBuffers []*arena.Buffer
}

// commit ends a change of the records. Only then may the cluster forget a result, or a buffer be used again.
func (q *Queue) commit() {
	q.Tx.Commit()
	for _, token := range q.endedTokens {
		token.Done()
	}
	for _, b := range q.unusedBuffers {
		b.Release()
	}
	clear(q.endedTokens)
	clear(q.unusedBuffers)
	q.endedTokens, q.unusedBuffers = q.endedTokens[:0], q.unusedBuffers[:0]
}

// endToken gives a step's token up, at the next saveLog.
func (q *Queue) endToken(s *Step) {
	if s.token != nil {
		q.endedTokens = append(q.endedTokens, s.token)
		s.token, s.tokenCtx = nil, nil
	}
}

// saveStep records a step that is new or has changed.
func (q *Queue) saveStep(s *Step) {
	if q.Tx.Journal != nil {
		s.encode(&q.savedStep)
		q.Tx.Put(&s.record, &q.savedStep)
	}
	q.commit()
}

// saveLog records which steps have ended, and the tokens of the others.
func (q *Queue) saveLog() {
	defer q.commit()
	if q.Tx.Journal == nil {
		return
	}
	v := &q.savedLog
	if *v = (journal.Log{Ended: q.last, Tokens: v.Tokens[:0]}); len(q.steps) > 0 {
		v.Ended = q.steps[0].number - 1
	}
	for _, s := range q.steps {
		if s.token != nil {
			v.Tokens = append(v.Tokens, journal.StepToken{Number: s.number, Token: cluster.SavedToken(s.token, s.sentAt)})
		}
	}
	q.Tx.Put(&q.record, v)
}

// Inherit restores the log in the journal, and must precede all other calls. Nothing is sent until somebody
// waits for it. Of a damaged journal it keeps the steps before the first that is missing, and returns the
// others. That one's outcome would also decide theirs.
func (q *Queue) Inherit(a *arena.Arena, resume cluster.ResumeFunc) (lost []*Step) {
	j := q.Tx.Journal
	var log journal.Log
	for record, v := range journal.Inherited[journal.Log](j) {
		q.record, log = record, v
	}
	var steps []*Step
	incomplete, tokens := map[*Step]bool{}, map[uint64]journal.Token{}
	for record, v := range journal.Inherited[journal.Step](j) {
		s := decodeStep(v)
		if s.record, steps = record, append(steps, s); v.Content.Capacity > 0 {
			s.SetContent(a.Adopt(v.Content, false))
			incomplete[s] = s.buffer == nil
		}
	}
	slices.SortFunc(steps, func(a, b *Step) int { return cmp.Compare(a.number, b.number) })
	for _, t := range log.Tokens {
		tokens[t.Number] = t.Token
	}
	q.last, q.ended = log.Ended, log.Ended
	for i, s := range steps {
		if j.IsDamaged() && (q.record == 0 || s.number != q.last+1 || incomplete[s]) {
			lost = steps[i:]
			break
		}
		if t, sent := tokens[s.number]; sent {
			s.tokenCtx, s.token = resume(t)
			s.sentAt = t.Sent()
		}
		q.last, s.inherited = s.number, true
		q.add(s)
	}
	q.inherited, q.sent = q.last, q.last // any may have been in a request
	if q.noteEnded(); q.record == 0 && !j.IsDamaged() {
		q.saveLog() // so that a successor can tell whether it is missing
	}
	return lost
}

// HasInherited reports whether an earlier worker's steps have yet to end. No cache shows them.
func (q *Queue) HasInherited() bool { return q.Has(q.inherited) }

// AwaitInherited returns once they have ended, or an attempt has failed.
func (q *Queue) AwaitInherited(ctx context.Context) error { return q.Await(ctx, q.inherited) }

func (s *Step) encode(v *journal.Step) {
	a := s.Attr
	*v = journal.Step{Number: s.number, Op: s.Op, Name: string(s.Name), NewName: string(s.NewName), Value: string(s.Value), Holder: s.Holder, Path: s.Path,
		Dir: object.InodeID(s.Dir), NewDir: object.InodeID(s.NewDir), Part: object.InodeID(s.Part),
		Inode: object.InodeID(s.Inode), Over: object.InodeID(s.Over), Source: object.InodeID(s.Source),
		Seen: s.Seen, OverSeen: s.OverSeen, SourceSeen: s.SourceSeen, Version: s.Version, At: s.At, Ctime: s.Ctime, SourceOffset: s.SourceOffset,
		Attr:   journal.Attr{Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime},
		Ranges: v.Ranges[:0], Content: s.buffer.Saved(), Append: s.Append, Truncate: s.Truncate, Destroys: s.Destroys, QuotaIn: s.QuotaIn,
		User: uint32(s.User), Tail: s.Tail}
	for _, r := range s.Ranges {
		v.Ranges = append(v.Ranges, journal.Span{From: r.Offset, To: r.Offset + r.Length})
	}
	if n := s.Node; n != nil {
		v.Type, v.Mode, v.UID, v.GID, v.Rdev, v.Umasked = object.FileType(n.Type), n.Mode, n.UID, n.GID, n.Rdev, n.Umasked
		v.Target, v.Exclusive = string(n.Target), n.Exclusive
	}
}

// decodeStep is the inverse of encode, but for the content.
func decodeStep(v journal.Step) *Step {
	a := v.Attr
	s := &Step{number: v.Number, Holder: v.Holder, Path: v.Path, QuotaIn: v.QuotaIn, Destroys: v.Destroys, Version: v.Version, User: op.User(v.User),
		Step: api.Step{Op: v.Op, Name: api.Name(v.Name), NewName: api.Name(v.NewName),
			Dir: api.ID(v.Dir), NewDir: api.ID(v.NewDir), Part: api.ID(v.Part), Inode: api.ID(v.Inode), Over: api.ID(v.Over), Source: api.ID(v.Source),
			Seen: v.Seen, OverSeen: v.OverSeen, SourceSeen: v.SourceSeen, At: v.At, Ctime: v.Ctime, SourceOffset: v.SourceOffset,
			Attr:   api.SetAttr{Mode: a.Mode, UID: a.UID, GID: a.GID, Size: a.Size, Atime: a.Atime, Mtime: a.Mtime},
			Append: v.Append, Truncate: v.Truncate, Tail: v.Tail}}
	if v.Op == api.StepSetXattr {
		s.Value = []byte(v.Value)
	}
	for _, r := range v.Ranges {
		s.Ranges = append(s.Ranges, api.Range{Offset: r.From, Length: r.To - r.From})
	}
	if v.Type != 0 {
		s.Node = &api.NewNode{Type: api.Type(v.Type), Mode: v.Mode, UID: v.UID, GID: v.GID, Rdev: v.Rdev, Umasked: v.Umasked,
			Target: api.Name(v.Target), Exclusive: v.Exclusive}
	}
	return s
}

// Inherit restores the lost calls in the journal. It must precede all other calls.
func (l *Losses) Inherit() {
	for record, v := range journal.Inherited[journal.Losses](l.Journal) {
		l.record, l.overflow = record, v.Overflow
	}
	for record, v := range journal.Inherited[journal.LostCall](l.Journal) {
		l.calls = append(l.calls, lostCall{LostCall: v, record: record})
		l.count.Store(max(l.Count(), v.Number))
	}
	slices.SortFunc(l.calls, func(a, b lostCall) int { return cmp.Compare(a.Number, b.Number) })
	l.noteUnreported()
}
