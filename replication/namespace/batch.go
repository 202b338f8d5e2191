package namespace

import (
	"cmp"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MaxSteps bounds a Batch. Each step may leave one piece of garbage, whose ordinal is a byte.
const MaxSteps = 128

// Batch is a run of calls that the command's holder has queued, all in this partition. The steps
// are applied in order until one is refused. If that is the first, the entry fails; otherwise
// Result.Length counts those that were applied. Since formats.Delegations.
type Batch struct {
	Steps []Step `cbor:"1,keyasint"`
	// Reserve reserves this entry's inode IDs for the holder, if every step is applied.
	Reserve bool `cbor:"2,keyasint,omitempty"`
	// Single marks a batch that no holder has queued. If it has one step, any client may send it, and gets
	// the result of its operation. Since formats.VersionEdits.
	Single bool `cbor:"210,keyasint,omitempty"`
}

// Step has exactly one operation.
type Step struct {
	// Named, if set, is a condition.
	Named *Named `cbor:"1,keyasint,omitempty"`
	// At is when the call was made. It becomes the mtime of a directory whose entries change.
	At int64 `cbor:"2,keyasint,omitempty"`
	// Seen, if set, is a condition. Since formats.QueuedConditions.
	Seen *Seen `cbor:"3,keyasint,omitempty"`

	// Displaced and Reborn keep a bucket's versions.
	// Notices are stored if the step is applied. Since formats.Tenants.
	Displaced *Displaced `cbor:"140,keyasint,omitempty"`
	Reborn    *Reborn    `cbor:"141,keyasint,omitempty"`
	Notices   *[]Notice  `cbor:"143,keyasint,omitempty"` // a pointer, so that steps stay comparable
	// Host, if set, says that the step's names are in a split directory, and that participants change
	// them. It is the part of that directory in this partition. Since formats.SplitDelegations.
	Host object.InodeID `cbor:"170,keyasint,omitempty"`
	// Versions takes the place of Displaced since formats.VersionEdits.
	Versions *[]VersionEdit `cbor:"210,keyasint,omitempty"`
	// Call makes it a step of a run. Since formats.QueuedLog.
	Call *Call `cbor:"220,keyasint,omitempty"`

	// Put creates a file or a directory, with a reserved ID. A directory is born claimed.
	Put     *Put        `cbor:"10,keyasint,omitempty"`
	Unlink  *Unlink     `cbor:"11,keyasint,omitempty"`
	Move    *Move       `cbor:"12,keyasint,omitempty"`
	SetAttr *SetAttr    `cbor:"13,keyasint,omitempty"`
	Claim   *ClaimNames `cbor:"14,keyasint,omitempty"`
	// Rmdir removes an empty directory that lives in its parent's partition. Since protocol 12.
	Rmdir *DropDentry `cbor:"15,keyasint,omitempty"`
	// Fill writes the first content of the file that Named leads to, and ends its mark. Since
	// formats.QueuedTrees.
	Fill *Splice `cbor:"16,keyasint,omitempty"`
	// Vacant is for a step that only adds a delete marker. Since formats.VersionEdits.
	Vacant *Vacant `cbor:"211,keyasint,omitempty"`
	// Only a run has these. Arrive is the new name of a file whose link count or old name is a participant's.
	Write    *Splice    `cbor:"221,keyasint,omitempty"`
	SetXattr *SetXattr  `cbor:"222,keyasint,omitempty"`
	LinkHere *LinkHere  `cbor:"223,keyasint,omitempty"`
	Arrive   *PutDentry `cbor:"224,keyasint,omitempty"`
	Pass     *Pass      `cbor:"225,keyasint,omitempty"`
}

// ClaimNames claims a directory for batches, and marks the names that the holder may remove. That of
// a directory ends with a slash.
type ClaimNames struct {
	Dir   object.InodeID `cbor:"1,keyasint"`
	Names []string       `cbor:"2,keyasint,omitempty"`
	// Inodes marks the files' inodes too. Since formats.QueuedConditions.
	Inodes bool `cbor:"3,keyasint,omitempty"`
	// Part says that Dir is a split directory or a fragment, and that the holder claims all the others too.
	// Files are marked although their names are in one of those. Since formats.SplitDelegations.
	Part  bool             `cbor:"4,keyasint,omitempty"`
	Files []object.InodeID `cbor:"5,keyasint,omitempty"`
}

// Seen is the state of an inode for which a mount has queued a call.
type Seen struct {
	Inode  object.InodeID `cbor:"1,keyasint"`
	Change uint64         `cbor:"2,keyasint"`
	Ctime  int64          `cbor:"3,keyasint"`
}

// Check fails unless n is in that state. An access time or a compaction raises Change without
// changing the file, and leaves the ctime and the version.
func (c *Seen) Check(n *object.Inode) error {
	if n.Change == c.Change || n.Ctime == c.Ctime && n.Version <= c.Change {
		return nil
	}
	return object.Errorf(object.KindConflict, "another client has changed the file since the call was queued")
}

// unchanged refuses a call whose inode has changed, other than by an earlier step of this entry.
func (s *state) unchanged(c *Seen) *Result {
	if c == nil {
		return nil
	}
	r := s.inode(c.Inode)
	if r == nil {
		return failf(object.KindStale, "another client has removed the file since the call was queued")
	}
	if err := c.Check(&r.I); err != nil && r.I.Change != s.index {
		return failf(object.KindConflict, "%v", err)
	}
	return nil
}

func (s *state) applyBatch(c *Batch) *Result {
	if s.holder.IsZero() && !c.isSingleCall() || len(c.Steps) > MaxSteps {
		return failf(object.KindInvalid, "a batch needs an idempotency token, and has up to %d steps", MaxSteps)
	}
	defer func() { s.calledAt = 0 }()
	s.pendingPuts = 0
	for i := range c.Steps {
		s.pendingPuts += valueIf(c.Steps[i].Put != nil, 1)
	}
	if c.IsRun() {
		return s.applyRun(c)
	}
	if c.Single && c.isSingleCall() {
		return s.applySingle(&c.Steps[0])
	}
	out := &Result{}
	for i := range c.Steps {
		r := s.step(&c.Steps[i])
		s.pendingPuts -= valueIf(c.Steps[i].Put != nil, 1)
		if r.Failed && i == 0 {
			r.Again = r.replan // there is no path to resolve
			return r
		}
		if r.Failed {
			return out
		}
		s.completeStep(&c.Steps[i], r)
		out.Length, out.Apart = out.Length+1, append(out.Apart, r.Apart...)
	}
	if c.Reserve {
		s.useIDs(&DelegatedPut{Reserve: true})
	}
	return out
}

func (s *state) applySingle(c *Step) *Result {
	r := s.step(c)
	if r.Failed {
		return r
	}
	if r.Length = 1; c.Move != nil {
		s.completeStep(c, r)
	} else {
		s.noted(c.notices(), r)
	}
	return r
}

func (s *state) step(c *Step) *Result {
	if c.Host != 0 {
		return s.stepApart(c)
	}
	if bad := cmp.Or(s.named(c.Named), s.unchanged(c.Seen)); bad != nil {
		return bad
	}
	if c.Versions != nil {
		s.calledAt = c.At
		return s.editingVersions(c)
	}
	linked, bad := s.keepDisplaced(c)
	if bad != nil {
		return bad
	}
	s.calledAt = c.At
	r := stepOps.apply(s, c)
	if r.Failed && linked != nil { // listings hide the link, and the next attempt reuses it
		s.restoreStamps(linked)
	}
	return r
}

func (s *state) putOrMkdir(c *Put) *Result {
	if c.Delegated != nil && c.Node.IsDir() {
		return s.mkdir(c)
	}
	return s.put(c, nil)
}

// mkdir creates a directory in its parent's partition, which needs no transaction.
func (s *state) mkdir(c *Put) *Result {
	parent, bad := s.openDirFor(c.Dir, c.Name)
	if bad == nil {
		bad = s.free(c.Dir, c.Name, true)
	}
	if bad == nil {
		bad = s.useIDs(c.Delegated)
	}
	if bad != nil {
		return bad
	}
	s.addDir(parent, c.Name, s.reservedDir(c, parent), true)
	return &Result{}
}

// reservedDir returns the record of a directory that a holder creates.
func (s *state) reservedDir(c *Put, parent *inodeRec) *inodeRec {
	n := c.Node
	n.ID = c.Delegated.ID
	n.Inherit(&parent.I, c.Umasked)
	c.Delegated.Attr.setOnNew(&n)
	r := &inodeRec{I: n, Claim: Claim{Holder: s.holder, Index: s.index, Batched: true}}
	if s.inRun {
		s.bornHeld(r, parent.I.ID)
	}
	return r
}

// addDir stores a new directory, which has its ID and attributes, under a free name.
func (s *state) addDir(parent *inodeRec, name string, r *inodeRec, mount bool) {
	r.hint(s.spotIn(parent, name))
	s.storeDir(parent, r)
	s.putDentry(parent, name, dentryRec{Inode: r.I.ID, Type: r.I.Type}, nil)
	s.touchDir(parent, 1, mount)
}

func (s *state) storeDir(parent, r *inodeRec) {
	n := &r.I
	n.Version, n.Change, n.Nlink, n.Parent = n.ID.Born(), s.index, 2, parent.I.Directory()
	n.Scheme, n.Bucket = parent.I.Scheme, s.home(parent)
	s.describeNew(n)
	s.storeInode(r)
}

// rmdir removes a directory and its name, which needs no transaction. A dangling name is dropped.
func (s *state) rmdir(c *DropDentry) *Result {
	dir, bad := s.emptyDir(c.Inode)
	if bad != nil {
		return bad
	}
	r := s.decideDropDentry(c, &TxID{})
	if !r.Failed && dir != nil {
		s.dropDir(dir)
	}
	return r
}

// emptyDir returns a directory that one entry can remove, or a refusal. Both are nil if it is gone.
func (s *state) emptyDir(id object.InodeID) (*inodeRec, *Result) {
	dir, bad := s.openDir(id)
	switch {
	case bad != nil && bad.Kind != object.KindStale:
		return nil, bad
	case dir != nil && dir.I.Split != nil:
		return nil, redirect(dir, false)
	case dir != nil && !s.empty(id):
		return nil, failf(object.KindNotEmpty, "the directory is not empty")
	}
	return dir, nil
}

// fill applies a step's Fill to the file that its name leads to.
func (s *state) fill(c *Step) *Result {
	name := c.Named
	if name == nil || name.Inode != c.Fill.Inode {
		return unknownOperation(unknownStepOp)
	}
	out := s.fillEmpty(c.Fill)
	if out.Failed {
		return out
	}
	if e := s.dentry(name.Dir, name.Name); e.Marked {
		e.Marked = false
		s.store(dentryKey(name.Dir, name.Name), e)
	}
	return out
}

func (s *state) fillEmpty(c *Splice) *Result {
	if r := s.inode(c.Inode); r != nil && (r.I.Size != 0 || r.I.Nlink != 1) {
		return failf(object.KindConflict, "another client has changed the file since the call was queued")
	}
	return s.splice(c)
}

func (s *state) claimNames(c *ClaimNames) *Result {
	dir, bad := s.openDir(c.Dir)
	if bad != nil {
		return bad
	}
	switch {
	case c.Part:
	case dir.I.Split != nil:
		return redirect(dir, false)
	case dir.I.Fragment != nil:
		return failf(object.KindStale, "inode %s is no directory", c.Dir)
	}
	out, files := &Result{}, slices.Clip(c.Files)
	for _, name := range c.Names {
		e := s.dentry(c.Dir, name)
		if e != nil && !e.Marked {
			e.Marked = true
			s.store(dentryKey(c.Dir, name), e)
		}
		if e != nil && c.Inodes {
			files = append(files, e.Inode)
		}
	}
	for _, id := range files {
		if r := s.inode(id); r != nil && r.MarkedIn != c.Dir {
			r.MarkedIn = c.Dir
			s.storeInode(r)
		} else if c.Part && id.Partition() != s.part {
			out.Apart = append(out.Apart, id)
		}
	}
	s.renewClaim(dir, true)
	s.storeInode(dir)
	return out
}

// attributes returns the most bytes of metadata and extended attributes that a step brings.
func (c *Batch) attributes() (most int) {
	for i := range c.Steps {
		most = max(most, stepOps.attributes(&c.Steps[i]))
	}
	return most
}

// Creates returns the holder's creates in a command, in order.
func (c *Command) Creates() (puts []*Put) {
	if c.Put != nil && c.Put.Delegated != nil {
		puts = append(puts, c.Put)
	}
	if b := c.batch(); b != nil {
		for _, step := range b.Steps {
			if step.Put != nil && step.Put.Delegated != nil {
				puts = append(puts, step.Put)
			}
		}
	}
	return puts
}

// ClaimedDirs returns the directories that a command claims other than by creating them, once each.
func (c *Command) ClaimedDirs() (dirs []object.InodeID) {
	dirs = c.TakeClaims.anchors()
	for _, put := range c.Creates() {
		if put.Delegated.Claim {
			dirs = append(dirs, put.Dir)
		}
	}
	if b := c.batch(); b != nil {
		for _, step := range b.Steps {
			if step.Claim != nil {
				dirs = append(dirs, step.Claim.Dir)
			}
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// RemovedDirs returns the directories that a command removes without a transaction, other than by a
// queued call.
func (c *Command) RemovedDirs() (dirs []object.InodeID) {
	if c.Batch != nil {
		for _, step := range c.Batch.Steps {
			if step.Rmdir != nil && step.Named == nil {
				dirs = append(dirs, step.Rmdir.Inode)
			}
		}
	}
	return dirs
}
