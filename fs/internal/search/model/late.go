package model

import (
	"slices"
	"strconv"
)

// This file has the rules of "Late writes" and "Behind a loss" in docs/reference/semantics.md, which hold in every
// mode of a mount. Its functions take the steps of one client.

// isOverdue reports whether a mount has kept a call's data after its close or fsync had failed.
func (s *step) isOverdue() bool {
	return s.Accepted && s.fate == unknown && s.Result != Crashed && s.entries == nil && s.Data != ""
}

// demandOverdue allows no silent loss. Unless the mount has said that it has dropped overdue data, that is stored
// before it destroys any other, and before its next successful sync.
func (h *History) demandOverdue(client *Client, steps []*step) {
	for _, s := range steps {
		isDropped := func(l Loss) bool { return l.Client == client && l.Inode == s.Inode && s.Start < l.time }
		if !s.isOverdue() || s.part != wholeCall || slices.ContainsFunc(h.losses, isDropped) {
			continue
		}
		for _, later := range steps {
			isSync := later.Op == SyncAll || later.Op == Sync && later.Inode == s.Inode
			destroys := later.Op == Replace && later.Destroys && later.Inode != s.Inode && !h.hasReplaced(client, s.Start, later.End) && !s.Split
			if later.Result == Succeeded && s.End < later.Start && (isSync || destroys) {
				s.deadline = min(s.deadline, later.End)
			}
		}
	}
}

// hasReplaced reports whether a mount has ended a lost file within a period.
func (h *History) hasReplaced(client *Client, from, to int64) bool {
	return slices.ContainsFunc(h.replaced, func(r replacement) bool { return r.client == client && from < r.time && r.time < to })
}

// refusalOfDrop returns the refusal that a Loss without a Number stands for.
func (h *History) refusalOfDrop(l Loss, steps []*step) (*refusal, *Violation) {
	r, excused := &refusal{Loss: l, from: l.time, blocks: !l.Known}, false
	for _, s := range steps {
		if s.Inode != l.Inode || l.time < s.Start || !s.Op.IsChange() && !s.Writes {
			continue
		}
		if s.Result != Succeeded || l.time < s.End {
			r.from, s.spoiled = min(r.from, s.Start), s.spoiled || l.Withheld
		}
		excused = excused || s.Failure || s.Delay || s.LostLocks || s.spoiled || s.Split || s.Result == Gone
	}
	if !excused && r.from < l.time {
		return nil, violation("a mount has dropped accepted changes although the faults allow no loss", l)
	}
	return r, nil
}

// replacementsOf returns the ends of a refusal's file, as the syncs that they stand for.
func (h *History) replacementsOf(r *refusal) (reports []*step) {
	for _, e := range h.replaced {
		if r.Content && e.client == r.Client && e.inode == r.Inode && r.time < e.time {
			reports = append(reports, &step{Call: &Call{Op: Sync, Inode: e.inode, Start: e.time, End: e.time}})
		}
	}
	return reports
}

// mayEndLostFile reports whether a call may remove or replace a file that has lost content, which no loss forbids.
func (h *History) mayEndLostFile(s *step, refusals []*refusal) bool {
	switch {
	case s.Op == Replace, s.Op == Truncate && s.Offset == 0:
		return slices.ContainsFunc(refusals, func(r *refusal) bool {
			return r.Content && (r.Inode == s.Inode || r.Number == 0 && r.At.Name != "") && r.time < s.End // or the file that has its name
		})
	case s.Op != Unlink && s.Op != Rename:
		return false
	case s.Result.IsUnknown():
		return slices.ContainsFunc(refusals, func(r *refusal) bool { return r.Content && r.time < s.End })
	}
	return h.hasReplaced(s.Client, s.Start, s.End)
}

// isConditional reports whether a call must not take effect after a conflicting change that began later than
// it returned.
func (s *step) isConditional() bool {
	return s.fate == queued || s.Guarded && s.isOverdue() && s.Op != Append
}

// noteLanding records the offset of an append that a write builds on.
func (t *state) noteLanding(s *step, offset int) {
	if s.isBuiltOn {
		t.held = with(t.held, s.Call, strconv.Itoa(offset))
	}
}

// missesItsAppend reports whether a queued write comes after its append has lost its offset to a change that began
// later than the write returned.
func (t *state) missesItsAppend(s *step, n node) bool {
	landed, ok := t.held[s.After]
	if !ok {
		return false
	}
	t.held = without(t.held, s.After)
	offset, _ := strconv.ParseInt(landed, 10, 64)
	return s.Guarded && s.fate == queued && offset > s.After.Offset && n.written.since(s.End, span{s.After.Offset, offset})
}
