package namespace

import (
	"cmp"
	"math"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file has what a step of a batch does in a bucket with versioning or a webhook. All of it is
// since formats.Tenants. See ../internal/tree/pipeline/DESIGN.md.

// MaxVersionDirs is how many directories of noncurrent versions one batch may create. They take the
// inode IDs that its steps leave, so the batch must reserve none.
const MaxVersionDirs = math.MaxUint8 - MaxSteps

// Displaced is the file whose name an Unlink removes or a Move replaces, in a versioned bucket. If
// the name leads elsewhere, the step has to be prepared again.
type Displaced struct {
	Inode object.InodeID `cbor:"1,keyasint,omitempty"` // 0: the name is free
	Btime int64          `cbor:"2,keyasint,omitempty"`
	// Name, if set, is its link as a noncurrent version, in the directory at the path Below under
	// Dir. The step creates what is missing of that path. All of it is in this partition.
	Name  string         `cbor:"3,keyasint,omitempty"`
	Dir   object.InodeID `cbor:"4,keyasint,omitempty"`
	Below []string       `cbor:"5,keyasint,omitempty"`
}

// Reborn makes the file that a Move renames the latest version of its new key.
type Reborn struct {
	After int64 `cbor:"1,keyasint"` // the birth time of the key's other versions
	Btime int64 `cbor:"2,keyasint"`
	Null  bool  `cbor:"3,keyasint,omitempty"`
}

// Apply changes the file, unless it is such a version already.
func (c *Reborn) Apply(file *object.Inode) {
	if file.Btime <= c.After || file.Null != c.Null {
		file.Btime, file.Null = max(file.Btime, c.Btime), c.Null
	}
}

// isSingleCall reports whether a batch is one call in a versioned bucket, which any client may send.
func (c *Batch) isSingleCall() bool {
	return len(c.Steps) == 1 && (c.Single || c.Steps[0].Displaced != nil) && !c.Reserve
}

// DisplacedAt returns the name whose file the step may displace.
func (c *Step) DisplacedAt() (at object.Spot, ok bool) {
	switch {
	case c.Unlink != nil:
		return object.Spot{Dir: c.Unlink.Dir, Name: c.Unlink.Name}, true
	case c.Move != nil && !c.Move.NoReplace:
		return object.Spot{Dir: c.Move.NewDir, Name: c.Move.NewName}, true
	}
	return at, false
}

func (c *Step) notices() []Notice {
	if c.Notices == nil {
		return nil
	}
	return *c.Notices
}

func errReplan() *Result {
	return &Result{Failed: true, Kind: object.KindConflict, Message: "the versions of the file changed concurrently", Again: true, replan: true}
}

// keepDisplaced links the file that a step displaces as a noncurrent version. It returns the file's
// earlier state if it has done that, or else a refusal, if any.
func (s *state) keepDisplaced(step *Step) (before *inodeRec, _ *Result) {
	c := step.Displaced
	at, ok := step.DisplacedAt()
	if c == nil || !ok {
		return nil, nil
	}
	e, r := s.dentry(at.Dir, at.Name), s.inode(c.Inode)
	switch {
	case e == nil && c.Inode != 0, e != nil && e.Inode != c.Inode, r != nil && r.I.Btime != c.Btime:
		return nil, errReplan()
	case c.Name == "" || r == nil:
		return nil, nil
	case r.Hold != nil:
		return nil, meet(r.Hold)
	}
	if m := step.Move; m != nil {
		if from := s.dentry(m.Dir, m.Name); from == nil || from.Inode == c.Inode { // it replaces nothing
			return nil, nil
		}
	}
	dir, bad := s.versionsDir(c.Dir, c.Below)
	if bad != nil {
		return nil, bad
	}
	switch kept := s.dentry(dir.I.ID, c.Name); {
	case kept == nil:
	case kept.Tx != nil:
		return nil, meet(kept.Tx)
	case kept.Inode == c.Inode:
		return nil, nil
	default:
		return nil, errReplan()
	}
	if linked := s.linkHere(&LinkHere{Inode: c.Inode, Dir: dir.I.ID, Name: c.Name, Version: true}); linked.Failed {
		return nil, linked
	}
	return r, nil
}

// versionsDir returns the directory at a path below another, and creates those that are missing.
func (s *state) versionsDir(id object.InodeID, below []string) (*inodeRec, *Result) {
	for {
		dir, bad := s.openDir(id)
		switch {
		case bad != nil && bad.Meet == nil: // it went with its last version, or is in another partition
			return nil, errReplan()
		case bad != nil || len(below) == 0:
			return dir, bad
		}
		if bad := refuseName(dir, below[0]); bad != nil {
			return nil, bad
		}
		if e := s.dentry(id, below[0]+"/"); e != nil {
			id = e.Inode
		} else if s.births == math.MaxUint8 {
			return nil, errReplan()
		} else {
			id = s.newID()
			made := &inodeRec{I: object.Inode{ID: id, Type: object.TypeDirectory, Mode: 0o755, Implicit: true,
				Atime: s.now, Mtime: s.now, Ctime: s.now, Btime: s.now}}
			if add := func() { s.addDir(dir, below[0], made, false) }; isHidden(below[0]) {
				s.quietly(dir.I.ID, add)
			} else {
				add()
			}
		}
		below = below[1:]
	}
}

// isHidden reports whether a name is that of the directory of a bucket's noncurrent versions.
func isHidden(name string) bool { return strings.HasPrefix(name, "\x00") }

// quietly makes a change that no mount shows: to a file's links as a version, or to the hidden name
// in a bucket's root. The inode keeps its state, on which a queued call may be conditional.
func (s *state) quietly(id object.InodeID, change func()) {
	before := s.inode(id)
	if change(); before != nil {
		s.restoreStamps(before)
	}
}

func (s *state) restoreStamps(before *inodeRec) {
	if r := s.inode(before.I.ID); r != nil && r.I.Nlink > 0 {
		r.I.Mtime, r.I.Ctime, r.I.Change = before.I.Mtime, before.I.Ctime, before.I.Change
		r.Trail = before.Trail
		s.storeInode(r)
	}
}

// decideLinks adds all of the names, or none.
func (s *state) decideLinks(links *[]PutDentry, tx *TxID) *Result {
	for _, l := range *links {
		dir, bad := s.openDirFor(l.Dir, l.Name)
		if bad == nil {
			bad = cmp.Or(s.free(l.Dir, l.Name, false), s.checkCounted(l.Type, l.Counted, dir))
		}
		if bad != nil {
			return bad
		}
	}
	for i := range *links {
		if r := s.decidePutDentry(&(*links)[i], tx); r.Failed {
			return r
		}
	}
	return &Result{}
}

// completeStep gives the file that a step has renamed its birth time, and stores the step's events.
// r is the step's result.
func (s *state) completeStep(c *Step, r *Result) {
	if c.Put != nil && c.Put.Node.At != nil && r.Inode != nil {
		s.store(unsettledKey(r.Inode.ID), &unsettledRec{Since: s.now, Unreported: true})
	}
	notices, about := c.notices(), &Result{}
	if c.Move != nil {
		notices, about.Inode = s.completeMove(c, r.Made)
	} else if c.LinkHere != nil {
		about.Inode = r.Inode
	}
	if len(notices) > 0 {
		s.idle = false
		s.noted(notices, about)
	}
}

// completeMove returns the events of a step that has renamed a file, and the file if it is local.
// id is 0 if both names led to it.
func (s *state) completeMove(c *Step, id object.InodeID) (notices []Notice, file *object.Inode) {
	if id == 0 || c.Reborn == nil && c.Notices == nil {
		return nil, nil
	}
	if r := s.inode(id); r != nil {
		if file = &r.I; c.Reborn != nil {
			c.Reborn.Apply(file)
			s.storeInode(r)
		}
	}
	// A rename of a batch is of a new file to an unused name. If the receiver has never heard of the old
	// name, it is told of the file only under the new one.
	var pending unsettledRec
	s.load(unsettledKey(id), &pending)
	for _, n := range c.notices() {
		if n.Event == "" { // the name under which later writes are reported
			n.Inode = id
		}
		if !pending.Unreported || c.Named == nil || s.inRun {
			notices = append(notices, n)
		} else if n.Event == "" {
			s.setWatchedName(id, n.At)
		}
	}
	return s.noticesOfRename(id, notices), file
}
