// Package simhook lets the search for bugs reach into the product. A fault point makes something go
// wrong that is rare but allowed, a knob makes a threshold small, and a probe notes a rare state.
//
// Without the build tag search, the compiler removes every hook. With it, the hooks belong to the whole
// process, which therefore runs one simulation at a time.
package simhook

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

// Point names a fault point, Knob a threshold, and Probe a rare state.
type (
	Point string
	Knob  string
	Probe string
)

// Plan says what the hooks do.
type Plan struct {
	Seed uint64
	// Chances has the probability with which each armed point strikes when it is passed.
	Chances map[Point]float64
	Sizes   map[Knob]int64
}

var (
	sizes atomic.Pointer[map[Knob]int64]

	mu      sync.Mutex // guards the variables below
	chances map[Point]float64
	luck    *rand.Rand
	reached = map[string]bool{}
	// traps has every stall that was passed, with the channel of an Ambush that waits for it, or nil.
	traps = map[Point]chan struct{}{}
)

// Arm starts a plan. Call it before anything runs that reads a knob.
func Arm(p Plan) {
	sizes.Store(&p.Sizes)
	mu.Lock()
	defer mu.Unlock()
	chances, luck = p.Chances, rand.New(rand.NewPCG(p.Seed, 0))
	clear(reached)
}

// Disarm ends the faults of all points. The knobs stay as they are.
func Disarm() {
	mu.Lock()
	defer mu.Unlock()
	chances = nil
}

// Reached returns the names of the probes that were reached, and of the points that have struck.
func Reached() []string {
	mu.Lock()
	defer mu.Unlock()
	return slices.Sorted(maps.Keys(reached))
}

// Strikes reports whether the caller is to commit the fault of a point.
func Strikes(p Point) bool { return Enabled && draw(p) > 0 }

// Stall delays the caller for up to most if a point strikes, or until ctx ends.
func Stall(ctx context.Context, p Point, most time.Duration) {
	if Enabled {
		stall(ctx, p, most)
	}
}

// Stalls returns the points of Stall that the product has passed.
func Stalls() []Point {
	mu.Lock()
	defer mu.Unlock()
	return slices.Sorted(maps.Keys(traps))
}

// Ambush waits until the product is at one of Stalls, where it then stays for the longest time, so that
// a fault can strike between two phases. It returns false if ctx ends first.
func Ambush(ctx context.Context, p Point) bool {
	sprung := make(chan struct{})
	swapTrap(p, sprung)
	defer swapTrap(p, nil)
	select {
	case <-sprung:
		return true
	case <-ctx.Done():
		return false
	}
}

func swapTrap(p Point, trap chan struct{}) (old chan struct{}) {
	mu.Lock()
	defer mu.Unlock()
	old, traps[p] = traps[p], trap
	return old
}

// Reach notes that the product is in a rare state.
func Reach(p Probe) {
	if Enabled {
		note(string(p))
	}
}

// Size returns a threshold, which is normal unless the plan has drawn another.
func Size[T ~int | ~int64 | ~uint64](k Knob, normal T) T {
	if !Enabled {
		return normal
	}
	if drawn := sizes.Load(); drawn != nil && (*drawn)[k] != 0 {
		return T((*drawn)[k])
	}
	return normal
}

func stall(ctx context.Context, p Point, most time.Duration) {
	share := draw(p)
	if trap := swapTrap(p, nil); trap != nil {
		share = 1
		close(trap)
	}
	if share > 0 {
		_ = wait.Sleep(ctx, time.Duration(share*share*float64(most))) // the caller notices an ended ctx itself
	}
}

// draw returns 0 unless a point strikes, and otherwise a random number of up to 1.
func draw(p Point) float64 {
	mu.Lock()
	defer mu.Unlock()
	if chance := chances[p]; chance == 0 || luck.Float64() >= chance {
		return 0
	}
	reached[string(p)] = true
	return 1 - luck.Float64()
}

func note(name string) {
	mu.Lock()
	defer mu.Unlock()
	reached[name] = true
}
