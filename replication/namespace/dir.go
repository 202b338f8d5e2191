package namespace

import (
	"cmp"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (s *state) inode(id object.InodeID) *inodeRec {
	if id.Partition() != s.part {
		return nil
	}
	key := inodeKey(id)
	b, found := s.loadRaw(key)
	if !found {
		return nil
	}
	r, err := decodeInodeRec(b)
	if err != nil {
		s.fail(wrapUnreadable(key, err))
		return nil
	}
	if r.Counted {
		r.was = r.charges()
	}
	if r.I.Split != nil {
		r.shared = r.sharing()
	}
	r.noteLabels()
	s.noteClaimOver(r)
	return r
}

func (s *state) storeInode(r *inodeRec) {
	s.preserveInode(r)
	s.queueIfArrived(r) // before trackBuckets, which forgets the earlier label
	s.trackBuckets(r)
	s.counted(r)
	s.shareChanges(r)
	s.noteClaimOver(r)
	s.store(inodeKey(r.I.ID), r)
}

func (s *state) dropInode(r *inodeRec) {
	s.preserveInode(r)
	s.recharge(r, charges{})
	s.drop(inodeKey(r.I.ID))
}

// dropDir deletes an empty directory that has lost its name.
func (s *state) dropDir(d *inodeRec) {
	s.dropInode(d)
	s.forgetLocks(d.I.ID)
	if d.I.IsFragmented() {
		s.dropSplitRecords(d)
	}
	if d.I.Fragment == nil {
		s.event(Event{Inode: d.I.ID, Bucket: s.trustedLabel(d)})
	}
}

// changed stamps an inode that this entry changes and stores it.
func (s *state) changed(r *inodeRec) {
	s.extendTrail(r, r.unrecorded)
	r.I.Ctime, r.I.Change, r.unrecorded = s.ctime(), s.index, Piece{}
	s.storeInode(r)
	if r.I.DraftOf == 0 {
		s.event(Event{Inode: r.I.ID, Version: r.I.Version, Bucket: s.trustedLabel(r)})
	}
}

// newID is the number of an inode that is born in this entry.
func (s *state) newID() object.InodeID {
	id := object.NewInodeID(s.part, s.index, s.births)
	s.births++
	return id
}

func (s *state) dentry(dir object.InodeID, stored string) *dentryRec {
	r := new(dentryRec)
	if !s.load(dentryKey(dir, stored), r) {
		return nil
	}
	return r
}

// openDir is the directory, if it takes changes of its entries; else why not.
func (s *state) openDir(id object.InodeID) (*inodeRec, *Result) {
	d := s.inode(id)
	switch {
	case d == nil:
		return nil, &Result{Failed: true, Kind: object.KindStale, Message: "the directory was deleted", Again: true}
	case !d.I.IsDir():
		return nil, failf(object.KindNotDirectory, "inode %s is not a directory", id)
	case d.Dead != nil:
		return nil, meet(d.Dead)
	}
	return d, nil
}

// touchDir stamps a directory whose entries this entry changes. subdirs is the
// change of its link count. A mount's change makes it explicit.
func (s *state) touchDir(d *inodeRec, subdirs int, mount bool) {
	s.extendTrail(d, Piece{})
	d.I.Mtime, d.I.Ctime, d.I.Change = s.namesChangedAt(), s.ctime(), s.index
	d.I.Nlink = uint32(int64(d.I.Nlink) + int64(subdirs))
	if f := d.I.Fragment; f != nil && mount && d.I.Implicit {
		s.owe(f.Of.Partition(), &Decide{Explicit: f.Of})
	}
	if mount {
		d.I.Implicit = false
	}
	s.storeInode(d)
}

// named refuses a change in place whose name does not lead to its inode (any more).
func (s *state) named(c *Named) *Result {
	if c == nil {
		return nil
	}
	switch e := s.dentry(c.Dir, c.Name); {
	case e == nil:
		return cmp.Or(s.refuseStored(c.Dir, c.Name), failf(object.KindNotFound, "no such object"))
	case e.Tx != nil:
		return meet(e.Tx)
	case e.Inode != c.Inode:
		return failf(object.KindConflict, "the object was replaced concurrently, and this change was not applied: try again")
	}
	return nil
}

// empty reports whether a directory has no entry.
func (s *state) empty(dir object.InodeID) bool {
	p := dirPrefix(dir)
	found := false
	s.scan(p, after(p), func(_, _ []byte) bool {
		found = true
		return false
	})
	return !found
}

// putDentry stores an entry. old is the one that it replaces, or nil.
func (s *state) putDentry(dir *inodeRec, name string, e dentryRec, old *dentryRec) {
	s.preserveDentry(dir, storedName(name, e.Type), old)
	s.storeNewDentry(dir, storedName(name, e.Type), e)
	if old == nil || old.Inode.Partition() != s.part || e.Type == object.TypeDirectory { // a listing reads a local file with its name
		s.noteName(dir, storedName(name, e.Type))
	}
	event := Event{}
	if old != nil {
		event = s.unnamed(old.Inode)
	}
	event.Dir, event.Name, event.Inode, event.Bucket = dir.I.Directory(), name, e.Inode, s.trustedLabel(dir)
	s.event(event)
}

// dropDentry drops an entry; event tells what becomes of the inode that it led to.
func (s *state) dropDentry(dir *inodeRec, name string, e *dentryRec, event Event) {
	s.preserveDentry(dir, storedName(name, e.Type), e)
	s.drop(dentryKey(dir.I.ID, storedName(name, e.Type)))
	s.noteName(dir, storedName(name, e.Type))
	event.Dir, event.Name, event.Bucket = dir.I.Directory(), name, s.trustedLabel(dir)
	s.event(event)
}

// unnamed is what an event tells of an inode that loses a name: who removes a link of one elsewhere does not know whether it is the last.
func (s *state) unnamed(id object.InodeID) Event {
	if id.Partition() != s.part {
		return Event{Unlinked: id}
	}
	if r := s.inode(id); r != nil && !r.I.IsDir() && r.I.Nlink == 1 {
		return Event{Removed: id}
	}
	return Event{}
}

// checkCond judges conditions on what a name leads to; ino nil: nothing.
func checkCond(c *Cond, ino *object.Inode) *Result {
	any := func(tags []string) bool {
		return ino != nil && (slices.Contains(tags, "*") || slices.Contains(tags, ino.ETag()))
	}
	switch {
	case len(c.Match) > 0 && !any(c.Match):
		return failf(object.KindPrecondition, "the object does not match If-Match")
	case len(c.NoneMatch) > 0 && any(c.NoneMatch):
		return failf(object.KindPrecondition, "the object matches If-None-Match")
	case c.NotAfter != 0 && (ino == nil || ino.LastModified()/int64(time.Second) > c.NotAfter/int64(time.Second)):
		return failf(object.KindPrecondition, "the object was modified after the given time")
	case c.Version != 0 && (ino == nil || ino.Version != c.Version), c.Btime != 0 && (ino == nil || ino.Btime != c.Btime):
		return failf(object.KindPrecondition, "the content was changed concurrently")
	}
	return nil
}

// Check judges conditions on an inode (nil: there is none).
func (c *Cond) Check(ino *object.Inode) error {
	if r := checkCond(c, ino); r != nil {
		return r.Err()
	}
	return nil
}

// judge judges conditions on the inode that a dentry names. An inode of
// another partition can only be judged there (unless its mere existence decides).
func (s *state) judge(c *Cond, e *dentryRec) *Result {
	if c.Empty() {
		return nil
	}
	if e == nil {
		return checkCond(c, nil)
	}
	if e.Inode.Partition() == s.part {
		if r := s.inode(e.Inode); r != nil {
			return checkCond(c, &r.I)
		}
		return failf(object.KindCorrupt, "the entry refers to inode %s, which does not exist", e.Inode)
	}
	star := func(tags []string) bool { return slices.Contains(tags, "*") }
	switch {
	case star(c.NoneMatch):
		return failf(object.KindPrecondition, "the object exists")
	case star(c.Match) && len(c.NoneMatch) == 0 && c.NotAfter == 0 && c.Version == 0:
		return nil
	}
	return elsewhere(e.Inode)
}

// elsewhere asks for a transaction that holds an inode of another partition.
func elsewhere(id object.InodeID) *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the object's inode is in another partition", Elsewhere: id}
}

