package metacache

import "github.com/skshohagmiah/bucketdb/storage/object"

// File has the attributes of anything but a delegated directory. Under a delegation it lasts while two
// things do: that of the directory which has covered it, and an entry that leads to it, in any directory.
// A change of the file by its ID recalls the former, and a change by its only name the latter.
type File struct {
	// Claim is the Writer's, and ends with the File.
	Claim FileClaim

	attr      *object.Inode // nil if unknown
	attrBytes int64
	cover     *record // nil once the File has ended
	entry     *Entry  // the last that was looked up or has brought it, or nil
	id        object.InodeID
	users     int // the loose entries that have it, and the changes that are moving one
}

// FileClaim is what the last request for a file's claim has come to.
type FileClaim struct {
	Round   uint32 // of the claim on the directory that covers it; 0 if there was no request
	Refused bool
}

// Cover returns the directory whose delegation covers the file.
func (f *File) Cover() object.InodeID { return f.cover.id }

// cover gives an entry its file. attr is the file's state if the entry's directory covers it, and
// otherwise nil. A file that is cached already keeps its cover, and any queued changes that it shows.
func (c *Cache) cover(e *Entry, attr *object.Inode) {
	d := e.parent
	f := c.files[e.ID]
	if d.delegation == nil || f == nil {
		if attr == nil {
			return
		}
		f = &File{id: e.ID, cover: d}
		if d.delegation != nil {
			c.files[e.ID] = f
		}
	}
	if e.file != f {
		c.leave(e)
		e.file, f.entry, f.users = f, e, f.users+1
	}
	if attr != nil && (f.attr == nil || f.attr.Change <= attr.Change) && (d.delegation == nil || c.writer.Pending()[e.ID] == 0) {
		c.setFileAttr(f, attr)
	}
}

func (c *Cache) setFileAttr(f *File, n *object.Inode) {
	f.attr = cacheable(n, f.attr)
	c.chargeAttr(f.cover, &f.attrBytes, n)
}

// leave takes an entry's file from it.
func (c *Cache) leave(e *Entry) {
	if f := e.file; f != nil {
		if e.file = nil; f.entry == e {
			f.entry = nil
		}
		c.release(f)
	}
}

// release undoes an increment of f.users. If others keep the file, its cover may have no entry for it.
func (c *Cache) release(f *File) {
	switch f.users--; {
	case f.cover == nil:
	case f.users == 0:
		c.uncover(f)
	case f.cover.shared == nil:
		f.cover.shared = map[*File]struct{}{f: {}}
	default:
		f.cover.shared[f] = struct{}{}
	}
}

// uncover ends a file. Entries that still have it find no attributes there.
func (c *Cache) uncover(f *File) {
	if f.cover == nil {
		return
	}
	if c.files[f.id] == f {
		delete(c.files, f.id)
	}
	if f.cover.delegation != nil {
		delete(f.cover.shared, f)
	}
	c.charge(f.cover, -f.attrBytes)
	f.attr, f.attrBytes, f.cover = nil, 0, nil
}

// uncoverAll ends the files that need a directory's delegation. It reports whether queued steps change any
// of the directory's files.
func (c *Cache) uncoverAll(d *record) (pending bool) {
	for _, e := range d.entries {
		pending = pending || e.Type != object.TypeDirectory && c.writer.Pending()[e.ID] > 0
		c.leave(e)
	}
	for f := range d.shared {
		c.uncover(f)
	}
	return pending
}

// fileAttr returns the cached attributes of an entry in a directory with a lease, or nil.
func (c *Cache) fileAttr(e *Entry) *object.Inode {
	f := e.file
	if f == nil || f.cover == nil {
		f = c.files[e.ID] // another of its names may have brought it
	}
	if f == nil || c.changing[e.ID] != nil || f.cover != e.parent && !c.leased(f.cover, c.Now()) {
		return nil
	}
	return f.attr
}

// packableAttr returns the attributes that may be packed with an entry, or nil. No index leads to a packed
// file, so it must have no other name, and depend on no other directory.
func (e *Entry) packableAttr() *object.Inode {
	if f := e.file; f != nil && f.attr != nil && f.cover == e.parent && f.users == 1 && f.attr.Nlink == 1 {
		return f.attr
	}
	return nil
}
