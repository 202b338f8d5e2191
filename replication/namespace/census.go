package namespace

import (
	"encoding/binary"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Census gets the counts of inodes and chunks, and the references to them. Over all partitions at one
// instant, each count equals the sum of its references. All functions must be set.
type Census struct {
	// Inode and Chunk get the stored counts. A directory counts as having one link, its name.
	Inode func(id object.InodeID, links uint32, isDir bool)
	Chunk func(c ChunkRef, refs uint32)
	// Link and Reference get references. A negative number takes back one that is going away. in is as
	// in Entry.
	Link      func(id object.InodeID, n int, in object.InodeID)
	Reference func(id object.ChunkID, n int)
	// Extent gets the chunk of each extent, whichever partition owns it.
	Extent func(ChunkRef)
	// Step is called before each record. An error ends the census.
	Step func() error
}

// TakeCensus shows the partition's counts and references, as they will be once the open transactions
// have finished. Those that have not committed count as undone.
func (v *View) TakeCensus(all AllCrossings, to Census) error {
	c := &census{Census: to, view: v, all: all}
	for _, kind := range []struct {
		letter byte
		count  func(k, b []byte) error
	}{
		{keyChunk, c.countChunk}, {keyDentry, c.countDentry}, {keyExtent, c.countExtent}, {keyForeign, c.countForeign},
		{keyHistory, c.countHistory}, {keyInode, c.countInode}, {keyTx, c.countTx}, {keyRetired, c.countExtent},
	} {
		if err := v.eachOfKind(kind.letter, to.Step, kind.count); err != nil {
			return err
		}
	}
	return nil
}

// eachOfKind calls step and then visit for each record whose key begins with a letter.
func (v *View) eachOfKind(letter byte, step func() error, visit func(k, b []byte) error) error {
	return v.snap.Ascend([]byte{letter}, []byte{letter + 1}, func(k, b []byte) (bool, error) {
		if err := step(); err != nil {
			return false, err
		}
		return true, visit(k, b)
	})
}

type census struct {
	Census
	view *View
	all  AllCrossings
}

func (c *census) countChunk(k, b []byte) error {
	var r chunkRec
	if err := codec.dec.Unmarshal(b, &r); err != nil {
		return errUnreadable(k, err)
	}
	c.Chunk(ChunkRef{ID: c.view.chunkID(k), Length: r.Length, SHA256: r.SHA256, Scheme: r.Scheme}, r.Refs)
	return nil
}

func (c *census) countDentry(k, b []byte) error {
	e, err := decodeDentry(b)
	if err != nil {
		return errUnreadable(k, err)
	}
	dir := object.InodeID(binary.BigEndian.Uint64(k[1:]))
	if name, _ := plainName(string(k[dirPrefixSize:])); !c.all.isCopy(dir, name, &e) {
		c.Link(e.Inode, 1, e.In)
	}
	return nil
}

func (c *census) countExtent(k, b []byte) error {
	var e object.Extent
	if err := codec.dec.Unmarshal(b, &e); err != nil || e.Data != nil {
		return wrapUnreadable(k, err)
	}
	if c.Extent(RefOf(&e)); e.Chunk.Owner == c.view.part { // countForeign has the others
		c.Reference(e.Chunk, 1)
	}
	return nil
}

func (c *census) countForeign(k, b []byte) error {
	var r foreignRec
	id, err := object.ChunkIDFromBinary(k[1:])
	if err == nil {
		err = codec.dec.Unmarshal(b, &r)
	}
	if err != nil {
		return errUnreadable(k, err)
	}
	c.Reference(id, int(r.Held))
	return nil
}

func (c *census) countHistory(k, b []byte) error {
	if k[bucketPrefixSize] != keyExtent {
		return nil
	}
	var h historyRec
	if err := codec.dec.Unmarshal(b, &h); err != nil {
		return errUnreadable(k, err)
	}
	return c.countExtent(k, h.Value)
}

func (c *census) countInode(k, b []byte) error {
	n, err := decodeInode(b)
	switch {
	case err != nil:
		return errUnreadable(k, err)
	case !n.IsDir():
		c.Inode(n.ID, n.Nlink, false)
	case n.ID != object.RootInode && n.Fragment == nil: // those have no name
		var r inodeRec
		if err := codec.dec.Unmarshal(b, &r); err != nil {
			return errUnreadable(k, err)
		}
		if r.Dead != nil {
			if _, removed := c.all.outcome(*r.Dead); removed {
				return nil
			}
		}
		c.Inode(n.ID, 1, true)
	}
	return nil
}

func (c *census) countTx(k, b []byte) error {
	var rec txRec
	if err := codec.dec.Unmarshal(b, &rec); err != nil {
		return errUnreadable(k, err)
	}
	steps, committed := c.all.outcome(rec.Ref)
	if d := rec.Owed; d != nil && !committed {
		if d.Lower != nil {
			c.Link(d.Lower.Inode, 1, 0)
		}
		if d.DropRefs != nil {
			for _, id := range d.DropRefs.Chunks {
				c.Reference(id, 1)
			}
		}
	}
	for i := range rec.Halves {
		h := &rec.Halves[i]
		h.row().count(c, h, committed && int64(h.Step) <= steps)
	}
	return nil
}

// The functions below count what finishing a participant's operation will do. Lowering a count is a
// reference until then, and so is a name to come. A name that will go is none.

func uncounted[T any](*census, *T, bool) {}

func (c *census) countBirth(h *Birth, committed bool) {
	if !committed && h.Node.Fragment == nil {
		c.Link(h.Node.ID, 1, 0)
	}
}

func (c *census) countRaise(h *Raise, committed bool) {
	if !committed {
		c.Link(h.Inode, 1, 0)
	}
}

func (c *census) countHold(h *Hold, committed bool) {
	if committed {
		c.Link(h.Inode, 1, 0)
	}
}

func (c *census) countRecount(h *Recount, _ bool) {
	if !h.Dangling {
		c.Link(h.Inode, 1, 0)
	}
}

func (c *census) countMoving(h *Moving, committed bool) {
	if committed {
		c.Link(h.Inode, -1, 0)
	}
	if h.Whiteout != nil && h.Type != object.TypeDirectory { // else it has its name already
		c.Link(h.Whiteout.ID, 1, 0)
	}
}

func (c *census) countSwap(h *Swap, committed bool) {
	from, to := h.names()
	if committed {
		c.Link(h.Inode, -1, 0)
	}
	if committed && from == to {
		c.Link(h.To, 1, 0)
	} else if !committed && from != to {
		c.Link(h.To, -1, 0)
	}
}

func (c *census) countNaming(h *Naming, committed bool) {
	if !committed {
		c.Link(h.Inode, -1, 0)
	}
}

func (c *census) countQueued(h *QueuedName, committed bool) {
	switch {
	case h.Over != 0 && committed:
		c.Link(h.Over, -1, 0)
		c.Link(h.Inode, 1, 0)
	case h.Over == 0 && h.Change != NameUnmarked && committed != (h.Change == NameAdded):
		c.Link(h.Inode, -1, 0)
	}
}

func (c *census) countRefs(h *Refs, committed bool) {
	if !committed {
		for _, chunk := range h.Chunks {
			c.Reference(chunk.ID, 1)
		}
	}
}
