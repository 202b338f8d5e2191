package metacache

import (
	"maps"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// When memory is short, the files of the least recently used directories are packed into blocks, at a
// tenth of their size. A block is unpacked when any name in its range is needed, so all other code
// sees only loose entries. See "Large trees" in fs/DESIGN.md.

const (
	// blockFiles is the most files in a block, and so what one lookup unpacks.
	blockFiles = 32
	// maxAmendments bounds packing.amendments.
	maxAmendments = 1 << 16
)

// packing is the cache's state of packed files.
type packing struct {
	looseFiles, packedFiles int // of all delegated directories
	// amendments has this client's changes to inodes that may be packed. They recall nothing, and no
	// index leads from an inode to its block, so they are applied when that is unpacked.
	amendments map[object.InodeID]amendment
}

// amendment replaces the access time was by at. The zero amendment makes the attributes unknown.
type amendment struct{ was, at int64 }

// packedDir is a directory's. No loose file sorts between the first and the last name of a block.
type packedDir struct {
	blocks       []block // in order; one that was unpacked stays empty until the next packing
	loose, files int     // how many files are not in them, and are
	packedBytes  int64
	namesOnly    bool // its files were packed without attributes
}

// count returns how many entries a delegated directory has.
func (d *record) count() int { return len(d.entries) + d.files }

// firstBlock returns the index of the first block, empty or not, that does not end before a name.
func (d *record) firstBlock(name string) int {
	return sort.Search(len(d.blocks), func(i int) bool { return d.blocks[i].last >= name })
}

// entry returns the entry of a name in a delegated directory, or nil.
func (c *Cache) entry(d *record, name string) *Entry {
	if e := d.entries[name]; e != nil || d.delegation == nil || d.files == 0 {
		return e
	}
	if i := d.firstBlock(name); i < len(d.blocks) && d.blocks[i].first <= name && !d.blocks[i].isEmpty() {
		c.unpack(d, i)
	}
	return d.entries[name]
}

// unpack replaces a block by its files, and returns those.
func (c *Cache) unpack(d *record, i int) []*Entry {
	files := c.decode(d.blocks[i])
	c.countBlock(d, d.blocks[i], -1)
	d.blocks[i].files, d.blocks[i].data, d.listing = 0, nil, nil
	entries := make([]*Entry, len(files))
	for j, f := range files {
		if entries[j] = f.Entry; c.files[f.ID] != nil { // it has got another name, and that one is newer
			f.attr = nil
		}
		c.insert(d, f.Entry)
		c.cover(f.Entry, f.attr)
	}
	return entries
}

// decode returns the files of a block, as amended.
func (c *Cache) decode(b block) []packedFile {
	files := b.decode()
	for i := range files {
		e := &files[i]
		switch a, ok := c.amendments[e.ID]; {
		case !ok || e.attr == nil:
		case a == amendment{}:
			e.attr = nil
		case e.attr.Atime == a.was:
			e.attr.Atime = a.at
		}
	}
	return files
}

// countBlock accounts for a block that is added to d, or with a sign of -1 removed from it.
func (c *Cache) countBlock(d *record, b block, sign int) {
	d.files, c.packedFiles = d.files+sign*b.files, c.packedFiles+sign*b.files
	d.packedBytes += int64(sign) * b.bytes()
	c.charge(d, int64(sign)*b.bytes())
}

// unpackPage unpacks what a page of the listing needs: more than limit entries after a cursor.
func (c *Cache) unpackPage(d *record, cursor string, limit int) {
	for i := d.firstBlock(cursor + "\x00"); i < len(d.blocks); i++ {
		l := d.sorted()
		from, to := l.index(d.blocks[i].first), l.index(d.blocks[i].last)
		if from-l.index(cursor) > limit+1 {
			return
		}
		if d.blocks[i].isEmpty() {
			continue
		}
		merged := slices.Clone(l.entries[from:to]) // subdirectories
		for _, e := range c.unpack(d, i) {
			merged = append(merged, listed{e.Name, e})
		}
		slices.SortFunc(merged, listed.compare)
		l.entries, d.listing = slices.Replace(l.entries, from, to, merged...), l // saves sorting it all again
	}
}

// packOldest packs the least recently used directories until the cache needs no more than target
// bytes, or few files are loose. It reports whether it has packed any.
func (c *Cache) packOldest(target int64) bool {
	before, least := c.looseFiles, int(c.limit()/16/fileBytes)
	for at := c.recent.Back(); at != nil && c.used() > target && c.looseFiles > least; at = at.Prev() {
		if d := at.Value.(*record); d.loose > 0 {
			c.pack(d)
		}
	}
	return c.looseFiles < before
}

// pack moves a directory's loose files into blocks, but for those that this client is changing.
func (c *Cache) pack(d *record) {
	blocks := make([]block, 0, len(d.blocks)+d.loose/blockFiles)
	var run []packedFile
	endRun := func() {
		for parts := (len(run) + blockFiles - 1) / blockFiles; parts > 0; parts-- {
			part := run[:len(run)/parts]
			b := encode(part, !d.namesOnly)
			for _, e := range part {
				if e.attr != nil { // otherwise another of its names may be packed, and need the amendment
					delete(c.amendments, e.ID)
				}
				c.remove(d, e.Entry)
			}
			c.countBlock(d, b, +1)
			blocks, run = append(blocks, b), run[len(part):]
		}
	}
	rest := slices.DeleteFunc(d.blocks, block.isEmpty)
	for _, l := range d.sorted().entries {
		for len(rest) > 0 && rest[0].first < l.key && l.Type != object.TypeDirectory {
			endRun()
			blocks, rest = append(blocks, rest[0]), rest[1:]
		}
		switch {
		case l.Type == object.TypeDirectory:
		case c.changing[l.ID] != nil || c.writer.Pending()[l.ID] > 0:
			endRun()
		default:
			run = append(run, packedFile{l.Entry, l.packableAttr()})
		}
	}
	endRun()
	d.blocks, d.listing = append(blocks, rest...), nil
	d.entries = maps.Collect(maps.All(d.entries)) // an emptied map keeps its table
}

// keepNamesOnly drops the attributes of a directory's packed files. Their names still show that a new
// one is free, which is all that a queued create needs.
func (c *Cache) keepNamesOnly(d *record) {
	d.namesOnly = true
	c.repack(d, func(block) bool { return true })
}

// repack encodes some blocks again.
func (c *Cache) repack(d *record, selects func(block) bool) {
	for i, b := range d.blocks {
		if !b.isEmpty() && selects(b) {
			c.countBlock(d, b, -1)
			d.blocks[i] = encode(c.decode(b), !d.namesOnly)
			c.countBlock(d, d.blocks[i], +1)
		}
	}
}

// amend records a change of this client's to an inode, in case that is packed.
func (c *Cache) amend(id object.InodeID, a amendment) {
	if c.packedFiles == 0 {
		c.amendments = nil
	}
	if c.packedFiles == 0 || c.dirs[id] != nil || c.files[id] != nil {
		return
	}
	if len(c.amendments) >= maxAmendments {
		ids := slices.Sorted(maps.Keys(c.amendments))
		for _, d := range c.dirs {
			c.repack(d, func(b block) bool {
				i, _ := slices.BinarySearch(ids, b.leastID)
				return i < len(ids) && ids[i] <= b.mostID
			})
		}
		c.amendments = nil
	}
	if earlier, ok := c.amendments[id]; ok && a != (amendment{}) && earlier != (amendment{}) && earlier.at == a.was {
		a.was = earlier.was
	} else if ok {
		a = amendment{}
	}
	if c.amendments == nil {
		c.amendments = map[object.InodeID]amendment{}
	}
	c.amendments[id] = a
}
