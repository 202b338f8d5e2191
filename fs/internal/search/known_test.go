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
	{"a target keeps an empty prefix for the SSE-C objects that it does not get",
		ruleUsageRemains, `/implicit"`, customerKeys},
	{"a versioned bucket that has reached its quota counts a few files after it was emptied",
		ruleUsageRemains, "and it has []", tightQuota},
	{"a bucket's usage stays too low after a directory has left it and come back",
		ruleWrongUsage, "and its files are", movesBetweenBuckets},
	{"a file that was just removed can be linked again, because it lives on as a version",
		"no order of the calls fits the model", " link ", taskHardLink},
	{"a file that gets another link before its event is due is reported under one name only",
		ruleLastEvent, "exists: true", taskHardLink},
}

// knownLeaks are the records of which some outlast their bucket for good: one for each upload that left
// orphans, and in each partition one for each bucket that had a mirror or a webhook.
var knownLeaks = []string{"refused uploads", "mirrors", "outboxes"}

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
