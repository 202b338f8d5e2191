package model

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// This file has the rules of "Writeback" and "When a queued call is refused" in docs/reference/semantics.md.
// Unless they say otherwise, its functions take the steps of one client.

// delay lets the queued calls of a mount that a fault has hit take effect in the order of its log, until it
// next waits for that. Meanwhile the mount sees what nobody else does.
func delay(steps []*step, log []*entry) {
	for _, e := range log {
		e.deadline = forever
		for _, s := range steps {
			if s.awaits(e) {
				e.deadline = min(e.deadline, s.End)
			}
		}
	}
	for _, s := range steps {
		for _, e := range log {
			if e.Call == s.Call {
				s.entries = append(s.entries, e)
			}
		}
		if s.Op == Replace && s.part != wholeCall {
			s.entries = entriesOfPart(s.entries, s.part)
		}
		ahead := slices.ContainsFunc(log, func(e *entry) bool { return e.time < s.End && s.Start < e.deadline })
		switch {
		case s.fate != atOnce, !s.Delay, !ahead:
		case s.Result != Succeeded, s.entries == nil && !s.Op.IsChange():
			s.fate = void
		case s.entries != nil:
			s.fate, s.deadline = queued, max(s.End, s.entries[len(s.entries)-1].deadline)
		default: // it was sent by itself, unless the mount saw nothing to do
			s.optional = s.Op == Punch || (s.Op == Write || s.Op == Append) && s.Data == ""
		}
	}
}

// entriesOfPart returns those of a split Replace that have one of its parts. The write may have none, although the
// truncation has.
func entriesOfPart(all []*entry, p part) (own []*entry) {
	for _, e := range all {
		if e.Truncates == (p == firstPart) {
			own = append(own, e)
		}
	}
	if own == nil && p == firstPart { // it has come with the write
		return all
	}
	return own
}

// awaits reports whether a call has returned only after an entry had ended.
func (s *step) awaits(e *entry) bool {
	switch {
	case s.Result != Succeeded:
		return false
	case s.Op == Increment: // it unlocks
		return e.time < s.Start || e.Call == s.Call
	case s.Op == Sync && e.Call != nil && e.Call.At.Name == "" && e.Call.Inode == s.Inode: // it flushes
		return e.time < s.End
	}
	return (s.Op.IsSync() || s.Op == Unlock && !s.LostLocks) && e.time < s.Start
}

// begins returns the time from which on a call follows the log: all entries until then come before it.
func (s *step) begins() int64 {
	if s.entries != nil {
		return s.entries[0].time
	}
	return s.Start
}

// mergeRenames lets a queued create have the name that a rename in the same entry has given it. Another client
// may have taken the first name, which the cluster never learns.
func mergeRenames(steps []*step) {
	inOrder := slices.DeleteFunc(slices.Clone(steps), func(s *step) bool { return s.entries == nil || s.fate == atOnce || s.fate == void })
	slices.SortStableFunc(inOrder, func(a, b *step) int { return cmp.Compare(a.begins(), b.begins()) })
	creates := map[uint64]*step{}
	for _, s := range inOrder {
		switch number := s.entries[0].Number; {
		case s.Op == Create:
			creates[number] = s
		case s.Op == Rename && creates[number] != nil:
			renamed := *creates[number].Call
			renamed.At = s.To
			creates[number].Call, s.fate = &renamed, void
		}
	}
}

// refusal is a loss, and the calls that have reported it.
type refusal struct {
	Loss
	from int64 // when it was queued
	// blocks says that nothing may be destroyed until it is reported.
	blocks  bool
	reports []*step
}

