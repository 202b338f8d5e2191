package client

import (
	"math"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The positions after "." and "..". Those of all other entries are hashes. See "Listings" in
// fs/DESIGN.md.
const (
	posDot     = 1
	posDotDot  = 2
	firstEntry = 3
)

// The approximate sizes of a place without its cursor, and of a listedPage without its places.
const placeBytes, listedPageBytes = 40, 200

// cursorAfter returns the key by which the cluster sorts an entry.
func cursorAfter(e *object.DirEntry) string {
	if e.Type == object.TypeDirectory {
		return e.Name + "/"
	}
	return e.Name
}

// positionOf makes a position of a hash. A 32-bit program's telldir returns only the lower half. So
// that half is positive and not that of a dot, and the upper one is not zero.
func positionOf(hash uint64) uint64 {
	return max(hash>>32&math.MaxInt32, 1)<<32 | max(hash&math.MaxInt32, firstEntry)
}

// standsFor reports whether what a program seeks is a position, or its lower half.
func standsFor(sought, pos uint64) bool { return sought == pos || sought == pos&math.MaxInt32 }

// withPositions gives each entry of a page a position of its own. NFS clients keep positions across
// upgrades of the mount, so the hash must not change.
func withPositions(page []object.DirEntry) []dirEntry {
	entries, taken := make([]dirEntry, len(page)), make(map[uint64]struct{}, len(page))
	for i := range page {
		pos := positionOf(xxhash.Sum64String(cursorAfter(&page[i])))
		for taken[pos] = struct{}{}; len(taken) == i; taken[pos] = struct{}{} {
			pos = positionOf(pos + 1)
		}
		entries[i] = dirEntry{page[i], pos}
	}
	return entries
}

// listedPage is what remains of a page that was listed.
type listedPage struct {
	dir    object.InodeID
	sent   time.Time
	places []journal.Place
	memory int64
	whole  *dirPage // nil once it is evicted
}

// positions is the table from positions to names, for all opens. It also has the latest pages whole,
// since an NFS server opens a directory many times for each. It is safe for concurrent use, and its
// lock is taken last.
type positions struct {
	limit int64 // bytes for places, and as many for whole pages

	mu          sync.Mutex                       // guards the fields below
	all, whole  []*listedPage                    // the oldest first
	byDir       map[object.InodeID][]*listedPage // in the order of all
	used, cache int64                            // bytes of all, and of the pages in whole
}

func newPositions(memory int64) *positions {
	return &positions{limit: memory / 2, byDir: map[object.InodeID][]*listedPage{}}
}

// add records the page that a directory has at a cursor.
func (t *positions) add(d *Dir, cursor string, p *dirPage) {
	if len(p.entries) == 0 {
		return
	}
	l := &listedPage{dir: d.ino, sent: p.stamp.Sent, places: make([]journal.Place, len(p.entries)), memory: listedPageBytes, whole: p}
	for i := range p.entries {
		e := &p.entries[i]
		exact := d.fetch == nil && !metacache.IsAlias(e.Name)
		if exact {
			cursor = cursorAfter(&e.DirEntry)
		}
		l.places[i] = journal.Place{Pos: e.pos, Cursor: cursor, Exact: exact}
		l.memory += placeBytes + int64(len(cursor))
	}
	p.places = l.places
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all, t.whole, t.byDir[l.dir] = append(t.all, l), append(t.whole, l), append(t.byDir[l.dir], l)
	t.used, t.cache = t.used+l.memory, t.cache+p.memory
	for len(t.whole) > 1 && (t.cache > t.limit || !t.whole[0].isRecent()) {
		old := shift(&t.whole)
		t.cache, old.whole = t.cache-old.whole.memory, nil
	}
	for len(t.all) > 1 && t.used > t.limit {
		old := shift(&t.all)
		t.used -= old.memory
		if rest := t.byDir[old.dir]; len(rest) == 1 {
			delete(t.byDir, old.dir)
		} else {
			shift(&rest)
			t.byDir[old.dir] = rest
		}
	}
}

func (l *listedPage) isRecent() bool { return time.Since(l.sent) < metacache.ShortTTL }

// shift removes and returns the first page of a list.
func shift(list *[]*listedPage) *listedPage {
	first := (*list)[0]
	(*list)[0], *list = nil, (*list)[1:]
	return first
}

// find returns the place of a position, and its page if that is recent. The place of an unknown
// position is the start of the directory, and not exact.
func (t *positions) find(dir object.InodeID, pos uint64) (at journal.Place, recent *dirPage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var newest *listedPage
	for pages, i := t.byDir[dir], len(t.byDir[dir])-1; i >= 0; i-- {
		if newest != nil && !pages[i].sent.After(newest.sent) {
			continue
		}
		for _, p := range pages[i].places {
			if standsFor(pos, p.Pos) {
				at, newest = p, pages[i]
				break
			}
		}
	}
	if newest == nil || !newest.isRecent() {
		return at, nil
	}
	return at, newest.whole
}
