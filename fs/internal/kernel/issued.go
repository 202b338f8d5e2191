package kernel

import (
	"maps"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The kernel resolves a name without a request until its TTL ends, and does not say which names a
// call has used. This file records those that it may have, so that the mount can check them.

const (
	// issuedSlack is for how long a mount must have run after a name's TTL before it assumes that no
	// waiting request has used the name.
	issuedSlack = moment(time.Second)
	// maxIssued bounds the names that are recorded for one inode, and maxPathLinks those of a path.
	maxIssued    = 8
	maxPathLinks = 256
)

// moment is a time since the table was made, in a third of the memory of a time.Time.
type moment time.Duration

// issuance is the part of table that has the issued names by directory.
type issuance struct {
	epoch    time.Time
	issuedIn map[object.InodeID]*issuedDir
	// Names that ended before horizon are out of use. It follows swept by issuedSlack, and does not
	// advance while the mount is frozen.
	horizon, swept moment
	expired        time.Time // names that were resolved before it get no TTL
}

type issuedName struct {
	object.Spot
	until moment
}

type issuedDir struct {
	names map[string]issuedInode
	until moment // of the latest
	edits uint64 // counts additions to names
	grant uint64 // the delegation that has confirmed all names, or 0
}

type issuedInode struct {
	ino   object.InodeID
	until moment
}

// link is a name and the inode to which the kernel resolves it.
type link struct {
	object.Spot
	Inode object.InodeID
	// Below, in a path, is the index of the link that lies in Inode, or -1.
	Below int
}

// now returns the time, and drops what has ended. The caller holds the lock.
func (t *table) now() moment {
	now := moment(time.Since(t.epoch))
	if now-t.swept > issuedSlack {
		t.horizon, t.swept = t.swept, now
		maps.DeleteFunc(t.issuedIn, func(_ object.InodeID, d *issuedDir) bool {
			if d.until > now {
				maps.DeleteFunc(d.names, func(_ string, e issuedInode) bool { return e.until <= now })
			}
			return d.until <= now
		})
	}
	return now
}

// checksNames reports whether opens and locks check the kernel's names. Without a TTL there are none,
// and a longer one trades that check for speed.
func (c *Core) checksNames() bool { return !CachesLinks(c.Cache.MaxTTL) }

// CachesLinks reports whether the kernel may cache link targets under a TTL. Only READLINK shows that a
// walk follows a link.
func CachesLinks(ttl time.Duration) bool { return ttl <= 0 || ttl > metacache.ShortTTL }

// BeforeEntry counts a reference that the kernel is about to be given, and records its name. It
// returns the name's TTL, which is at most ttl. sent is from before the name was resolved.
func (k *Kernel) BeforeEntry(ino object.InodeID, at object.Spot, sent time.Time, ttl time.Duration) time.Duration {
	t := k.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ensure(ino).lookups++; at.Name == "" {
		t.save(ino, t.m[ino])
		return ttl
	}
	until := t.now()
	switch {
	case !k.checksNames():
	case !sent.After(t.expired):
		ttl = 0
	default:
		until += moment(ttl + ttl/16) // the kernel starts to count later, and rounds up
		t.index(at, issuedInode{ino, until})
	}
	t.record(ino, issuedName{at, until})
	return ttl
}

// Removed records that this mount has removed a name.
func (k *Kernel) Removed(at object.Spot) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	k.table.unissue(at)
	k.table.place(0, at)
}

// Renamed applies a local rename, in which a name keeps its TTL.
func (k *Kernel) Renamed(from, to object.Spot, exchange bool) {
	t := k.table
	t.mu.Lock()
	defer t.mu.Unlock()
	put := func(at object.Spot, e issuedInode) {
		if e.ino != 0 {
			t.index(at, e)
			t.record(e.ino, issuedName{at, e.until})
		}
	}
	t.rename(from, to, exchange)
	moved, replaced := t.unissue(from), t.unissue(to)
	if put(to, moved); exchange {
		put(from, replaced)
	}
}

// Moved records that the kernel is about to move an inode's dentry, which has no TTL, to a name.
func (k *Kernel) Moved(ino object.InodeID, to object.Spot) {
	k.table.mu.Lock()
	defer k.table.mu.Unlock()
	k.table.record(ino, issuedName{to, k.table.now()})
	k.table.rename(k.table.spotOf[ino], to, false)
}

