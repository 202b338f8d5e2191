package namespace

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A run is a Batch of steps from a mount's log, each of which has a Call. What a step changes in other
// partitions, or in a split directory, is left to participants, and the run then decides their transaction.
// All of it is since formats.QueuedLog. See ../internal/tree/pipeline/DESIGN.md, "Runs".

// AppliedRun describes the entry that has committed some steps of a log.
type AppliedRun struct {
	Steps     int                `cbor:"1,keyasint"`
	Partition object.PartitionID `cbor:"2,keyasint"`
}

// Pass is the operation of a step that changes nothing, or nothing but what its participants do.
type Pass struct{}

// Renamed is the participant operation of a file that a run renames without a Move in its partition.
// Committed: it gets the times and the path hint of its new name.
type Renamed struct {
	Inode object.InodeID `cbor:"1,keyasint"`
	Hint  object.Spot    `cbor:"2,keyasint"`
}

const (
	// maxRunBytes is how much a run may have stored before its last step, which can add the most that any
	// entry may.
	maxRunBytes = 5 << 19
	// maxRunOrdinal leaves a step enough of the ordinals for garbage and for transactions, which are bytes.
	maxRunOrdinal = math.MaxUint8 - 16
	// maxReservedByLog is maxReserved for a log, one request of which may spend five ranges.
	maxReservedByLog = 16
)

// IsRun reports whether the batch, which may be nil, has steps of a log.
func (c *Batch) IsRun() bool { return c != nil && len(c.Steps) > 0 && c.Steps[0].Call != nil }

// applyRun is applyBatch for a run.
func (s *state) applyRun(c *Batch) *Result {
	defer func() { s.call, s.inRun, s.provisional = nil, false, nil }()
	s.inRun, s.provisional = true, map[object.InodeID]object.InodeID{}
	out := &Result{}
	for i := range c.Steps {
		step := &c.Steps[i]
		if i > 0 && (s.stored > maxRunBytes || s.trash > maxRunOrdinal || s.txs > maxRunOrdinal) {
			break
		}
		r := s.runStep(step)
		s.pendingPuts -= valueIf(step.Put != nil, 1)
		if r.Failed && i == 0 {
			return refusalOfStep(r)
		} else if r.Failed {
			break
		}
		s.completeStep(step, r)
		out.Length++
	}
	if c.Reserve && int(out.Length) == len(c.Steps) {
		s.useIDs(&DelegatedPut{Reserve: true})
	}
	out.Run = &AppliedRun{Steps: int(out.Length), Partition: s.part}
	return out
}

// refusalOfStep returns the result of a run whose first step has failed. What only the step's own request
// could get past is no refusal.
func refusalOfStep(r *Result) *Result {
	switch {
	case r.replan, r.Meet != nil:
	case r.Again && r.Kind == object.KindStale:
		r.Again = false // there is no path to resolve
	case r.Again, r.Scattered, r.Elsewhere != 0:
		return errAlone()
	}
	return r
}

func (s *state) runStep(c *Step) *Result {
	var dirs footprint
	if c.Call != nil && c.Call.Alike != nil {
		dirs = stepOps.footprint(c)
	}
	if bad := cmp.Or(s.checkQueuedNames(c), s.beginCall(c.Call, dirs...)); bad != nil {
		return bad
	}
	r := s.step(c)
	switch {
	case r.Failed, c.Versions != nil:
	case c.Unlink != nil && c.Named != nil && c.Named.Inode.Partition() != s.part: // participants may save it
		s.recordRemoval(c.Unlink.Dir, c.Unlink.Name)
	case c.Move != nil:
		s.recordRemoval(c.Move.Dir, c.Move.Name)
	}
	return r
}

// checkQueuedNames refuses a step that replaces a name which no longer leads where it did.
func (s *state) checkQueuedNames(c *Step) *Result {
	switch {
	case c.Move != nil && c.Move.Over != nil:
		return s.checkLeads(c.Move.NewDir, c.Move.NewName, *c.Move.Over)
	case c.Arrive != nil:
		return s.checkLeads(c.Arrive.Dir, c.Arrive.Name, c.Arrive.Replace)
	}
	return nil
}

