package check

import (
	"fmt"
	"testing"
)

// The names cross the wire.
func TestProblemKindNamesAreStable(t *testing.T) {
	t.Parallel()
	if got := fmt.Sprint(ProblemKinds()); got != "[missing-data references names stray-data not-checked locks usage snapshots replicas]" {
		t.Error(got)
	}
}
