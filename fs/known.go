package fs

import (
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The kernel forgets attributes by itself: a directory's with each change in it, which
// it asks for again to judge who may make the next one, and a file's with each read,
// for the time of access. What is here spares those questions. It is believed for
// CacheTTL from when it was asked for, as it would be there, and less where an event or
// a change of our own says so.

// fact is an inode's record as an answer told it.
type fact struct {
	n     *object.Inode
	asked uint64 // nodeTable.moves when it was asked for
	until time.Time
}

// newborn is a directory that was made here just now: what is not in names is not there.
type newborn struct {
	since, until time.Time
	names        map[string]struct{} // that this mount has put there, or tried to
}

// maxNewborn bounds newborn.names.
const maxNewborn = 4096

// tell notes a record that was asked for at asked, to be believed until a time; nothing,
// where a newer one is known, or a change since.
func (t *nodeTable) tell(n *object.Inode, asked uint64, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[n.ID]
	if nd == nil || asked < nd.unsure || n.Change < nd.heard || nd.told != nil && n.Change < nd.told.n.Change {
		return
	}
	nd.told = &fact{n, asked, until}
}

// outdated reports whether a change of an inode was heard of that a record, which was asked
// for at asked, does not have.
func (t *nodeTable) outdated(n *object.Inode, asked uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	heard, unsure := t.missed[n.ID], t.lost
	if nd := t.m[n.ID]; nd != nil {
		heard, unsure = nd.heard, nd.unsure
	}
	return asked < unsure || n.Change < heard
}

// told is the record that tell noted, and for how long it is good; nil: there is none.
func (t *nodeTable) told(ino object.InodeID) (*object.Inode, time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[ino]
	if nd == nil || nd.told == nil {
		return nil, 0
	}
	stale := t.staleFiles
	if nd.told.n.IsDir() {
		stale = t.staleDirs
	}
	left := time.Until(nd.told.until)
	if left <= 0 || nd.told.asked < stale {
		nd.told = nil
		return nil, 0
	}
	return nd.told.n, left
}

// void ends what was told of all files, after a change of our own that may have been one
// of any of them (an unlink names no inode), and with dirs of all directories, too.
func (t *nodeTable) void(dirs bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moves++
	t.staleFiles = t.moves
	if dirs {
		t.staleDirs = t.moves
	}
}

// disturbed ends what was told of a directory in which somebody else changed a name, or whose atime has moved.
func (t *nodeTable) disturbed(dir object.InodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[dir]; nd != nil {
		nd.told, nd.born = nil, nil
	}
}

// doubt ends everything that was told, after events were lost.
func (t *nodeTable) doubt() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moves++
	t.lost = t.moves
	for _, nd := range t.m {
		nd.unsure = t.moves
		nd.told, nd.born, nd.ctime, nd.at, nd.bareUntil = nil, nil, nil, spot{}, time.Time{}
	}
}

// made notes a directory that this mount made; until counts from before it asked for it.
func (t *nodeTable) made(dir object.InodeID, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[dir]; nd != nil {
		nd.born = &newborn{since: time.Now(), until: until, names: map[string]struct{}{}}
	}
}

// naming is called before a name of a directory is changed from here.
func (t *nodeTable) naming(dir object.InodeID, name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[dir]
	switch {
	case nd == nil || nd.born == nil:
	case len(nd.born.names) >= maxNewborn || time.Now().After(nd.born.until):
		nd.born = nil
	default:
		nd.born.names[name] = struct{}{}
	}
}

// lock ends what absent knows: who held the lock before may have put names anywhere.
func (t *nodeTable) lock() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.locked = time.Now()
}

// absent is for how long a name is certain not to be in a directory; 0: that must be asked.
func (t *nodeTable) absent(dir object.InodeID, name string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	nd := t.m[dir]
	if nd == nil || nd.born == nil || nd.born.since.Before(t.locked) {
		return 0
	}
	if _, put := nd.born.names[name]; put {
		return 0
	}
	return max(0, time.Until(nd.born.until))
}

// readEnd notes that a version of a file was read to its end.
func (t *nodeTable) readEnd(ino object.InodeID, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil {
		nd.ended = version
	}
}

// wholeVersion is the version whose pages the kernel has to the last one, as far as it
// keeps them; 0: none.
func (t *nodeTable) wholeVersion(ino object.InodeID) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if nd := t.m[ino]; nd != nil && nd.ended == nd.cached {
		return nd.cached
	}
	return 0
}

// known is the record of a directory, or of an open file under its unflushed changes,
// where that costs no question, and for how long it is good; else nil.
func (f *filesystem) known(ino object.InodeID) (*object.Inode, time.Duration) {
	n, left := f.nodes.told(ino)
	if n == nil {
		return nil, 0
	}
	if n.IsDir() {
		return f.atimes.over(n), left
	}
	fl := f.nodes.file(ino)
	if fl == nil {
		return nil, 0
	}
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.isDirty() {
		return nil, 0
	}
	return f.atimes.over(fl.look()), left
}

// changedIn takes in the record of a directory after a change of ours in it, which was
// asked for at asked; nil where the answer had none, or did not come.
func (f *filesystem) changedIn(parent *object.Inode, asked uint64, until time.Time) {
	if parent == nil {
		f.nodes.void(true)
		return
	}
	f.nodes.tell(parent, asked, until)
}
