package metacache

import (
	"cmp"
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// EmptyETag is the MD5 of nothing.
const EmptyETag = "d41d8cd98f00b204e9800998ecf8427e"

// Apply shows a queued call as the cluster will apply it. All that it changes must be cached. A fill or
// setattr that was merged into a file's create names no directory. It returns a copy of the inode that
// a create, fill or setattr leaves.
func (v View) Apply(k api.BatchCall) *object.Inode {
	c, ino := v.cache, object.InodeID(cmp.Or(k.Inode, k.Dir))
	d, n := c.dirs[object.InodeID(k.Dir)], c.cachedAttr(ino)
	c.touch(object.InodeID(k.Dir))
	c.touch(ino)
	switch k.Op {
	case api.BatchCreate:
		d.setTimes(k.At)
		return c.create(d, k)
	case api.BatchFill:
		if n.Size, n.Blocks, n.ETagValue = int64(k.Size), int64(k.Size), ""; d != nil {
			c.changed.add(n)
		}
		return setProvisional(n, k.Attr)
	case api.BatchSetAttr:
		return setProvisional(n, k.Attr)
	case api.BatchRename:
		n.Ctime = nextCtime(n)
		c.put(d, string(k.NewName), n.ID, n.Type, n).coverable = true
	case api.BatchRmdir:
		// The record stays until the commit, so that a recall of it waits for the call. It answers nothing.
		if c.dirs[ino].attr, c.dirs[ino].complete = nil, false; d.attr != nil {
			d.attr.Nlink--
		}
	}
	d.setTimes(k.At)
	c.forget(d, string(k.Name))
	return nil
}

// Trim must follow calls that take memory. It may drop any directory.
func (v View) Trim() { v.cache.trim() }

// nextCtime returns a time after an inode's ctime, which orders its provisional states.
func nextCtime(n *object.Inode) int64 { return max(time.Now().UnixNano(), n.Ctime+1) }

// setTimes follows a call that changes the entries of d.
func (d *record) setTimes(at int64) {
	if d.attr != nil { // readers only ever get copies
		d.attr.Mtime, d.attr.Ctime, d.attr.Implicit = at, nextCtime(d.attr), false
	}
}

// create adds a new inode to d. A directory is delegated with the part in which it is born.
func (c *Cache) create(d *record, k api.BatchCall) *object.Inode {
	id, node, at := object.InodeID(k.Inode), k.Node, k.At
	n := &object.Inode{ID: id, Type: object.FileType(node.Type), Mode: node.Mode, UID: node.UID, GID: node.GID, Nlink: 1,
		Atime: at, Mtime: at, Ctime: at, Btime: at, Version: id.Born(), Change: id.Born(), ETagValue: EmptyETag}
	if n.Type == object.TypeSymlink {
		n.Target, n.Size, n.ETagValue = string(node.Target), int64(len(node.Target)), ""
	}
	n.Inherit(d.attr, node.Umasked)
	n.RoomIn, n.Bucket = d.quotaIn, d.attr.Home()
	if !n.IsDir() {
		c.put(d, string(k.Name), id, n.Type, n).coverable = true
		c.changed.add(n)
		return n
	}
	n.Nlink, n.Parent = 2, d.id
	d.attr.Nlink++
	c.put(d, string(k.Name), id, n.Type, nil)
	host := d.partIn(id.Partition())
	born := c.addDir(id, []part{{id: id, channel: host.channel, term: host.term}})
	born.attr, born.complete, born.quotaIn = cacheable(n, nil), true, d.quotaIn
	return n
}

// setProvisional applies a to a cached inode, and returns a copy.
func setProvisional(n *object.Inode, a api.SetAttr) *object.Inode {
	if a.Mode != nil {
		n.Xattrs = maps.Clone(n.Xattrs) // copies of the inode share them
		n.Chmod(*a.Mode)
	}
	n.Mode, n.UID, n.GID = *cmp.Or(a.Mode, &n.Mode), *cmp.Or(a.UID, &n.UID), *cmp.Or(a.GID, &n.GID)
	n.Atime, n.Mtime, n.Ctime = *cmp.Or(a.Atime, &n.Atime), *cmp.Or(a.Mtime, &n.Mtime), nextCtime(n)
	return new(*n)
}

// Confirm replaces provisional inodes by the results of a log entry, unless further calls are pending.
// stamped has every inode that the entry's calls change, and says whether its Change is the entry.
// Confirm returns the results that no other client can have changed.
func (v View) Confirm(entry uint64, stamped map[object.InodeID]bool, results []*object.Inode) (exact []*object.Inode) {
	c := v.cache
	for id := range stamped {
		if d := c.dirs[id]; c.writer.Pending()[id] == 0 {
			c.forgetAttr(id)
		} else if d != nil && d.attr != nil && !d.isSplit() && stamped[id] { // the condition of the calls to come
			d.attr.Change = max(d.attr.Change, entry)
		}
	}
	for _, n := range results {
		// An access time can raise a directory's Change at any moment, and then only its ctime
		// counts.
		if d := c.dirs[n.ID]; n.Change == entry || d != nil && c.leased(d, c.Now()) {
			exact = append(exact, n)
		}
		if c.writer.Pending()[n.ID] == 0 {
			c.setAttr(n)
		}
	}
	return exact
}
