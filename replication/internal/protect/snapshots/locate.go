package snapshots

import (
	"context"
	"slices"
	"strings"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// place is a name that has been looked up, like all names above it. The root's has no parent.
type place struct {
	inode  object.InodeID
	parent *place
	stored string
}

func (p *place) key() string {
	if p.parent == nil {
		return ""
	}
	return p.parent.key() + p.stored
}

const (
	// maxPlaces bounds the directories that a locator remembers.
	maxPlaces = 1 << 18
	// hintBatch is how many hints one entry stores.
	hintBatch = 200
)

// locator finds the names of inodes in one state: by their path hints, or else by a search, whose
// results it stores as hints.
type locator struct {
	svc   *Service
	state state
	root  *place
	// trusted means that labels say which inodes the state has. Without it, only a search can.
	trusted bool
	dirs    map[object.InodeID]*place // nil for those that the state lacks
}

// member returns an inode's record, or nil if the state certainly lacks it.
func (l *locator) member(ctx context.Context, id object.InodeID) (*namespace.HintedInode, error) {
	n, err := l.state.hinted(ctx, id)
	if n == nil || n.Names() == 0 || l.trusted && !n.IsIn(l.root.inode) {
		return nil, err
	}
	return n, nil
}

// dir returns the place of a directory, or of the directory of a fragment. It is nil if there is none.
func (l *locator) dir(ctx context.Context, id object.InodeID) (p *place, err error) {
	if id == l.root.inode {
		return l.root, nil
	}
	if p, ok := l.dirs[id]; ok {
		return p, nil
	}
	if len(l.dirs) >= maxPlaces || l.dirs == nil {
		l.dirs = map[object.InodeID]*place{}
	}
	l.dirs[id] = nil // this ends a cycle
	n, err := l.member(ctx, id)
	switch {
	case n == nil || !n.IsDir():
	case n.Fragment != nil:
		p, err = l.dir(ctx, n.Fragment.Of)
	default:
		p, err = l.findDir(ctx, n)
	}
	if l.dirs[id] = p; err != nil {
		delete(l.dirs, id)
	}
	return p, err
}

func (l *locator) findDir(ctx context.Context, n *namespace.HintedInode) (*place, error) {
	parent, err := l.dir(ctx, n.Parent)
	if err != nil {
		return nil, err
	}
	if parent != nil && len(n.Hints) > 0 {
		if p, err := l.confirm(ctx, parent, n.Hints[0].Name+"/", n.ID); p != nil || err != nil {
			return p, err
		}
	}
	if n.Dying {
		return nil, nil
	}
	s := newSearch(l, n.Inode)
	if parent != nil {
		err = s.scan(ctx, parent, false)
	}
	if err == nil && len(s.found) == 0 {
		err = s.scan(ctx, l.root, true)
	}
	if err != nil || len(s.found) == 0 {
		return nil, err
	}
	s.remember(ctx)
	return s.found[n.ID][0], nil
}

// confirm returns the place of a stored name if that leads to an inode, or else nil.
func (l *locator) confirm(ctx context.Context, dir *place, stored string, id object.InodeID) (*place, error) {
	if found, err := l.state.lookup(ctx, dir.inode, stored); found != id || err != nil {
		return nil, err
	}
	return &place{id, dir, stored}, nil
}

// files returns the places of files: all of them, or with one at least one of each file that has any.
func (l *locator) files(ctx context.Context, list []*namespace.HintedInode, one bool) (map[object.InodeID][]*place, error) {
	found, s := map[object.InodeID][]*place{}, newSearch(l)
	for _, n := range list {
		places, err := l.byHints(ctx, n)
		if err != nil {
			return nil, err
		}
		if found[n.ID] = places; len(places) < l.namesOf(n.Inode) && !(one && len(places) > 0) {
			s.wanted[n.ID], s.hintsAll = n.Inode, s.hintsAll || len(n.Hints) == 0 && l.trusted
		}
	}
	if len(s.wanted) == 0 {
		return found, nil
	}
	if err := s.scan(ctx, l.root, true); err != nil {
		return nil, err
	}
	s.remember(ctx)
	for id := range s.wanted {
		found[id] = s.found[id]
	}
	return found, nil
}

// versions returns the places of noncurrent versions. A copy of a file has no hint, so it takes a search of
// the version directories.
func (l *locator) versions(ctx context.Context, list []*namespace.HintedInode) (map[object.InodeID][]*place, error) {
	s := newSearch(l)
	for _, n := range list {
		places, err := l.byHints(ctx, &namespace.HintedInode{Inode: n.Inode, Hints: slices.Concat(n.SavedAs, n.Hints)})
		if err != nil {
			return nil, err
		}
		if s.found[n.ID] = places; len(places) < int(n.Nlink) {
			s.wanted[n.ID] = n.Inode
		}
	}
	if len(s.wanted) == 0 {
		return s.found, nil
	}
	id, err := l.state.lookup(ctx, l.root.inode, versionsPrefix)
	if id != 0 {
		err = s.scan(ctx, &place{id, l.root, versionsPrefix}, true)
	}
	return s.found, err
}

// namesOf returns how many names a file has in the bucket, at most.
func (l *locator) namesOf(n *object.Inode) int {
	if i := slices.IndexFunc(n.Buckets, func(b object.BucketLinks) bool { return b.Bucket == l.root.inode }); i >= 0 {
		return int(min(n.Buckets[i].Links, n.Names()))
	}
	return int(n.Names())
}

func (l *locator) byHints(ctx context.Context, n *namespace.HintedInode) (places []*place, _ error) {
	for _, at := range n.Hints {
		if !l.trusted {
			break
		}
		p, err := l.dir(ctx, at.Dir)
		if p != nil && !slices.ContainsFunc(places, func(other *place) bool { return other.parent.inode == p.inode && other.stored == at.Name }) {
			if p, err = l.confirm(ctx, p, at.Name, n.ID); p != nil {
				places = append(places, p)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return places, nil
}

// search looks through directories for the names of some inodes.
type search struct {
	*locator
	wanted map[object.InodeID]*object.Inode
	found  map[object.InodeID][]*place
	// hintsAll offers every name as a hint, because the bucket has files from before there were any.
	hintsAll bool
	hints    map[object.PartitionID][]namespace.Hint // yet to be stored
}

func newSearch(l *locator, wanted ...*object.Inode) *search {
	s := &search{locator: l, wanted: map[object.InodeID]*object.Inode{}, found: map[object.InodeID][]*place{}, hints: map[object.PartitionID][]namespace.Hint{}}
	for _, n := range wanted {
		s.wanted[n.ID] = n
	}
	return s
}

// scan reads a directory or, if deep, all visible names below it.
func (s *search) scan(ctx context.Context, dir *place, deep bool) error {
	names := dirCursor{read: s.state.names, dir: dir.inode}
	if deep && dir == s.root {
		names.from = firstVisible
	}
	for p, err := range pairs(ctx, names, dirCursor{}) {
		if err != nil {
			return err
		}
		at := place{p.a.Inode, dir, listing.StoredName(*p.a)}
		if s.wanted[at.inode] != nil {
			s.found[at.inode] = append(s.found[at.inode], new(at))
		} else if s.hintsAll {
			s.offer(ctx, &at, 0)
		}
		if deep && p.a.Type == object.TypeDirectory {
			if err := s.scan(ctx, new(at), true); err != nil {
				return err
			}
		}
	}
	return nil
}

// remember stores what was found as hints. Without them, a later comparison only takes longer.
func (s *search) remember(ctx context.Context) {
	for id, places := range s.found {
		for _, p := range places[:min(len(places), namespace.MaxHints)] {
			s.offer(ctx, p, s.wanted[id].Ctime)
		}
	}
	for partition := range s.hints {
		s.storeHints(ctx, partition)
	}
}

func (s *search) offer(ctx context.Context, p *place, ctime int64) {
	at, partition := object.Spot{Dir: p.parent.inode, Name: strings.TrimSuffix(p.stored, "/")}, p.inode.Partition()
	if s.hints[partition] = append(s.hints[partition], namespace.Hint{Inode: p.inode, At: at, Ctime: ctime}); len(s.hints[partition]) == hintBatch {
		s.storeHints(ctx, partition)
	}
}

func (s *search) storeHints(ctx context.Context, partition object.PartitionID) {
	_, err := s.svc.changeCut(ctx, partition, namespace.CutOp{Hints: s.hints[partition]})
	s.svc.Background.LogFailure("storing path hints", err)
	delete(s.hints, partition)
}
