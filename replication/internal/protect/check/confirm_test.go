package check

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// TestOnlyPersistentProblemsAreReported feeds reports of passes over a store that changes.
func TestOnlyPersistentProblemsAreReported(t *testing.T) {
	t.Parallel()
	report := func(truncated map[ProblemKind]int, texts ...string) Report {
		r := Report{Unlisted: truncated}
		for _, text := range texts {
			kind := ProblemReferences
			switch word, _, _ := strings.Cut(text, " "); word {
			case "stray":
				kind = ProblemStray
			case "differs":
				kind = ProblemReplicas
			case "silent":
				kind = ProblemUnchecked
			case "missing":
				kind = ProblemMissing
			}
			r.Problems = append(r.Problems, Problem{Kind: kind, Text: text})
		}
		return r
	}
	stray := map[ProblemKind]int{ProblemStray: 7}
	type reports []Report
	for name, tc := range map[string]struct {
		passes reports
		want   Report
	}{
		"sound":                             {reports{report(nil)}, report(nil)},
		"one that goes":                     {reports{report(nil, "a"), report(nil)}, report(nil)},
		"a replica at three indexes":        {reports{report(nil, "differs at 1"), report(nil, "differs at 2"), report(nil, "differs at 3")}, report(nil, "differs at 3")},
		"a replica in one pass":             {reports{report(nil, "differs at 1"), report(nil), report(nil)}, report(nil, "differs at 1")},
		"a node with three causes":          {reports{report(nil, "silent 1"), report(nil, "silent 2"), report(nil, "silent 3")}, report(nil, "silent 3")},
		"a node that returns":               {reports{report(nil, "silent 1"), report(nil)}, report(nil)},
		"a node returns and lacks a chunk":  {reports{report(nil, "silent 1"), report(nil, "missing 1"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a node lacks a chunk and fails":    {reports{report(nil, "missing 1"), report(nil, "silent 1"), report(nil, "silent 2")}, report(nil, "silent 2")},
		"a node lacks a chunk and restarts": {reports{report(nil, "missing 1"), report(nil, "silent 1"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a node fails after a full pass":    {reports{report(nil, "a"), report(nil, "silent 1")}, report(nil)},
		"a chunk with two causes":           {reports{report(nil, "missing 1 (a)"), report(nil, "missing 1 (b)"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a chunk goes after the first pass": {reports{report(nil, "a"), report(nil, "missing 1"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a copy is late in one pass":        {reports{report(nil, "a"), report(nil, "missing 1"), report(nil, "missing 2")}, report(nil)},
		"a node fails in the last pass":     {reports{report(nil, "missing 1"), report(nil, "missing 1"), report(nil, "silent 1")}, report(nil, "silent 1", "missing 1")},
		"one goes, one comes":               {reports{report(nil, "a"), report(nil, "b")}, report(nil)},
		"one stays":                         {reports{report(nil, "a", "b"), report(nil, "b", "c"), report(nil, "c", "b")}, report(nil, "b")},
		"of another kind":                   {reports{report(nil, "a"), {Problems: []Problem{{Kind: ProblemNames, Text: "a"}}}}, report(nil)},
		"more strays than listed":           {reports{report(stray, "stray 1"), report(stray, "stray 2"), report(nil, "stray 3")}, report(nil, "stray 3")},
		"which hide nothing":                {reports{report(stray, "stray 1", "a"), report(stray, "stray 2", "a"), report(stray, "stray 3", "a")}, report(stray, "stray 3", "a")},
		"and make no others stay":           {reports{report(stray, "stray 1", "a"), report(stray, "stray 2", "b"), report(stray, "stray 3", "c")}, report(stray, "stray 3")},
		"a list that is cut in one":         {reports{report(nil, "stray 1"), report(stray, "stray 2"), report(nil, "stray 3")}, report(nil, "stray 3")},
	} {
		var p passes
		var r Report
		for final := false; !final; final = p.add(&r) {
			r = tc.passes[p.Count]
			r.Problems = slices.Clone(r.Problems)
		}
		if p.Count != len(tc.passes) || !slices.Equal(r.Problems, tc.want.Problems) || !maps.Equal(r.Unlisted, tc.want.Unlisted) {
			t.Errorf("%s: %v after %d passes", name, r, p.Count)
		}
	}
}
