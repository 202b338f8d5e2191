package snapshots

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/versions"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file reads all that a copy of a bucket needs. See "History" in DESIGN.md.

// maxHistoryBytes ends a page of a history, by an estimate of its encoded size.
const maxHistoryBytes = 2 << 20

// History returns a page of all directories, versions and markers of a snapshot or, if in is nil, of the
// bucket as it is. With since, an earlier snapshot, it has only the keys that differ between the two.
func (svc *Service) History(ctx context.Context, bucket string, in, since *Tree, o types.HistoryOptions) (types.HistoryPage, error) {
	page, err := svc.historyPage(ctx, bucket, in, since, o)
	return page, object.WithOp(err, "read history", bucket, o.Prefix)
}

func (svc *Service) historyPage(ctx context.Context, bucket string, in, since *Tree, o types.HistoryOptions) (none types.HistoryPage, err error) {
	if strings.Contains(o.Prefix, "\x00") {
		return none, object.Errorf(object.KindInvalid, "a prefix cannot contain NUL")
	}
	if err := svc.Coord.ConfirmSettings(ctx); err != nil {
		return none, err
	}
	s, shared := scope{prefix: o.Prefix, history: true}, &sharedComparison{}
	var key diffKey
	switch {
	case in == nil && since != nil:
		return none, object.Errorf(object.KindInvalid, "the changes since a snapshot can only be read from another snapshot")
	case in == nil:
		var root object.InodeID
		if _, root, err = svc.Paths.Root(ctx, bucket); err == nil && o.Cursor == "" {
			err = svc.Recall(ctx, root)
		}
		shared.Comparison = &Comparison{new: svc.newLocator(changing{live{svc}}, root), scope: s}
	case since == nil:
		shared.Comparison = &Comparison{new: svc.newLocator(in, in.info.Root), scope: s}
	default: // both are immutable, so any page can use the guide
		key = diffKey{from: since.info.ID, to: in.info.ID, scope: s}
		if cached, ok := svc.diffs.Get(key); ok {
			shared = cached
		} else {
			shared.Comparison, err = svc.compare(ctx, since, in, s)
		}
	}
	if err != nil {
		return none, err
	}
	shared.mu.Lock()
	defer shared.mu.Unlock()
	p := &historyPager{keys: shared.new.keys(), versioning: svc.Cluster.Versioning(shared.new.root.inode),
		left: min(cmp.Or(max(o.Limit, 0), types.DefaultListLimit), types.MaxListLimit)}
	if err = p.fill(ctx, shared.Comparison, o.Cursor); p.page.Next != "" && since != nil {
		svc.diffs.Add(key, shared)
	} else {
		svc.diffs.Remove(key)
	}
	return p.page, err
}

// changing is a bucket whose directories may be deleted while it is read. They are empty then.
type changing struct{ live }

func (c changing) list(ctx context.Context, dir object.InodeID, from string, limit int) ([]object.DirEntry, error) {
	list, err := c.live.list(ctx, dir, from, limit)
	return list, types.IgnoreStale(err)
}

func (l *locator) keys() *keyReader { return &keyReader{state: l.state, root: l.root.inode} }

// historyPager fills one page. Its cursor is a key, NUL, and the suffix of the noncurrent version after
// which that key continues, if it has begun.
type historyPager struct {
	keys        *keyReader
	versioning  *control.Versioning
	page        types.HistoryPage
	left, bytes int
}

func (p *historyPager) isFull() bool { return p.left <= 0 || p.bytes >= maxHistoryBytes }

func (p *historyPager) fill(ctx context.Context, c *Comparison, cursor string) error {
	from, after, _ := strings.Cut(cursor, "\x00")
	if cursor == "" && c.prefix == "" {
		root, err := c.Root(ctx)
		if err != nil {
			return err
		}
		p.add(types.HistoryEntry{Inode: root.New})
	}
	compared := 0
	for k, err := range c.eachKey(ctx, from) {
		if err != nil {
			return err
		}
		if compared++; p.isFull() || compared > maxCompared {
			p.page.Next = k.Key + "\x00"
			return nil
		}
		if k.Key != from {
			after = ""
		}
		if k.changed {
			if err := p.addKey(ctx, k, after); err != nil || p.page.Next != "" {
				return err
			}
		}
	}
	return nil
}

func (p *historyPager) add(e types.HistoryEntry) {
	p.page.Entries, p.left, p.bytes = append(p.page.Entries, e), p.left-1, p.bytes+500+len(e.Key)
	if n := e.Inode; n != nil {
		p.bytes += len(n.Target) + len(n.ContentType) + 2*object.AttributeBytes(n.Xattrs, n.Meta)
	}
}

