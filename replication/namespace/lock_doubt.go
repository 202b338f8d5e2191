package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Before formats.Rules24, an entry has one time for its stamps and for object locks. A proposer that doubts
// the date must give it the latest, or files would expire early. Apply then misses the locks that end between
// the earliest date and the latest, so the proposer looks for those first. Every refusal by state.earliest
// has its counterpart in this file.

// CheckDoubtedLocks refuses a command that a lock would stop at the time earliest, but not at c.Now. It also
// refuses to set such a lock, which a command that has just been checked would miss. It calls open for a view
// of the command's partition, if it needs one.
//
// A peer does not share the doubt, and may set such a lock after the check. So in the buckets for which
// peersMayLock is true, the command is refused if any lock could stop it. peersMayLock is nil on a lone node.
func (c *Command) CheckDoubtedLocks(earliest int64, peersMayLock func(bucket object.InodeID) bool, open func() (*View, error)) error {
	d := lockDoubt{earliest: earliest, latest: c.Now, peersMayLock: peersMayLock, open: open}
	d.command(c)
	if d.view != nil {
		d.view.Close()
	}
	if d.err == nil && d.exposed && !d.found {
		return object.Errorf(object.KindUnavailable, "until the upgrade is finished, this node cannot change a version in a bucket with object lock")
	}
	if d.err != nil || !d.found {
		return d.err
	}
	kind := locked().Kind
	if d.queued { // the mount must keep its other changes
		kind = object.KindUnavailable
	}
	return object.Errorf(kind, "it is not certain whether the object's lock has ended")
}

// lockDoubt searches a command for a lock that ends between two times.
type lockDoubt struct {
	earliest, latest int64
	open             func() (*View, error)
	view             *View
	peersMayLock     func(bucket object.InodeID) bool
	decides          *TxID // the transaction, if the command is its decision
	found, queued    bool
	exposed          bool // a peer could give one of the files such a lock
	err              error
}

func (d *lockDoubt) command(c *Command) {
	d.step(&Step{Put: c.Put, Unlink: c.Unlink, Move: c.Move, SetAttr: c.SetAttr, Fill: c.Splice})
	switch {
	case c.SetXattr != nil:
		d.changes(c.SetXattr.Inode)
	case c.Draft != nil:
		d.changes(c.Draft.Inode)
	case c.Publish != nil && !c.Publish.Discard:
		d.changes(c.Publish.Inode)
	case c.Batch != nil:
		d.queued = !c.Batch.Single
		for i := range c.Batch.Steps {
			d.step(&c.Batch.Steps[i])
		}
	case c.Prepare != nil:
		for i := range c.Prepare.Halves {
			d.participant(&c.Prepare.Halves[i])
		}
	case c.Decide != nil:
		d.decision(c.Decide)
	}
}

func (d *lockDoubt) decision(c *Decide) {
	d.decides = &c.Tx
	d.command(&Command{Put: c.Put, Unlink: c.Unlink, SetAttr: c.SetAttr, Splice: c.Splice, SetXattr: c.SetXattr, Batch: c.Batch})
	if c.PutDentry != nil {
		d.unlinks(d.named(c.PutDentry.Dir, c.PutDentry.Name))
	}
	if c.Links != nil {
		for _, link := range *c.Links {
			d.unlinks(d.named(link.Dir, link.Name))
		}
	}
}

func (d *lockDoubt) participant(h *Half) {
	switch {
	case h.Moving != nil && !h.Moving.Back:
		d.changes(h.Moving.Inode)
	case h.SaveFile != nil && h.SaveFile.Unlocked:
		d.changes(h.SaveFile.Inode)
	case h.Hold != nil && h.Hold.Final:
		d.passes(d.inode(h.Hold.Inode).I.Retain, h.Hold.Bypass)
	case h.Hold != nil && h.Hold.Seen != nil:
		d.unlinks(h.Hold.Inode)
	}
}

