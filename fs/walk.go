package fs

import (
	"context"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	firstAhead = 16  // entries that the second lookup in a directory asks for
	mostAhead  = 256 // and the most that one does
	maxWalks   = 64  // directories in which lookups are told apart
)

// walks answers the lookups of programs that look at one name of a directory after the
// other without listing it: rsync, git status, make. In place of one record the second
// lookup asks for a piece of the listing, from its name on.
//
// What comes with it is believed as what a listing tells the kernel: for CacheTTL, and not
// across a change, ours or others'; and only while the stream tells of those. A name that
// is not in it is asked for. It is safe for concurrent use.
type walks struct {
	f *filesystem

	mu   sync.Mutex // guards what follows
	dirs map[object.InodeID]*walk
}

// walk is what happens in one directory.
type walk struct {
	last  time.Time // when a name was looked up
	limit int       // entries to ask for next; 0: the names that follow are not those that are looked up
	page  *dirPage
	first string                   // the name that the page was asked for
	end   string                   // the last name in it; "": it has all that follow
	names map[string]*object.Inode // of the page
	used  int                      // how many of them were looked up
}

// resolve is the cluster's Lookup, or answers from a listing; until is for how long that is
// good, and asked the node table's then.
func (w *walks) resolve(ctx context.Context, dir object.InodeID, name string) (n *object.Inode, asked uint64, until time.Time, err error) {
	if n, p := w.find(dir, name); n != nil {
		return n, p.asked, p.at.Add(w.f.ttl()), nil
	}
	p := &dirPage{at: time.Now(), epoch: w.f.epoch.Load(), asked: w.f.nodes.asking()}
	if limit := w.next(dir, name); limit > 0 && w.f.notes.live.Load() {
		entries, more, err := w.f.b.ReadDir(ctx, dir, before(name), limit, true)
		w.read(dir, name, p, entries, err != nil || more != "")
		if n, _ := w.find(dir, name); n != nil {
			return n, p.asked, p.at.Add(w.f.ttl()), nil
		}
	}
	if n, err = w.f.b.Lookup(ctx, dir, name); err == nil {
		w.met(dir)
	}
	return n, p.asked, p.at.Add(w.f.ttl()), err
}

// before is a cursor: a listing from there on begins with name, or very nearly so.
func before(name string) string {
	last := len(name) - 1
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}

// find returns the record of a name where it was read ahead and is still good.
func (w *walks) find(dir object.InodeID, name string) (*object.Inode, *dirPage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.dirs[dir]
	if d == nil || d.page == nil {
		return nil, nil
	}
	n := d.names[name]
	if n == nil || !w.f.fresh(d.page) || !w.f.notes.live.Load() || w.f.nodes.outdated(n, d.page.asked) {
		return nil, nil
	}
	d.last = time.Now()
	d.used++
	return n, d.page
}

// next is how many entries to ask for at a lookup that find did not answer; 0: for that name
// alone. Where most of the last page were looked up it grows, where few were it shrinks.
func (w *walks) next(dir object.InodeID, name string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.dirs[dir]
	if d == nil || time.Since(d.last) > w.f.o.CacheTTL {
		return 0
	}
	d.last = time.Now()
	if d.page == nil {
		return d.limit
	}
	if w.f.fresh(d.page) && d.first <= name && (name < d.end || d.end == "") {
		return 0 // the name is not there, or the listing does not tell all of it
	}
	if all := len(d.names); d.used > 0 && 2*d.used >= all {
		d.limit = min(4*d.limit, mostAhead)
	} else if 8*d.used <= all {
		d.limit /= 4
	}
	if d.limit < firstAhead {
		d.limit = 0
	}
	d.page, d.names, d.used = nil, nil, 0
	return d.limit
}

// read takes in a page. Its names do not include a file whose page ends before the
// directory of that name would come, which goes before it, nor what has extended attributes: a
// listing does not tell those.
func (w *walks) read(dir object.InodeID, first string, p *dirPage, entries []object.DirEntry, more bool) {
	names, end := map[string]*object.Inode{}, ""
	if more && len(entries) > 0 {
		end = entries[len(entries)-1].Name
	}
	for _, e := range entries {
		if e.Attr == nil || !e.Plain || e.Type != object.TypeDirectory && more && e.Name+"/" > end {
			delete(names, e.Name)
			continue
		}
		names[e.Name] = e.Attr // a directory comes behind the file of its name
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.dirs[dir]; d != nil {
		d.page, d.first, d.end, d.names, d.used = p, first, end, names, 0
	}
}

// met notes that the cluster knew a name. The next one of that directory may follow it.
func (w *walks) met(dir object.InodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if d := w.dirs[dir]; d != nil && now.Sub(d.last) <= w.f.o.CacheTTL {
		d.last = now
		return
	}
	if len(w.dirs) >= maxWalks {
		oldest := dir
		for id, d := range w.dirs {
			if o := w.dirs[oldest]; o == nil || d.last.Before(o.last) {
				oldest = id
			}
		}
		delete(w.dirs, oldest)
	}
	w.dirs[dir] = &walk{last: now, limit: firstAhead}
}
