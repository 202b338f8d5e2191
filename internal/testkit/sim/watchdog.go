package sim

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// MaxDuration is the simulated time after which a test counts as hung. The timers of a node
	// would otherwise keep a blocked test alive for ever.
	MaxDuration = 2 * time.Hour
	// stalledSamples is in how many consecutive samples a simulation must stand still, one real
	// second apart. Samples are counted rather than timed, so that a stopped process does not fail.
	stalledSamples = 20
	// spinningSamples is in how many it may compute without one simulated second passing.
	spinningSamples = 420
)

// watchdog turns a simulation that cannot end into a failure that names the cause.
type watchdog struct {
	bubble   atomic.Pointer[string] // how goroutine dumps name the simulation
	ticks    atomic.Int64           // simulated seconds
	overtime chan struct{}          // receives when MaxDuration is over
	interval time.Duration          // between samples, on the real clock
}

func newWatchdog() *watchdog {
	return &watchdog{overtime: make(chan struct{}), interval: time.Second}
}

var bubbleName = regexp.MustCompile(`synctest bubble \d+\b`)

// start is called inside the simulation. It counts simulated time until stop is called.
func (w *watchdog) start() (stop func()) {
	header := make([]byte, 256)
	name := bubbleName.FindString(string(header[:runtime.Stack(header, false)]))
	w.bubble.Store(&name)
	stopped := make(chan struct{})
	go func() {
		for tick := time.Tick(time.Second); w.ticks.Add(1) < int64(MaxDuration/time.Second); {
			select {
			case <-tick:
			case <-stopped:
				return
			}
		}
		// Waiting on a channel from outside the bubble stops its clock for good.
		w.overtime <- struct{}{}
		<-w.overtime
	}()
	return func() { close(stopped) }
}

// await is called outside the simulation. It returns nil when done is closed.
func (w *watchdog) await(done <-chan struct{}) error {
	sample := time.NewTicker(w.interval)
	defer sample.Stop()
	for last, still, stalled := int64(-1), 0, 0; ; {
		select {
		case <-done:
			return nil
		case <-w.overtime:
			return fmt.Errorf("the test has not ended after %v of simulated time:\n\n%s",
				MaxDuration, strings.Join(w.goroutines(inTestCode), "\n\n"))
		case <-sample.C:
		}
		if now := w.ticks.Load(); now != last || w.bubble.Load() == nil {
			last, still, stalled = now, 0, 0
			continue
		}
		if still++; still == spinningSamples {
			return fmt.Errorf("these goroutines keep the simulated clock still, perhaps in a loop that never waits:\n\n%s",
				strings.Join(w.goroutines(stopsClock), "\n\n"))
		}
		// A dump stops all goroutines, so only every fifth sample takes one.
		if stalled++; stalled%5 != 0 {
			continue
		}
		if len(w.goroutines(isBusy)) > 0 {
			stalled = 0
		} else if stalled == stalledSamples {
			return fmt.Errorf("the simulated clock cannot advance while these goroutines wait. A lock that is held "+
				"across a wait must be a wait.Mutex, and channels and sockets must belong to the simulation:\n\n%s",
				strings.Join(w.goroutines(stopsClock), "\n\n"))
		}
	}
}

// goroutines returns the stacks in the simulation that match.
func (w *watchdog) goroutines(match func(header, stack string) bool) (stacks []string) {
	dump := make([]byte, 64<<20)
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		if bubbleName.FindString(header) == *w.bubble.Load() && match(header, stack) {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

func inTestCode(_, stack string) bool  { return strings.Contains(stack, "_test.go:") }
func stopsClock(header, _ string) bool { return !strings.Contains(header, "(durable)") }

var waits = regexp.MustCompile(`\[(sync\.|chan |select|IO wait)`)

func isBusy(header, stack string) bool {
	return stopsClock(header, stack) && !waits.MatchString(header)
}
