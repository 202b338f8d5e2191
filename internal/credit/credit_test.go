package credit

import (
	"testing"
	"testing/synctest"
	"time"
)

func FuzzParse(f *testing.F) {
	f.Add("requests-wait=1, bytes-wait=2500, bytes-rate=1024")
	f.Add("requests-wait=-1, bytes-wait=99999999999999999, bytes-rate=")
	f.Fuzz(func(t *testing.T, header string) {
		p, _ := Parse(header)
		if again, ok := Parse(p.String()); !ok || again != p || min(p.RequestsWait, p.BytesWait) < 0 || p.BytesPerSecond < 0 {
			t.Errorf("%q is %v, and then %v", header, p, again)
		}
	})
}

func TestWritesKeepToTheRateBeforeANodeSeesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
