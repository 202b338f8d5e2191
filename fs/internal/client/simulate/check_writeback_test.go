package simulate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has the rules of "Writeback" and "When a queued call is refused" in docs/semantics.md.
// Its functions take the steps of one mount, which with Writeback runs one program at a time.

// delay lets the changes of a mount that a fault has hit take effect until its next fsync succeeds.
// Meanwhile the mount sees what nobody else does.
func delay(steps []*step) {
	var pending []*step
	for _, s := range steps {
		switch {
		case s.op.isSync() && s.err == nil:
			for _, change := range pending {
				change.deadline = max(change.end, s.end)
			}
			pending = nil
		case s.fate != atOnce:
		case s.op.isChange() && s.err == nil:
			s.fate, s.deadline, pending = queued, forever, append(pending, s)
		case pending != nil:
			s.fate = void
		}
	}
}

// refusal is a loss, and what the calls after it have reported of it.
type refusal struct {
	loss
	from int64 // the start of its call
	// blocks says that nothing may be destroyed until it is reported.
	blocks                  bool
	reported, reportedToDir bool
}

// checkLosses takes the lost calls out of the model, and checks the calls that follow them.
func checkLosses(steps []*step, losses []loss) error {
	var refusals []*refusal
	for _, l := range losses {
		s := l.find(steps)
		if s == nil {
			return fmt.Errorf("no call that has succeeded matches this loss: %v", l)
		}
		l.takeOut(s, steps)
		inLostDir := slices.ContainsFunc(refusals, func(r *refusal) bool { return r.Op == api.BatchCreate && r.Inode == l.Dir })
		refusals = append(refusals, &refusal{loss: l, from: s.start, blocks: !l.Withheld && !inLostDir})
	}
	for _, s := range steps {
		if s.op.isSync() {
			if err := checkReport(s, refusals); err != nil {
				return err
			}
			continue
		}
		unreported := slices.DeleteFunc(slices.Clone(refusals), func(r *refusal) bool { return r.reported || r.from >= s.start })
		s.afterLoss = slices.ContainsFunc(unreported, func(r *refusal) bool { return r.blocks })
		switch {
		case s.result() == blocked && len(unreported) == 0:
			return fmt.Errorf("a call is refused although every loss was reported: %v", s.call)
		case !s.afterLoss || !s.destroys || s.err != nil || s.lost:
		case s.deadline == forever: // the mount has crashed, perhaps before it could undo the call
			s.fate = void
		default:
			return fmt.Errorf("a call has destroyed data after a refusal: %v", s.call)
		}
	}
	return nil
}

// find returns the call that is lost. Queued removals are lost together, and are the latest.
func (l loss) find(steps []*step) *step {
	at := object.Spot{Dir: object.InodeID(l.Dir), Name: string(l.Name)}
	for _, s := range slices.Backward(steps) {
		switch {
		case l.Op == api.BatchFill && s.op == opWrite && s.ino == object.InodeID(l.Inode): // its fsync may have failed
			return s
		case s.start > l.time || s.err != nil && s.err != errCrashed:
		case l.Op == api.BatchCreate && (s.op == opCreate || s.op == opMkdir) && s.ino == object.InodeID(l.Inode),
			l.Op == api.BatchRename && s.op == opRename && s.at == at,
			l.Op == api.BatchRmdir && s.op == opRmdir && s.at == at && !s.lost,
			l.Op == api.BatchUnlink && s.op == opUnlink && s.at == at && !s.lost:
			return s
		}
	}
	return nil
}

// takeOut voids a lost call and, if that has made an inode, the calls on the inode. A call that the
// mount has given up with its locks may have been in flight.
func (l loss) takeOut(lost *step, steps []*step) {
	for _, s := range steps {
		if s != lost && (l.Op != api.BatchCreate || s.ino != lost.ino) {
			continue
		}
		if s.lost = true; s.op.isChange() && s.fate != void && l.isDiscarded() {
			s.fate, s.deadline = unknown, forever
		} else {
			s.fate = void
		}
	}
}

func (l loss) isDiscarded() bool { return strings.Contains(l.Cause.Error(), "has lost its locks") }

// checkReport checks that an fsync reports the losses of its file or directory, and no others.
func checkReport(s *step, refusals []*refusal) error {
	concerned := false
	for _, r := range refusals {
		if r.time > s.end || !r.concerns(s) {
			continue
		}
		if s.err == nil && (!r.reported || s.op == opSyncDir && !r.reportedToDir) {
			return fmt.Errorf("an fsync hides a loss: %v, although %v", s.call, r.loss)
		}
		concerned = true
		if s.result() == reported || s.op == opSyncAll {
			r.reported, r.reportedToDir = true, r.reportedToDir || s.op == opSyncDir
		}
	}
	if s.result() == reported && !concerned {
		return fmt.Errorf("an fsync reports the loss of an unrelated call: %v", s.call)
	}
	return nil
}

func (l loss) concerns(sync *step) bool {
	dir := object.InodeID(l.Dir)
	switch sync.op {
	case opSync:
		return sync.ino == object.InodeID(l.Inode) || sync.at == object.Spot{Dir: dir, Name: string(cmp.Or(l.NewName, l.Name))}
	case opSyncDir:
		return sync.ino == dir
	}
	return true
}