// checkLeads refuses a name that does not lead to an inode, or is taken although that is 0.
func (s *state) checkLeads(dir object.InodeID, stored string, want object.InodeID) *Result {
	name := strings.TrimSuffix(stored, "/")
	if _, bad := s.openDirFor(dir, name); bad != nil {
		return bad
	}
	switch e := s.dentry(dir, stored); {
	case e != nil && e.Tx != nil:
		return meet(e.Tx)
	case e == nil && want != 0, e != nil && e.Inode != want:
		return failf(object.KindConflict, "another client has changed the name %q since the call was queued", name)
	}
	return nil
}

// writeInRun is splice for a file that earlier steps of the entry may have changed.
func (s *state) writeInRun(c *Splice) *Result {
	if !c.Append && s.replacesOwnExtents(c.Inode, c.replaced(c.Offset, c.Offset+c.Length)) {
		return errReplan()
	}
	return s.splice(c)
}

// setAttrInStep is setAttr for such a file.
func (s *state) setAttrInStep(c *SetAttr) *Result {
	if s.inRun && c.Size != nil && s.replacesOwnExtents(c.Inode, Piece{*c.Size, object.MaxFileSize}) {
		return errReplan()
	}
	return s.setAttr(c)
}

// replacesOwnExtents reports whether a change of some bytes would retire an extent that this entry has added.
// That could take the key of one which it has retired before.
func (s *state) replacesOwnExtents(id object.InodeID, p Piece) bool {
	r := s.inode(id)
	if r == nil || r.I.Change != s.index || r.I.Content.IsZero() || p.From >= r.I.Size || p.From < 0 {
		return false
	}
	return slices.ContainsFunc(s.overlapping(r.I.Content, p.From, p.To, maxReplaced+1), func(e object.Extent) bool { return e.Born == s.index })
}

// outdateCopy precedes a change of a file's content. If this entry has written the file and then saved it,
// the change leaves the file's Version, so that the copy would go on to be hidden, and to share its ETag.
func (s *state) outdateCopy(file *object.Inode) {
	id := s.provisional[file.ID]
	if id == 0 {
		return
	}
	delete(s.provisional, file.ID)
	if r := s.inode(id); r != nil && r.I.CopyAt == s.index {
		r.I.CopyAt--
		if r.I.ETagValue == opaqueETag(file) {
			r.I.ETagValue = opaqueETag(&r.I)
		}
		s.storeInode(r)
	}
}

// arriveInRun gives a name to a file whose link count, or whose old name, is a participant's.
func (s *state) arriveInRun(c *PutDentry) *Result { return s.decidePutDentry(c, &TxID{}) }

func (s *state) pass(*Pass) *Result { return &Result{} }

// prepareHalf prepares a participant operation, which may be part of a queued step.
func (s *state) prepareHalf(h *Half, ref *TxRef) *Result {
	if h.Call == nil {
		return h.row().prepare(s, h, ref)
	}
	defer func() { s.call = nil }()
	r := s.beginCall(h.Call, h.row().footprint(h)...)
	if r == nil && h.Step != 0 && h.Hold != nil {
		r = s.lastLocked(h.Hold.Inode)
	}
	if r == nil {
		r = h.row().prepare(s, h, ref)
	}
	if r.Failed && h.Step != 0 {
		return refusalOfStep(r)
	}
	return r
}

func (s *state) prepareRenamed(h *Renamed) *Result {
	switch r := s.inode(h.Inode); {
	case r == nil || r.I.IsDir():
		return failf(object.KindStale, "another client has removed the file since the call was queued")
	case s.isLocked(r, false):
		return lockedIn()
	}
	return &Result{}
}

func (s *state) finishRenamed(h *Renamed, c *Finish) {
	r := s.inode(h.Inode)
	if r == nil || !c.Committed || r.SavedAs != nil { // it may have been saved since the decision
		return
	}
	s.renamed(&r.I)
	r.hint(&h.Hint)
	s.changed(r)
}

func (h *Renamed) footprint() footprint { return footprint{h.Inode} }
