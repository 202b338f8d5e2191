package namespace

import (
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Footprint returns the inodes through which a command may change what a mount shows: the
// directories whose entries or claims it changes, and the inodes that it changes by ID. A file that
// it reaches by name counts as its directory, unless it is in Linked. Access times and how content is
// stored do not count.
//
// What a Finish changes is in its transaction's record: see View.FinishFootprint.
func (c *Command) Footprint() []object.InodeID {
	return append(commandOps.footprint(c), c.Linked...)
}

// FinishFootprint is Footprint for the Finish of a transaction. found is false if this partition
// has no record of it.
func (v *View) FinishFootprint(id TxID) (_ []object.InodeID, found bool, err error) {
	var rec txRec
	found, err = v.load(txKey(keyTx, id), &rec)
	var renamed reaches // they may have got further names since the Prepare
	renamed.addHalves(rec.Halves)
	f := halvesFootprint(rec.Halves)
	for _, x := range renamed {
		if x.inode.Partition() == v.part && !slices.Contains(f, x.inode) {
			f = append(f, x.inode)
		}
	}
	return f, found, err
}

// footprint is the result of Command.Footprint. The caller may change it.
type footprint []object.InodeID

// untouched is the footprint of an operation that changes nothing that a mount shows.
func untouched[T any](*T) footprint { return nil }

func (c *Put) footprint() footprint        { return footprint{c.Dir} }
func (c *Unlink) footprint() footprint     { return footprint{c.Dir} }
func (c *Vacant) footprint() footprint     { return footprint{c.At.Dir} }
func (c *Move) footprint() footprint       { return footprint{c.Dir, c.NewDir} }
func (c *LinkHere) footprint() footprint   { return footprint{c.Dir, c.Inode} }
func (c *Splice) footprint() footprint     { return footprint{c.Inode} }
func (c *SetAttr) footprint() footprint    { return footprint{c.Inode} }
func (c *SetXattr) footprint() footprint   { return footprint{c.Inode} }
func (c *Publish) footprint() footprint    { return footprint{c.Inode} }
func (c *Encrypt) footprint() footprint    { return footprint{c.Inode} }
func (c *SplitOp) footprint() footprint    { return footprint{c.Dir} }
func (c *BeginSplit) footprint() footprint { return footprint{c.Dir} }
func (c *PutDentry) footprint() footprint  { return footprint{c.Dir} }
func (c *DropDentry) footprint() footprint { return footprint{c.Dir} }
func (c *Lower) footprint() footprint      { return footprint{c.Inode} }
func (c *ClaimNames) footprint() footprint { return footprint{c.Dir} }

// A mount shows whether a file's bucket is versioned, which a SetScheme can change.
func (c *SetScheme) footprint() footprint { return slices.Clone(c.Inodes) }

func (c *PathOp) footprint() footprint { return valueIf(c.Renaming != 0, footprint{c.Renaming}) }

func (c *LabelOp) footprint() (f footprint) {
	if c.Step == nil {
		return nil
	}
	if c.Step.Bucket != 0 {
		f = append(f, c.Step.Dir)
	}
	for _, at := range c.Step.Files {
		f = append(f, at.Dir)
	}
	return f
}

func (c *RaiseCounts) footprint() (f footprint) {
	for _, d := range c.Links {
		f = append(f, d.Inode)
	}
	return f
}

func (c *Unclaim) footprint() (f footprint) {
	for _, ref := range c.Claims {
		f = append(f, ref.Dir)
	}
	return f
}

func linksFootprint(links *[]PutDentry) (f footprint) {
	for _, l := range *links {
		f = append(f, l.Dir)
	}
	return f
}

func (c *Batch) footprint() (f footprint) {
	for i := range c.Steps {
		step := &c.Steps[i]
		if d := step.Displaced; d != nil && d.Name != "" { // Dir may be the bucket's root
			f = append(f, d.Dir)
		}
		for _, e := range step.edits() {
			if e.Dir != 0 {
				f = append(f, e.Dir)
			}
		}
		switch f = append(f, step.Call.inodes()...); {
		case step.Host == 0:
			f = append(f, stepOps.footprint(step)...)
		case step.Named == nil:
			f = append(f, step.Host)
		default:
			f = append(f, step.Host, step.Named.Inode)
		}
	}
	return f
}

func rmdirFootprint(c *DropDentry) footprint { return footprint{c.Dir, c.Inode} }

// fillFootprint is the file's directory. That covers only files with one link, and a Fill refuses others.
func fillFootprint(c *Step) footprint {
	if c.Named == nil {
		return nil
	}
	return footprint{c.Named.Dir}
}

func (c *Prepare) footprint() footprint { return halvesFootprint(c.Halves) }

func halvesFootprint(halves []Half) (f footprint) {
	for i := range halves {
		f = append(f, halves[i].row().footprint(&halves[i])...)
	}
	return f
}

func (h *Dead) footprint() footprint       { return footprint{h.Dir} }
func (h *Raise) footprint() footprint      { return footprint{h.Inode} }
func (h *Swap) footprint() footprint       { return footprint{h.Dir} }
func (h *Hold) footprint() footprint       { return footprint{h.Inode} }
func (h *Recount) footprint() footprint    { return footprint{h.Inode} }
func (h *Reparent) footprint() footprint   { return footprint{h.Dir} }
func (h *Naming) footprint() footprint     { return footprint{h.Dir} }
func (h *QueuedName) footprint() footprint { return footprint{h.Dir} }

func (h *SaveFile) footprint() footprint    { return footprint{h.Inode} }
func (h *NameVersion) footprint() footprint { return footprint{h.Dir} }

func (h *Moving) footprint() footprint {
	if (h.Whiteout != nil || h.Nearby) && h.Type != object.TypeDirectory {
		// The finish changes the file's ctime, and its new name may be in this partition.
		return footprint{h.Dir, h.Inode}
	}
	return footprint{h.Dir}
}
