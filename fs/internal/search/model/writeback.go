package model

import (
	"cmp"
	"slices"
)

// This file has the rules of "Writeback" and "When a queued call is refused" in docs/semantics.md.
// Its functions take the steps of one client. A mount with a queue makes one call at a time.

// delay lets the changes of a mount that a fault has hit take effect until its next fsync succeeds.
// Meanwhile the mount sees what nobody else does.
func delay(steps []*step) {
	var pending []*step
	for _, s := range steps {
		switch {
		case s.Op.IsSync() && s.Result == Succeeded:
			for _, change := range pending {
				change.deadline = max(change.End, s.End)
			}
			pending = nil
		case s.fate != atOnce, !s.Delay:
		case s.Op.IsChange() && s.Result == Succeeded:
			s.fate, s.deadline, pending = queued, forever, append(pending, s)
		case pending != nil:
			s.fate = void
		}
	}
}

// refusal is a loss, and what the calls after it have reported of it.
type refusal struct {
	Loss
	from int64 // the start of its call
	// blocks says that nothing may be destroyed until it is reported.
	blocks                  bool
	reported, reportedToDir bool
}

// checkLosses takes a client's lost calls out of the model, and checks the calls that follow them.
func (h *History) checkLosses(client *Client, steps []*step) *Violation {
	var refusals []*refusal
	for _, l := range h.losses {
		if l.Client != client {
			continue
		}
		s := l.find(steps)
		switch {
		case s == nil:
			return violation("a loss matches no call that has succeeded", l)
		case l.Discarded && !s.LostLocks:
			return violation("a mount has lost its locks although it was not cut off", l)
		case !s.Delay:
			return violation("a queued call is lost although the faults allow none to be", l)
		}
		l.takeOut(s, steps)
		inLostDir := slices.ContainsFunc(refusals, func(r *refusal) bool { return r.Op == Create && r.Inode == l.At.Dir })
		refusals = append(refusals, &refusal{Loss: l, from: s.Start, blocks: !l.Withheld && !inLostDir})
	}
	for _, s := range steps {
		if s.Op.IsSync() {
			if v := checkReport(s, refusals); v != nil {
				return v
			}
			continue
		}
		unreported := slices.DeleteFunc(slices.Clone(refusals), func(r *refusal) bool { return r.reported || r.from >= s.Start })
		s.afterLoss = slices.ContainsFunc(unreported, func(r *refusal) bool { return r.blocks })
		switch {
		case s.Result == Blocked && len(unreported) == 0:
			return violation("a call is refused although every loss was reported", s.Call)
		case !s.afterLoss || !s.Destroys || s.Result != Succeeded || s.lost:
		case s.deadline == forever: // the mount has crashed, perhaps before it could undo the call
			s.fate = void
		default:
			return violation("a call has destroyed data after a refusal", s.Call)
		}
	}
	return nil
}

// find returns the call that is lost. Queued removals are lost together, and are the latest.
func (l Loss) find(steps []*step) *step {
	for _, s := range slices.Backward(steps) {
		switch {
		case s.Op != l.Op:
		case l.Op == Write && s.Inode == l.Inode: // its fsync may have failed
			return s
		case s.Start > l.time || s.Result != Succeeded && s.Result != Crashed:
		case l.Op == Create && s.Inode == l.Inode,
			l.Op == Rename && s.At == l.At,
			(l.Op == Rmdir || l.Op == Unlink) && s.At == l.At && !s.lost:
			return s
		}
	}
	return nil
}

// takeOut voids a lost call and, if that has made an inode, the calls on the inode. A call that the
// mount has given up with its locks may have been in flight.
func (l Loss) takeOut(lost *step, steps []*step) {
	for _, s := range steps {
		if s != lost && (l.Op != Create || s.Inode != lost.Inode) {
			continue
		}
		if s.lost = true; s.Op.IsChange() && s.fate != void && l.Discarded {
			s.fate, s.deadline = unknown, forever
		} else {
			s.fate = void
		}
	}
}

// checkReport checks that an fsync reports the losses of its file or directory, and no others.
func checkReport(s *step, refusals []*refusal) *Violation {
	concerned := false
	for _, r := range refusals {
		if r.time > s.End || !r.concerns(s) {
			continue
		}
		if s.Result == Succeeded && (!r.reported || s.Op == SyncDir && !r.reportedToDir) {
			return violation("an fsync hides a loss", s.Call, r.Loss)
		}
		concerned = true
		if s.Result == Reported || s.Op == SyncAll {
			r.reported, r.reportedToDir = true, r.reportedToDir || s.Op == SyncDir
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
		return sync.Inode == l.Inode || sync.At == Spot{l.At.Dir, cmp.Or(l.NewName, l.At.Name)}
	case SyncDir:
		return sync.Inode == l.At.Dir
	}
	return true
}
