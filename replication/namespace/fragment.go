package namespace

import (
	"cmp"

	"github.com/skshohagmiah/bucketdb/internal/namehash"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A fragment behaves like a directory of its own. This file has the differences: which names it has,
// which attributes it shares with its directory, and what a listing needs. Since formats.Splits.

// FirstMovable sorts before every name that a split moves, and after the hidden ones, which stay.
const FirstMovable = "\x01"

func fragmentIndex(split *object.Split, name string) uint64 {
	return namehash.Of(name) / split.Ways % uint64(len(split.Fragments))
}

// FragmentFor returns the fragment to which a split moves a name.
func FragmentFor(split *object.Split, name string) object.InodeID {
	return split.Fragments[fragmentIndex(split, name)]
}

// MovedTo returns the fragment to which a name has moved, or 0. split may be nil.
func MovedTo(split *object.Split, name string) object.InodeID {
	if split == nil || isHidden(name) || !split.Moved.Covers(name) {
		return 0
	}
	return FragmentFor(split, name)
}

// Redirect is the answer of an inode that is split to a request that needs its fragments. A View
// returns it as an error.
type Redirect struct {
	Dir   object.InodeID `cbor:"1,keyasint"`
	Split *object.Split  `cbor:"2,keyasint"`
	// Locked means that the name is only about to move.
	Locked bool `cbor:"3,keyasint,omitempty"`
}

// Error implements error.
func (r *Redirect) Error() string { return "the directory is being split" }

func redirect(d *inodeRec, locked bool) *Result {
	to := &Redirect{Dir: d.I.ID, Split: d.I.Split, Locked: locked}
	return &Result{Failed: true, Kind: object.KindConflict, Message: to.Error(), Again: true, replan: true, Redirect: to}
}

// refuseName refuses a change of a name, without a directory's "/", that d does not have, or that is
// locked. d may be nil.
func refuseName(d *inodeRec, name string) *Result {
	if d == nil {
		return nil
	}
	switch split, f := d.I.Split, d.I.Fragment; {
	case f != nil && (isHidden(name) || namehash.Of(name)%f.Ways != f.Index || !f.Received.Covers(name)):
		return failf(object.KindStale, "inode %s is not the directory of this name", d.I.ID)
	case split == nil || isHidden(name):
	case split.Moved.Covers(name):
		return redirect(d, false)
	case split.Moving != nil && split.Moving.Covers(name):
		return redirect(d, true)
	}
	return nil
}

// openDirFor is openDir for a change of one name.
func (s *state) openDirFor(id object.InodeID, name string) (*inodeRec, *Result) {
	d, bad := s.openDir(id)
	if bad == nil {
		bad = refuseName(d, name)
	}
	if bad != nil {
		return nil, bad
	}
	return d, nil
}

// refuseStored is refuseName for a stored name in a directory that is not at hand.
func (s *state) refuseStored(dir object.InodeID, stored string) *Result {
	name, _ := plainName(stored)
	return refuseName(s.inode(dir), name)
}

// SharedAttrs are the attributes of a directory that its new entries depend on. Each fragment has a copy.
type SharedAttrs struct {
	Mode       uint32        `cbor:"1,keyasint,omitempty"`
	UID        uint32        `cbor:"2,keyasint,omitempty"`
	GID        uint32        `cbor:"3,keyasint,omitempty"`
	DefaultACL string        `cbor:"4,keyasint,omitempty"`
	Scheme     object.Scheme `cbor:"5,keyasint,omitempty"`
	Implicit   bool          `cbor:"6,keyasint,omitempty"`
}

// SharedAttrsOf returns those of a directory or fragment.
func SharedAttrsOf(i *object.Inode) SharedAttrs {
	return SharedAttrs{i.Mode, i.UID, i.GID, string(i.Xattrs[object.XattrDefaultACL]), i.Scheme, i.Implicit}
}

func (a SharedAttrs) setIn(fragment *object.Inode) {
	fragment.Mode, fragment.UID, fragment.GID, fragment.Scheme, fragment.Implicit = a.Mode, a.UID, a.GID, a.Scheme, a.Implicit
	if fragment.Xattrs = nil; a.DefaultACL != "" {
		fragment.Xattrs = map[string][]byte{object.XattrDefaultACL: []byte(a.DefaultACL)}
	}
}

// ShareAttrs passes a change of the SharedAttrs, or an mtime that was set, on to a fragment. It is a
// deferred operation.
type ShareAttrs struct {
	Fragment object.InodeID `cbor:"1,keyasint"`
	// Index is the entry that caused it. An earlier one that arrives later does nothing.
	Index uint64      `cbor:"2,keyasint"`
	Attrs SharedAttrs `cbor:"3,keyasint"`
	// MtimeSet is as in inodeRec.
	MtimeSet uint64 `cbor:"4,keyasint,omitempty"`
}

func (r *inodeRec) sharing() ShareAttrs {
	return ShareAttrs{Attrs: SharedAttrsOf(&r.I), MtimeSet: r.MtimeSet}
}

// shareChanges owes the fragments what has changed in an inode that is about to be stored.
func (s *state) shareChanges(r *inodeRec) {
	if r.I.Split == nil || r.sharing() == r.shared {
		return
	}
	r.shared = r.sharing()
	for _, fragment := range r.I.Split.Fragments {
		c := r.shared
		c.Fragment, c.Index = fragment, s.index
		s.owe(fragment.Partition(), &Decide{ShareAttrs: &c})
	}
}

func (s *state) shareAttrs(c *ShareAttrs) *Result {
	if r := s.inode(c.Fragment); r != nil && c.Index >= r.SharedAt {
		if c.Attrs.setIn(&r.I); c.MtimeSet > r.MtimeSet {
			r.I.Mtime, r.MtimeSet = 0, c.MtimeSet
		}
		r.SharedAt = c.Index
		s.storeInode(r)
	}
	return &Result{}
}

func (s *state) makeExplicit(dir object.InodeID) *Result {
	if r := s.inode(dir); r != nil && r.I.Implicit {
		r.I.Implicit = false
		s.changed(r)
	}
	return &Result{}
}

// WithFragments returns a directory as clients see it: with the times and the subdirectories of all
// its fragments.
func WithFragments(dir *object.Inode, fragments []*object.Inode) *object.Inode {
	whole, changed := *dir, int64(0)
	for _, f := range fragments {
		whole.Nlink += f.Nlink - 2
		whole.Ctime, changed = max(whole.Ctime, f.Ctime), max(changed, f.Mtime)
	}
	if changed != 0 && dir.Mtime > dir.Ctime { // since its mtime was set to the future
		whole.Mtime = changed
	} else if changed != 0 {
		whole.Mtime = max(whole.Mtime, changed)
	}
	return &whole
}

// Emptied is a split implicit directory that may have lost its last entry.
type Emptied struct {
	Dir object.InodeID `cbor:"1,keyasint"`
	At  *Cascade       `cbor:"2,keyasint"`
}

// recentChanges is how many of its last changed names a fragment keeps.
const recentChanges = 64

func recentPrefix(dir object.InodeID) []byte { return be64([]byte{keyRecent}, uint64(dir)) }

func recentKey(dir object.InodeID, change uint64) []byte {
	return append(recentPrefix(dir), byte(change%recentChanges))
}

// noteName records that a stored name of a split directory changes. The caller stores d.
func (s *state) noteName(d *inodeRec, stored string) {
	if d.I.IsFragmented() {
		d.I.NameChanges++
		s.storeRaw(recentKey(d.I.ID, d.I.NameChanges), []byte(stored))
	}
}

// dropSplitRecords drops what a split directory or a fragment has besides its inode.
func (s *state) dropSplitRecords(d *inodeRec) {
	for change := range min(d.I.NameChanges+1, recentChanges) {
		s.drop(recentKey(d.I.ID, change))
	}
	s.drop(splitKey(d.I.ID))
}

// NamesUnchanged reports whether none of the stored names that matter has changed in a split directory
// or fragment since its NameChanges was since. It reports false if that is too long ago to tell.
func (v *View) NamesUnchanged(now *object.Inode, since uint64, matters func(stored string) bool) (bool, error) {
	changes := now.NameChanges - since
	if changes == 0 || changes > recentChanges {
		return changes == 0, nil
	}
	unchanged := true
	err := v.snap.Ascend(recentPrefix(now.ID), after(recentPrefix(now.ID)), func(k, stored []byte) (bool, error) {
		age := (now.NameChanges - uint64(k[len(k)-1])) % recentChanges
		unchanged = age >= changes || !matters(string(stored))
		return unchanged, nil
	})
	return unchanged, err
}

// Naming reserves a free name for an inode that the decider creates, with an ID that was reserved for
// a holder before the directory was split. Committed: the name leads to it.
type Naming struct {
	Dir    object.InodeID  `cbor:"1,keyasint"`
	Name   string          `cbor:"2,keyasint"`
	Inode  object.InodeID  `cbor:"3,keyasint"`
	Type   object.FileType `cbor:"4,keyasint"`
	Unused Unused          `cbor:"210,keyasint,omitzero"` // as in Put
}

func (s *state) markNaming(h *Naming, ref *TxRef) *Result {
	dir, bad := s.openDirFor(h.Dir, h.Name)
	if bad == nil {
		bad = cmp.Or(s.free(h.Dir, h.Name, true), s.checkUnused(h.Unused, h.Dir, h.Name))
	}
	if bad != nil {
		return bad
	}
	s.storeNewDentry(dir, storedName(h.Name, h.Type), dentryRec{Inode: h.Inode, Type: h.Type, Tx: ref})
	s.noteName(dir, storedName(h.Name, h.Type))
	s.storeInode(dir)
	return &Result{}
}

func (s *state) finishNaming(h *Naming, c *Finish) {
	stored := storedName(h.Name, h.Type)
	e, dir := s.dentry(h.Dir, stored), s.inode(h.Dir)
	switch {
	case e == nil || dir == nil || e.Tx == nil || e.Tx.ID != c.Tx:
	case c.Committed:
		s.putDentry(dir, h.Name, dentryRec{Inode: h.Inode, Type: h.Type}, nil)
		s.touchDir(dir, subdirs(h.Type), true)
	default:
		s.drop(dentryKey(h.Dir, stored))
	}
}

// createNamed creates the inode of a Naming, as a Put in the split directory itself would.
func (s *state) createNamed(c *Put) *Result {
	dir, bad := s.openDir(c.Dir)
	switch {
	case bad != nil:
		return bad
	case c.Delegated == nil || c.Delegated.ID == 0:
		return failf(object.KindInvalid, "the new inode needs a reserved ID")
	case !s.labels().Trusts(&dir.I): // the fragment may have another label
		return failf(object.KindUnavailable, "a directory is moving between buckets: try again")
	case !c.Node.IsDir():
		return s.createFile(c, dir, nil)
	}
	if bad := s.useIDs(c.Delegated); bad != nil {
		return bad
	}
	r := s.reservedDir(c, dir)
	r.hint(s.spotIn(dir, c.Name))
	s.storeDir(dir, r)
	return &Result{Inode: &r.I}
}