// checkLosses takes a client's lost calls out of the model, and checks the calls that follow them.
func (h *History) checkLosses(client *Client, steps []*step, log []*entry) *Violation {
	var refusals []*refusal
	for _, l := range h.losses {
		if l.Client != client {
			continue
		}
		if l.Number == 0 {
			r, v := h.refusalOfDrop(l, steps)
			if v != nil {
				return v
			}
			refusals = append(refusals, r)
			continue
		}
		first := slices.IndexFunc(log, func(e *entry) bool { return e.Number == l.Number })
		if first < 0 {
			return violation("a loss matches nothing that was queued", l)
		}
		switch excuse := h.excuseAt(client, log[first].time); {
		case l.Discarded && !excuse.LostLocks:
			return violation("a mount has lost its locks although it was not cut off", l)
		case !excuse.Delay:
			return violation("a queued call is lost although the faults allow none to be", l)
		}
		l.takeOut(steps)
		r := &refusal{Loss: l, from: log[first].time}
		r.blocks = (!l.Withheld || l.Content) && !slices.ContainsFunc(refusals, func(r *refusal) bool { return r.Creates && r.Inode == cmp.Or(l.To.Dir, l.At.Dir) })
		refusals = append(refusals, r)
	}
	for _, r := range refusals {
		r.reports = append(h.replacementsOf(r), reportsOf(r, steps, refusals)...)
	}
	for _, s := range steps {
		check := h.checkAfterLoss
		if s.Op.IsSync() {
			check = checkReport
		}
		if v := cmp.Or(check(s, refusals), checkLostContent(s, steps, refusals)); v != nil {
			return v
		}
	}
	return nil
}

// reportsOf returns the syncs that have reported a refusal. One that reports the content of a queued call also
// reports the unflushed content of its file.
func reportsOf(r *refusal, steps []*step, all []*refusal) (reports []*step) {
	for _, s := range steps {
		concerns := func(o *refusal) bool {
			return (o == r || r.Number == 0 && o.Content && o.Inode == r.Inode) && o.time < s.End && o.concerns(s)
		}
		if s.Op.IsSync() && r.time < s.End && (s.Result == Reported || s.Op == SyncAll && s.Result != Succeeded) && slices.ContainsFunc(all, concerns) {
			reports = append(reports, s)
		}
	}
	return reports
}

// takeOut voids the calls of a lost entry and, if that was to make an inode, the calls on the inode.
func (l Loss) takeOut(steps []*step) {
	isLost := func(e *entry) bool { return e.Number == l.Number }
	for _, s := range steps {
		own, onInode := slices.ContainsFunc(s.entries, isLost), s.Inode == l.Inode && s.Op != Rename
		s.spoiled = s.spoiled || own || onInode && (l.Creates || l.Content && l.time < s.End)
		switch {
		case own && !isLost(s.entries[0]) && !s.lost, own && l.Uncertain && s.fate != void: // some of it may be stored
			s.fate, s.deadline = unknown, forever
		case own, onInode && l.Creates && !l.Uncertain:
			s.fate = void
		}
		s.lost = s.lost || own
	}
}

// isReported reports whether one of the reports fits.
func (r *refusal) isReported(fits func(report *step) bool) bool {
	return slices.ContainsFunc(r.reports, fits)
}

// checkAfterLoss checks that a call destroys nothing while a loss is unreported, and is blocked only then.
func (h *History) checkAfterLoss(s *step, refusals []*refusal) *Violation {
	decided := s.End
	if s.entries != nil {
		decided = s.begins()
	}
	s.afterLoss = !h.mayEndLostFile(s, refusals) && slices.ContainsFunc(refusals, func(r *refusal) bool {
		if r.Number == 0 && s.Start < r.time { // see demandOverdue
			return false
		}
		if r.Uncertain && decided < r.time { // the cluster may have applied both before the mount gave up
			return false
		}
		return r.blocks && r.from < s.begins() && (decided < r.time || !r.isReported(func(report *step) bool { return report.Start < decided }))
	})
	switch {
	case s.Result == Blocked && !slices.ContainsFunc(refusals, func(r *refusal) bool {
		return r.from < s.End && !r.isReported(func(report *step) bool { return report.End < s.Start })
	}):
		return violation("a call is refused although every loss was reported", s.Call)
	case !s.afterLoss || !s.Destroys || s.Result != Succeeded || s.lost:
	case s.deadline == forever: // the mount has crashed, perhaps before it could undo the call
		s.fate = void
	default:
		return violation("a call has destroyed data after a refusal", s.Call)
	}
	return nil
}

