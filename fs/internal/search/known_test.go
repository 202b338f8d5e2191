package search

import (
	"regexp"
	"slices"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
)

// knownFault is a fault of the product that is not fixed yet. A run counts its findings, and goes on.
type knownFault struct {
	name string
	// Its findings have this rule and match this text, in a world with this feature.
	rule, text string
	needs      feature
}

var knownFaults = []knownFault{
	{"until an upgrade is finished, a file that gets another link before its event is due is reported under one name only",
		ruleLastEvent, "exists: true", upgrades},
	{"until an upgrade is finished, a delete marker that listings only imply depends on the latest version",
		ruleMarkerChanged, "", upgrades},
	{"a restricted user's retry of a change that returns an inode fails if its file or directory is gone by then",
		model.RuleAppliedButGone, " (create|link|truncate|chmod|setxattr|write|punch|replace|append|increment) .*that this user cannot read", tenants},
	{"a link from another partition counts before its name exists, and does not hold up the removal of the last name",
		model.RuleLateLink, "", taskHardLink},
}

// takeKnown removes the findings of known faults from a report, and names those.
func (r *report) takeKnown() {
	for _, known := range knownFaults {
		r.Findings = slices.DeleteFunc(r.Findings, func(f finding) bool {
			matches := f.Rule == known.rule && regexp.MustCompile(known.text).MatchString(f.Detail) && slices.Contains(r.Features, known.needs)
			if matches {
				r.Known = append(r.Known, known.name)
			}
			return matches
		})
	}
}
