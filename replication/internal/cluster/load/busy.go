package load

import (
	"sync"
	"sync/atomic"
	"time"
)

// busyMemory is the time over which Busy averages.
const busyMemory = 5 * time.Second

// occupancy measures how many requests of clients a node serves at a time.
type occupancy struct {
	inFlight atomic.Int64
	worked   atomic.Int64 // nanoseconds of the ended requests since the last reading

	mu   sync.Mutex // guards what follows
	read time.Time
	mean float64
}

// Begin counts a request as in flight until End, so that a long transfer shows before it is recorded.
func (r *Recorder) Begin() { r.busy.inFlight.Add(1) }

// End undoes Begin.
func (r *Recorder) End() { r.busy.inFlight.Add(-1) }

// Busy returns how many requests the node has lately served at a time. It rises at once, and falls
// over about busyMemory.
func (r *Recorder) Busy() float64 {
	o, now := &r.busy, time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if passed := now.Sub(o.read); passed >= time.Second {
		latest := float64(o.worked.Swap(0)) / float64(passed)
		o.read, o.mean = now, max(latest, o.mean+(latest-o.mean)*min(float64(passed)/float64(busyMemory), 1))
	}
	return max(o.mean, float64(o.inFlight.Load()))
}
