package namespace

import "github.com/skshohagmiah/bucketdb/storage/object"

// Footprint returns the inodes through which a command may change what a mount shows: the
// directories whose entries or claims it changes, and the inodes that it changes by ID. A file that
// it reaches by name counts as its directory. Access times and how content is stored do not count.
//
// What a Finish changes is in its transaction's record: see View.FinishFootprint.
func (c *Command) Footprint() []object.InodeID {
	var inos footprint
	switch {
	case c.Decide != nil:
		inos.addDecide(c.Decide)
	case c.Prepare != nil:
		inos.addHalves(c.Prepare.Halves)
	case c.Move != nil:
		inos.add(c.Move.Dir, c.Move.NewDir)
	case c.LinkHere != nil:
		inos.add(c.LinkHere.Dir, c.LinkHere.Inode)
	case c.Publish != nil:
		inos.add(c.Publish.Inode)
	case c.Batch != nil:
		inos.addBatch(c.Batch)
	case c.Labels != nil && c.Labels.Step != nil:
		inos.addRelabel(c.Labels.Step)
	case c.Paths != nil && c.Paths.Renaming != 0:
		inos.add(c.Paths.Renaming)
	case c.Split != nil:
		inos.add(c.Split.Dir)
	case c.RaiseCounts != nil:
		for _, d := range c.RaiseCounts.Links {
			inos.add(d.Inode)
		}
	case c.Unclaim != nil:
		for _, ref := range c.Unclaim.Claims {
			inos.add(ref.Dir)
		}
	default:
		inos.addDecide(&Decide{Put: c.Put, Splice: c.Splice, Unlink: c.Unlink, SetAttr: c.SetAttr, SetXattr: c.SetXattr,
			SetScheme: c.SetScheme})
	}
	return inos
}

// FinishFootprint is Footprint for the Finish of a transaction. found is false if this partition
// has no record of it.
func (v *View) FinishFootprint(id TxID) (_ []object.InodeID, found bool, err error) {
	var rec txRec
	found, err = v.load(txKey(keyTx, id), &rec)
	var inos footprint
	inos.addHalves(rec.Halves)
	return inos, found, err
}

type footprint []object.InodeID

func (f *footprint) add(inos ...object.InodeID) { *f = append(*f, inos...) }

func (f *footprint) addDecide(d *Decide) {
	switch {
	case d.PutDentry != nil:
		f.add(d.PutDentry.Dir)
	case d.Links != nil:
		for _, l := range *d.Links {
			f.add(l.Dir)
		}
	case d.DropDentry != nil:
		f.add(d.DropDentry.Dir)
	case d.Lower != nil:
		f.add(d.Lower.Inode)
	case d.Put != nil:
		f.add(d.Put.Dir)
	case d.Splice != nil:
		f.add(d.Splice.Inode)
	case d.Unlink != nil:
		f.add(d.Unlink.Dir)
	case d.SetAttr != nil:
		f.add(d.SetAttr.Inode)
	case d.SetXattr != nil:
		f.add(d.SetXattr.Inode)
	case d.Split != nil:
		f.add(d.Split.Dir)
	case d.Create != nil:
		f.add(d.Create.Dir)
	case d.Batch != nil:
		f.addBatch(d.Batch)
	case d.Explicit != 0:
		f.add(d.Explicit)
	case d.SetScheme != nil: // a mount shows whether a file's bucket is versioned
		f.add(d.SetScheme.Inodes...)
	}
}

func (f *footprint) addHalves(halves []Half) {
	for _, h := range halves {
		switch {
		case h.Dead != nil:
			f.add(h.Dead.Dir)
		case h.Raise != nil:
			f.add(h.Raise.Inode)
		case h.Moving != nil && h.Moving.Whiteout != nil && h.Moving.Type != object.TypeDirectory:
			// The finish changes the file's ctime, and its new name may be in this partition.
			f.add(h.Moving.Dir, h.Moving.Inode)
		case h.Moving != nil:
			f.add(h.Moving.Dir)
		case h.Swap != nil:
			f.add(h.Swap.Dir)
		case h.Hold != nil:
			f.add(h.Hold.Inode)
		case h.Recount != nil:
			f.add(h.Recount.Inode)
		case h.Reparent != nil:
			f.add(h.Reparent.Dir)
		case h.Naming != nil:
			f.add(h.Naming.Dir)
		case h.Queued != nil:
			f.add(h.Queued.Dir)
		}
	}
}
