package check

import (
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestLaterPassesReadTheHeadersThatTheFirstHadTimeFor(t *testing.T) {
	t.Parallel()
	started := time.Now()
	// survey returns which of four chunks have their headers read. The period ends after two.
	survey := func(plan headerPlan, now time.Time) (*checker, []bool) {
		c := newChecker(nil, Limits{Sums: 2})
		c.headers, c.began = plan.rangeOf(1, now), time.Now()
		var read []bool
		for i := range uint32(4) {
			if i == 2 {
				c.began = c.began.Add(-headerPeriod)
			}
			read = append(read, c.takeHeader(object.ChunkID{Owner: 1, Ordinal: i}))
		}
		return c, read
	}
	plan := planHeaders(Status{Started: started}, 3)
	for pass := range maxPasses {
		c, read := survey(plan, started.Add(time.Duration(pass)*time.Hour))
		if !slices.Equal(read, []bool{true, true, false, false}) || c.Report.Headers != 2 {
			t.Errorf("pass %d has read %v, and counted %d", pass+1, read, c.Report.Headers)
		}
		plan = plan.next(&c.findings)
	}
}
