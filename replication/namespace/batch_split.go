package namespace

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A batch with calls in a split directory is a transaction. The fragments prepare the changes of the
// names, and the batch decides them, with what happens to the inodes. All of it is since
// formats.SplitDelegations. See "Split directories" in ../internal/mounts/delegations/DESIGN.md.

// NameChange is what a QueuedName does.
type NameChange uint8

// The changes of a name.
const (
	NameAdded    NameChange = iota + 1
	NameRemoved             // by an unlink or rmdir
	NameRenamed             // the inode gets another in the same step
	NameUnmarked            // by a Fill
)

// QueuedName puts an intent on a name that a step of a batch changes. Committed: the change is made.
type QueuedName struct {
	Dir    object.InodeID  `cbor:"1,keyasint"` // the fragment
	Name   string          `cbor:"2,keyasint"`
	Inode  object.InodeID  `cbor:"3,keyasint"`
	Type   object.FileType `cbor:"4,keyasint"`
	Change NameChange      `cbor:"5,keyasint"`
	Marked bool            `cbor:"6,keyasint,omitempty"` // of an added name
	At     int64           `cbor:"7,keyasint,omitempty"` // as in Step
	// Notices are posted with the change, in order with the other notices of its key.
	Notices []Notice `cbor:"8,keyasint,omitempty"`
	Unused  Unused   `cbor:"210,keyasint,omitzero"` // as in Put
	// Over, unless 0, is the file that an added name leads to until then. A Hold takes its link. Since
	// formats.QueuedLog.
	Over object.InodeID `cbor:"220,keyasint,omitempty"`
}

// addsEntry reports whether the intent is on an entry of its own, which an abort drops.
func (h *QueuedName) addsEntry() bool { return h.Change == NameAdded && h.Over == 0 }

func (s *state) markQueued(h *QueuedName, ref *TxRef) *Result {
	dir, bad := s.openDirFor(h.Dir, h.Name)
	if bad != nil {
		return bad
	}
	stored := storedName(h.Name, h.Type)
	if h.addsEntry() {
		if bad := cmp.Or(s.free(h.Dir, h.Name, true), s.checkUnused(h.Unused, h.Dir, h.Name)); bad != nil {
			return bad
		}
		s.storeNewDentry(dir, stored, dentryRec{Inode: h.Inode, Type: h.Type, Tx: ref})
	} else {
		if e := s.dentry(h.Dir, stored); e != nil && e.In != 0 && s.call == nil { // its link counts in another bucket than its file
			return elsewhere(e.Inode)
		}
		if r := s.stay(&Named{h.Dir, stored, cmp.Or(h.Over, h.Inode)}, ref); r.Failed {
			return r
		}
	}
	s.noteName(dir, stored)
	dir.I.Change = s.index
	s.storeInode(dir)
	return &Result{}
}

func (s *state) finishQueued(h *QueuedName, c *Finish) {
	stored := storedName(h.Name, h.Type)
	e, dir := s.dentry(h.Dir, stored), s.inode(h.Dir)
	switch {
	case e == nil || dir == nil || e.Tx == nil || e.Tx.ID != c.Tx:
		return
	case !c.Committed && h.addsEntry():
		s.drop(dentryKey(h.Dir, stored))
		return
	case !c.Committed || h.Change == NameUnmarked:
		e.Tx, e.Marked = nil, e.Marked && !c.Committed
		s.store(dentryKey(h.Dir, stored), e)
		return
	}
	links := -subdirs(h.Type)
	switch {
	case h.Change == NameAdded:
		s.putDentry(dir, h.Name, dentryRec{Inode: h.Inode, Type: h.Type, Marked: h.Marked}, valueIf(h.Over != 0, e))
		links = -links
	case h.Change == NameRenamed:
		s.dropDentry(dir, h.Name, e, Event{})
	case h.Type == object.TypeDirectory:
		s.dropDentry(dir, h.Name, e, Event{Removed: h.Inode})
	default:
		s.dropDentry(dir, h.Name, e, s.unnamed(h.Inode))
	}
	if h.Change != NameAdded && h.Type != object.TypeDirectory {
		s.recordRemoval(h.Dir, h.Name)
	}
	s.calledAt = h.At
	s.touchDir(dir, links, s.call != nil) // the decider of a batch has made the directory explicit
	s.calledAt = 0
	s.noted(h.Notices, &Result{})
}

// stepApart applies what a step with a Host does to inodes. A Hold takes the link of an unlinked file.
func (s *state) stepApart(c *Step) *Result {
	host, r := s.openDir(c.Host)
	switch {
	case r != nil:
	case c.Put != nil:
		r = s.createNamed(c.Put)
	case c.Move != nil && c.Named != nil:
		if r = s.unchanged(c.Seen); r == nil {
			r = s.renameApart(host, c.Named.Inode, c.Move.NewName)
		}
	case c.Rmdir != nil:
		r = s.rmdirApart(c.Rmdir.Inode)
	case c.Fill != nil:
		if bad := s.unchanged(c.Seen); bad != nil {
			return bad
		}
		return s.fillEmpty(c.Fill)
	default:
		r = &Result{}
	}
	if !r.Failed && host.I.Implicit && host.I.Fragment == nil {
		s.makeExplicit(c.Host)
	}
	return r
}

func (s *state) renameApart(host *inodeRec, id object.InodeID, newName string) *Result {
	r := s.inode(id)
	switch {
	case r == nil || r.I.IsDir():
		return failf(object.KindStale, "another client has removed the file since the call was queued")
	case s.isLocked(r, false):
		return lockedIn()
	case !s.labels().Trusts(&host.I): // the name could pass behind the verifier
		return failf(object.KindUnavailable, "a directory is moving between buckets: try again")
	}
	s.renamed(&r.I)
	r.hint(s.spotIn(host, newName))
	s.changed(r)
	return &Result{Made: id}
}

func (s *state) rmdirApart(id object.InodeID) *Result {
	dir, bad := s.emptyDir(id)
	if bad != nil {
		return bad
	}
	if dir != nil {
		s.dropDir(dir)
	}
	return &Result{}
}

// batch returns the command's Batch, by itself or as the deciding step of a transaction, or nil.
func (c *Command) batch() *Batch {
	if c.Decide != nil {
		return c.Decide.Batch
	}
	return c.Batch
}

// QueuedBy returns the holder whose batch a transaction is. It is zero for any other transaction.
func (v *View) QueuedBy(id TxID) (HolderID, error) {
	var rec struct {
		Holder HolderID `cbor:"7,keyasint"`
	}
	_, err := v.load(txKey(keyTx, id), &rec)
	return rec.Holder, err
}
