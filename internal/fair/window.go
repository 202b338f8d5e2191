package fair

import (
	"math"
	"runtime"
	"time"
)

// This file sizes the Scheduler's window.

const (
	probeInterval = 2 * time.Millisecond
	// timerSlack is how late the timers of an idle process can be.
	timerSlack = 2 * time.Millisecond
	// sharedDelay is how long a runnable goroutine may wait for a processor while several users are
	// active, and loneDelay while one is.
	sharedDelay, loneDelay = time.Millisecond, 10 * time.Millisecond
	// The factors by which a probe changes the window.
	shrink, grow = 0.8, 1.05
	// Beyond longDelay times the allowed delay probes are rare, so each shrinks the window in proportion.
	longDelay = 5

	// loneTurns is how many turns a lone user may always run for each processor.
	loneTurns = 8
	// ownShare is the part of a cluster node's processors that its own turns may always use. The rest
	// may be needed for what the other nodes pass on to it.
	ownShare = 0.25
)

// probe sleeps, and returns how long it then had to wait for a processor.
func probe() time.Duration {
	start := time.Now()
	time.Sleep(probeInterval)
	woken := time.Now()
	runtime.Gosched()
	return max(time.Since(woken), woken.Sub(start)-probeInterval-timerSlack)
}

// initialWindow is what a burst of requests finds.
func (s *Scheduler) initialWindow() float64 {
	return float64(Compute) * loneTurns * float64(s.processors)
}

// floor returns the window below which no delay shrinks it.
func (s *Scheduler) floor() float64 {
	if !s.shared {
		return s.initialWindow()
	}
	if len(s.peers) > 0 {
		return s.spare() * ownShare
	}
	return s.spare()
}

// spare returns the window that fills all processors but one.
func (s *Scheduler) spare() float64 { return float64(Compute) * float64(max(1, s.processors-1)) }

// sweep forgets old peaks, inactive users and silent nodes, once a second.
func (s *Scheduler) sweep(now time.Time) {
	if now.Sub(s.swept) < time.Second {
		return
	}
	s.swept = now
	for user, f := range s.flows {
		f.expire(now, s.starved && s.adapting)
		f.lastPeak, f.peak = f.peak, f.demand
		if f.demand == 0 && now.Sub(f.last) >= activeFor {
			delete(s.flows, user)
		}
	}
	for node, p := range s.peers {
		if now.Sub(p.reported) >= activeFor {
			delete(s.peers, node)
		}
	}
	s.countUsers()
	if _, busiest := s.demands(); !s.adapting { // the window that the last flood has left says nothing now
		s.window = max(min(s.window, float64(busiest)), s.initialWindow())
	}
}

// demands returns those of the quietest user in the cluster, and of the busiest at this node. A user who
// is pausing has none, which counts as the quietest only beside a single other user.
func (s *Scheduler) demands() (quietest, busiest Cost) {
	quietest, working := math.MaxInt, 0
	count := func(peak Cost) {
		if peak > 0 {
			quietest, working = min(quietest, peak), working+1
		}
	}
	for _, f := range s.flows {
		count(f.recentPeak())
		busiest = max(busiest, f.recentPeak())
	}
	for d := range s.remoteUsers {
		count(d.Peak)
	}
	if working < 2 {
		return 0, busiest
	}
	return quietest, busiest
}

func (f *flow) recentPeak() Cost { return max(f.peak, f.lastPeak) }

// adapt adjusts the window once, and then for as long as turns wait.
func (s *Scheduler) adapt() {
	for s.adjust(s.probe()) {
	}
}

// adjust applies the result of a probe, and reports whether turns still wait.
func (s *Scheduler) adjust(delay time.Duration) bool {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starved = delay > loneDelay
	s.sweep(now)
	quietest, busiest := s.demands()
	target, floor := loneDelay, s.floor()
	if s.shared { // a window below the quietest user's demand would protect nobody
		target, floor = sharedDelay, max(floor, float64(quietest))
	}
	if delay > target {
		s.window = min(s.window, float64(busiest)) * min(shrink, longDelay*float64(target)/float64(delay))
	} else {
		s.window = min(s.window*grow, max(float64(busiest), s.initialWindow()))
	}
	s.window = max(s.window, floor)
	s.adapting = false
	for _, f := range s.flows {
		f.expire(now, s.starved)
		s.dispatch(f)
		s.adapting = s.adapting || f.queued() > 0
	}
	return s.adapting
}