// addKey adds a key's entries, or those after a noncurrent version. It sets the cursor if not all fit.
func (p *historyPager) addKey(ctx context.Context, k keyChange, after string) error {
	parent, _ := splitKey(k.Key)
	dir, err := p.keys.dir(ctx, parent)
	if err == nil && !k.read {
		k.New, _, err = p.keys.find(ctx, k.Key)
	}
	if err != nil {
		return err
	}
	first := len(p.page.Entries)
	if after == "" && (k.New != nil || k.Dangling && p.keys.state.snapshotID() != 0) {
		p.add(p.current(k.Pair, dir.moved))
	}
	if k.hasVersions {
		previous := ""
		for v, err := range p.keys.shown(ctx, p.versioning, k.Key, k.New, after) {
			if err != nil {
				return err
			}
			if p.isFull() && previous != "" {
				p.page.Next = k.Key + "\x00" + previous
				return nil
			}
			p.addNoncurrent(k.Key, v)
			previous = v.Name
		}
	}
	if after == "" && len(p.page.Entries) == first && k.wasThere {
		p.add(types.HistoryEntry{Key: k.Key})
	}
	return nil
}

// current returns the entry of a key's file or directory. moved is the last rename of a directory above it.
func (p *historyPager) current(k Pair, moved int64) types.HistoryEntry {
	e := types.HistoryEntry{Key: k.Key, Dangling: k.New == nil}
	if k.New == nil {
		return e
	}
	e.Inode = new(*k.New)
	if paths.AdvanceModified(e.Inode, moved); p.versioning != nil && !k.New.IsDir() {
		e.ID = versions.ID(versions.NameOf(p.versioning, k.New))
	}
	return e
}

func (p *historyPager) addNoncurrent(key string, v Version) {
	if v.Implied != "" { // its time is when the version below it became noncurrent
		p.add(types.HistoryEntry{Key: key, ID: v.Implied, Marker: true,
			Inode: &object.Inode{Type: object.TypeRegular, Btime: v.Btime + 1, Ctime: v.Attr.Ctime}})
	}
	e := types.HistoryEntry{Key: key, ID: v.ID, Noncurrent: !v.Latest, Marker: v.IsMarker(), Dangling: v.Attr == nil}
	if v.Attr != nil {
		e.Inode = new(*v.Attr)
		e.Inode.Btime = v.Btime
	}
	p.add(e)
}

// keyChange is a key that a comparison has visited, as a file or a directory or among the noncurrent versions.
type keyChange struct {
	Pair
	read    bool // Pair has more than the Key
	changed bool
	// hasVersions means that the new state may have noncurrent versions of it, and wasThere that the old
	// state has something of it.
	hasVersions, wasThere bool
}

// eachKey merges the walks of the visible tree and of the version directories, which have their keys in
// the same order.
func (c *Comparison) eachKey(ctx context.Context, from string) iter.Seq2[keyChange, error] {
	return func(yield func(keyChange, error) bool) {
		for m, err := range merge(c.walk(ctx, from), c.versionedKeys(ctx, from), func(p *Pair) string { return p.Key }, func(k *keyChange) string { return k.Key }) {
			var k keyChange
			if m.b != nil {
				k = *m.b
			}
			if file := m.a; file != nil { // a comparison passes over versions that have not changed
				k = keyChange{Pair: *file, read: true, changed: k.changed || file.moved || !sameEntry(*file), wasThere: k.wasThere || file.old != 0,
					hasVersions: (m.b != nil || c.old != nil) && !strings.HasSuffix(file.Key, "/")}
			}
			if !yield(k, err) {
				return
			}
		}
	}
}

var errStopped = errors.New("the consumer of the walk has stopped")

// walk is Walk as an iterator.
func (c *Comparison) walk(ctx context.Context, from string) iter.Seq2[Pair, error] {
	return func(yield func(Pair, error) bool) {
		err := c.Walk(ctx, from, func(p Pair) error {
			if !yield(p, nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && err != errStopped {
			yield(Pair{}, err)
		}
	}
}

// versionedKeys yields each key that has a noncurrent version which the comparison visits.
func (c *Comparison) versionedKeys(ctx context.Context, from string) iter.Seq2[keyChange, error] {
	hidden := *c
	hidden.scope = scope{prefix: versionsPrefix + c.prefix, whole: true}
	return func(yield func(keyChange, error) bool) {
		var k keyChange
		for p, err := range hidden.walk(ctx, versionsPrefix+from) {
			key, _, isVersion := SplitVersionKey(p.Key)
			if err != nil {
				yield(keyChange{}, err)
				return
			} else if !isVersion {
				continue
			}
			if key != k.Key {
				if k.Key != "" && !yield(k, nil) {
					return
				}
				k = keyChange{Pair: Pair{Key: key}, hasVersions: true}
			}
			k.changed, k.wasThere = k.changed || !sameEntry(p), k.wasThere || p.old != 0
		}
		if k.Key != "" {
			yield(k, nil)
		}
	}
}

// sameEntry reports whether a copy of a pair's old side is one of its new side too.
func sameEntry(p Pair) bool { return SameInHistory(p.Old, p.New) && isLinked(p.Old) == isLinked(p.New) }

func isLinked(n *object.Inode) bool { return !n.IsDir() && n.Names() > 1 }

// SameInHistory is Identical, and also compares what only a copy with history has.
func SameInHistory(a, b *object.Inode) bool {
	return Identical(a, b) && a.Null == b.Null && (a.SSE == nil) == (b.SSE == nil) &&
		(a.Retain == nil) == (b.Retain == nil) && (a.Retain == nil || *a.Retain == *b.Retain)
}
