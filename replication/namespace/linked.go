package namespace

import (
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A footprint counts a file that a command reaches by name as its directory. That is too little if a
// mount has the file through another directory. A command therefore declares such files in Linked, and is
// refused if it lacks one. Step.Named is no declaration: a released mount names any inode there, unauthorized.
// All of it is since formats.QueuedLog.

// reach is a name through which a command may change a file. inode is 0 unless the command knows it.
type reach struct {
	at    object.Spot
	inode object.InodeID
}

type reaches []reach

func (r *reaches) add(dir object.InodeID, name string, inode object.InodeID) {
	*r = append(*r, reach{object.Spot{Dir: dir, Name: name}, inode})
}

func (r *reaches) addPut(c *Put) {
	if c != nil && !c.Exclusive && !c.Free {
		r.add(c.Dir, c.Name, c.Inode)
	}
}

func (r *reaches) addUnlink(c *Unlink) {
	if c != nil {
		r.add(c.Dir, c.Name, c.Inode)
	}
}

func (r *reaches) addMove(c *Move) {
	if c == nil {
		return
	}
	if r.add(c.Dir, c.Name, 0); !c.NoReplace || c.Exchange {
		r.add(c.NewDir, c.NewName, 0)
	}
}

func (r *reaches) addBatch(c *Batch) {
	if c == nil {
		return
	}
	for i := range c.Steps {
		step := &c.Steps[i]
		if step.Host != 0 { // it reaches files by their IDs
			continue
		}
		r.addPut(step.Put)
		r.addUnlink(step.Unlink)
		r.addMove(step.Move)
		for _, e := range step.edits() {
			if e.Saved != "" && e.Inode != 0 {
				r.add(e.At.Dir, e.At.Name, e.Inode)
			}
		}
	}
}

// reaches returns the names through which a command may change existing files. What a batch moves has one
// of these names before the entry, so it is enough to look them up then.
func (c *Command) reaches() (r reaches) {
	r.addPut(c.Put)
	r.addUnlink(c.Unlink)
	r.addMove(c.Move)
	r.addBatch(c.batch())
	if d := c.Decide; d != nil {
		r.addPut(d.Put)
		r.addUnlink(d.Unlink)
		if p := d.PutDentry; p != nil && p.Replace != 0 {
			r.add(p.Dir, p.Name, p.Replace)
		}
	}
	if c.Prepare != nil {
		r.addHalves(c.Prepare.Halves)
	}
	return r
}

func (r *reaches) addHalves(halves []Half) {
	for _, h := range halves {
		if m := h.Moving; m != nil && m.Type != object.TypeDirectory {
			r.add(m.Dir, m.Name, m.Inode)
		}
		if w := h.Swap; w != nil && w.Type != object.TypeDirectory {
			r.add(w.Dir, w.Name, w.Inode)
		}
	}
}

// ReachesFiles reports whether the command needs ChecksLinks.
func (c *Command) ReachesFiles() bool { return len(c.reaches()) > 0 }

// undeclared returns the files of a partition that a command has to add to Linked. load reads a record.
func (c *Command) undeclared(part object.PartitionID, load func(key []byte) ([]byte, bool)) (files []object.InodeID) {
	record := func(id object.InodeID) *inodeRec {
		if id == 0 || id.Partition() != part {
			return nil
		}
		if b, ok := load(inodeKey(id)); ok {
			if r, err := decodeInodeRec(b); err == nil { // the operation reports damage
				return r
			}
		}
		return nil
	}
	var known footprint
	for _, x := range c.reaches() {
		if x.inode == 0 {
			if b, ok := load(dentryKey(x.at.Dir, x.at.Name)); ok {
				e, _ := decodeDentry(b)
				x.inode = e.Inode
			}
		}
		r := record(x.inode)
		if r == nil || r.I.IsDir() {
			continue
		}
		// No mount has a file through the name of a noncurrent version.
		shared := r.I.Names() > 1 || r.I.Nlink > 1 && strings.Contains(x.at.Name, "\x00") || r.Claim.Whole
		if !shared && r.MarkedIn != x.at.Dir { // it may have moved under its anchor's claim
			anchor := record(r.MarkedIn)
			shared = anchor != nil && anchor.Claim.Whole
		}
		if shared && known == nil {
			known = c.Footprint()
		}
		if shared && !slices.Contains(known, x.inode) {
			known, files = append(known, x.inode), append(files, x.inode)
		}
	}
	return files
}

// refuseUndeclared refuses a command whose Linked lacks a file. The result is transient.
func (s *state) refuseUndeclared(c *Command) *Result {
	if !c.ChecksLinks {
		return nil
	}
	files := c.undeclared(s.part, s.loadRaw)
	if files == nil {
		return nil
	}
	r := failf(object.KindUnavailable, "the names of a file keep changing: try again")
	r.Undeclared = files
	return r
}

// Undeclared returns the files that a command would have to add to Linked in this state. It leaves out what
// it cannot read.
func (v *View) Undeclared(c *Command) []object.InodeID {
	return c.undeclared(v.part, func(key []byte) ([]byte, bool) {
		b, ok, err := v.snap.Get(key)
		return b, ok && err == nil
	})
}