func (d *lockDoubt) step(c *Step) {
	vacates := func(dir object.InodeID, name string) {
		saves := func(e VersionEdit) bool { return e.Saved != "" && e.At.Dir == dir && e.At.Name == name }
		if !slices.ContainsFunc(c.edits(), saves) && (c.Displaced == nil || c.Displaced.Name == "") {
			d.unlinks(d.named(dir, name))
		}
	}
	switch {
	case c.Put != nil:
		vacates(c.Put.Dir, c.Put.Name)
	case c.Unlink != nil:
		vacates(c.Unlink.Dir, c.Unlink.Name)
	case c.Move != nil && c.Host != 0 && c.Named != nil:
		d.changes(c.Named.Inode)
	case c.Move != nil:
		if !c.Move.Back {
			d.changes(d.named(c.Move.Dir, c.Move.Name))
		}
		vacates(c.Move.NewDir, c.Move.NewName)
	case c.Fill != nil:
		d.changes(c.Fill.Inode)
	case c.SetAttr != nil:
		d.setAttr(c.SetAttr)
	}
	for _, e := range c.edits() {
		for _, suffix := range e.Dropped {
			dir := e.Dir
			for _, name := range e.Below {
				dir = d.named(dir, storedName(name, object.TypeDirectory))
			}
			d.unlinks(d.named(dir, VersionName(e.At.Name, suffix)))
		}
	}
}

func (d *lockDoubt) setAttr(c *SetAttr) {
	if c.changesDescription() || c.Size != nil || c.Unlocked {
		d.changes(c.Inode)
	}
	if c.Retain != nil {
		l := d.inode(c.Inode).I.Retain
		d.found = d.found || l.Allows(c.Retain, d.earliest, c.Bypass) != l.Allows(c.Retain, d.latest, c.Bypass)
		d.passes(c.Retain, false)
	}
}

func (d *lockDoubt) changes(id object.InodeID) { d.passes(d.inode(id).I.Retain, false) }

// unlinks is the counterpart of state.lastLocked.
func (d *lockDoubt) unlinks(id object.InodeID) {
	if d.isSaved(id) {
		return
	}
	if r := d.inode(id); r.I.Nlink <= 1 && !r.LockCopied {
		d.passes(r.I.Retain, false)
	}
}

// isSaved reports whether a participant of the command's transaction has saved a file, which has another name.
// No peer can remove that version before the decision.
func (d *lockDoubt) isSaved(id object.InodeID) bool {
	if d.decides == nil || id == 0 {
		return false
	}
	var r inodeRec
	d.load(inodeKey(id), &r)
	return r.Saving != nil && r.Saving.ID == *d.decides && r.I.Nlink > 1
}

// passes ignores a legal hold, which may be lifted before the command is applied.
func (d *lockDoubt) passes(l *object.Retention, bypass bool) {
	if l != nil {
		period := object.Retention{Mode: l.Mode, Until: l.Until}
		d.found = d.found || period.Holds(d.earliest, bypass) && !period.Holds(d.latest, bypass)
	}
}

// inode returns the zero record for an inode that is not in this partition.
func (d *lockDoubt) inode(id object.InodeID) (r inodeRec) {
	if id != 0 {
		d.load(inodeKey(id), &r)
	}
	if r.I.ID != 0 && !r.I.IsDir() && d.peersMayLock != nil && d.err == nil {
		d.expose(&r.I)
	}
	return r
}

// expose considers what a peer can do to the lock of a file. It cannot shorten a compliance retention.
func (d *lockDoubt) expose(file *object.Inode) {
	switch l := file.Retain; {
	case l != nil && l.Mode == object.Compliance && l.Until > d.latest:
	case l.Holds(d.earliest, false):
		d.found = true
	case !d.exposed:
		d.exposed, d.err = d.view.MayBeIn(file, d.peersMayLock)
	}
}

func (d *lockDoubt) named(dir object.InodeID, stored string) object.InodeID {
	var e dentryRec
	d.load(dentryKey(dir, stored), &e)
	return e.Inode
}

func (d *lockDoubt) load(key []byte, into any) {
	if d.view == nil && d.err == nil {
		d.view, d.err = d.open()
	}
	if d.err == nil {
		_, d.err = d.view.load(key, into)
	}
}
