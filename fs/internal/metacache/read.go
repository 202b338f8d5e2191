package metacache

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A cached listing omits the attributes that no delegation covers, and the kernel looks those names
// up. With more of them than these, one request is cheaper.
const maxMissingFiles, maxMissingDirs = 4, 32

// IsAlias reports whether only the cluster can tell which entry a name stands for.
func IsAlias(name string) bool {
	_, _, ok := escape.AliasStem(name)
	return ok
}

// AsHolder returns the context for a read, which must not end this holder's claims.
func (c *Cache) AsHolder(ctx context.Context) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asHolder(ctx)
}

// open returns a delegated directory with a lease, or nil. It waits for an acquisition in flight.
func (c *Cache) open(ctx context.Context, id object.InodeID) *record {
	c.awaitAcquisition(ctx, id)
	return c.use(ctx, id)
}

// hasAllNames reports whether all names of a directory are cached.
func (c *Cache) hasAllNames(ctx context.Context, id object.InodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.open(ctx, id)
	if (d == nil || !d.complete) && c.noteMiss(ctx, id) {
		d = c.use(ctx, id)
	}
	return d != nil && d.complete
}

// Lookup resolves a name if the cache can. n is nil if the name does not exist.
func (c *Cache) Lookup(ctx context.Context, id object.InodeID, name string) (n *object.Inode, ok bool) {
	if IsAlias(name) {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for refreshed := false; ; refreshed = true {
		d := c.open(ctx, id)
		if d == nil {
			return nil, false
		}
		c.noteEntered(d)
		e := c.entry(d, name)
		if e != nil {
			n = c.fileAttr(e)
		}
		switch {
		case e == nil && c.isUnlisted(d, name):
			return nil, d.complete
		case e != nil && e.Type == object.TypeDirectory:
			// As at a node, the attributes are read after the name.
			n = c.subdirAttr(ctx, d, e.ID)
			return n, n != nil
		case n != nil:
			if e.file != nil {
				e.file.entry = e
			}
			return new(*n), true
		case refreshed || e != nil && !e.coverable || !c.noteMiss(ctx, id):
			return nil, false
		}
	}
}

// dirAttr is fileAttr for a directory, which may be nil.
func (c *Cache) dirAttr(d *record) *object.Inode {
	if d == nil || c.changing[d.id] != nil {
		return nil
	}
	return d.attr
}

// DirAttr returns a directory's attributes if they are cached and need no renewal, or nil.
func (c *Cache) DirAttr(id object.InodeID) *object.Inode {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.dirs[id]; c.dirAttr(d) != nil && c.leased(d, c.Now()) {
		return new(*d.attr)
	}
	return nil
}

// subdirAttr returns the attributes of a directory in parent, or nil. They need its own delegation.
func (c *Cache) subdirAttr(ctx context.Context, parent *record, id object.InodeID) *object.Inode {
	d := c.open(ctx, id)
	switch {
	case d != nil:
	case c.isWalking(parent) && c.mayAcquire(id):
		if page, err := c.acquire(ctx, id, "", pageSize); err == nil && c.writer.Pending()[id] == 0 {
			return page.Dir.Inode()
		}
		d = c.use(ctx, id)
	case c.noteMiss(ctx, id):
		d = c.use(ctx, id)
	}
	if n := c.dirAttr(d); n != nil {
		return new(*n)
	}
	return nil
}

// GetAttr returns an inode, from the cache or else from fetch.
func (c *Cache) GetAttr(ctx context.Context, ino object.InodeID, fetch func() (*object.Inode, error)) (*object.Inode, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.attr(ctx, ino); n != nil {
		return n, nil
	}
	if err := c.writer.DrainFor(ctx, ino); err != nil {
		return nil, err
	}
	return c.refresh(ino, fetch)
}

// FetchEntry resolves a name with fetch, after Lookup could not. If a delegation covers the inode, and
// only its attributes were missing, the next Lookup has them.
func (c *Cache) FetchEntry(dir object.InodeID, name string, fetch func() (*object.Inode, error)) (*object.Inode, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var ino object.InodeID
	if d := c.dirs[dir]; d != nil {
		if e := c.entry(d, name); e != nil {
			ino = e.ID
		}
	}
	return c.refresh(ino, fetch)
}

// refresh calls fetch, releasing mu meanwhile. It caches the result if that is the inode ino, and a
// delegation has covered it all the time.
func (c *Cache) refresh(ino object.InodeID, fetch func() (*object.Inode, error)) (*object.Inode, error) {
	d, f := c.dirs[ino], c.files[ino]
	var w *watch
	if d != nil || f != nil {
		w = c.beginWatch()
		defer c.endWatch(w)
	}
	c.mu.Unlock()
	n, err := fetch()
	c.mu.Lock()
	isDangling := err == nil && n.IsDir() && n.Nlink == 0 // a lookup then returns only the ID and the type
	if err == nil && w != nil && n.ID == ino && !isDangling && !w.outdated(ino) && d == c.dirs[ino] && f == c.files[ino] {
		c.setAttr(n)
		c.trim()
	}
	return n, err
}

// attr returns a copy of an inode's cached attributes, or nil. It may release mu.
func (c *Cache) attr(ctx context.Context, ino object.InodeID) *object.Inode {
	var n *object.Inode
	if f := c.files[ino]; f == nil {
		n = c.dirAttr(c.use(ctx, ino))
	} else if c.use(ctx, f.cover.id) != nil && c.changing[ino] == nil {
		n = f.attr // nil if the file has ended meanwhile
	}
	if n == nil {
		return nil
	}
	return new(*n)
}

// cachedAttr returns the cached attributes themselves, with or without a lease, or nil.
func (c *Cache) cachedAttr(ino object.InodeID) *object.Inode {
	if d := c.dirs[ino]; d != nil {
		return d.attr
	}
	if f := c.files[ino]; f != nil {
		return f.attr
	}
	return nil
}

func (c *Cache) forgetAttr(ino object.InodeID) {
	if d := c.dirs[ino]; d != nil {
		d.attr = nil
	} else if f := c.files[ino]; f != nil {
		f.attr = nil
	}
}

// setAttr caches a state of a delegated directory or a covered file, unless a newer one is cached.
func (c *Cache) setAttr(n *object.Inode) {
	if d := c.dirs[n.ID]; d != nil && (d.attr == nil || d.attr.Change <= n.Change) {
		d.attr, d.quotaIn = cacheable(n, d.attr), cmp.Or(n.RoomIn, d.quotaIn) // the page's node may not have known the quota
		c.chargeAttr(d, &d.attrBytes, n)
	}
	switch f := c.files[n.ID]; {
	case f == nil:
	case n.Names() == 0:
		c.uncover(f)
	case f.attr == nil || f.attr.Change <= n.Change:
		c.setFileAttr(f, n)
	}
}

// Accessed applies access times that the cluster has taken. They recall no delegation.
func (v View) Accessed(reads []api.Access) {
	c := v.cache
	for _, a := range reads {
		if n := c.cachedAttr(object.InodeID(a.Inode)); n != nil && n.Atime == a.Was {
			n.Atime = a.At // callers only ever get copies
		}
		c.amend(object.InodeID(a.Inode), amendment{a.Was, a.At})
	}
}

// listing has a directory's entries in the cluster's order.
type listing struct {
	entries []listed
	subdirs []object.InodeID
}

type listed struct {
	key string // the name, with a slash after a directory's
	*Entry
}

func (a listed) compare(b listed) int { return cmp.Compare(a.key, b.key) }

// sorted returns the listing of the loose entries.
func (d *record) sorted() *listing {
	if d.listing != nil {
		return d.listing
	}
	l := &listing{entries: make([]listed, 0, len(d.entries))}
	for name, e := range d.entries {
		if e.Type == object.TypeDirectory {
			name += "/"
		}
		l.entries = append(l.entries, listed{name, e})
	}
	slices.SortFunc(l.entries, listed.compare)
	for _, e := range l.entries {
		if e.Type == object.TypeDirectory {
			l.subdirs = append(l.subdirs, e.ID)
		}
	}
	d.listing = l
	return l
}

// after returns the entries that follow a cursor.
func (l *listing) after(cursor string) []listed { return l.entries[l.index(cursor):] }

// index returns how many entries do not follow a cursor.
func (l *listing) index(cursor string) int {
	return sort.Search(len(l.entries), func(i int) bool { return l.entries[i].key > cursor })
}

// Page is a page of a directory, as api.Client.ReadDir returns it.
type Page struct {
	Entries []object.DirEntry
	Next    string
	Cached  bool // it is not from the cluster
}

// ReadDir returns a page of a directory, from the cache or with a request for its delegation. It
// returns nil if the caller must read the page itself. A page from the cluster shows no queued steps.
func (c *Cache) ReadDir(ctx context.Context, id object.InodeID, cursor string, limit int, plus bool) (*Page, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cursor == "" {
		defer c.noteListing(id)
	}
	d := c.open(ctx, id)
	if d != nil && d.namesOnly && !c.writer.IsClaimed(d.id) && cursor == "" { // it is no longer being filled
		c.giveUp(d)
		d = nil
	}
	if page := c.cachedPage(d, cursor, limit, plus); page != nil {
		return page, nil
	}
	if err := c.writer.DrainFor(ctx, id); err != nil {
		return nil, err
	}
	d = c.dirs[id]
	adds := d != nil && !d.namesOnly && (d.complete || cursor <= d.filled && !c.isFull(d))
	if cursor != "" && !adds || !c.mayAcquire(id) {
		return nil, nil
	}
	acquired, err := c.acquire(ctx, id, cursor, limit)
	if err != nil {
		if object.IsKind(err, object.KindPermission) {
			return nil, nil
		}
		return nil, err
	}
	page := &Page{Entries: make([]object.DirEntry, len(acquired.Entries)), Next: string(acquired.Cursor)}
	for i, e := range acquired.Entries {
		n := e.Attr.Inode()
		page.Entries[i].Dentry = object.Dentry{Name: string(e.Name), Inode: n.ID, Type: n.Type}
		if plus { // otherwise the frontend would make an inode of each name
			page.Entries[i].Attr, page.Entries[i].Plain = n, e.Plain
		}
	}
	return page, nil
}

// cachedPage returns a page of d, which may be nil, if the cache has it.
func (c *Cache) cachedPage(d *record, cursor string, limit int, plus bool) *Page {
	if d == nil || !d.complete || len(d.unknown) > 0 {
		return nil
	}
	c.unpackPage(d, cursor, limit)
	entries, page := d.sorted().after(cursor), &Page{Cached: true}
	if len(entries) > limit {
		entries, page.Next = entries[:limit], entries[limit-1].key
	}
	page.Entries = make([]object.DirEntry, len(entries))
	var attrs []object.Inode
	if plus {
		attrs = make([]object.Inode, len(entries))
	}
	at, missingFiles, missingDirs := c.Now(), 0, 0
	for i, e := range entries {
		page.Entries[i].Dentry = object.Dentry{Name: e.Name, Inode: e.ID, Type: e.Type}
		var n *object.Inode
		switch sub := c.dirs[e.ID]; {
		case !plus:
		case e.Type != object.TypeDirectory:
			if n = c.fileAttr(e.Entry); n == nil {
				missingFiles++
			}
		case sub == nil:
			missingDirs++
		case c.leased(sub, at):
			n = c.dirAttr(sub)
		}
		if n != nil {
			attrs[i] = *n
			page.Entries[i].Attr, page.Entries[i].Plain = &attrs[i], len(n.Xattrs) == 0
		}
	}
	if missingFiles > maxMissingFiles || missingDirs > maxMissingDirs {
		return nil
	}
	return page
}
