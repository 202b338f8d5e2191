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

// moments tells whether what a page shows of several directories, which are read one after
// the other, stood there at one moment (../DESIGN.md, "Listings"). Time is counted in
// steps of its own. It outlives the first reading of a page: what did not change since then is known
// for longer. A nil one judges nothing.
type moments struct {
	svc     *Service
	clock   int
	reading int                      // counts the times that the page is read
	known   map[object.InodeID]*span // each directory as it was seen last
	living  map[object.InodeID]*span // directories that held something each time they were looked at
	lost    map[object.InodeID]*span // inodes that are gone
	page    []shown                  // of this reading, in its order

	// first and second are views of the partitions that the page needed before, opened all at once, one
	// set after the other: from the second reading on, the first shows the page, the second what changed.
	first, second frozen
}

// span is how long a directory surely held the same entries: from lo to hi. One that was
// looked at once was so at some moment between hi and lo: nothing else is known of it then.
type span struct {
	dir     object.InodeID
	change  uint64 // the directory's: every entry that is made, dropped, replaced or marked raises it
	alive   bool   // not that they are the same, only that there are any
	lo, hi  int
	reading int // in which it came to the page last
}

// shown is a directory's part in a page.
type shown struct {
	*span
	since, now int // when it was looked at
	before     pageEnd
}

// pageEnd is how much of a page there was at some time of its making.
type pageEnd struct {
	objects, prefixes int
	last              string
}

// frozen are views that were opened between two moments.
type frozen struct {
	views      paths.FrozenViews
	since, now int
}

func newMoments(svc *Service) *moments {
	return &moments{svc: svc, known: map[object.InodeID]*span{}, living: map[object.InodeID]*span{}, lost: map[object.InodeID]*span{}}
}

func (m *moments) tick() int {
	if m == nil {
		return 0
	}
	m.clock++
	return m.clock
}

// begin forgets the page, not what is known of its directories, and opens the views for it.
func (m *moments) begin(ctx context.Context) error {
	m.reading++
	var parts []object.PartitionID
	for dir := range m.known {
		parts = append(parts, dir.Partition())
	}
	slices.Sort(parts)
	parts = slices.Compact(parts)
	m.page = m.page[:0]
	m.close()
	if len(parts) == 0 {
		return nil
	}
	if err := m.freeze(ctx, &m.first, parts); err != nil {
		return err
	}
	m.svc.Coord.BetweenReads()
	return m.freeze(ctx, &m.second, parts)
}

// maxLooks bounds the partitions that one listing looks at at once.
const maxLooks = 64

func (m *moments) freeze(ctx context.Context, f *frozen, parts []object.PartitionID) error {
	f.since = m.tick()
	views := make([]*namespace.View, len(parts))
	var g errgroup.Group // without a context of its own: the views outlive it
	g.SetLimit(maxLooks)
	for i, p := range parts {
		g.Go(func() (err error) {
			if views[i], err = m.svc.Coord.View(ctx, p); err == nil {
				_, err = views[i].Epoch() // a view elsewhere is of the moment of its first read
			}
			return err
		})
	}
	err := g.Wait()
	f.now, f.views = m.tick(), make(paths.FrozenViews, len(parts))
	for i, p := range parts {
		if views[i] != nil {
			f.views[p] = views[i]
		}
	}
	return err
}

// close ends the views.
func (m *moments) close() {
	for _, f := range []*frozen{&m.first, &m.second} {
		for _, v := range f.views {
			v.Close()
		}
		f.views = nil
	}
}

// stands reports whether a partition is read in a view that stays as it is.
func (m *moments) stands(id object.PartitionID) bool { return m.views()[id] != nil }

// views returns the views in which the page is read.
func (m *moments) views() paths.FrozenViews {
	if m == nil {
		return nil
	}
	return m.first.views
}

// window is when a partition was looked at that has been read since a time.
func (m *moments) window(id object.PartitionID, since int) (int, int) {
	if m.stands(id) {
		return m.first.since, m.first.now
	}
	return since, m.tick()
}

