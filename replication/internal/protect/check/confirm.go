package check

import (
	"slices"
	"strings"
	"time"
)

const (
	maxPasses = 3                      // a real problem shows in each
	passPause = 300 * time.Millisecond // between two passes
)

// passes keeps only the problems that every pass finds. A concurrent change can look like a problem
// once, because partitions are read in turn; damage shows every time. A chunk can go missing during a
// long check, so two passes in a row suffice for that.
type passes struct {
	Count   int
	Last    *Report
	Missing []Problem // all that the last pass has found of that kind
}

// add removes from the report of a pass what the earlier ones lack, and reports whether it is final.
func (p *passes) add(r *Report) (final bool) {
	missing, incomplete := ofKind(r, ProblemMissing), len(ofKind(r, ProblemUnchecked)) > 0
	if p.Count++; p.Last != nil {
		before := *p.Last
		before.Problems = slices.Concat(before.Problems, p.Missing)
		r.Problems = inBoth(&before, r)
	}
	if p.Count == maxPasses && incomplete { // this pass cannot clear what the others have confirmed
		for _, confirmed := range ofKind(p.Last, ProblemMissing) {
			if !slices.ContainsFunc(missing, func(m Problem) bool { return withoutCause(m) == withoutCause(confirmed) }) {
				r.Problems = append(r.Problems, confirmed)
			}
		}
	}
	p.Last, p.Missing = new(*r), missing
	return p.Count == maxPasses || len(r.Problems)+len(missing) == 0
}

// inBoth returns the problems in both reports, and all current ones of a truncated kind.
//
// Replicas are compared at one index, so a single pass proves a difference. A pass that did not reach
// a node clears none of its chunks: what the other pass says about chunks then stands.
func inBoth(before, now *Report) []Problem {
	had := make(map[Problem]bool, len(before.Problems))
	for _, p := range before.Problems {
		had[withoutCause(p)] = true
	}
	wasIncomplete, wasMissing := len(ofKind(before, ProblemUnchecked)) > 0, len(ofKind(before, ProblemMissing)) > 0
	problems := slices.DeleteFunc(slices.Clone(now.Problems), func(p Problem) bool {
		switch {
		case p.Kind == ProblemReplicas, p.Kind == ProblemMissing && wasIncomplete:
			return false
		case p.Kind == ProblemUnchecked:
			return !wasIncomplete && !wasMissing
		}
		return !had[withoutCause(p)] && !before.Truncated(p.Kind) && !now.Truncated(p.Kind)
	})
	if len(ofKind(now, ProblemReplicas)) == 0 {
		problems = append(problems, ofKind(before, ProblemReplicas)...)
	}
	return problems
}

// withoutCause drops the error from the text of a missing chunk, since it can differ between passes.
func withoutCause(p Problem) Problem {
	if p.Kind == ProblemMissing {
		p.Text, _, _ = strings.Cut(p.Text, " (")
	}
	return p
}

func ofKind(r *Report, kind ProblemKind) []Problem {
	return slices.DeleteFunc(slices.Clone(r.Problems), func(p Problem) bool { return p.Kind != kind })
}
