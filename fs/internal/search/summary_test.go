package search

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/tools/cover"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
)

// measured are the trees whose coverage a run prints.
var measured = []string{"/replication/", "/fs/internal/"}

// summary is what the worlds of a run have reached. It is safe for concurrent use.
type summary struct {
	mu                                  sync.Mutex
	worlds, calls, histories, undecided int
	simulated, cpu                      time.Duration
	pairs                               map[pair]bool
	reached                             map[string]bool
	blocks                              map[block]bool // whether each has run
}

// block is a run of statements.
type block struct {
	file                     string
	line, column, statements int
}

func newSummary() *summary {
	return &summary{pairs: map[pair]bool{}, reached: map[string]bool{}, blocks: map[block]bool{}}
}

func (s *summary) add(r report, profile string, cpu time.Duration) {
	files, _ := cover.ParseProfiles(profile) // there is none without -cover, or after a crash
	s.mu.Lock()
	defer s.mu.Unlock()
	s.worlds, s.calls, s.histories, s.undecided = s.worlds+1, s.calls+r.Calls, s.histories+r.Histories, s.undecided+r.Undecided
	s.simulated, s.cpu = s.simulated+r.Simulated, s.cpu+cpu
	for _, p := range r.Pairs {
		s.pairs[p] = true
	}
	for _, name := range r.Reached {
		s.reached[name] = true
	}
	for _, f := range files {
		for _, b := range f.Blocks {
			key := block{f.FileName, b.StartLine, b.StartCol, b.NumStmt}
			s.blocks[key] = s.blocks[key] || b.Count > 0
		}
	}
}

func (s *summary) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%d worlds, %d calls in %d histories (%d undecided), %v of simulated time in %v of CPU time\n",
		s.worlds, s.calls, s.histories, s.undecided, s.simulated.Round(time.Second), s.cpu.Round(time.Second))
	if simhook.Enabled {
		fmt.Fprintf(&text, "Probes never reached, of %d: %q\n", len(simhook.Probes), unreached(s, simhook.Probes))
		fmt.Fprintf(&text, "Fault points that never struck, of %d: %q\n", len(simhook.Points), unreached(s, slices.Sorted(maps.Keys(simhook.Points))))
	}
	text.WriteString(s.describePairs())
	for _, tree := range measured {
		if run, all := s.coverage(tree); all > 0 {
			fmt.Fprintf(&text, "Statements run in %s: %.1f %% of %d\n", path.Clean(tree[1:]), 100*float64(run)/float64(all), all)
		}
	}
	return text.String()
}

func unreached[N ~string](s *summary, names []N) []N {
	return slices.DeleteFunc(slices.Clone(names), func(name N) bool { return s.reached[string(name)] })
}

func (s *summary) coverage(tree string) (run, all int) {
	for b, hasRun := range s.blocks {
		if !strings.Contains(b.file, tree) || strings.Contains(b.file, "/fs/internal/search/") {
			continue
		}
		if all += b.statements; hasRun {
			run += b.statements
		}
	}
	return run, all
}

// missingPairs returns the pairs that have not met, and how many can.
func (s *summary) missingPairs() (missing []pair, possible int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := possiblePairs()
	return slices.DeleteFunc(slices.Clone(all), func(p pair) bool { return s.pairs[p] }), len(all)
}

// describePairs names the pairs that have not met or, while those are many, the features that lack most.
func (s *summary) describePairs() string {
	const shown = 12
	missing, possible := s.missingPairs()
	features, lacks := allFeatures(), map[feature]int{}
	for _, p := range missing {
		lacks[p[0]]++
		lacks[p[1]]++
	}
	head := fmt.Sprintf("Pairs of features that never met: %d of %d", len(missing), possible)
	if len(missing) <= 4*shown {
		return fmt.Sprintln(head+":", missing)
	}
	slices.SortStableFunc(features, func(a, b feature) int { return cmp.Compare(lacks[b], lacks[a]) })
	var worst []string
	for _, f := range features[:shown] {
		worst = append(worst, fmt.Sprintf("%s (%d)", f, lacks[f]))
	}
	return fmt.Sprintf("%s, mostly with %s\n", head, strings.Join(worst, ", "))
}
