package icache

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Backend is the part of the cluster that Lookahead uses.
type Backend interface {
	Lookup(ctx context.Context, dir object.InodeID, name string) (*object.Inode, error)
	ReadDir(ctx context.Context, dir object.InodeID, cursor string, limit int, plus bool) ([]object.DirEntry, string, error)
}

const (
	firstAhead = 16  // entries requested by the second lookup in a directory
	maxAhead   = 256 // the most entries in one request
	maxScans   = 64  // directories tracked
)

// Lookahead speeds up programs that stat one name after another without listing, such as rsync, git
// status and make. From the second lookup in a directory on, it fetches a part of the listing that
// starts at that name.
//
// The entries are served only while they are Fresh and the event stream is open. A name that is not
// among them is always looked up. It is safe for concurrent use.
type Lookahead struct {
	cache   *Cache
	backend Backend

	mu   sync.Mutex // guards the fields below
	dirs map[object.InodeID]*dirScan
}

// dirScan is the lookahead state of one directory.
type dirScan struct {
	last  time.Time // time of the last lookup
	limit int       // entries to request next; 0 if lookups do not follow the listing's order
	page  *Stamp
	first string                   // the name at which the page starts
	end   string                   // its last name; "" if it reaches the end of the directory
	names map[string]*object.Inode // the page's entries
	used  int                      // how many of them were looked up
}

// Lookup resolves a name, from a prefetched listing or the cluster. It also returns the generation
// at which the result was requested, and when it expires.
func (w *Lookahead) Lookup(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, gen uint64, until time.Time, err error) {
	if n, p := w.find(dir, name); n != nil {
		return n, p.Gen, p.At.Add(w.cache.TTL()), nil
	}
	p := new(w.cache.Stamp())
	if limit := w.nextLimit(dir, name); limit > 0 && w.cache.StreamOpen.Load() {
		entries, more, err := w.backend.ReadDir(ctx, dir, cursorBefore(name), limit, true)
		w.store(dir, name, p, entries, err != nil || more != "")
		if n, _ := w.find(dir, name); n != nil {
			return n, p.Gen, p.At.Add(w.cache.TTL()), nil
		}
	}
	if n, err = w.backend.Lookup(ctx, dir, name); err == nil {
		w.noteHit(dir)
	}
	return n, p.Gen, p.At.Add(w.cache.TTL()), err
}

// cursorBefore returns a listing cursor at, or just before, name.
func cursorBefore(name string) string {
	last := len(name) - 1
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}

// find returns a prefetched inode that is still valid.
func (w *Lookahead) find(dir object.InodeID, name string) (*object.Inode, *Stamp) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.dirs[dir]
	if d == nil || d.page == nil {
		return nil, nil
	}
	n := d.names[name]
	if n == nil || !w.cache.Fresh(*d.page) || !w.cache.StreamOpen.Load() || w.cache.Outdated(n, d.page.Gen) {
		return nil, nil
	}
	d.last = time.Now()
	d.used++
	return n, d.page
}

// nextLimit returns how many entries to request after a miss, or 0 for a plain lookup. The limit
// grows if most of the last page was used, and shrinks if little was.
func (w *Lookahead) nextLimit(dir object.InodeID, name string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.dirs[dir]
	if d == nil || time.Since(d.last) > w.cache.MaxTTL {
		return 0
	}
	d.last = time.Now()
	if d.page == nil {
		return d.limit
	}
	if w.cache.Fresh(*d.page) && d.first <= name && (name < d.end || d.end == "") {
		return 0 // the name is missing, or the listing cannot serve it
	}
	if all := len(d.names); d.used > 0 && 2*d.used >= all {
		d.limit = min(4*d.limit, maxAhead)
	} else if 8*d.used <= all {
		d.limit /= 4
	}
	if d.limit < firstAhead {
		d.limit = 0
	}
	d.page, d.names, d.used = nil, nil, 0
	return d.limit
}

// store caches a page. It omits entries with extended attributes, which listings lack, and files
// that a directory of the same name on the next page could shadow.
func (w *Lookahead) store(dir object.InodeID, first string, p *Stamp, entries []object.DirEntry, more bool) {
	names, end := map[string]*object.Inode{}, ""
	if more && len(entries) > 0 {
		end = entries[len(entries)-1].Name
	}
	for _, e := range entries {
		if e.Attr == nil || !e.Plain || e.Type != object.TypeDirectory && more && e.Name+"/" > end {
			delete(names, e.Name)
			continue
		}
		names[e.Name] = e.Attr // a directory sorts after the file of the same name, and wins
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.dirs[dir]; d != nil {
		d.page, d.first, d.end, d.names, d.used = p, first, end, names, 0
	}
}

// noteHit records a successful lookup, which may start a scan of the directory.
func (w *Lookahead) noteHit(dir object.InodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if d := w.dirs[dir]; d != nil && now.Sub(d.last) <= w.cache.MaxTTL {
		d.last = now
		return
	}
	if len(w.dirs) >= maxScans {
		oldest := dir
		for id, d := range w.dirs {
			if o := w.dirs[oldest]; o == nil || d.last.Before(o.last) {
				oldest = id
			}
		}
		delete(w.dirs, oldest)
	}
	w.dirs[dir] = &dirScan{last: now, limit: firstAhead}
}
