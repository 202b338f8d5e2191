package search

import (
	"slices"
	"strings"
)

// knownFault is a fault of the product that is not fixed yet. A run counts its findings, and goes on.
type knownFault struct {
	name string
	// Its findings have this rule and this text, in a world with this feature.
	rule, text string
	needs      feature
}

var knownFaults = []knownFault{
	{"a file that gets another link before its event is due is reported under one name only",
		ruleLastEvent, "exists: true", taskHardLink},
}

// takeKnown removes the findings of known faults from a report, and names those.
func (r *report) takeKnown() {
	for _, known := range knownFaults {
		r.Findings = slices.DeleteFunc(r.Findings, func(f finding) bool {
			matches := f.Rule == known.rule && strings.Contains(f.Detail, known.text) && slices.Contains(r.Features, known.needs)
			if matches {
				r.Known = append(r.Known, known.name)
			}
			return matches
		})
	}
}