// unlinked takes a link off what a dentry that is gone named: at once where
// the inode is local, as a debt to its partition otherwise. A run has a Hold there instead.
func (s *state) unlinked(e *dentryRec) {
	switch {
	case e.Inode.Partition() == s.part:
		s.lower(e.Inode, e.In)
	case !s.inRun:
		s.owe(e.Inode.Partition(), &Decide{Lower: &Lower{Inode: e.Inode, In: e.In}})
	}
}

// lower takes a link off a local inode; without links it is garbage. in is as in Entry.
func (s *state) lower(id, in object.InodeID) {
	r := s.inode(id)
	if r == nil {
		return
	}
	if r.I.Nlink == 0 {
		s.noteCountsChanged()
		return
	}
	r.uncountLink(in)
	if r.I.Nlink--; r.I.Nlink == 0 {
		r.SavedAs = nil
		s.labelNameless(r)
	}
	s.changed(r)
	if r.I.Nlink == 0 {
		s.retire(r, garbageInode)
	}
}

// cascade marks an implicit directory whose last entry just went as dead and
// begins the transaction that drops its name in the parent.
func (s *state) cascade(d *inodeRec, c *Cascade) {
	if c == nil || !d.I.Implicit || d.Dead != nil || !s.empty(d.I.ID) {
		return
	}
	if d.I.IsFragmented() {
		s.emptied = append(s.emptied, Emptied{d.I.Directory(), c})
		return
	}
	ref := TxRef{ID: s.newTx(), Decider: c.Parent.Partition()}
	d.Dead = &ref
	s.storeInode(d)
	s.store(txKey(keyTx, ref.ID), &txRec{
		Ref: ref, Halves: []Half{{Dead: &Dead{Dir: d.I.ID}}}, Began: s.now,
		Owed: &Decide{DropDentry: &DropDentry{Dir: c.Parent, Name: c.Name, Inode: d.I.ID, Cascade: c.Up}},
	})
	s.drive = append(s.drive, ref)
}

