package metacache

import (
	"context"
	"slices"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// flux describes this client's changes to an inode that are in flight. Meanwhile its attributes are
// not served.
type flux struct {
	changes int
	unknown bool          // one has ended without returning the inode, so the others' results may be old
	latest  *object.Inode // of their results
	ended   chan struct{} // closed with the last
}

// Change is one of this client's own changes, from Begin until End. It recalls no delegation of
// this holder, so it must name everything that it may change. Recording its response needs no lock.
type Change struct {
	Holder *api.Holder
	cache  *Cache
	inodes []object.InodeID
	names  []changedName
	files  []*File // of those inodes; they last until End, although their entries do not
	// Set these from the response, before End.
	results []*object.Inode
	parent  *object.Inode
}

type changedName struct {
	dir    *record // nil if it is not delegated
	name   string
	before *Entry
	known  bool // before is certain

	resolved bool // the result is certain: after, or no entry
	after    *object.Inode
	covered  bool
}

// Context names the holder, unless the change may reach what it cannot name, and so must recall like
// anybody's: another name through an alias, or a linked file through a name that is not cached.
func (ch *Change) Context(ctx context.Context, removesFiles bool) context.Context {
	isBlind := func(n changedName) bool { return IsAlias(n.name) || removesFiles && !n.known }
	if !ch.cache.granted || slices.ContainsFunc(ch.names, isBlind) {
		return ctx
	}
	return api.WithHolder(ctx, ch.Holder)
}

// Begin begins a change that is sent by itself, to an inode, or 0, and to names and their files.
func (v View) Begin(ino object.InodeID, names ...object.Spot) *Change {
	c := v.cache
	ch := &Change{cache: c, Holder: &api.Holder{ID: c.holder}}
	ch.add(ino)
	for _, at := range names {
		ch.add(at.Dir)
		n := changedName{dir: c.dirs[at.Dir], name: at.Name}
		if d := n.dir; d != nil {
			changes, unknown := d.unknown[at.Name]
			if n.before = c.entry(d, at.Name); n.before != nil && n.before.Type != object.TypeDirectory {
				ch.add(n.before.ID)
			}
			n.known = !unknown && n.before != nil || (d.complete || d.absent == at.Name) && c.isUnlisted(d, at.Name)
			c.forget(d, at.Name)
			if d.unknown[at.Name] = changes + 1; !unknown {
				c.charge(d, entryBytes)
			}
		}
		ch.names = append(ch.names, n)
	}
	return ch
}

// add hides an inode, which may be 0, until End.
func (ch *Change) add(id object.InodeID) {
	c := ch.cache
	if id == 0 || slices.Contains(ch.inodes, id) {
		return
	}
	if ch.inodes = append(ch.inodes, id); c.changing[id] == nil {
		c.changing[id] = &flux{ended: make(chan struct{})}
	}
	c.changing[id].changes++
	c.touch(id)
	c.amend(id, amendment{})
	if f := c.files[id]; f != nil {
		ch.files, f.users = append(ch.files, f), f.users+1
	}
}

func (c *Cache) markKnown(d *record, name string) {
	if _, unknown := d.unknown[name]; unknown {
		delete(d.unknown, name)
		c.charge(d, -entryBytes)
	}
}

// Returned records an inode as the change left it. n may be nil.
func (ch *Change) Returned(n *object.Inode) {
	if n != nil {
		ch.results = append(ch.results, n)
	}
}

// Linked records that the change's name leads to n now, or to nothing if n is nil. parent is its
// directory afterwards, without extended attributes, or nil.
func (ch *Change) Linked(n, parent *object.Inode) {
	ch.names[0].resolved, ch.names[0].after, ch.parent = true, n, parent
}

// Covered records that the delegation covers the linked file, because that has a reserved ID.
func (ch *Change) Covered() { ch.names[0].covered = true }

// End applies what was recorded, unless the request failed with err.
func (ch *Change) End(err error) {
	c := ch.cache
	if err != nil {
		ch.results, ch.parent = nil, nil
	}
	for _, n := range ch.names {
		if n.dir != nil && c.holds(n.dir) {
			c.endName(n, err == nil)
		}
	}
	for _, f := range ch.files {
		if len(ch.names) > 0 { // it may have a name in another bucket now
			f.Claim = FileClaim{}
		}
		c.release(f)
	}
	for _, id := range ch.inodes {
		c.endFlux(id, ch.withLinks(ch.Result(id)))
	}
	if len(ch.inodes) > 0 && ch.indeterminate(err) && ch.Holder.ID == c.holder {
		c.reset()
	}
	c.trim()
}

// indeterminate reports whether a change that failed with err may still be applied.
func (ch *Change) indeterminate(err error) bool {
	switch object.KindOf(err) {
	case object.KindUnavailable, object.KindTimeout, object.KindInternal, object.KindCanceled:
		return err != nil
	}
	return err != nil && ch.Holder.Retried.Load()
}

func (c *Cache) endName(n changedName, succeeded bool) {
	d := n.dir
	if d.unknown[n.name]--; !succeeded || !n.resolved || c.changedMeanwhile(d, n.name) {
		return
	}
	c.markKnown(d, n.name)
	if n.after == nil {
		return
	}
	var attr *object.Inode
	if n.covered {
		attr = n.after
	}
	c.put(d, n.name, n.after.ID, n.after.Type, attr).coverable = true
}

// changedMeanwhile reports whether changes to a name overlap, which the kernel's lock on the
// directory all but rules out. Their order is then unknown, so the directory is given up.
func (c *Cache) changedMeanwhile(d *record, name string) bool {
	overlap := d.unknown[name] > 0
	if overlap {
		c.giveUp(d)
	}
	return overlap
}

// Result returns the whole state in which the change left an inode, or nil if that is unknown.
func (ch *Change) Result(id object.InodeID) *object.Inode {
	for _, n := range ch.results {
		if n.ID == id {
			return n
		}
	}
	d := ch.cache.dirs[id]
	if ch.parent == nil || ch.parent.ID != id || d == nil || d.attr == nil ||
		len(d.attr.Xattrs) > 0 && ch.cache.changing[id].changes > 1 { // a chmod changes the ACL
		return nil
	}
	n := *ch.parent
	n.Xattrs = d.attr.Xattrs
	return &n
}

// withLinks corrects the link count of a split directory, which the response to a change of a name may
// have from an earlier moment. It returns nil if that is unknown. n may be nil or any other inode.
func (ch *Change) withLinks(n *object.Inode) *object.Inode {
	if n == nil || len(ch.names) == 0 {
		return n
	}
	d := ch.cache.dirs[n.ID]
	if d == nil || !d.isSplit() {
		return n
	}
	if d.attr == nil || slices.ContainsFunc(ch.names, func(at changedName) bool { return !at.resolved || at.after != nil && at.after.IsDir() }) {
		return nil
	}
	counted := *n
	counted.Nlink = d.attr.Nlink
	return &counted
}

func (c *Cache) endFlux(id object.InodeID, result *object.Inode) {
	f := c.changing[id]
	if f.unknown = f.unknown || result == nil; !f.unknown {
		if f.latest == nil || f.latest.Change <= result.Change {
			f.latest = result
		}
		c.setAttr(f.latest)
		c.changed.add(result)
	} else {
		c.forgetAttr(id)
	}
	if f.changes--; f.changes == 0 {
		delete(c.changing, id)
		close(f.ended)
	}
}
