package client

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/membuf"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// dirLister serves directory listings.
type dirLister struct {
	source    metacache.Source
	cache     *metacache.Cache
	memory    *membuf.Limiter // for the pages of open directories
	positions *positions
	additions *additions
	journal   *journal.Journal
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

// PageFunc fetches a page of a directory, as cluster.Backend.ReadDir does.
type PageFunc func(ctx context.Context, cursor string, limit int) ([]object.DirEntry, string, error)

// Dir is an open directory, listed page by page in bounded memory. See "Listings" in fs/DESIGN.md.
type Dir struct {
	ID        uint64        // in the journal
	callsSeen atomic.Uint64 // for queue.Losses.Report

	ino object.InodeID
	// set together with fetch
	parent object.InodeID
	// fetches a page of a synthetic directory; nil for a real one
	fetch PageFunc

	added addedNames // guarded by additions.mu

	mu      wait.Mutex // guards the fields below; held during this handle's requests
	page    *dirPage   // that of the last reply, or nil
	from    uint64     // the position at which the listing entered page
	rest    []dirEntry // the entries of page from there on, without those that it omits
	lookups uint32     // lookupsIn at the last rewind
	record  journal.Record
	saved   journal.Listing // of page, or of a predecessor's
}

// placeOf returns the place of a position that d has saved, or zero. The caller holds d.mu.
func (d *Dir) placeOf(pos uint64) journal.Place {
	if i := slices.IndexFunc(d.saved.Places, func(p journal.Place) bool { return standsFor(pos, p.Pos) }); i >= 0 {
		return d.saved.Places[i]
	} else if standsFor(pos, d.saved.From.Pos) {
		return d.saved.From
	}
	return journal.Place{}
}

// dirPage is one page of a listing, without the entries that no path can name. Opens share it, and
// do not modify it.
type dirPage struct {
	entries []dirEntry
	places  []journal.Place // of those
	next    string          // the cursor of the next page; "" at the end
	stamp   metacache.Stamp
	memory  int64  // its approximate size
	probe   string // the name, if any, that is left to a lookup; see ReadDir
}

type dirEntry struct {
	object.DirEntry
	pos uint64 // the position after it
}

// indexAfter returns the index of the entry that follows a position, or 0 if none has that.
func indexAfter(entries []dirEntry, pos uint64) int {
	for i := range entries {
		if standsFor(pos, entries[i].pos) {
			return i + 1
		}
	}
	return 0
}

// saveCallsSeen records a change of that field.
func (dl *dirLister) saveCallsSeen(d *Dir) {
	if d.callsSeen.Load() > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.saved.ID, d.saved.CallsSeen = d.ID, d.callsSeen.Load()
		dl.journal.Put(&d.record, &d.saved)
	}
}

// rewind ends a listing. The caller holds d.mu or is the only user of d.
func (dl *dirLister) rewind(d *Dir) {
	dl.leave(d)
	dl.additions.end(d, true)
	d.lookups = dl.lookupsIn(d.ino).Load()
}

func (dl *dirLister) leave(d *Dir) {
	if d.page != nil {
		dl.memory.Release(d.page.memory)
	}
	d.page, d.rest = nil, nil
}

// enter makes p, from an index on, the page that follows a position. The caller holds d.mu.
func (dl *dirLister) enter(d *Dir, from uint64, p *dirPage, index int) {
	dl.leave(d)
	dl.memory.Release(-p.memory)
	d.page, d.from, d.rest = p, from, dl.additions.omit(d, p.entries[index:])
	d.saved = journal.Listing{ID: d.ID, CallsSeen: d.callsSeen.Load(), From: d.placeOf(from), Places: p.places[index:], Omits: d.fetch == nil}
	dl.journal.Put(&d.record, &d.saved)
	if p.next == "" && dl.journal == nil {
		dl.additions.end(d, false)
	} else if d.fetch == nil {
		dl.additions.begin(d)
	}
}

// after returns the entries of d.page that follow a position, and none only at the end of the
// directory. The caller holds d.mu.
func (dl *dirLister) after(ctx context.Context, d *Dir, pos uint64, attrs bool) ([]dirEntry, error) {
	attrs = attrs && (pos == posDotDot || dl.usesAttrs(d))
	index := indexAfter(d.rest, pos)
	if index == 0 && (d.page == nil || d.from != pos) {
		if err := dl.seek(ctx, d, pos, attrs); err != nil {
			return nil, err
		}
	}
	for ; index == len(d.rest) && d.page.next != ""; index = 0 {
		if err := dl.enterAt(ctx, d, pos, d.page.next, attrs); err != nil {
			return nil, err
		}
	}
	if index == len(d.rest) {
		dl.additions.end(d, false)
	}
	return d.rest[index:], nil
}

// seek enters the page that follows a position.
func (dl *dirLister) seek(ctx context.Context, d *Dir, pos uint64, attrs bool) error {
	if pos == posDotDot {
		return dl.enterAt(ctx, d, pos, "", attrs)
	}
	at, recent := dl.positions.find(d.ino, pos)
	if at.Pos == 0 {
		at = d.placeOf(pos)
	}
	switch {
	case recent != nil:
		dl.enter(d, pos, recent, indexAfter(recent.entries, pos))
		return nil
	case at.Exact:
		return dl.enterAt(ctx, d, pos, at.Cursor, attrs)
	}
	for cursor := at.Cursor; ; {
		p, err := dl.fetch(ctx, d, cursor, false)
		if err != nil {
			return err
		}
		if index := indexAfter(p.entries, pos); index > 0 {
			dl.positions.add(d, cursor, p)
			dl.enter(d, pos, p, index)
			return nil
		}
		if cursor = p.next; cursor == "" { // the name is gone, and only a repetition skips nothing
			return dl.enterAt(ctx, d, pos, at.Cursor, attrs)
		}
	}
}

// enterAt fetches the page at a cursor, and enters it.
func (dl *dirLister) enterAt(ctx context.Context, d *Dir, from uint64, cursor string, attrs bool) error {
	p, err := dl.fetch(ctx, d, cursor, attrs)
	if err == nil {
		dl.positions.add(d, cursor, p)
		dl.enter(d, from, p, 0)
	}
	return err
}

// fetch requests the page at a cursor.
func (dl *dirLister) fetch(ctx context.Context, d *Dir, cursor string, attrs bool) (_ *dirPage, err error) {
	const whole = pageSize * entryBytes
	limit := shortPage
	if dl.memory.TryAcquire(whole) {
		limit = pageSize
		defer dl.memory.Release(whole) // enter charges the actual size
	}
	p := &dirPage{stamp: dl.cache.Stamp()}
	var entries []object.DirEntry
	if d.fetch != nil {
		entries, p.next, err = d.fetch(ctx, cursor, limit)
	} else if entries, p.next, err = dl.source.ReadDir(ctx, d.ino, cursor, limit, attrs); err == nil {
		entries, err = dl.filterVisible(ctx, d.ino, entries, p.next != "")
	}
	if err != nil {
		return nil, err
	}
	op.NoteProgress(ctx) // a seek may read the whole directory
	if cursor == "" && p.next != "" && len(entries) > 0 {
		p.probe = entries[0].Name
	}
	p.entries = withPositions(entries)
	for _, e := range entries {
		if p.memory += entryBytes + int64(len(e.Name)); e.Attr != nil {
			p.memory += int64(len(e.Attr.Target))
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
	shown := make([]object.DirEntry, 0, len(all))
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