// checkLostContent checks that no call extends, publishes or reads a file that has gone back in time.
func checkLostContent(s *step, steps []*step, refusals []*refusal) *Violation {
	for _, r := range refusals {
		if !r.Content || r.Number == 0 || s.Inode != r.Inode || s.Result != Succeeded || s.lost || s.deadline == forever {
			continue
		}
		builds := (s.Op == Write || s.Op == Append) && s.Data != "" || s.Op == Link
		if !(builds && r.from < s.begins() || s.Op == Read && r.time < s.Start) || r.Creates && r.Uncertain {
			continue
		}
		if !slices.ContainsFunc(steps, func(t *step) bool {
			return t.Inode == r.Inode && (t.Op == Replace || t.Op == Truncate && t.Offset == 0) && r.from < t.End && t.Start < s.End &&
				!slices.ContainsFunc(steps, func(part *step) bool { return part.Call == t.Call && part.lost })
		}) {
			return violation("a call has used a file that has lost changes", s.Call, r.Loss)
		}
	}
	return nil
}

// checkReport checks that an fsync reports the losses of its file or directory, and no others.
func checkReport(s *step, refusals []*refusal) *Violation {
	concerned := false
	for _, r := range refusals {
		if r.time > s.End || !r.concerns(s) {
			continue
		}
		concerned = true
		isOwed := r.from < s.Start || s.Inode == r.Inode
		if r.Number == 0 {
			isOwed = !r.Known && r.time < s.Start
		}
		if s.Result == Succeeded && isOwed &&
			!r.isReported(func(report *step) bool {
				return report.Start < s.End && (s.Op != SyncDir || report.Op == SyncDir && report.Inode == s.Inode)
			}) {
			return violation("an fsync hides a loss", s.Call, r.Loss)
		}
	}
	if s.Result == Reported && !concerned {
		return violation("an fsync reports the loss of an unrelated call", s.Call)
	}
	return nil
}

func (l Loss) concerns(sync *step) bool {
	switch sync.Op {
	case Sync:
		return sync.Inode == l.Inode || sync.At == l.At || sync.At == l.To
	case SyncDir:
		return sync.Inode == l.At.Dir || sync.Inode == l.To.Dir
	}
	return true
}

// checkConflicts checks that no write was refused for a change of attributes or of other bytes. It takes the
// steps of all clients.
func (h *History) checkConflicts(steps []*step) *Violation {
	for _, l := range h.losses {
		i := slices.IndexFunc(steps, func(s *step) bool { return s.Client == l.Client && s.entries != nil && s.entries[0].Number == l.Number })
		if !l.Conflict || l.Withheld || l.Creates || i < 0 || steps[i].Op != Write && steps[i].Op != Append && (steps[i].Op != Replace || steps[i].Data == "") {
			continue
		}
		own, hull, permitted := steps[i], span{forever, 0}, false
		for _, s := range steps {
			if s.Inode != own.Inode || s.Client == own.Client && !s.Result.IsUnknown() && !s.lost || s == own || l.time < s.Start ||
				s.deadline < own.Start && !s.Result.IsUnknown() {
				continue
			}
			switch s.Op { // the cluster may remember several writes as one
			case Write:
				hull = span{min(hull.from, s.Offset), max(hull.to, s.Offset+int64(len(s.Data)))}
			case Append, Replace, Truncate, Punch, Increment:
				hull = span{0, forever}
			}
			permitted = permitted || s.Op == Chmod || s.Owner != ""
		}
		depends := own.overwrites()
		if slices.ContainsFunc(steps, func(s *step) bool { // it may reach past a queued append
			return s.Client == own.Client && s.Inode == own.Inode && s.Op == Append && s.entries != nil && s.Start < own.Start && own.Start < s.entries[0].deadline
		}) {
			depends = span{0, forever}
		}
		if !hull.overlaps(depends) && !(permitted && own.Owner != "") {
			return violation("a write is refused although no other client has changed its bytes", own.Call, l)
		}
	}
	return nil
}

