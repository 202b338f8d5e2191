package apigate

import (
	"regexp"
	"slices"
	"testing"
)

// These match the breaks that this release makes on purpose, each of which has its step in the changelog.
// Empty them when the release is described.
var (
	droppedGo = []string{
		`api\.((Max)?Batch\w*|SeenState|Header(Overtakes|SavesVersions)|DelegatedCreate\.SavesVersions|DelegatedCreated\.Claimed): removed`,
		`api\.RetryLimit: value changed`,
		`Client\)\.(ApplyBatch|SetLandmark): removed`,
		`Worker\)\.OutliveOldKeeper: removed`,
		`recount\.Status\.WaitsForUpgrade: removed`,
	}
	droppedJSON   = []string{`^JSON of server/api\.Batch`}
	droppedServed = []string{`^route \w+ /fs/(delegations/|dirs/\{\}/delegation )`}
)

// report fails the test for each break that no pattern matches, and for each pattern that matches none.
func report(t *testing.T, breaks []string, dropped ...string) {
	t.Helper()
	for _, pattern := range dropped {
		before := len(breaks)
		if breaks = slices.DeleteFunc(slices.Clone(breaks), regexp.MustCompile(pattern).MatchString); len(breaks) == before {
			t.Errorf("nothing that matches %s was dropped", pattern)
		}
	}
	for _, b := range breaks {
		t.Errorf("incompatible with the release: %s", b)
	}
}
