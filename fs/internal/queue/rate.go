package queue

import "time"

// A recall waits for the log, so that takes only what the cluster commits in a second.

const (
	// A step costs 1, and so do costBytes of data. One that begins a run in another partition costs
	// runCost more, and one that a node may have to apply alone aloneCost.
	costBytes, runCost, aloneCost = 8 << 10, 16, 3
	// The rate is firstRate until it is measured, and never below leastRate.
	firstRate, leastRate = 512, 32
	// A request that is quicker than this shows only that the rate is at least its own, since much of
	// its time does not depend on its size.
	quickRequest = 250 * time.Millisecond
)

// rate is the cost that the cluster commits in a second.
type rate float64

func costOf(bytes int64) float64 { return 1 + float64(bytes)/costBytes }

// observe takes in a request that has succeeded.
func (r *rate) observe(cost float64, took time.Duration) {
	measured := rate(cost / max(took, time.Millisecond).Seconds())
	switch {
	case measured > *r:
		*r = min(measured, 4**r) // one quick response proves little
	case took >= time.Second:
		*r = measured
	case took >= quickRequest:
		*r = (*r + measured) / 2
	}
	*r = max(*r, leastRate)
}

// NoteWrite takes in a write that was sent by itself.
func (q *Queue) NoteWrite(bytes int, took time.Duration) { q.rate.observe(costOf(int64(bytes)), took) }
