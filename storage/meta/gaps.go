package meta

import (
	"cmp"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/internal/ordered"
)

// This file lets scans seek past runs of deleted keys. See DESIGN.md, "Gaps".

// gap is a range [lo, hi) that has no live key.
type gap struct {
	lo, hi string
	weight int // estimates the deleted keys in it
}

// gapOverhead is the memory of a gap without its keys, and gapsBytes bounds that of a set.
const (
	gapOverhead = 64
	gapsBytes   = 64 << 10
)

func (g gap) size() int { return len(g.lo) + len(g.hi) + gapOverhead }

// gaps is a set of disjoint gaps in one state of a partition. Safe for concurrent use.
type gaps struct {
	// frozen is set if readers of different states share the set, so that none may add to it.
	frozen bool

	mu    sync.Mutex       // guards the fields below; taken last
	tree  ordered.Set[gap] // by lo; nil until the first gap
	bytes int
}

// fork returns a copy that is not frozen, in constant time.
func (s *gaps) fork() *gaps {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes == 0 {
		return &gaps{}
	}
	return &gaps{tree: s.tree.Copy(), bytes: s.bytes}
}

// around returns the gap that contains key.
func (s *gaps) around(key []byte) (gap, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes == 0 {
		return gap{}, false
	}
	g, ok := s.lastFrom(string(key))
	return g, ok && string(key) < g.hi
}

// add records g, merged with the gaps that it touches.
func (s *gaps) add(g gap) {
	if s.frozen {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, ok := s.lastFrom(g.hi); ok && old.hi >= g.lo; old, ok = s.lastFrom(g.hi) {
		s.remove(old)
		g = gap{min(g.lo, old.lo), max(g.hi, old.hi), g.weight + old.weight}
	}
	s.insert(g)
	s.trim()
}

// exclude takes a key that is about to be set out of its gap.
func (s *gaps) exclude(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g, ok := s.lastFrom(key); ok && key < g.hi {
		s.remove(g)
		s.insert(gap{g.lo, key, g.weight / 2})
		s.insert(gap{key + "\x00", g.hi, g.weight / 2})
		s.trim()
	}
}

// lastFrom returns the last gap that starts at or before key.
func (s *gaps) lastFrom(key string) (last gap, ok bool) {
	if s.bytes > 0 {
		last, ok = s.tree.Floor(gap{lo: key})
	}
	return last, ok
}

func (s *gaps) insert(g gap) {
	if g.lo >= g.hi {
		return
	}
	if s.tree == nil {
		less := func(a, b gap) bool { return a.lo < b.lo }
		s.tree = ordered.NewSet(less, overlayDegree)
	}
	s.tree.Set(g)
	s.bytes += g.size()
}

func (s *gaps) remove(g gap) {
	s.tree.Delete(g)
	s.bytes -= g.size()
}

// trim keeps the heavier half of a set that is too large. It halves their weights, so that gaps whose
// tombstones were compacted long ago give way in the end.
func (s *gaps) trim() {
	if s.bytes <= gapsBytes {
		return
	}
	all := s.tree.Items()
	slices.SortFunc(all, func(a, b gap) int { return cmp.Compare(b.weight, a.weight) })
	s.tree, s.bytes = nil, 0
	for _, g := range all {
		if g.weight /= 2; s.bytes+g.size() <= gapsBytes/2 {
			s.insert(g)
		}
	}
}

// These count the deleted keys that a scan passes in a row.
const (
	lookEvery = 4  // it looks for a known gap; a seek costs several steps
	minGap    = 16 // they are worth recording
	// recordEvery lets a long run be recorded in parts: only those before the next commit outlast it.
	recordEvery = 256
)

// deadRun follows the consecutive deleted keys that a scan passes, and records them as a gap.
type deadRun struct {
	known  *gaps   // of the state that is scanned; nil: the run does nothing
	stored *walker // the scan's
	lo, hi []byte  // the run is [lo, hi); hi is empty between runs
	keys   int     // passed in this run, and not recorded
	total  int64   // passed in all runs
}

// pass adds a deleted key to the run. It may return a gap around the key, for the scan to skip.
func (r *deadRun) pass(key []byte) (gap, bool) {
	if r.total++; r.known == nil {
		return gap{}, false
	}
	if r.keys == recordEvery {
		r.record()
	}
	first := len(r.hi) == 0
	if first || r.stored.reverse {
		r.lo = append(r.lo[:0], key...)
	}
	if first || !r.stored.reverse {
		r.hi = append(append(r.hi[:0], key...), 0)
	}
	if r.keys++; r.keys%lookEvery != 0 {
		return gap{}, false
	}
	return r.known.around(key)
}

// end must be called at each live key, and at the end of the range.
func (r *deadRun) end() {
	if r.keys >= minGap {
		r.record()
	}
	r.hi, r.keys = r.hi[:0], 0
}

// record adds nothing after a failed read: that may have hidden live keys, and the next scan must fail too.
func (r *deadRun) record() {
	if r.stored.intact() {
		r.known.add(gap{string(r.lo), string(r.hi), r.keys})
	}
	r.keys = 0
}
