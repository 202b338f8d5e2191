// Package listing lists the keys of a bucket in order. A page shows the keys as they were at one
// moment, although its directories live in different partitions.
package listing

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/coord"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Coord *coord.Coordinator
	Paths *paths.Resolver
}

// List returns a page of keys in byte order. It walks directories depth first
// in dentry order, which is key order, and holds a page at a time: memory does
// not grow with the bucket. The keys of a page are those that were there at one moment after the call
// began; each object's attributes are those that it had at some moment of the call. A page
// may have fewer keys than were asked for, also when more follow: see Next.
func (svc *Service) List(ctx context.Context, bucket string, o types.ListOptions) (types.ListPage, error) {
	b, err := svc.Paths.Bucket(ctx, bucket)
	if err != nil {
		return types.ListPage{}, err
	}
	if o.Limit <= 0 {
		o.Limit = types.DefaultListLimit
	}
	o.Limit = min(o.Limit, types.MaxListLimit)
	from := o.Prefix
	if o.After != "" && o.After >= o.Prefix {
		from = o.After + "\x00"
		if o.Delimiter != "" && strings.HasPrefix(o.After, o.Prefix) && strings.HasSuffix(o.After, o.Delimiter) &&
			len(o.After) >= len(o.Prefix)+len(o.Delimiter) &&
			strings.Index(o.After[len(o.Prefix):], o.Delimiter) == len(o.After)-len(o.Prefix)-len(o.Delimiter) {
			from = successor(o.After) // a common prefix: what is under it is behind us
		}
	}
	var page types.ListPage
	seen, whole := newMoments(svc), true
	defer seen.close()
	err = svc.Coord.Retry(ctx, func() (err error) {
		if err = seen.begin(ctx); err != nil {
			return err
		}
		l := &lister{svc: svc, ctx: ctx, bucket: bucket, o: o, from: from, seen: seen}
		if err = l.walk(b.Root, "", nil, pageEnd{}); err == nil {
			err = l.atOnce(whole)
		}
		if page = l.page; !whole {
			o.Limit = max(o.Limit/4, min(o.Limit, minLook)) // a shorter walk leaves less time for changes
		}
		whole = false
		return err
	})
	if object.IsKind(err, object.KindConflict) {
		err = object.Errorf(object.KindUnavailable, "%w", err) // of a read: it is to be made again
	}
	if err != nil {
		return types.ListPage{}, object.WithOp(err, "list", bucket, o.Prefix)
	}
	return page, nil
}

type lister struct {
	svc    *Service
	ctx    context.Context
	bucket string
	o      types.ListOptions
	from   string // keys below it are skipped; it only rises
	page   types.ListPage
	last   string
	full   bool
	moved  int64    // the latest rename of a directory above the entries being listed
	seen   *moments // nil: each directory as it is when it is read will do
	// enter, which may be nil, is called for each directory before what is in it is read.
	enter func(*object.Inode) error
}

// minLook is how many entries of a directory are asked for at least.
const minLook = 16

// end is how much there is of the page.
func (l *lister) end() pageEnd {
	return pageEnd{len(l.page.Objects), len(l.page.Prefixes), l.last}
}

// atOnce is nil where all keys of the page were there at one moment. Where directories change too
// quickly for that, the page is read again, in views that are opened all at once, and then
// cut short before the first directory that does not fit; else it is an errAgain.
func (l *lister) atOnce(whole bool) error {
	good := l.seen.together()
	if good == len(l.seen.page) {
		return nil
	}
	l.svc.Coord.BetweenReads()
	if err := l.seen.look(l.ctx); err != nil {
		return err
	}
	if good = l.seen.together(); good == len(l.seen.page) {
		return nil
	}
	at := l.seen.page[good].before
	if whole || at.objects+at.prefixes == 0 {
		return coord.Again(object.Errorf(object.KindConflict, "names were changed all the time while they were listed"))
	}
	l.page = types.ListPage{Objects: l.page.Objects[:at.objects], Prefixes: l.page.Prefixes[:at.prefixes], Next: at.last}
	return nil
}

