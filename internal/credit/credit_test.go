package credit

import (
	"context"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func FuzzParse(f *testing.F) {
	f.Add("requests-wait=1, bytes-wait=2500, requests-rate=5, bytes-rate=1024")
	f.Add("requests-wait=-1, bytes-wait=99999999999999999, requests-rate=5, bytes-rate=")
	f.Fuzz(func(t *testing.T, header string) {
		p, _ := Parse(header)
		if again, ok := Parse(p.String()); !ok || again != p || min(p.RequestsWait, p.BytesWait) < 0 || p.BytesPerSecond < 0 {
			t.Errorf("%q is %v, and then %v", header, p, again)
		}
	})
}

func TestWritesKeepToTheRateBeforeANodeSeesThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var a Account
		start := time.Now()
		for range 20 {
			a.Note(Pace{BytesPerSecond: 1 << 20}, nil)
			if err := a.AwaitData(t.Context(), 1<<20); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start); took != 12*time.Second {
			t.Errorf("20 MiB, of which 8 are a burst, took %v", took)
		}
	})
}

func TestPauseEndsEarlyForAHurryAndForALiftedLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var a Account
		start := time.Now()
		a.Note(Pace{RequestsWait: time.Hour, RequestsPerSecond: 1}, func(context.Context) (Pace, error) { return Pace{}, nil })
		done := a.Hurry()
		if err := a.AwaitData(t.Context(), 0); err != nil || time.Since(start) != hurryAfter {
			t.Errorf("in a hurry, a read waited %v: %v", time.Since(start), err)
		}
		urged := a.IsUrged()
		if done(); !urged || a.IsUrged() {
			t.Errorf("urged in a hurry: %v; after it: %v", urged, a.IsUrged())
		}
		if err := a.AwaitCall(t.Context()); err != nil || time.Since(start) != hurryAfter+refreshInterval {
			t.Errorf("the next call went on after %v: %v", time.Since(start), err)
		}
	})
}
