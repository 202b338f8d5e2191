package namespace

import (
	"cmp"
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Transactions across two partitions. See ../DESIGN.md, "Two-phase commit".

// newTx is the id of a transaction that this entry begins.
func (s *state) newTx() TxID {
	id := TxID{First: s.part, Seq: s.index<<8 | uint64(s.txs)}
	s.txs++
	return id
}

// mark is this partition's watermark: every transaction it began below is settled.
func (s *state) mark() uint64 {
	low := s.index<<8 | uint64(s.txs)
	start := txKey(keyTx, TxID{First: s.part, Seq: s.txLow})
	s.scan(start, after(start[:3]), func(k, _ []byte) bool {
		low = binary.BigEndian.Uint64(k[len(k)-8:])
		return false
	})
	s.txLow = low
	return low
}

// owe records a step that must happen in another partition and cannot be refused there.
func (s *state) owe(to object.PartitionID, d *Decide) {
	ref := TxRef{ID: s.newTx(), Decider: to}
	d.Holder, d.Mount = valueIf(s.call != nil, s.holder), s.mount
	s.store(txKey(keyTx, ref.ID), &txRec{Ref: ref, Debt: true, Owed: d, Began: s.now})
	s.drive = append(s.drive, ref)
}

// prepare does one participant's half. The first participant's entry gives the
// transaction its id.
func (s *state) prepare(c *Prepare) *Result {
	ref := TxRef{ID: c.Tx, Decider: c.Decider}
	if c.Tx == (TxID{}) {
		ref.ID = s.newTx()
	} else if s.has(txKey(keyTx, ref.ID)) {
		return &Result{Tx: ref.ID} // sent twice
	}
	var r *Result
	for i := range c.Halves {
		h := &c.Halves[i]
		if r = s.prepareHalf(h, &ref); r.Failed {
			for j := range i { // all or nothing
				s.finishHalf(&c.Halves[j], &Finish{Tx: ref.ID})
			}
			r.Length = int64(h.Step)
			return r
		}
	}
	rec := &txRec{Ref: ref, Halves: c.Halves, Others: c.Others, Began: s.now, Mount: s.mount}
	if len(c.Halves) > 0 && (c.Halves[0].Step != 0 || c.Halves[0].Call != nil) {
		rec.Holder = s.holder
	} else if formats.QueuedLog.In(s.protocol) {
		rec.Author = s.holder
	}
	s.store(txKey(keyTx, ref.ID), rec)
	r.Tx = ref.ID
	if ref.ID.First == s.part {
		r.Mark = s.mark()
	}
	return r
}

func (s *state) birth(h *Birth) *Result {
	body := cmp.Or(h.Body, &Body{})
	if bad := s.checkBody(body); bad != nil {
		return bad
	}
	n := h.Node
	n.ID, n.Version, n.Change = s.newID(), s.index, s.index
	if n.Btime == 0 {
		n.Btime = s.now
	}
	n.Nlink = 1
	if n.IsDir() {
		n.Nlink = 2
	}
	r := s.storeNew(&n, body, h.Hint)
	if !h.ClaimFor.IsZero() {
		r.Claim = Claim{Holder: h.ClaimFor, Index: s.index}
		s.storeInode(r)
	}
	s.chainBefore(h.Origin, r)
	h.Node, h.Body = n, nil // the record knows which inode to undo
	return &Result{Inode: &n}
}

func (s *state) markDead(h *Dead, ref *TxRef) *Result {
	d, bad := s.openDir(h.Dir)
	if bad != nil {
		bad.Again = false
		return bad
	}
	if d.I.Split != nil && !h.Whole {
		return redirect(d, false)
	}
	if !s.empty(h.Dir) || h.Implicit && !d.I.Implicit {
		return failf(object.KindNotEmpty, "the directory is not empty")
	}
	d.Dead = ref
	s.storeInode(d)
	return &Result{Inode: &d.I}
}

func (s *state) prepareRaise(h *Raise) (r *Result) {
	if !h.Quiet {
		return s.raise(h)
	}
	s.quietly(h.Inode, func() { r = s.raise(h) })
	return r
}

func (s *state) raise(h *Raise) *Result {
	r := s.inode(h.Inode)
	if bad := r.takesName(h.Named); bad != nil {
		return bad
	}
	r.addLink(h.Version, h.Bucket)
	r.hint(h.Hint)
	s.changed(r)
	return &Result{Inode: &r.I}
}

func (s *state) markMoving(h *Moving, ref *TxRef) *Result {
	dir, bad := s.openDirFor(h.Dir, h.Name)
	if bad != nil {
		return bad
	}
	e := s.dentry(h.Dir, storedName(h.Name, h.Type))
	switch {
	case e == nil:
		return failf(object.KindNotFound, "no such name")
	case e.Tx != nil:
		return meet(e.Tx)
	case e.Inode != h.Inode:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the name now refers to another file", Again: true}
	case h.In != nil && *h.In != e.In:
		return recounted()
	}
	if f := s.inode(e.Inode); f != nil && !h.Back && s.isLocked(f, false) {
		return lockedIn()
	}
	if h.Whiteout != nil {
		if bad := s.prepareWhiteout(h, dir, ref); bad != nil {
			return bad
		}
	}
	e.Tx = ref
	s.store(dentryKey(h.Dir, storedName(h.Name, h.Type)), e)
	s.noteName(dir, storedName(h.Name, h.Type))
	dir.I.Change = s.index // the name may be elsewhere from now on: a listing that has read it must see that
	s.storeInode(dir)
	r := &Result{From: dir.I.Home(), Counted: s.trustedLabel(dir), In: e.In}
	if f := s.inode(e.Inode); f != nil && f.I.Scheme == dir.I.Scheme {
		r.Scheme, r.Bucket = &f.I.Scheme, f.I.Bucket
	}
	return r
}

// stay keeps a name as it is until the transaction ends.
func (s *state) stay(h *Named, ref *TxRef) *Result {
	if bad := cmp.Or(s.named(h), s.refuseStored(h.Dir, h.Name)); bad != nil {
		return bad
	}
	e := s.dentry(h.Dir, h.Name)
	e.Tx = ref
	s.store(dentryKey(h.Dir, h.Name), e)
	return &Result{}
}

func (s *state) finishStay(h *Named, c *Finish) {
	if e := s.dentry(h.Dir, h.Name); e != nil && e.Tx != nil && e.Tx.ID == c.Tx {
		e.Tx = nil
		s.store(dentryKey(h.Dir, h.Name), e)
	}
}

func (s *state) hold(h *Hold, ref *TxRef) *Result {
	if h.Seen != nil {
		if bad := cmp.Or(s.unchanged(h.Seen), s.lastLocked(h.Inode)); bad != nil {
			return bad
		}
	}
	r := s.inode(h.Inode)
	if r == nil || r.I.Nlink == 0 {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the file was deleted", Again: true}
	}
	if r.Hold != nil {
		return meet(r.Hold)
	}
	if r.Saving != nil && r.Saving.ID != ref.ID {
		return meet(r.Saving)
	}
	if bad := checkCond(&h.Cond, &r.I); bad != nil {
		return bad
	}
	if h.Final && s.isLocked(r, h.Bypass) {
		return locked()
	}
	r.Hold, r.Still = ref, h.Still
	s.storeInode(r)
	return &Result{Inode: &r.I}
}

func (s *state) takeRefs(h *Refs) *Result {
	for _, c := range h.Chunks {
		if c.ID.Owner != s.part {
			return failf(object.KindInvalid, "chunk %s has another owner", c.ID)
		}
		if bad := checkRef(c); bad != nil {
			return bad
		}
		if !s.has(chunkTail(keyChunk, c.ID)) && (!h.New || s.has(refusedKey(c.ID.Upload)) || s.has(chunkTail(keyRelease, c.ID))) {
			return failf(object.KindConflict, "a chunk to be shared was deleted: try again")
		}
	}
	for _, c := range h.Chunks {
		s.refLocal(c)
	}
	return &Result{}
}

// decide is the second partition's entry. A transaction that has an outcome
// keeps it; one below the watermark, or refused before, is refused.
func (s *state) decide(c *Decide) *Result {
	if r := s.decided(c.Tx); r != nil {
		return r
	}
	if bad := s.checkHeld(c); bad != nil {
		return bad
	}
	if !c.Holder.IsZero() || c.Mount != 0 {
		s.holder, s.mount = cmp.Or(c.Holder, s.holder), c.Mount
	}
	r := decisionOps.apply(s, c)
	if r.Failed {
		return r // no outcome: whoever settles it refuses it then
	}
	s.forget(c.Tx.First, c.Mark)
	s.store(txKey(keyOutcome, c.Tx), &outcomeRec{Committed: true, Steps: c.Steps(r)})
	return r
}

// Steps returns the Finish.Steps of the transaction that c has committed with a result.
func (c *Decide) Steps(r *Result) int64 {
	if c.Batch == nil {
		return 0
	}
	return r.Length
}

// decideName is decidePutDentry, but a hidden name that a holder adds leaves its directory's times.
func (s *state) decideName(c *PutDentry, tx *TxID) (r *Result) {
	if !isHidden(c.Name) || s.holder.IsZero() {
		return s.decidePutDentry(c, tx)
	}
	s.quietly(c.Dir, func() { r = s.decidePutDentry(c, tx) })
	return r
}

func (s *state) decideLower(c *Lower) *Result {
	s.lower(c.Inode, c.In)
	return &Result{}
}

// decided is the answer of a transaction whose fate is known, else nil.
func (s *state) decided(id TxID) *Result {
	var o outcomeRec
	switch {
	case s.load(txKey(keyOutcome, id), &o):
		if o.Committed {
			return &Result{Outcome: true, Length: o.Steps}
		}
	case id.Seq >= s.watermark(id.First):
		return nil
	}
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the operation was aborted by a conflicting one: try again", Again: true}
}

func (s *state) watermark(first object.PartitionID) uint64 {
	if b, ok := s.loadRaw(markKey(first)); ok && len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// forget drops the outcomes of transactions that their first partition has settled.
func (s *state) forget(first object.PartitionID, mark uint64) {
	old := s.watermark(first)
	if mark <= old {
		return
	}
	var keys [][]byte
	s.scan(txKey(keyOutcome, TxID{First: first, Seq: old}), txKey(keyOutcome, TxID{First: first, Seq: mark}), func(k, _ []byte) bool {
		keys = append(keys, append([]byte(nil), k...))
		return len(keys) < maxDropped
	})
	for _, k := range keys {
		s.drop(k)
	}
	if len(keys) == maxDropped { // the rest with the next
		last := keys[len(keys)-1]
		mark = binary.BigEndian.Uint64(last[len(last)-8:]) + 1
	}
	s.storeRaw(markKey(first), be64(nil, mark))
}

// refuseTx makes the outcome of a transaction final: what it was, or refused.
func (s *state) refuseTx(c *RefuseTx) *Result {
	var o outcomeRec
	if s.load(txKey(keyOutcome, c.Tx), &o) {
		return &Result{Outcome: o.Committed, Length: o.Steps}
	}
	if c.Tx.Seq >= s.watermark(c.Tx.First) {
		s.store(txKey(keyOutcome, c.Tx), &outcomeRec{})
	}
	return &Result{}
}

func (s *state) decidePutDentry(c *PutDentry, tx *TxID) *Result {
	dir, bad := s.openDirFor(c.Dir, c.Name)
	if bad != nil {
		return bad
	}
	if c.Inherits && c.Like != dir.I.Scheme {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the bucket's storage scheme was changed concurrently", Again: true}
	}
	if c.Home != nil && *c.Home != dir.I.Home() {
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the directory was concurrently moved to another bucket", Again: true}
	}
	// The other kind of entry under this name matters to a mount only.
	isDir := c.Type == object.TypeDirectory
	if c.Mount {
		other := c.Name + "/"
		if isDir {
			other = c.Name
		}
		if o := s.dentry(c.Dir, other); o != nil {
			if o.Tx != nil {
				return meet(o.Tx)
			}
			if isDir {
				return failf(object.KindExists, "a file with this name exists")
			}
			return failf(object.KindExists, "a directory with this name exists")
		}
	}
	old := s.dentry(c.Dir, storedName(c.Name, c.Type))
	switch {
	case old != nil && old.Tx != nil && old.Tx.ID != *tx:
		return meet(old.Tx)
	case old != nil && !isDir && c.Replace == c.Inode && old.Inode == c.Inode:
		// The other name is held by the transaction, so both are there at this moment.
		return &Result{Failed: true, Kind: object.KindConflict, Message: "both names refer to the same file", Elsewhere: c.Inode}
	case old == nil && c.Replace != 0, old != nil && c.Replace != 0 && old.Inode != c.Replace:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the new name now refers to another file", Again: true}
	case old != nil && c.Replace == 0 && c.Look:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the new name was created concurrently", Again: true}
	case old != nil && c.Replace == 0:
		r := failf(object.KindExists, "the name already exists")
		if e := s.inode(old.Inode); e != nil {
			r.Inode = &e.I
		}
		return r
	}
	if old == nil && c.SparesFile {
		if bad := s.checkBeside(c); bad != nil {
			return bad
		}
	}
	if old != nil && !isDir {
		if bad := s.lastLocked(old.Inode); bad != nil {
			return bad
		}
	}
	if bad := cmp.Or(s.checkUnused(c.Unused, c.Dir, c.Name), s.checkCounted(c.Type, c.Counted, dir)); bad != nil {
		return bad
	}
	if bad := s.admitBucket(c); bad != nil {
		return bad
	}
	subdirs := 0
	if isDir && old == nil {
		subdirs = 1
	}
	s.putDentry(dir, c.Name, dentryRec{Inode: c.Inode, Type: c.Type, In: c.In, Renamed: s.renameStamp(c.Renamed)}, old)
	if c.Home == nil {
		s.arrive(c.From, dir)
	}
	s.touchDir(dir, subdirs, c.Mount)
	if c.Moved {
		s.follow(c.Inode, dir, c.Was, c.WasIn)
	}
	if old != nil && !isDir { // an empty directory that is replaced is a participant of its own
		s.unlinked(old)
	}
	return &Result{Made: c.Inode}
}

func (s *state) decideDropDentry(c *DropDentry, tx *TxID) *Result {
	dir := s.inode(c.Dir)
	if bad := refuseName(dir, c.Name); bad != nil {
		return bad
	}
	e := s.dentry(c.Dir, c.Name+"/")
	switch {
	case c.ByName && e != nil && e.Inode != c.Inode:
		return &Result{Failed: true, Kind: object.KindConflict, Message: "the name now refers to another directory", Again: true, replan: true}
	case dir == nil || e == nil || e.Inode != c.Inode:
		return failf(object.KindNotFound, "no such directory")
	case e.Tx != nil && e.Tx.ID != *tx:
		return meet(e.Tx)
	}
	if c.Dir == object.RootInode {
		if bad := s.dropCatalog(c.Inode); bad != nil {
			return bad
		}
	}
	s.dropDentry(dir, c.Name, e, Event{Removed: c.Inode})
	s.touchDir(dir, -1, c.Mount)
	s.cascade(dir, c.Cascade)
	return &Result{}
}

// finish finishes or undoes this participant's half and drops its record.
func (s *state) finish(c *Finish) *Result {
	var rec txRec
	key := txKey(keyTx, c.Tx)
	if !s.load(key, &rec) {
		return &Result{} // finished before
	}
	s.drop(key)
	s.holder, s.mount = cmp.Or(rec.Holder, rec.Author), rec.Mount // whichever node resolves it
	for i := range rec.Halves {
		h := &rec.Halves[i]
		s.finishHalf(h, &Finish{Tx: c.Tx, Committed: c.Committed && int64(h.Step) <= c.Steps})
	}
	return &Result{}
}

func (s *state) finishHalf(h *Half, c *Finish) {
	s.call = h.Call
	h.row().finish(s, h, c)
	s.call = nil
}

func (s *state) finishBirth(h *Birth, c *Finish) {
	if c.Committed {
		return
	}
	if h.Origin != nil {
		s.lower(h.Node.ID, 0) // its content has to be reclaimed
	} else if r := s.inode(h.Node.ID); r != nil {
		s.dropInode(r)
	}
}

func (s *state) finishRefs(h *Refs, c *Finish) {
	if c.Committed {
		return
	}
	for _, ch := range h.Chunks {
		s.unrefLocal(ch.ID)
		if h.New {
			s.storeRaw(refusedKey(ch.ID.Upload), []byte{}) // its files go: it cannot come back
		}
	}
}

func (s *state) finishRaise(h *Raise, c *Finish) {
	switch {
	case c.Committed:
		if r := s.inode(h.Inode); r != nil && r.Linkable {
			r.Linkable = false
			s.storeInode(r)
		}
	case h.Quiet:
		s.quietly(h.Inode, func() { s.undoRaise(h) })
	default:
		s.undoRaise(h)
	}
}

func (s *state) undoRaise(h *Raise) {
	if r := s.inode(h.Inode); r != nil && h.Version {
		r.uncountVersion()
		s.storeInode(r)
	}
	s.lower(h.Inode, h.Bucket)
}

func (s *state) finishDead(h *Dead, c *Finish) {
	d := s.inode(h.Dir)
	if d == nil || d.Dead == nil || d.Dead.ID != c.Tx {
		return
	}
	if c.Committed {
		s.dropDir(d)
		return
	}
	d.Dead = nil
	s.storeInode(d)
}

func (s *state) finishMoving(h *Moving, c *Finish) {
	stored := storedName(h.Name, h.Type)
	e := s.dentry(h.Dir, stored)
	if e == nil || e.Tx == nil || e.Tx.ID != c.Tx {
		return
	}
	if !c.Committed {
		e.Tx = nil
		s.store(dentryKey(h.Dir, stored), e)
		if h.Whiteout != nil {
			s.abortWhiteout(h)
		}
		return
	}
	if h.Removal != nil {
		s.post(*h.Removal)
	}
	if d := s.inode(h.Dir); d != nil { // a directory with an entry cannot have been removed
		s.dropDentry(d, h.Name, e, Event{})
		if h.Whiteout != nil {
			s.commitWhiteout(h, d)
		}
		subdirs := 0
		if h.Type == object.TypeDirectory {
			subdirs = -1
		} else if !h.Back {
			s.recordRemoval(h.Dir, h.Name)
		}
		s.touchDir(d, subdirs, h.Explicit)
		s.cascade(d, h.Cascade)
	}
	if r := s.inode(e.Inode); r != nil && !r.I.IsDir() {
		switch { // it may have been saved since the decision
		case !h.Back && r.SavedAs == nil:
			s.renamed(&r.I)
		case h.Back && r.I.VersionLinks == 0:
			r.SavedAs = nil
		}
		r.hint(h.Hint)
		s.changed(r)
	}
}

func (s *state) finishHold(h *Hold, c *Finish) {
	r := s.inode(h.Inode)
	if r == nil || r.Hold == nil || r.Hold.ID != c.Tx {
		return
	}
	r.Hold, r.Still = nil, false
	if c.Committed && h.Version {
		r.uncountVersion()
	}
	s.storeInode(r)
	if c.Committed {
		s.lower(h.Inode, h.In)
	}
}