// index adds a name to its directory. The caller holds the lock.
func (t *table) index(at object.Spot, e issuedInode) {
	d := t.issuedIn[at.Dir]
	if d == nil {
		d = &issuedDir{names: map[string]issuedInode{}}
		t.issuedIn[at.Dir] = d
	}
	d.names[at.Name], d.until, d.grant = e, max(d.until, e.until), 0
	d.edits++
}

// record adds a name to its inode. The caller holds the lock.
func (t *table) record(ino object.InodeID, name issuedName) {
	n := t.m[ino]
	if n == nil {
		return
	}
	n.issued = slices.DeleteFunc(n.issued, func(old issuedName) bool { return old.Spot == name.Spot || old.until < t.horizon })
	if len(n.issued) == maxIssued {
		n.manyUntil = max(n.manyUntil, name.until)
	} else {
		n.issued = append(n.issued, name)
	}
	t.save(ino, n)
}

func (t *table) unissue(at object.Spot) (e issuedInode) {
	if d := t.issuedIn[at.Dir]; d != nil {
		e = d.names[at.Name]
		delete(d.names, at.Name)
		t.unrecord(e.ino, at)
	}
	return e
}

func (t *table) unrecord(ino object.InodeID, at object.Spot) {
	if n := t.m[ino]; n != nil {
		n.issued = slices.DeleteFunc(n.issued, func(name issuedName) bool { return name.Spot == at })
		t.save(ino, n)
	}
}

// disregard removes a link from later paths.
func (t *table) disregard(l link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unrecord(l.Inode, l.Spot)
}

// retract reports whether the kernel has an inode that it was given under a name, and forgets that.
// It visits every inode.
func (t *table) retract(at object.Spot) (had bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ino, n := range t.m {
		if slices.ContainsFunc(n.issued, func(name issuedName) bool { return name.Spot == at }) {
			t.unrecord(ino, at)
			had = true
		}
	}
	return had
}

// issuedNames returns the names under which the kernel was last given an inode.
func (t *table) issuedNames(ino object.InodeID) (names []object.Spot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.m[ino]; n != nil {
		for _, name := range n.issued {
			names = append(names, name.Spot)
		}
	}
	return names
}

// issuedPath appends the links through which the kernel may have reached an inode: its own names,
// those of their directories, and so on. whole is false if there are too many.
func (t *table) issuedPath(links []link, ino object.InodeID) (_ []link, whole bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now()
	for below := -1; below < len(links); below++ {
		if below >= 0 {
			ino = links[below].Dir
		}
		n := t.m[ino]
		if n == nil || slices.ContainsFunc(links, func(l link) bool { return l.Inode == ino }) {
			continue
		}
		if n.manyUntil > t.horizon || len(links) > maxPathLinks {
			return links, false
		}
		for _, name := range n.issued {
			// A bucket cannot move, and a request in a removed one fails by itself.
			if name.until >= t.horizon && name.Dir != object.RootInode {
				links = append(links, link{name.Spot, ino, below})
			}
		}
	}
	return links, true
}

// cachedDir is a directory in which the kernel may resolve names without a request.
type cachedDir struct {
	ID object.InodeID
	// Grant is the delegation that has confirmed all those names, or 0.
	Grant uint64

	of    *issuedDir
	edits uint64
}

// cachedDirs returns all such directories. Names that are resolved but not yet issued get no TTL.
func (t *table) cachedDirs() (dirs []cachedDir) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expired = time.Now()
	now := t.now()
	for id, d := range t.issuedIn {
		if d.until > now && len(d.names) > 0 && id != object.RootInode {
			dirs = append(dirs, cachedDir{id, d.grant, d, d.edits})
		}
	}
	return dirs
}

// cachedIn returns the names of such a directory.
func (t *table) cachedIn(d cachedDir) (links []link) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for name, e := range d.of.names {
		if e.until > now {
			links = append(links, link{object.Spot{Dir: d.ID, Name: name}, e.ino, -1})
		}
	}
	return links
}

// confirm records that the kernel has expired some names of a directory, and that a delegation,
// which may be 0, has confirmed the others. It does nothing if a name was issued meanwhile.
func (t *table) confirm(d cachedDir, expired []link, grant uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d.of.edits != d.edits {
		return
	}
	for _, l := range expired {
		delete(d.of.names, l.Name)
	}
	d.of.grant = grant
}