// withOpens adds a step for the open of each write behind a refusal, which only notes the file's content. The
// mount protects the bytes that it knows of, and another client may add more.
func withOpens(steps []*step) (all []*step) {
	for _, s := range steps {
		all = append(all, s)
		if !s.afterLoss || s.fate == void || s.Op != Write && s.Op != Truncate {
			continue
		}
		for _, o := range steps {
			if (o.Op == Open || o.Op == Create) && o.Inode == s.Inode && o.Start < s.Start && (s.open == nil || s.open.Start < o.Start) {
				s.open = o.Call
			}
		}
		if s.open != nil && s.open.Op == Open {
			all = append(all, &step{Call: s.open, part: sighting, deadline: s.open.End})
		}
	}
	return all
}

// span is a range of bytes.
type span struct{ from, to int64 }

func (a span) overlaps(b span) bool { return max(a.from, b.from) < min(a.to, b.to) }

// overwrites returns the bytes that a write replaces or cuts off, if the file has them.
func (s *step) overwrites() span {
	switch s.Op {
	case Append:
		return span{}
	case Write, Increment:
		return span{s.Offset, s.Offset + int64(len(s.Data))}
	}
	return span{0, forever}
}

// writes has the stamp and the span of some changes of a file's content. It is a string, so that nodes can be
// compared.
type writes string

func (w writes) with(stamp int64, bytes span) writes {
	if stamp == 0 || bytes.from >= bytes.to {
		return w
	}
	return writes(binary.AppendVarint(binary.AppendVarint(binary.AppendVarint([]byte(w), stamp), bytes.from), bytes.to))
}

// since reports whether a call that was begun after a time has changed any of some bytes.
func (w writes) since(time int64, bytes span) bool {
	for rest := []byte(w); len(rest) > 0; {
		var fields [3]int64
		for i := range fields {
			value, size := binary.Varint(rest)
			fields[i], rest = value, rest[size:]
		}
		if fields[0] > time && bytes.overlaps(span{fields[1], fields[2]}) {
			return true
		}
	}
	return false
}

// isOvertaken reports whether a queued or overdue call must be refused, because of a change of a node that was begun after
// it had returned. Only that of the content matters to a link, and of its own bytes to a write or a
// truncation.
func (s *step) isOvertaken(n node) bool {
	switch {
	case s.fate == unknown && !s.isConditional():
		return false
	case s.Guarded && s.Owner != "" && s.Op != SetAttr && n.permitted > s.End:
		return true
	case s.Op == Link, s.Op == Write, s.Op == Append, s.Op == Replace, s.Op == Increment:
		return n.written.since(s.End, s.overwrites())
	case s.Op == Truncate:
		return n.written.since(s.End, span{s.Offset, forever})
	}
	return n.changed > s.End
}

// mayNotDestroy reports whether a call would cut off or overwrite data of a file behind a refusal.
func (t *state) mayNotDestroy(s *step, n node) bool {
	size := int64(len(n.Data))
	if seen, ok := t.held[s.open]; ok {
		size = min(size, int64(len(seen)))
	} else if s.open != nil && s.open.Op == Create && s.Op == Write {
		size = 0
	}
	switch {
	case !s.afterLoss || s.fate == unknown:
		return false
	case s.Op == Truncate:
		return s.Offset < size
	}
	return s.Op == Write && s.overwrites().overlaps(span{0, size})
}
