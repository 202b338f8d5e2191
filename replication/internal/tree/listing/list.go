// Package listing lists the keys of a bucket in order. A page shows its keys as of one instant,
// although its directories live in different partitions.
package listing

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Service is safe for concurrent use.
type Service struct {
	Coord *txn.Coordinator
	Paths *paths.Resolver
}

// List returns a page of keys in byte order. It walks directories depth first in dentry order,
// which is key order, so memory use does not grow with the bucket.
//
// The keys are those of one instant during the call; each object's attributes may be of another. A
// page may be short even if more keys follow: check Next.
func (svc *Service) List(ctx context.Context, bucket string, o types.ListOptions) (types.ListPage, error) {
	root, err := svc.Paths.RootByName(ctx, bucket)
	if err != nil {
		return types.ListPage{}, err
	}
	from, ok := beginPage(&o)
	if !ok {
		return types.ListPage{}, nil
	}
	if simhook.Strikes(simhook.EndPageEarly) {
		o.Limit = 1
	}
	var page types.ListPage
	snap, firstAttempt := newSnapshot(svc), true
	defer snap.close()
	err = svc.Coord.Retry(ctx, func() (err error) {
		if err = snap.begin(ctx); err != nil {
			return err
		}
		l := &lister{svc: svc, ctx: ctx, bucket: bucket, o: o, from: from, snap: snap}
		if err = l.walk(root, "", nil, pageEnd{}); err == nil {
			snap.noteWalked(l.last, !l.full)
			err = l.validate(firstAttempt)
		}
		if page = l.page; !firstAttempt {
			simhook.Reach(simhook.ListingRepeated)
			o.Limit = max(o.Limit/4, min(o.Limit, minBatch)) // a shorter walk sees fewer changes
		}
		firstAttempt = false
		return err
	})
	if object.IsKind(err, object.KindConflict) {
		err = object.Errorf(object.KindUnavailable, "%w", err) // a read can simply be retried
	}
	if err != nil {
		return types.ListPage{}, object.WithOp(err, "list", bucket, o.Prefix)
	}
	return page, nil
}

// beginPage completes the options, and returns the first key that the page may have, if there is one.
func beginPage(o *types.ListOptions) (from string, ok bool) {
	if o.Limit <= 0 {
		o.Limit = types.DefaultListLimit
	}
	o.Limit = min(o.Limit, simhook.Size(simhook.ListingPage, types.MaxListLimit))
	if o.After == "" || o.After < o.Prefix {
		return o.Prefix, true
	}
	if o.Delimiter != "" && strings.HasPrefix(o.After, o.Prefix) && strings.HasSuffix(o.After, o.Delimiter) &&
		len(o.After) >= len(o.Prefix)+len(o.Delimiter) &&
		strings.Index(o.After[len(o.Prefix):], o.Delimiter) == len(o.After)-len(o.Prefix)-len(o.Delimiter) {
		from = successor(o.After) // skip everything under the common prefix
		return from, from != ""
	}
	return o.After + "\x00", true
}

// DirReader returns up to limit entries of a directory whose stored names are >= from, with Attr.
type DirReader func(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error)

// ListImmutable is List for a tree that does not change.
func ListImmutable(ctx context.Context, bucket string, root object.InodeID, o types.ListOptions, read DirReader) (types.ListPage, error) {
	from, ok := beginPage(&o)
	if !ok {
		return types.ListPage{}, nil
	}
	l := &lister{immutable: read, ctx: ctx, bucket: bucket, o: o, from: from}
	err := l.walk(root, "", nil, pageEnd{})
	return l.page, err
}

// StoredName returns the name by which an entry sorts: a directory's ends in "/".
func StoredName(e object.DirEntry) string {
	if e.Type == object.TypeDirectory {
		return e.Name + "/"
	}
	return e.Name
}