// walk lists a directory whose keys all begin with base. named is its record as its parent was
// read, and before the page without it; nil at the top.
func (l *lister) walk(dir object.InodeID, base string, named *object.Inode, before pageEnd) error {
	start, ok := l.startIn(base)
	if ok && start == "" && l.grouped(base) {
		last, i := l.last, l.seen.shown()
		defer func() {
			if l.last != last { // the common prefix: what else is here does not matter
				l.seen.alive(i)
			}
		}()
	}
	for ok && !l.full {
		// All that the page can take of it, and one to see whether there is more, in one
		// look: between two a name could move from what is behind to what is ahead.
		// (Pages above DefaultListLimit take several: each level of the walk holds one.)
		look := min(max(l.o.Limit-len(l.page.Objects)-len(l.page.Prefixes)+1, minLook), types.DefaultListLimit+1)
		if l.seen != nil && named != nil {
			l.svc.Coord.BetweenReads()
		}
		since := l.seen.tick()
		at, entries, stored, err := l.svc.Paths.ReadEntries(l.ctx, l.seen.views(), dir, start, look, true, false)
		if object.IsKind(err, object.KindStale) && l.seen.stands(dir.Partition()) {
			if _, err = l.svc.Coord.GetAttr(l.ctx, dir); err == nil { // that view is from before it was made
				return coord.Again(object.Errorf(object.KindConflict, "a directory was made meanwhile"))
			}
		}
		if object.IsKind(err, object.KindStale) {
			l.seen.gone(dir, before)
			return nil
		}
		if err != nil {
			return err
		}
		l.seen.saw(at, named, since, before)
		for i, e := range entries {
			if more, err := l.entry(base+stored[i], e); err != nil || !more || l.full {
				return err
			}
		}
		if len(entries) < look {
			return nil
		}
		next := stored[len(stored)-1] + "\x00"
		if start, ok = l.startIn(base); start < next {
			start = next
		}
		before = l.end()
	}
	return nil
}

// grouped reports whether all keys that begin with base fall under one common prefix.
func (l *lister) grouped(base string) bool {
	rest, ok := strings.CutPrefix(base, l.o.Prefix)
	return ok && l.o.Delimiter != "" && strings.Contains(rest, l.o.Delimiter)
}

// startIn is the stored name at which the walk of a directory begins; false
// when all of it lies behind.
func (l *lister) startIn(base string) (string, bool) {
	if l.from <= base {
		return "", true
	}
	rel, below := strings.CutPrefix(l.from, base)
	if !below {
		return "", false
	}
	if i := strings.IndexByte(rel, '/'); i >= 0 {
		return rel[:i+1], true
	}
	return rel, true
}

// entry lists one entry; more is false when nothing behind it can match.
func (l *lister) entry(key string, e object.DirEntry) (more bool, err error) {
	p := l.o.Prefix
	if key > p && !strings.HasPrefix(key, p) && !strings.HasPrefix(p, key) {
		return false, nil // behind all keys with the prefix
	}
	if e.Attr == nil {
		l.seen.gone(e.Inode, l.end())
		return true, nil
	}
	paths.AdvanceModified(e.Attr, l.moved)
	if e.Type != object.TypeDirectory {
		l.emit(key, e.Attr)
		return true, nil
	}
	if !strings.HasPrefix(key, p) && !strings.HasPrefix(p, key) {
		return true, nil
	}
	before := l.end()
	if l.enter != nil {
		if err := l.enter(e.Attr); err != nil {
			return false, err
		}
	}
	if !e.Attr.Implicit {
		l.emit(key, e.Attr)
	}
	if l.full {
		return false, nil
	}
	defer func(above int64) { l.moved = above }(l.moved)
	l.moved = max(l.moved, e.Attr.Moved)
	return true, l.walk(e.Inode, key, e.Attr, before)
}

// emit adds a key, or the common prefix that it falls under.
func (l *lister) emit(key string, ino *object.Inode) {
	if key < l.from || !strings.HasPrefix(key, l.o.Prefix) {
		return
	}
	if len(l.page.Objects)+len(l.page.Prefixes) == l.o.Limit {
		l.page.Next, l.full = l.last, true
		return
	}
	if d := l.o.Delimiter; d != "" {
		if i := strings.Index(key[len(l.o.Prefix):], d); i >= 0 {
			common := key[:len(l.o.Prefix)+i+len(d)]
			l.page.Prefixes = append(l.page.Prefixes, common)
			l.last, l.from = common, successor(common)
			return
		}
	}
	l.page.Objects = append(l.page.Objects, types.Object{Bucket: l.bucket, Key: key, Inode: ino})
	l.last, l.from = key, key+"\x00"
}

// successor is the first key behind every key that begins with p.
func successor(p string) string {
	b := []byte(p)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] != 0 {
			return string(b[:i+1])
		}
	}
	return "\U0010ffff\U0010ffff" // behind every valid key
}

// WithVersions returns a service that also lists the hidden directory of noncurrent versions.
func (svc *Service) WithVersions() *Service {
	return &Service{Coord: svc.Coord, Paths: svc.Paths.WithVersions()}
}

// Scan lists the keys below a directory that sort after a key. Unlike List, it reads each directory
// as it is at that time. It calls enter for each directory before it reads the entries.
func (svc *Service) Scan(ctx context.Context, dir object.InodeID, after string, limit int, enter func(*object.Inode) error) (types.ListPage, error) {
	l := &lister{svc: svc, ctx: ctx, o: types.ListOptions{Limit: limit}, enter: enter}
	if after != "" {
		l.from = after + "\x00"
	}
	err := l.walk(dir, "", nil, pageEnd{})
	return l.page, err
}
