package load

import (
	"math"
	"testing"
	"time"
)

// noon is the start of a slot.
var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func reportOf(r *Recorder, started, now time.Time) report {
	return report{Now: now.UnixNano(), Started: started.UnixNano(), Slots: r.snapshot()}
}

func near(got, want, tolerance float64) bool { return math.Abs(got-want) <= want*tolerance }

func TestSumAlignsClocksAndMergesLatencies(t *testing.T) {
	t.Parallel()
	const skew = 7 * time.Minute
	var fast, slow Recorder
	for range 90 {
		fast.Record(Request{Start: noon.Add(time.Second), Took: time.Millisecond, Sent: 100})
	}
	for range 10 {
		slow.Record(Request{Start: noon.Add(skew), Took: time.Second, Received: 50, Failed: true})
	}
	now := noon.Add(35 * time.Second)
	points := sum(now, []report{reportOf(&fast, noon, now), reportOf(&slow, noon.Add(skew), now.Add(skew+time.Second))})
	if len(points) != 4 || !points[0].Time.Equal(noon.Add(step)) || !points[3].Time.Equal(now) {
		t.Fatalf("%+v", points)
	}
	p := points[0]
	if p.Requests != 10 || p.Failed != 1 || p.Sent != 900 || p.Received != 50 || !near(p.P50, 0.001, 0.42) || !near(p.P99, 1, 0.42) {
		t.Errorf("%+v", p)
	}
	if idle := points[1]; idle != (Point{Time: idle.Time}) {
		t.Errorf("an idle slot: %+v", idle)
	}
}

func TestLongTransferIsSpread(t *testing.T) {
	t.Parallel()
	for _, took := range []time.Duration{time.Minute, 3 * time.Hour} {
		var r Recorder
		start, now := noon.Add(-took), noon.Add(5*time.Second)
		r.Record(Request{Start: start, Took: took + 5*time.Second, Sent: 1000 * int64(took.Seconds()+5)})
		for _, p := range sum(now, []report{reportOf(&r, start, now)}) {
			if !near(p.Sent, 1000, 0.001) {
				t.Fatalf("a transfer of %v at 1000 bytes a second: %+v", took, p)
			}
		}
	}
}

func TestHistoryKeepsOneHour(t *testing.T) {
	t.Parallel()
	var r Recorder
	r.Record(Request{Start: noon, Sent: 1e6})                   // its place in the ring is reused
	r.Record(Request{Start: noon.Add(-time.Minute), Sent: 1e6}) // its place is not
	now := noon.Add(slots*step + 2*time.Second)
	r.Record(Request{Start: now, Sent: 12})
	points := sum(now, []report{reportOf(&r, noon.Add(-time.Hour), now)})
	if len(points) != slots {
		t.Fatalf("%d points", len(points))
	}
	sent := 0.0
	for _, p := range points {
		sent += p.Sent
	}
	if sent != 1 || points[slots-1].Sent != 1 {
		t.Errorf("the rates add up to %v, and the newest point is %+v", sent, points[slots-1])
	}
}

func BenchmarkRecord(b *testing.B) {
	var r Recorder
	for b.Loop() {
		r.Record(Request{Start: noon, Took: time.Millisecond, Sent: 4096})
	}
}
