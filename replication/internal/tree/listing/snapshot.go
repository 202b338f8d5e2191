package listing

import (
	"context"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// snapshot decides whether the directories of a page, which are read one after another, were all as
// the page shows them at one instant (../DESIGN.md, "Listings"). Time is a logical clock. Spans
// carry over between attempts, so those of unchanged directories grow. A nil snapshot records
// nothing.
type snapshot struct {
	svc      *Service
	clock    int
	attempt  int                      // counts attempts
	spans    map[object.InodeID]*span // the latest span of each directory
	nonEmpty map[object.InodeID]*span // directories that were non-empty at each read
	deleted  map[object.InodeID]*span // deleted inodes
	page     []pageDir                // of this attempt, in order

	// walked is the last key that an attempt has reached, and walkedAll is set if one found no more.
	walked    string
	walkedAll bool

	// first and second are two successive sets of views of the partitions that earlier attempts
	// read. A retry reads the page from first, and detects changes in second.
	first, second frozen
}

// span is the interval [lo, hi] in which a directory is known to have been unchanged. After a
// single read hi < lo: the directory had that state at some instant in between.
type span struct {
	dir      object.InodeID
	change   uint64 // Inode.Change, raised by every name change and rename intent
	nonEmpty bool   // the span only asserts that the directory has entries
	// part is set for a fragment. It changes so often that only the names on the page count.
	part    *fragmentRead
	lo, hi  int
	attempt int // the last attempt that added it to the page
}

// fragmentRead is what a page relies on in a split directory or a fragment.
type fragmentRead struct {
	nameChanges uint64
	implicit    bool
	moved       object.NameBound // Split.Moved, if it is split
	// matters accepts a range of stored names that begins at from.
	from      string
	matters   func(stored string) bool
	sameSince int // the tick of the first read that showed nameChanges and moved
}

// lostNames reports whether a split may have moved names that matter since the read. The page has them
// as they were here, and lacks their changes in the fragments.
func (r *fragmentRead) lostNames(now *object.Split) bool {
	if now == nil || now.Moved == r.moved {
		return false
	}
	if first := max(r.from, r.moved.Before); now.Moved.Covers(first) && r.matters(first) {
		return true
	}
	for bound, i := now.Moved.Before, 0; i < len(bound); i++ { // these directories are stored after the bound
		if bound[i] <= '/' && !r.moved.Covers(bound[:i]) && r.matters(bound[:i]+"/") {
			return true
		}
	}
	return false
}

// pageDir is a directory that contributes to the page.
type pageDir struct {
	*span
	since, now int // the ticks that bound the read
	before     pageEnd
}

// pageEnd marks a position at which a page can be cut.
type pageEnd struct {
	objects, prefixes int
	last              string
}

// frozen is a set of views that were opened between the ticks since and now.
type frozen struct {
	views      paths.FrozenViews
	since, now int
}

func newSnapshot(svc *Service) *snapshot {
	return &snapshot{svc: svc, spans: map[object.InodeID]*span{}, nonEmpty: map[object.InodeID]*span{},
		deleted: map[object.InodeID]*span{}}
}

func (snap *snapshot) tick() int {
	if snap == nil {
		return 0
	}
	snap.clock++
	return snap.clock
}

func (snap *snapshot) noteWalked(last string, all bool) {
	snap.walked, snap.walkedAll = max(snap.walked, last), snap.walkedAll || all
}

// begin starts an attempt: it clears the page, keeps the spans, and opens the frozen views.
func (snap *snapshot) begin(ctx context.Context) error {
	snap.attempt++
	var parts []object.PartitionID
	for dir := range snap.spans {
		parts = append(parts, dir.Partition())
	}
	slices.Sort(parts)
	parts = slices.Compact(parts)
	snap.page = snap.page[:0]
	snap.close()
	if len(parts) == 0 {
		return nil
	}
	if err := snap.freeze(ctx, &snap.first, parts); err != nil {
		return err
	}
	snap.svc.Coord.BetweenReads()
	return snap.freeze(ctx, &snap.second, parts)
}

// maxParallelViews bounds the partitions that one listing reads concurrently.
const maxParallelViews = 64

func (snap *snapshot) freeze(ctx context.Context, f *frozen, parts []object.PartitionID) error {
	f.since = snap.tick()
	views := make([]*namespace.View, len(parts))
	var g errgroup.Group // no group context: the views outlive the group
	g.SetLimit(maxParallelViews)
	for i, p := range parts {
		g.Go(func() (err error) {
			if views[i], err = snap.svc.Coord.View(ctx, p); err == nil {
				_, err = views[i].Epoch() // the first read fixes a remote view's instant
			}
			return err
		})
	}
	err := g.Wait()
	f.now, f.views = snap.tick(), make(paths.FrozenViews, len(parts))
	for i, p := range parts {
		if views[i] != nil {
			f.views[p] = views[i]
		}
	}
	return err
}

// close closes the frozen views.
func (snap *snapshot) close() {
	for _, f := range []*frozen{&snap.first, &snap.second} {
		for _, v := range f.views {
			v.Close()
		}
		f.views = nil
	}
}

// isFrozen reports whether a partition is read in a frozen view.
func (snap *snapshot) isFrozen(id object.PartitionID) bool { return snap.views()[id] != nil }

// views returns the views in which the page is read.
func (snap *snapshot) views() paths.FrozenViews {
	if snap == nil {
		return nil
	}
	return snap.first.views
}

// window returns the ticks that bound the view of a partition read that began at since.
func (snap *snapshot) window(id object.PartitionID, since int) (int, int) {
	if snap.isFrozen(id) {
		return snap.first.since, snap.first.now
	}
	return since, snap.tick()
}

// observe records a read. It extends the directory's span if that is unchanged, or starts a new
// one.
func (snap *snapshot) observe(in map[object.InodeID]*span, s span, since, now int) *span {
	if old := in[s.dir]; old != nil && old.part == nil && old.change == s.change {
		old.hi = max(old.hi, since)
		return old
	}
	s.lo, s.hi = now, since
	in[s.dir] = &s
	return &s
}

// addDir records a directory whose read began at since. fromParent is as in lister.walk.
func (snap *snapshot) addDir(dir, fromParent *object.Inode, since int, before pageEnd) {
	if snap == nil {
		return
	}
	since, now := snap.window(dir.ID.Partition(), since)
	s := snap.observe(snap.spans, span{dir: dir.ID, change: dir.Change}, since, now)
	if fromParent != nil && fromParent.Implicit != dir.Implicit {
		// The page wrongly includes or omits the directory's own key: no instant fits.
		s = &span{dir: dir.ID, lo: math.MaxInt}
	}
	snap.addToPage(s, since, now, before)
}

// addSplit is addDir for the selected names of a split directory. With onlyFirst, all that matters is
// that it has an entry.
func (snap *snapshot) addSplit(page *paths.DirPage, names paths.Names, onlyFirst bool, fromParent *object.Inode, since int, before pageEnd) {
	if snap == nil {
		return
	}
	from, matters := names.From, names.Includes
	switch n := len(page.Stored); {
	case onlyFirst && n > 0 && page.Entries[0].Attr != nil && !page.Entries[0].Attr.Implicit:
		from, matters = page.Stored[0], func(stored string) bool { return stored == page.Stored[0] }
	case n == names.Limit:
		matters = func(stored string) bool { return names.Includes(stored) && stored <= page.Stored[n-1] }
	}
	if fromParent != nil && fromParent.Implicit != page.Dir.Implicit { // as in addDir
		snap.addToPage(&span{dir: page.Dir.ID, lo: math.MaxInt}, since, since, before)
	}
	read := snap.tick()
	for _, f := range slices.Concat([]*object.Inode{page.Dir}, page.Fragments) {
		since, now := since, read
		if snap.isFrozen(f.ID.Partition()) {
			since, now = snap.first.since, snap.first.now
		}
		s := &span{dir: f.ID, part: &fragmentRead{nameChanges: f.NameChanges, implicit: f.Implicit, from: from, matters: matters}, lo: now, hi: since}
		if f.Split != nil {
			s.part.moved = f.Split.Moved
		}
		if old := snap.spans[f.ID]; old != nil && old.part != nil && old.part.nameChanges == f.NameChanges && old.part.implicit == f.Implicit &&
			old.part.moved == s.part.moved {
			s.part.sameSince = old.part.sameSince
			s.lo = min(s.lo, s.part.sameSince)
		} else {
			s.part.sameSince = now
		}
		snap.spans[f.ID] = s
		snap.addToPage(s, since, now, before)
	}
}

func (snap *snapshot) addToPage(s *span, since, now int, before pageEnd) {
	if s.attempt != snap.attempt { // otherwise it is on the page already
		s.attempt = snap.attempt
		snap.page = append(snap.page, pageDir{s, since, now, before})
	}
}

// numDirs returns the number of directories on the page.
func (snap *snapshot) numDirs() int {
	if snap == nil {
		return 0
	}
	return len(snap.page)
}

// requireNonEmpty weakens the condition on the page's i-th directory to being non-empty. An
// implicit directory that becomes empty is never refilled.
func (snap *snapshot) requireNonEmpty(i int) {
	if snap != nil && i < len(snap.page) && snap.page[i].part == nil {
		at := &snap.page[i]
		at.span = snap.observe(snap.nonEmpty, span{dir: at.dir, nonEmpty: true}, at.since, at.now)
	}
}

// addDeleted records an inode that was found deleted after its name was read. Inodes never come
// back, so omitting the key is right from now on, even if the name dangles, but not before.
func (snap *snapshot) addDeleted(id object.InodeID, before pageEnd) {
	if snap == nil {
		return
	}
	now := snap.tick()
	if snap.deleted[id] == nil {
		snap.deleted[id] = &span{dir: id, lo: now, hi: math.MaxInt}
	}
	snap.addToPage(snap.deleted[id], now, now, before)
}

// consistentDirs returns how many leading directories of the page share an instant. Intervals that
// overlap pairwise have a common point.
func (snap *snapshot) consistentDirs() int {
	lo, hi := 0, math.MaxInt
	for i, s := range snap.page {
		if s.lo > hi || lo > s.hi {
			return i
		}
		lo, hi = max(lo, s.lo), min(hi, s.hi)
	}
	return len(snap.page)
}

// recheck rereads the page's directories, and extends the spans of unchanged ones.
func (snap *snapshot) recheck(ctx context.Context) error {
	since := snap.tick()
	parts := map[object.PartitionID][]*span{}
	for _, s := range snap.page {
		parts[s.dir.Partition()] = append(parts[s.dir.Partition()], s.span)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxParallelViews)
	for p, spans := range parts {
		g.Go(func() error {
			if v := snap.second.views[p]; v != nil {
				return extendSpans(spans, v, snap.second.since)
			}
			return snap.svc.Coord.InView(ctx, p, func(v *namespace.View) error { return extendSpans(spans, v, since) })
		})
	}
	return g.Wait()
}

// extendSpans extends to since each span that still holds in v.
func extendSpans(spans []*span, v *namespace.View, since int) error {
	for _, s := range spans {
		holds, err := s.holdsIn(v)
		if err != nil {
			return err
		}
		if holds {
			s.hi = max(s.hi, since)
		}
	}
	return nil
}

func (s *span) holdsIn(v *namespace.View) (holds bool, err error) {
	now, err := v.Inode(s.dir)
	switch {
	case object.IsKind(err, object.KindStale):
		return false, nil
	case err == nil && s.part != nil:
		holds, err = v.NamesUnchanged(now, s.part.nameChanges, s.part.matters)
		return holds && now.Implicit == s.part.implicit && !s.part.lostNames(now.Split), err
	case err == nil && s.nonEmpty && now.Split != nil: // its entries may have moved to the fragments
		return false, nil
	case err != nil || !s.nonEmpty:
		return err == nil && now.Change == s.change, err
	}
	err = v.ReadDir(s.dir, "", false, false, func(string, object.DirEntry, *namespace.TxRef) bool {
		holds = true
		return false
	})
	return holds, err
}
