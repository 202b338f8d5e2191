package client

import (
	"context"
	"strings"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dirLister serves directory listings.
type dirLister struct {
	source    metacache.Source
	cache     *metacache.Cache
	memory    *membuf.Limiter // for cached pages
	additions *additions
	hidden    atomic.Int64 // entries dropped by filterVisible

	lookups [64]atomic.Uint32 // see lookupsIn
}

// lookupsIn returns the counter of lookups in a directory. Directories share counters, which at
// worst fetches attributes that nobody uses.
func (dl *dirLister) lookupsIn(dir object.InodeID) *atomic.Uint32 {
	return &dl.lookups[uint64(dir)%uint64(len(dl.lookups))]
}

// usesAttrs reports whether the program seems to stat the entries while it lists them. The caller
// holds d.mu.
func (dl *dirLister) usesAttrs(d *Dir) bool { return dl.lookupsIn(d.ino).Load() != d.lookups }

// pageSize is how many entries one request lists.
const pageSize = 1000

// shortPage replaces pageSize while other open directories use up the listing memory. entryBytes is
// the approximate size of an entry, without its name and link target.
const (
	shortPage  = 16
	entryBytes = 400
)

// keepPages is how many pages an open directory caches. The frontend may come back for entries that
// did not fit its buffer. Seeking further back costs a request.
const keepPages = 3

// Directory positions. Entry i of page p is at firstEntry + p*pageSize + i, so seekdir needs no
// table.
const (
	posDot     = 1
	posDotDot  = 2
	firstEntry = 3
)

// PageFunc fetches a page of a directory, as cluster.Backend.ReadDir does.
type PageFunc func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error)

// Dir is an open directory, listed page by page in bounded memory. Positions stay valid while
// it is open.
type Dir struct {
	callsSeen atomic.Uint64 // for queue.Losses.Report

	ino object.InodeID
	// set together with fetch
	parent object.InodeID
	// fetches a page of a synthetic directory; nil for a real one
	fetch PageFunc

	added map[uint64]struct{} // hashes of the names that it omits; guarded by additions.mu

	mu      wait.Mutex // guards the fields below; held during this handle's requests
	cursors []string   // cursors[p] fetches page p
	short   []bool     // short[p] fixes page p's length, so that positions are stable
	last    int        // the last page, or -1 if not known yet
	pages   map[int]*dirPage
	lookups uint32 // lookupsIn at the last rewind
}

// dirPage is one page of a listing, without the entries that no path can name.
type dirPage struct {
	entries []object.DirEntry
	stamp   metacache.Stamp
	memory  int64            // bytes charged to dirLister.memory
	probe   *object.DirEntry // the entry, if any, that is left to a lookup; see ReadDir
}

// rewind discards the cached pages. The caller holds d.mu or is the only user of d.
func (dl *dirLister) rewind(d *Dir) {
	for _, p := range d.pages {
		dl.memory.Release(p.memory)
	}
	dl.additions.end(d, true)
	d.cursors, d.last, d.pages = []string{""}, -1, map[int]*dirPage{}
	d.lookups = dl.lookupsIn(d.ino).Load()
}

// page returns a page of the listing, or nil past the last. The caller holds d.mu.
func (dl *dirLister) page(ctx context.Context, d *Dir, number int, plus bool) (*dirPage, error) {
	if p := d.pages[number]; p != nil {
		return p, nil
	}
	for d.last < 0 && number >= len(d.cursors) { // a position from before a rewind
		if _, err := dl.page(ctx, d, len(d.cursors)-1, false); err != nil {
			return nil, err
		}
	}
	if d.last >= 0 && number > d.last || number >= len(d.cursors) {
		return nil, nil
	}
	const whole = pageSize * entryBytes
	fits := dl.memory.TryAcquire(whole)
	if fits {
		defer dl.memory.Release(whole) // the actual size is charged below
	}
	if number == len(d.short) {
		d.short = append(d.short, !fits)
	}
	limit := pageSize
	if d.short[number] {
		limit = shortPage
	}
	p := &dirPage{stamp: dl.cache.Stamp()}
	var next string
	var err error
	if d.fetch != nil {
		p.entries, next, err = d.fetch(ctx, d.cursors[number], limit)
	} else if p.entries, next, err = dl.source.ReadDir(ctx, d.ino, d.cursors[number], limit, plus); err == nil {
		p.entries, err = dl.filterVisible(ctx, d.ino, p.entries[:min(len(p.entries), pageSize)], next != "")
	}
	if err != nil {
		return nil, err
	}
	if p.entries = dl.additions.omit(d, p.entries); next == "" {
		dl.additions.end(d, false)
	} else if d.fetch == nil {
		dl.additions.begin(d)
	}
	if number == 0 && next != "" && len(p.entries) > 0 {
		p.probe = &p.entries[0]
	}
	if next == "" {
		d.last = number
	} else if number+1 == len(d.cursors) {
		d.cursors = append(d.cursors, next)
	}
	for _, e := range p.entries {
		if p.memory += entryBytes + int64(len(e.Name)); e.Attr != nil {
			p.memory += int64(len(e.Attr.Target))
		}
	}
	dl.memory.Release(-p.memory)
	d.pages[number] = p
	for old, page := range d.pages {
		if old <= number-keepPages || old > number {
			dl.memory.Release(page.memory)
			delete(d.pages, old)
		}
	}
	return p, nil
}

// filterVisible drops the entries that no path can name, and objects that share a name with a
// directory. The directory ("a/") sorts after the object ("a"), separated only by names with that
// prefix, so only names at the end of the page need a lookup.
func (dl *dirLister) filterVisible(ctx context.Context, dir object.InodeID, all []object.DirEntry, more bool) ([]object.DirEntry, error) {
	dirs := map[string]bool{}
	for _, e := range all {
		if e.Type == object.TypeDirectory {
			dirs[e.Name] = true
		}
	}
	lastKey := ""
	if len(all) > 0 {
		lastKey = all[len(all)-1].Name
	}
	shown := all[:0:0]
	for _, e := range all {
		hide := !cluster.IsLegalName(e.Name)
		if e.Type != object.TypeDirectory && !hide {
			hide = dirs[e.Name]
			if !hide && more && strings.HasPrefix(lastKey, e.Name) && lastKey < e.Name+"/" {
				n, err := dl.source.Lookup(ctx, dir, e.Name)
				if err != nil && !object.IsKind(err, object.KindNotFound) {
					return nil, err
				}
				hide = err != nil || n.IsDir()
			}
		}
		if hide {
			dl.hidden.Add(1)
			continue
		}
		shown = append(shown, e)
	}
	return shown, nil
}
