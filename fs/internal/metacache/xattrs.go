package metacache

import "github.com/skshohagmiah/bucketdb/storage/object"

// maxPlainFiles bounds each half of plainFiles. It exceeds what one getdents call returns to ls.
const maxPlainFiles = 1 << 12

// plainFiles has the last inodes without extended attributes that were served under a delegation. A
// program asks for their ACLs next, and the delegation may end before that. Records with a deadline
// would cost a walk of a delegated tree too much memory.
type plainFiles struct{ latest, earlier map[object.InodeID]Stamp }

func (p *plainFiles) add(ino object.InodeID, s Stamp) {
	if len(p.latest) >= maxPlainFiles {
		p.latest, p.earlier = p.earlier, p.latest
		clear(p.latest)
	}
	if p.latest == nil {
		p.latest = map[object.InodeID]Stamp{}
	}
	p.latest[ino] = s
}

func (p *plainFiles) stamp(ino object.InodeID) Stamp {
	if s, ok := p.latest[ino]; ok {
		return s
	}
	return p.earlier[ino]
}

// forgetXattrs drops what is known of an inode's extended attributes. The caller holds the lock.
func (c *Cache) forgetXattrs(ino object.InodeID) {
	delete(c.plain.latest, ino)
	delete(c.plain.earlier, ino)
	if d := c.timed[ino]; d != nil {
		d.noXattrs = Stamp{}
	}
}

// PutXattrs caches whether an inode has no extended attributes, unless it has changed since. One
// that a delegation covers gets a record for that only if it is open.
func (c *Cache) PutXattrs(n *object.Inode, s Stamp, open bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.outdated(n, s):
	case len(n.Xattrs) > 0:
		c.forgetXattrs(n.ID)
	case open || c.cachedAttr(n.ID) == nil:
		c.update(n.ID, func(d *record) { d.noXattrs = s })
	default:
		c.plain.add(n.ID, s)
	}
}

// HasNoXattrs reports whether the inode is cached as having no extended attributes.
func (c *Cache) HasNoXattrs(ino object.InodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.timed[ino]; d != nil && c.Left(d.noXattrs) > 0 {
		return true
	}
	return c.cachedAttr(ino) == nil && c.Left(c.plain.stamp(ino)) > 0
}
