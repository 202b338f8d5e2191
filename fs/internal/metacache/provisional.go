package metacache

import (
	"cmp"
	"maps"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// emptyETag is the MD5 of nothing.
const emptyETag = "d41d8cd98f00b204e9800998ecf8427e"

// Apply shows a queued step as the cluster will apply it. All that it changes must be cached. version is
// the provisional one of the content that it leaves. Apply returns a copy of the step's inode afterwards.
//
// A provisional inode keeps the last committed Change, and its ctime rises with each step.
func (v View) Apply(s *api.Step, version uint64) *object.Inode {
	c, ino := v.cache, object.InodeID(s.Inode)
	d, n := c.dirs[object.InodeID(s.Dir)], c.cachedAttr(ino)
	c.touch(ino)
	switch s.Op {
	case api.StepCreate:
		n = c.create(d, s)
	case api.StepWrite, api.StepCopy:
		write(n, s, version)
	case api.StepSetAttr:
		if s.Attr.Size != nil {
			resize(n, *s.Attr.Size, s.At, version)
		}
	case api.StepSetXattr, api.StepRemoveXattr:
		setXattr(n, s)
	case api.StepRevise:
		return new(*n) // it changes nothing that programs see
	case api.StepLink:
		n.Nlink++
		c.addName(d, s.Name, n, s.At)
	case api.StepRename:
		c.dropLink(object.InodeID(s.Over), s.At)
		c.addName(c.dirs[object.InodeID(s.NewDir)], s.NewName, n, s.At)
		c.removeName(d, s.Name, s.At)
	case api.StepUnlink:
		c.dropLink(ino, s.At)
		c.removeName(d, s.Name, s.At)
	case api.StepRmdir:
		// The record stays until the commit, so that a recall of it waits for the step. It answers nothing.
		c.dirs[ino].attr, c.dirs[ino].complete = nil, false
		d.attr.Nlink--
		c.removeName(d, s.Name, s.At)
	}
	setAttrs(n, s.Attr)
	n.Ctime, n.Queued = s.At, true
	c.recharge(n)
	c.changed.add(n)
	return new(*n)
}

// Trim must follow steps that take memory. It may drop any directory.
func (v View) Trim() { v.cache.trim() }

// recharge accounts for a cached inode that was changed in place.
func (c *Cache) recharge(n *object.Inode) {
	if f := c.files[n.ID]; f != nil {
		c.chargeAttr(f.cover, &f.attrBytes, n)
	} else if d := c.dirs[n.ID]; d != nil {
		c.chargeAttr(d, &d.attrBytes, n)
	}
}

// stampDir follows a step that changes the entries of d. Readers only ever get copies of its attributes.
func (c *Cache) stampDir(d *record, at int64) {
	c.touch(d.id)
	d.attr.Mtime, d.attr.Ctime, d.attr.Implicit, d.attr.Queued = at, at, false, true
}

func (c *Cache) addName(d *record, name api.Name, n *object.Inode, at int64) {
	c.put(d, string(name), n.ID, n.Type, nil).coverable = true
	c.stampDir(d, at)
}

func (c *Cache) removeName(d *record, name api.Name, at int64) {
	c.forget(d, string(name))
	c.stampDir(d, at)
}

// dropLink follows the removal of one of a file's names. id may be 0.
func (c *Cache) dropLink(id object.InodeID, at int64) {
	if id != 0 {
		n := c.cachedAttr(id)
		n.Nlink, n.Ctime, n.Queued = n.Nlink-1, at, true
		c.touch(id)
	}
}

// create adds a new inode to d, and returns the cached one. A directory is delegated with the part in
// which it is born.
func (c *Cache) create(d *record, s *api.Step) *object.Inode {
	id, node := object.InodeID(s.Inode), s.Node
	n := &object.Inode{ID: id, Type: object.FileType(node.Type), Mode: node.Mode, UID: node.UID, GID: node.GID, Nlink: 1,
		Atime: s.At, Mtime: s.At, Btime: s.At, Version: id.Born(), Change: id.Born(), ETagValue: emptyETag, Bucket: d.attr.Home()}
	if n.Type == object.TypeSymlink {
		n.Target, n.Size, n.ETagValue = string(node.Target), int64(len(node.Target)), ""
	}
	n.Inherit(d.attr, node.Umasked)
	c.stampDir(d, s.At)
	if !n.IsDir() {
		e := c.put(d, string(s.Name), id, n.Type, n)
		e.coverable = true
		return e.file.attr
	}
	n.Nlink, n.Parent = 2, d.id
	d.attr.Nlink++
	c.put(d, string(s.Name), id, n.Type, nil)
	host := d.partIn(id.Partition())
	born := c.addDir(id, []part{{id: id, partition: id.Partition(), channel: host.channel, term: host.term}})
	born.attr, born.complete, born.quotaIn = n, true, d.quotaIn
	return n
}

// write gives a file the size that a write or a copy leaves.
func write(n *object.Inode, s *api.Step, version uint64) {
	last := s.Ranges[len(s.Ranges)-1]
	end, written := last.Offset+last.Length, int64(0)
	for _, r := range s.Ranges {
		written += r.Length
	}
	if s.Append {
		end = n.Size + written
	}
	if !s.Truncate {
		end = max(end, n.Size)
	}
	n.Blocks += written // an upper bound: only the cluster knows the holes
	resize(n, end, s.At, version)
}

// resize follows any change of a file's content.
func resize(n *object.Inode, size, at int64, version uint64) {
	n.Size, n.Blocks, n.Mtime, n.Version, n.ETagValue, n.SHA256 = size, min(n.Blocks, size), at, version, "", nil
	dropCapability(n)
}

// Copies of an inode share its extended attributes, so the functions below replace those.

func dropCapability(n *object.Inode) {
	if _, ok := n.Xattrs[object.XattrCapability]; ok {
		n.Xattrs = maps.Clone(n.Xattrs)
		delete(n.Xattrs, object.XattrCapability)
	}
}

func setAttrs(n *object.Inode, a api.SetAttr) {
	if a.Mode != nil {
		n.Xattrs = maps.Clone(n.Xattrs)
		n.Chmod(*a.Mode)
	}
	if a.UID != nil || a.GID != nil {
		dropCapability(n)
	}
	n.UID, n.GID = *cmp.Or(a.UID, &n.UID), *cmp.Or(a.GID, &n.GID)
	n.Atime, n.Mtime = *cmp.Or(a.Atime, &n.Atime), *cmp.Or(a.Mtime, &n.Mtime)
}

func setXattr(n *object.Inode, s *api.Step) {
	xattrs := make(map[string][]byte, len(n.Xattrs)+1)
	maps.Copy(xattrs, n.Xattrs)
	n.Xattrs = xattrs
	switch name := string(s.Name); {
	case s.Op == api.StepRemoveXattr:
		delete(xattrs, name)
	case name == object.XattrACL:
		list, _ := object.ParseACL(s.Value) // no other is queued
		n.SetACL(list)
	default:
		xattrs[name] = s.Value
	}
}

// Confirm replaces a provisional inode, whose last step has ended, by its state at the cluster. n is nil
// if that is unknown. Confirm reports whether no other client can have changed the inode meanwhile.
func (v View) Confirm(id object.InodeID, n *object.Inode) (exact bool) {
	c := v.cache
	d, f := c.dirs[id], c.files[id]
	if f != nil {
		d = f.cover
	}
	switch shown := c.cachedAttr(id); {
	case n == nil:
		c.forgetAttr(id)
	case shown != nil && shown.Change > n.Change: // an access time was stored since
		n = new(*n)
		n.Change = shown.Change
		fallthrough
	default:
		c.setAttr(n)
	}
	return n != nil && d != nil && c.leased(d, c.Now())
}

// Observe takes in a state that the cluster has returned. The cached one, whatever it shows, then has at
// least that Change, so that no provisional state seems older.
func (v View) Observe(n *object.Inode) {
	if cached := v.cache.cachedAttr(n.ID); cached != nil && (cached.Queued || cached.Ctime == n.Ctime) {
		cached.Change = max(cached.Change, n.Change)
	}
}
