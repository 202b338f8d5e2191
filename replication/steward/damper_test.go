package steward

import (
	"testing"
	"time"
)

func TestDataThatDoesNotFitReturnsEverMoreRarely(t *testing.T) {
	now := time.Unix(1e9, 0)
	s := &Steward{cfg: Config{now: func() time.Time { return now }, Space: func() (uint8, bool) { return 30, true }}}
	for i, want := range []time.Duration{0, minReturnDelay, 2 * minReturnDelay, 4 * minReturnDelay, 0} {
		if want == 0 {
			now = now.Add(maxReturnDelay) // the data has fitted for long
		}
		s.damper.note(1, now)
		s.damper.note(2, now)
		if _, steady := s.space(true); !steady {
			t.Errorf("round %d: a step down has to wait", i)
		}
		began := now
		for _, steady := s.space(false); !steady; _, steady = s.space(false) {
			now = now.Add(time.Minute)
		}
		if got := now.Sub(began); got != want {
			t.Errorf("round %d: the step up waited for %v, not %v", i, got, want)
		}
		s.damper.note(0, now)
	}
}