func (s *state) raiseEpoch(c *RaiseEpoch) *Result {
	s.markBuckets(c.Mark, c.Epoch)
	if e := s.epochs(); c.Epoch > e.Rename {
		e.Rename = c.Epoch
		s.storeEpochs(e)
	}
	return &Result{}
}

func (s *state) init(*Init) *Result {
	if s.inode(object.RootInode) == nil {
		s.storeInode(&inodeRec{I: object.Inode{ID: object.RootInode, Type: object.TypeDirectory, Mode: 0o755, Nlink: 2,
			Atime: s.now, Mtime: s.now, Ctime: s.now, Btime: s.now, Version: s.index, Change: s.index}})
	}
	return &Result{}
}

func (s *state) beginRename(c *BeginRename) *Result {
	var rec DirRename
	s.load([]byte{keyRename}, &rec)
	if rec.Active && rec.Nonce != c.Nonce && rec.Nonce != c.Settled {
		return &Result{Failed: true, Kind: object.KindBusy, Message: "another directory is being renamed", Rename: &rec}
	}
	if rec.Nonce != c.Nonce {
		// The epoch between belongs to whoever settled a predecessor. Epoch 1
		// is that of paths resolved before the first rename.
		rec = DirRename{Epoch: max(rec.Epoch, 1) + 1, Nonce: c.Nonce, Dir: c.Dir, Name: c.Name, Active: true,
			Inode: c.Inode, NewDir: c.NewDir, NewName: c.NewName, Back: c.Back, Local: rec.Local}
		if c.Local && rec.Epoch < LocalEpoch {
			rec.Epoch += LocalEpoch
		}
		if m := s.labels(); m.Started {
			rec.Labeled, rec.Marked = true, m.Any()
		}
		if c.Settled != (object.TxID{}) {
			rec.Epoch++
		}
		s.store([]byte{keyRename}, &rec)
	}
	return &Result{Rename: &rec}
}

func (s *state) endRename(c *EndRename) *Result {
	var rec DirRename
	if s.load([]byte{keyRename}, &rec) && rec.Nonce == c.Nonce {
		rec.Active, rec.Local = false, rec.Local || c.Local
		s.store([]byte{keyRename}, &rec)
	}
	return &Result{}
}