// seen is a span that goes on, or a new one, after another look.
func (m *moments) seen(in map[object.InodeID]*span, s span, since, now int) *span {
	if old := in[s.dir]; old != nil && old.change == s.change {
		old.hi = max(old.hi, since)
		return old
	}
	s.lo, s.hi = now, since
	in[s.dir] = &s
	return &s
}

// saw notes a directory that was read for the page since a time; named is its record from when its
// parent was read, nil at the top.
func (m *moments) saw(dir, named *object.Inode, since int, before pageEnd) {
	if m == nil {
		return
	}
	since, now := m.window(dir.ID.Partition(), since)
	s := m.seen(m.known, span{dir: dir.ID, change: dir.Change}, since, now)
	if named != nil && named.Implicit != dir.Implicit {
		s = &span{dir: dir.ID, lo: math.MaxInt} // the page has it as a key, or has not, and that is over: never
	}
	m.show(s, since, now, before)
}

func (m *moments) show(s *span, since, now int, before pageEnd) {
	if s.reading != m.reading { // else it is there already
		s.reading = m.reading
		m.page = append(m.page, shown{s, since, now, before})
	}
}

// shown is how many directories are on the page.
func (m *moments) shown() int {
	if m == nil {
		return 0
	}
	return len(m.page)
}

// alive notes that of the directory that came to the page as its i-th only that it holds something matters.
// (One that is there for its entries alone never does so again once it has none.)
func (m *moments) alive(i int) {
	if m != nil && i < len(m.page) {
		at := &m.page[i]
		at.span = m.seen(m.living, span{dir: at.dir, alive: true}, at.since, at.now)
	}
}

// gone notes an inode that was not there any more after a name on the page was read that leads to it. It never
// comes back: so it is no key at any moment from now on at which the name was still there (damage), and the page
// is of none before.
func (m *moments) gone(id object.InodeID, before pageEnd) {
	if m == nil {
		return
	}
	now := m.tick()
	if m.lost[id] == nil {
		m.lost[id] = &span{dir: id, lo: now, hi: math.MaxInt}
	}
	m.show(m.lost[id], now, now, before)
}

// together is how many of the page's directories, from the first on, were as it shows them at
// one moment: any two of their spans meet, and so they all do.
func (m *moments) together() int {
	lo, hi := 0, math.MaxInt
	for i, s := range m.page {
		if s.lo > hi || lo > s.hi {
			return i
		}
		lo, hi = max(lo, s.lo), min(hi, s.hi)
	}
	return len(m.page)
}

// look looks at the page's directories again: what did not change until now was as it is all the time.
func (m *moments) look(ctx context.Context) error {
	since := m.tick()
	parts := map[object.PartitionID][]*span{}
	for _, s := range m.page {
		parts[s.dir.Partition()] = append(parts[s.dir.Partition()], s.span)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxLooks)
	for p, spans := range parts {
		g.Go(func() error {
			if v := m.second.views[p]; v != nil {
				return lengthen(spans, v, m.second.since)
			}
			return m.svc.Coord.InView(ctx, p, func(v *namespace.View) error { return lengthen(spans, v, since) })
		})
	}
	return g.Wait()
}

// lengthen has those spans that a view shows to go on reach until it was opened.
func lengthen(spans []*span, v *namespace.View, since int) error {
	for _, s := range spans {
		on, err := s.goesOn(v)
		if err != nil {
			return err
		}
		if on {
			s.hi = max(s.hi, since)
		}
	}
	return nil
}

func (s *span) goesOn(v *namespace.View) (on bool, err error) {
	now, err := v.Inode(s.dir)
	switch {
	case object.IsKind(err, object.KindStale):
		return false, nil
	case err != nil || !s.alive:
		return err == nil && now.Change == s.change, err
	}
	err = v.ReadDir(s.dir, "", false, false, func(string, object.DirEntry, *namespace.TxRef) bool {
		on = true
		return false
	})
	return on, err
}