type lister struct {
	// Either svc or immutable reads the directories.
	svc       *Service
	immutable DirReader

	ctx    context.Context
	bucket string
	o      types.ListOptions
	from   string // keys below it are skipped; it only rises
	page   types.ListPage
	last   string
	full   bool        // the page takes no more keys
	moves  paths.Moves // of the directories above the entries being listed
	snap   *snapshot   // nil if the page need not be consistent
	// enter, if not nil, is called for each directory before its entries are read.
	enter func(*object.Inode) error
}

// minBatch is the fewest entries requested from a directory at once.
const minBatch = 16

// end returns the current end of the page.
func (l *lister) end() pageEnd {
	return pageEnd{len(l.page.Objects), len(l.page.Prefixes), l.last}
}

// validate checks that all keys of the page existed at one instant. If not, it returns
// txn.ErrAgain on the first attempt, and the page is reread in frozen views. Later attempts cut
// the page before the first directory that does not fit, unless that would leave it empty.
func (l *lister) validate(firstAttempt bool) error {
	consistent := l.snap.consistentDirs()
	if consistent == len(l.snap.page) {
		return nil
	}
	l.svc.Coord.BetweenReads()
	if err := l.snap.recheck(l.ctx); err != nil {
		return err
	}
	if consistent = l.snap.consistentDirs(); consistent == len(l.snap.page) {
		return nil
	}
	at := l.snap.page[consistent].before
	if firstAttempt || at.objects+at.prefixes == 0 {
		return txn.Again(object.Errorf(object.KindConflict, "the directories changed too often to be listed consistently"))
	}
	l.page = types.ListPage{Objects: l.page.Objects[:at.objects], Prefixes: l.page.Prefixes[:at.prefixes], Next: at.last}
	return nil
}

// walk lists a directory whose keys all begin with base. fromParent is its inode as read with its
// parent's entries, or nil at the top. before is the end of the page without this directory.
func (l *lister) walk(dir object.InodeID, base string, fromParent *object.Inode, before pageEnd) error {
	start, ok := StartIn(base, l.from)
	if ok && start == "" && l.grouped(base) {
		last, i := l.last, l.snap.numDirs()
		defer func() {
			if l.last != last { // for a common prefix, only non-emptiness matters
				l.snap.requireNonEmpty(i)
			}
		}()
	}
	for ok && !l.full {
		// Read all that the page can take, plus one to detect more, in one view: between two views,
		// a rename could move a name across the cursor. Pages above DefaultListLimit take several
		// reads, because each level of the walk holds one batch in memory.
		batch := min(max(l.o.Limit-len(l.page.Objects)-len(l.page.Prefixes)+1, minBatch), types.DefaultListLimit+1)
		entries, err := l.read(dir, base, start, batch, fromParent, before)
		if err != nil {
			return err
		}
		if l.page.Objects == nil && len(entries) > minBatch {
			l.page.Objects = make([]types.Object, 0, len(entries))
		}
		for _, e := range entries {
			if more, err := l.entry(base+StoredName(e), e); err != nil || !more || l.full {
				return err
			}
		}
		if len(entries) < batch {
			return nil
		}
		next := StoredName(entries[len(entries)-1]) + "\x00"
		if start, ok = StartIn(base, l.from); start < next {
			start = next
		}
		before = l.end()
	}
	return nil
}

