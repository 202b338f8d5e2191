package snapshots

import (
	"context"
	"iter"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Comparison walks two states of a bucket side by side. See "Comparing" in DESIGN.md. One goroutine at
// a time may use it.
type Comparison struct {
	old, new *locator // old is nil for an empty bucket
	guide    guide    // nil if every name must be visited
	all      bool     // see VisitAll
	scope
}

// scope says what a comparison is about.
type scope struct {
	prefix  string
	renames bool // it pairs a renamed directory with itself
	// whole adds the noncurrent versions, and what is below a directory that a rename has replaced.
	// The keys of the latter are out of order.
	whole bool
	// links adds all names of the files with several, if any has changed.
	links bool
	// history adds the versions whose lock or tags have changed, and the files that have got a second name or
	// lost it.
	history bool
}

// Compare prepares a whole comparison of two snapshots, with renames. A nil old is an empty bucket.
func (svc *Service) Compare(ctx context.Context, old, new *Tree) (*Comparison, error) {
	if old == nil {
		return &Comparison{new: svc.newLocator(new, new.info.Root), scope: scope{whole: true}}, nil
	}
	return svc.compare(ctx, old, new, scope{renames: true, whole: true, history: true})
}

// CompareLive prepares a comparison of a snapshot with its bucket as it is. It follows no renames, and
// leaves out the noncurrent versions, so all its keys are in order.
func (svc *Service) CompareLive(ctx context.Context, old *Tree) (*Comparison, error) {
	return svc.compare(ctx, old, live{svc}, scope{history: true})
}

func (svc *Service) newLocator(s state, root object.InodeID) *locator {
	return &locator{svc: svc, state: s, root: &place{inode: root}}
}

// compareAll returns a comparison that visits every name.
func (svc *Service) compareAll(old *Tree, new state, s scope) *Comparison {
	return &Comparison{old: svc.newLocator(old, old.info.Root), new: svc.newLocator(new, old.info.Root), scope: s}
}

// compare returns a comparison that visits only what has changed, if the partitions know that.
func (svc *Service) compare(ctx context.Context, old *Tree, new state, s scope) (*Comparison, error) {
	c, root, limit := svc.compareAll(old, new, s), old.info.Root, maxGuided
	if new.snapshotID() == 0 {
		if err := svc.awaitAccepted(ctx, root); err != nil {
			return nil, err
		}
	}
	if s.prefix != "" {
		limit = maxGuidedInPart
	}
	changes, err := svc.changes(ctx, root, old.info.ID, new.snapshotID(), limit)
	if c.old.trusted, c.new.trusted = changes.Tracked, changes.Tracked; err != nil || !changes.Tracked || changes.Truncated {
		return c, err
	}
	if c.guide, err = c.buildGuide(ctx, changes); err == nil && s.links {
		err = c.addLinks(ctx, changes)
	}
	return c, err
}

// pairs merges two directories from a stored name on. Directory 0 is empty.
func (c *Comparison) pairs(ctx context.Context, old, new object.InodeID, from string) iter.Seq2[pair, error] {
	if !c.whole {
		from = max(from, firstVisible)
	}
	if c.guide == nil || old != new || c.guide[new][everyName] {
		a := dirCursor{}
		if old != 0 {
			a = dirCursor{read: c.old.state.list, dir: old, from: from}
		}
		return pairs(ctx, a, dirCursor{read: c.new.state.list, dir: new, from: from})
	}
	return func(yield func(pair, error) bool) {
		for _, stored := range c.guide.namesFrom(new, from) {
			p, err := pair{stored: stored}, error(nil)
			if p.a, err = entryIn(ctx, c.old.state, old, stored); err == nil {
				p.b, err = entryIn(ctx, c.new.state, new, stored)
			}
			if (err != nil || p.either() != nil) && !yield(p, err) || err != nil {
				return
			}
		}
	}
}

// Pair is what two states have under one key. It may be the same.
type Pair struct {
	// OldKey is where the old state has Old. It differs from Key at and below a renamed directory.
	Key, OldKey string
	Old, New    *object.Inode // nil on a side that lacks it
	Renamed     bool          // of a directory
	// InRemoved means that the new state lacks the directory that had Old.
	InRemoved bool
	// Dangling means that the new state has the name, but not its inode.
	Dangling bool

	old, new object.InodeID
	// moved means that a directory above it was renamed, and has its key again. That changes Last-Modified.
	moved bool
}

// Root returns the pair of the roots, which Walk does not visit.
func (c *Comparison) Root(ctx context.Context) (p Pair, err error) {
	p.new = c.new.root.inode
	if p.New, err = attrIn(ctx, c.new.state, p.new); err == nil && p.New == nil {
		err = errDangling(p.new)
	}
	return p, err
}

// Walk calls visit, in key order, for the keys from one on that may differ. It ends at the first error.
func (c *Comparison) Walk(ctx context.Context, from string, visit func(Pair) error) error {
	root := Pair{new: c.new.root.inode}
	if c.old != nil {
		root.old = root.new
	}
	return c.descend(ctx, root, max(from, c.prefix), visit)
}

func (c *Comparison) descend(ctx context.Context, dir Pair, from string, visit func(Pair) error) error {
	start, ok := listing.StartIn(dir.Key, from)
	if !ok {
		return nil
	}
	reader := c
	moved := dir.moved || c.history && !c.renames && dir.Old != nil && dir.New != nil && dir.Old.Moved != dir.New.Moved
	if moved {
		reader = &Comparison{old: c.old, new: c.new, scope: c.scope}
	}
	for e, err := range reader.pairs(ctx, dir.old, dir.new, start) {
		if err != nil {
			return err
		}
		p := Pair{Key: dir.Key + e.stored, OldKey: dir.OldKey + e.stored, Old: attrOf(e.a), New: attrOf(e.b), old: idOf(e.a), new: idOf(e.b),
			InRemoved: dir.new == 0, Dangling: e.b != nil && e.b.Attr == nil, moved: moved}
		if p.Key > c.prefix && !c.includes(p.Key) {
			return nil
		}
		if err := c.enter(ctx, p, from, visit); err != nil {
			return err
		}
	}
	return nil
}

func (c *Comparison) includes(key string) bool { return strings.HasPrefix(key, c.prefix) }

// enter visits a pair, and what is below it.
func (c *Comparison) enter(ctx context.Context, p Pair, from string, visit func(Pair) error) error {
	isDir := strings.HasSuffix(p.Key, "/")
	var replaced Pair
	if isDir && p.old != p.new && c.renames && c.new.trusted && c.includes(p.Key) {
		var err error
		if p, replaced, err = c.followRenames(ctx, p); err != nil {
			return err
		}
	}
	for _, p := range []Pair{replaced, p} {
		var err error
		if p.old|p.new != 0 && p.Key >= from {
			err = visit(p)
		}
		if err == nil && p.old|p.new != 0 && isDir && (c.whole || p != replaced) {
			err = c.descend(ctx, p, from, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// followRenames takes an old directory out of a pair if it has another key now, and pairs a new one with
// itself if it had another. replaced is the old directory whose key that one has taken.
func (c *Comparison) followRenames(ctx context.Context, p Pair) (_, replaced Pair, err error) {
	keyIn := func(l *locator, id object.InodeID) (key string) {
		var at *place
		if id != 0 && err == nil {
			at, err = l.dir(ctx, id)
		}
		if at == nil || !c.includes(at.key()) {
			return ""
		}
		return at.key()
	}
	if keyIn(c.new, p.old) != "" {
		p.old, p.Old = 0, nil
	}
	if was := keyIn(c.old, p.new); was != "" {
		if p.old != 0 {
			replaced = Pair{Key: p.Key, OldKey: p.OldKey, Old: p.Old, old: p.old}
		}
		p.old, p.OldKey, p.Renamed = p.new, was, true
		p.Old, err = attrIn(ctx, c.old.state, p.new)
	}
	return p, replaced, err
}

// OldFile returns the record that a file of the new state has in the old one, or nil. Only OldKeys
// shows that the old state has the file.
func (c *Comparison) OldFile(ctx context.Context, id object.InodeID) (*namespace.HintedInode, error) {
	if c.old == nil {
		return nil, nil
	}
	return c.old.member(ctx, id)
}

// OldKeys returns one key that each of these results of OldFile has in the old state, if it has any.
func (c *Comparison) OldKeys(ctx context.Context, files []*namespace.HintedInode) (map[object.InodeID]string, error) {
	keys := map[object.InodeID]string{}
	if len(files) == 0 {
		return keys, nil
	}
	found, err := c.old.files(ctx, files, true)
	for id, places := range found {
		if len(places) > 0 {
			keys[id] = places[0].key()
		}
	}
	return keys, err
}

// Identical reports whether two records are of one inode, and differ in nothing that a reader by key
// sees. Access times do not count.
func Identical(a, b *object.Inode) bool {
	return a != nil && b != nil && a.ID == b.ID && a.Version == b.Version && sameFile(a, b) &&
		a.Modified == b.Modified && a.Moved == b.Moved && a.Btime == b.Btime
}
