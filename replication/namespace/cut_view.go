package namespace

import (
	"cmp"
	"math"
	"slices"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CutView reads a partition as a snapshot has it. Only what is reachable from the bucket's root
// was preserved, so callers must find inodes by name.
type CutView struct {
	v      *View
	bucket object.InodeID
	index  uint64
}

// At returns a view of a snapshot's cut, valid while v is open. It fails with KindStale if the
// snapshot was deleted.
func (v *View) At(ref SnapshotRef) (*CutView, error) {
	var rec cutRec
	found, err := v.load(ref.key(keyCut), &rec)
	if err == nil && !found {
		err = object.Errorf(object.KindStale, "the snapshot was deleted")
	}
	return &CutView{v, ref.Bucket, rec.Index}, err
}

// replaced returns the value that a key had at the cut, if it has moved to the history.
func (c *CutView) replaced(key []byte) (value []byte, found bool, err error) {
	prefix := historyPrefix(c.bucket, key)
	err = eachRecordIn(c.v.snap, historyKey(c.bucket, key, c.index+1), after(prefix), func(_ []byte, h *historyRec) bool {
		value, found = h.Value, h.visibleAt(c.index)
		return false
	})
	return value, found, err
}

// record returns an inode's record, or nil if its name is dangling.
func (c *CutView) record(id object.InodeID) (*inodeRec, error) {
	key, r := inodeKey(id), new(inodeRec)
	found, err := c.v.load(key, r)
	switch {
	case err != nil:
		return nil, err
	case found && r.since() <= c.index && r.I.Change > c.index:
		return nil, object.Errorf(object.KindCorrupt, "inode %s was changed without being preserved for the snapshot", id)
	case found && r.since() <= c.index:
		return r, nil
	}
	value, found, err := c.replaced(key)
	if err != nil || !found {
		return nil, err
	}
	r = new(inodeRec)
	if err := codec.dec.Unmarshal(value, r); err != nil {
		return nil, errUnreadable(key, err)
	}
	return r, nil
}

// Inode returns an inode of the partition, or nil if its name is dangling. foreign reports that
// only a wide cut would preserve it for the bucket or, of a directory, its future entries.
func (c *CutView) Inode(id object.InodeID) (_ *object.Inode, foreign bool, _ error) {
	r, err := c.record(id)
	if r == nil {
		return nil, false, err
	}
	return &r.I, !r.belongsTo(c.bucket) || r.I.IsDir() && r.I.Home() != c.bucket, nil
}

// Inline is View.Inline at the cut.
func (c *CutView) Inline(id object.InodeID) ([]byte, error) {
	if value, found, err := c.replaced(inlineKey(id)); err != nil || found && len(value) > 0 {
		return value, err
	}
	return c.v.Inline(id)
}

// Lookup returns the inode under a stored name ("sub/" for a directory), or 0.
func (c *CutView) Lookup(dir object.InodeID, stored string) (object.InodeID, error) {
	key := dentryKey(dir, stored)
	var r dentryRec
	if found, err := c.v.load(key, &r); err != nil || found && r.Since <= c.index {
		return r.Inode, err
	}
	value, found, err := c.replaced(key)
	if err != nil || !found {
		return 0, err
	}
	r, err = decodeDentry(value)
	return r.Inode, err
}

// ReadDir returns up to limit entries whose stored names are >= from, in order and without Attr.
func (c *CutView) ReadDir(dir object.InodeID, from string, limit int) (list []object.DirEntry, err error) {
	return c.ReadRange(dir, from, "", limit)
}

// ReadRange is ReadDir for the stored names before to, unless that is "".
func (c *CutView) ReadRange(dir object.InodeID, from, to string, limit int) (list []object.DirEntry, err error) {
	for more := true; more && len(list) < limit; {
		round := dirRound{CutView: c, dir: dir, from: from, end: to, limit: limit}
		if err := cmp.Or(round.readCurrent(), round.readHistory()); err != nil {
			return nil, err
		}
		slices.SortFunc(round.found, func(a, b storedEntry) int { return cmp.Compare(a.stored, b.stored) })
		for _, e := range round.found {
			if len(list) < limit && (round.end == "" || e.stored < round.end) {
				list = append(list, object.DirEntry{Dentry: e.Dentry})
			}
		}
		from, more = round.end, round.end != to
	}
	return list, nil
}

// dirRound reads the names in [from, end) from a directory and its history. Each source lowers end
// once it has read limit records, whether or not the cut has them. That keeps a whole listing linear.
type dirRound struct {
	*CutView
	dir       object.InodeID
	from, end string // end "" is the end of the directory
	limit     int
	found     []storedEntry
}

type storedEntry struct {
	stored string
	object.Dentry
}

func (d *dirRound) add(stored string, r dentryRec) {
	name := stored
	if r.Type == object.TypeDirectory {
		name, _ = plainName(stored)
	}
	d.found = append(d.found, storedEntry{stored, object.Dentry{Name: name, Inode: r.Inode, Type: r.Type}})
}

func (d *dirRound) readCurrent() error {
	read := 0
	return d.v.snap.Ascend(dentryKey(d.dir, d.from), dirEnd(d.dir, d.end), func(k, b []byte) (bool, error) {
		if read++; read > d.limit {
			d.end = string(k[dirPrefixSize:])
			return false, nil
		}
		r, err := decodeDentry(b)
		if err != nil {
			return false, errUnreadable(k, err)
		}
		if r.Since <= d.index {
			d.add(string(k[dirPrefixSize:]), r)
		}
		return true, nil
	})
}

func (d *dirRound) readHistory() error {
	end := after(append(bucketPrefix(keyHistory, d.bucket), dirPrefix(d.dir)...))
	if d.end != "" {
		end = historyPrefix(d.bucket, dentryKey(d.dir, d.end))
	}
	read, last := 0, ""
	var damaged error
	err := eachRecordIn(d.v.snap, historyPrefix(d.bucket, dentryKey(d.dir, d.from)), end, func(k []byte, h *historyRec) bool {
		name := historyName(k)
		if read++; read > d.limit && name != last {
			d.end = name
			return false
		}
		if last = name; h.visibleAt(d.index) {
			var r dentryRec
			r, damaged = decodeDentry(h.Value)
			d.add(name, r)
		}
		return damaged == nil
	})
	return cmp.Or(err, damaged)
}

// Extents is View.Extents at the cut. A page may be short, or empty, although next is not negative.
func (c *CutView) Extents(content object.ContentID, from, to int64, limit int) (list []object.Extent, next int64, err error) {
	old, next, err := c.replacedExtents(content, from, to, limit)
	if err != nil {
		return nil, -1, err
	}
	if next >= 0 {
		to = next
	}
	list, end, err := c.v.Extents(content, c.index, from, to, limit)
	if err != nil {
		return nil, -1, err
	}
	if end >= 0 {
		next, to = end, end
	}
	list = append(list, slices.DeleteFunc(old, func(e object.Extent) bool { return e.Offset >= to })...)
	if sortExtents(list); len(list) > limit {
		list, next = list[:limit], list[limit].Offset
	}
	return list, next, nil
}

// replacedExtents returns the cut's extents in the history that touch [from, to). If next is not
// negative, it has read only up to that offset.
func (c *CutView) replacedExtents(content object.ContentID, from, to int64, limit int) (list []object.Extent, next int64, err error) {
	at := func(offset int64) []byte { return historyPrefix(c.bucket, extentKey(content, offset)) }
	// visit adds a record's extent, and reports whether the cut has it.
	visit := func(k, b []byte) (bool, error) {
		var h historyRec
		var e object.Extent
		if err := codec.dec.Unmarshal(b, &h); err != nil || !h.visibleAt(c.index) {
			return false, wrapUnreadable(k, err)
		}
		err := codec.dec.Unmarshal(h.Value, &e)
		if e.End() > from {
			list = append(list, e)
		}
		return true, wrapUnreadable(k, err)
	}
	// The cut's extents do not overlap, so only the last that starts before from can reach it.
	unreplaced, _, err := c.v.Extents(content, c.index, from, from+1, 1)
	if err == nil && len(unreplaced) == 0 {
		err = c.v.snap.Descend(at(max(0, from-MaxExtentLength)), at(from), func(k, b []byte) (bool, error) {
			visible, err := visit(k, b)
			return !visible, err
		})
	}
	if err != nil {
		return nil, -1, err
	}
	next = -1
	read, last := 0, int64(math.MinInt64)
	err = c.v.snap.Ascend(at(from), at(to), func(k, b []byte) (bool, error) {
		if read++; read > limit && historyOffset(k) != last {
			next = historyOffset(k)
			return false, nil
		}
		last = historyOffset(k)
		_, err := visit(k, b)
		return true, err
	})
	return list, next, err
}