// read returns a batch of a directory's entries, or none if it was deleted. See walk.
func (l *lister) read(
	dir object.InodeID, base, start string, batch int, fromParent *object.Inode, before pageEnd,
) ([]object.DirEntry, error) {
	if l.immutable != nil {
		return l.immutable(l.ctx, dir, start, batch)
	}
	if l.snap != nil && fromParent != nil {
		l.svc.Coord.BetweenReads()
	}
	since := l.snap.tick()
	through, _ := StartIn(base, l.o.Prefix) // later names cannot match
	names := paths.Names{From: start, Through: through, Limit: batch}
	page, err := l.resolverFor(base).ReadNames(l.ctx, l.snap.views(), dir, names, true, false)
	if object.IsKind(err, object.KindStale) && l.snap.isFrozen(dir.Partition()) {
		if _, err = l.svc.Coord.GetAttr(l.ctx, dir); err == nil { // the view predates the directory
			return nil, txn.Again(object.Errorf(object.KindConflict, "a directory was created concurrently"))
		}
	}
	if object.IsKind(err, object.KindStale) {
		l.snap.addDeleted(dir, before)
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if page.Dir.Split != nil {
		l.snap.addSplit(&page, names, start == "" && l.grouped(base), fromParent, since, before)
	} else {
		l.snap.addDir(page.Dir, fromParent, since, before)
	}
	return page.Entries, nil
}

// resolverFor returns the resolver that reads the directory whose keys begin with base. An earlier
// attempt has ended the claims on the keys that it walked. Creates under later claims are
// concurrent with the listing, and recalling those could go on for ever.
func (l *lister) resolverFor(base string) *paths.Resolver {
	if l.snap != nil && (l.snap.walkedAll || l.snap.walked != "" && base <= l.snap.walked) {
		return l.svc.Paths.IgnoringClaims()
	}
	return l.svc.Paths
}

// grouped reports whether all keys that begin with base fall under one common prefix.
func (l *lister) grouped(base string) bool {
	rest, ok := strings.CutPrefix(base, l.o.Prefix)
	return ok && l.o.Delimiter != "" && strings.Contains(rest, l.o.Delimiter)
}

// StartIn returns the stored name at which a walk from a key starts in the directory whose keys begin
// with base, or false if that key is past all of it.
func StartIn(base, from string) (string, bool) {
	if from <= base {
		return "", true
	}
	rel, below := strings.CutPrefix(from, base)
	if !below {
		return "", false
	}
	if i := strings.IndexByte(rel, '/'); i >= 0 {
		return rel[:i+1], true
	}
	return rel, true
}

// entry lists one entry, and reports whether later entries can still match.
func (l *lister) entry(key string, e object.DirEntry) (more bool, err error) {
	p := l.o.Prefix
	if key > p && !strings.HasPrefix(key, p) && !strings.HasPrefix(p, key) {
		return false, nil // past all keys with the prefix
	}
	if e.Attr == nil {
		l.snap.addDeleted(e.Inode, l.end())
		return true, nil
	}
	if l.svc != nil {
		l.svc.Paths.ApplyMoves(e.Attr, l.moves)
	} else { // a snapshot does not change with the date
		paths.AdvanceModified(e.Attr, l.moves.Last())
	}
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
	defer func(above paths.Moves) { l.moves = above }(l.moves)
	l.moves = l.moves.With(e.Attr.Moved)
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
			l.full = l.from == ""
			return
		}
	}
	l.page.Objects = append(l.page.Objects, types.Object{Bucket: l.bucket, Key: key, Inode: ino})
	l.last, l.from = key, key+"\x00"
}

// successor returns the first key after all keys that begin with p, or "" if there is none.
func successor(p string) string {
	b := []byte(p)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] != 0 {
			return string(b[:i+1])
		}
	}
	return ""
}

// WithVersions returns a service that also lists the hidden directory of noncurrent versions.
func (svc *Service) WithVersions() *Service {
	return &Service{Coord: svc.Coord, Paths: svc.Paths.WithVersions()}
}

// Scan lists the keys below a directory that sort after a key. Unlike List, it reads each directory
// as it is at that time. It calls enter for each directory before it reads the entries.
func (svc *Service) Scan(
	ctx context.Context, dir object.InodeID, after string, limit int, enter func(*object.Inode) error,
) (types.ListPage, error) {
	l := &lister{svc: svc, ctx: txn.PassClaims(ctx), o: types.ListOptions{Limit: limit}, enter: enter}
	if after != "" {
		l.from = after + "\x00"
	}
	err := l.walk(dir, "", nil, pageEnd{})
	return l.page, err
}
