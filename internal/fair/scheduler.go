package fair

import (
	"container/list"
	"context"
	"math"
	"runtime"
	"strings"
	"sync"
	"time"
)

// Cost is how much of a processor a turn is expected to use.
type Cost int

// The costs of turns.
const (
	Commit  Cost = 1 // it mostly waits for a log, whose batches need several at a time
	Store   Cost = 4 // it hashes a chunk, and waits for disks
	Compute Cost = 8 // a whole processor
)

const (
	// activeFor is how long after its last turn a user is still protected from the others.
	activeFor = 5 * time.Second
	// turnLength is how long a turn counts. A longer one waits for something, perhaps for a request
	// that is queued behind it.
	turnLength = 200 * time.Millisecond

	probeInterval = 2 * time.Millisecond
	// targetDelay is how long a runnable goroutine may wait for a processor.
	targetDelay = time.Millisecond
	// Beyond longDelay probes are rare, so each shrinks the window in proportion.
	longDelay = 5 * time.Millisecond
	// timerSlack is how late the timers of an idle process can be.
	timerSlack = 2 * time.Millisecond
	// The factors by which a probe changes the window.
	shrink, grow = 0.8, 1.05
)

// Scheduler lets each user run as many turns at a time as fit a common window. The window is unlimited
// for a lone user. With several it shrinks while goroutines wait for processors, so that a flood waits
// in its own queue and not in Go's, where everybody would. It is safe for concurrent use.
type Scheduler struct {
	minWindow Cost
	probe     func() (delay time.Duration) // takes probeInterval

	mu       sync.Mutex // guards the fields below, the flows and the turns
	flows    map[string]*flow
	window   float64
	adapting bool // a goroutine runs adapt
	swept    time.Time
}

// flow is the turns of one active user.
type flow struct {
	running        list.List    // of *Turn, oldest first
	waiting        [2]list.List // likewise: the main lane and the others, which alternate
	next           int          // the index in waiting that is served next
	load, demand   Cost         // of the running turns; of those and the waiting ones
	peak, lastPeak Cost         // the highest demand since the last sweep, and before it
	last           time.Time    // when it last asked for a turn
}

// Turn is the permission to run one step of a request.
type Turn struct {
	s       *Scheduler
	flow    *flow
	cost    Cost
	began   time.Time
	place   *list.Element // in flow.running; nil before and after
	granted chan struct{} // nil unless it has waited
}

// NewScheduler returns a scheduler for the processors of this process.
func NewScheduler() *Scheduler {
	return &Scheduler{minWindow: Compute * Cost(max(1, runtime.GOMAXPROCS(0)-1)), probe: probe, flows: map[string]*flow{}, window: math.Inf(1)}
}

// probe sleeps, and returns how long it then had to wait for a processor.
func probe() time.Duration {
	start := time.Now()
	time.Sleep(probeInterval)
	woken := time.Now()
	runtime.Gosched()
	return max(time.Since(woken), woken.Sub(start)-probeInterval-timerSlack)
}

// Take waits for a turn. It returns nil after timeout, or when ctx ends.
func (s *Scheduler) Take(ctx context.Context, user string, cost Cost, timeout time.Duration) *Turn {
	t, now := &Turn{s: s, cost: cost}, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(now)
	user, lane, _ := strings.Cut(user, laneSeparator)
	f := s.flows[user]
	if f == nil {
		f = new(flow)
		s.flows[user] = f
	}
	f.demand += cost
	t.flow, f.last, f.peak = f, now, max(f.peak, f.demand)
	if len(s.flows) > 1 && f.demand > s.minWindow && !s.adapting {
		s.adapting = true
		go s.adapt()
	}
	if f.queued() == 0 && s.start(t, now) {
		return t
	}
	t.granted = make(chan struct{})
	queue := &f.waiting[min(len(lane), 1)]
	place := queue.PushBack(t)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if await(ctx, &s.mu, t.granted) {
		return t
	}
	queue.Remove(place)
	f.demand -= cost
	return nil
}

// End ends a turn, which may be nil or have ended.
func (t *Turn) End() {
	if t == nil {
		return
	}
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.stop()
	t.s.dispatch(t.flow)
}

// Waiting returns the number of turns that are queued.
func (s *Scheduler) Waiting() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.flows {
		n += f.queued()
	}
	return n
}

// start runs a turn if it fits its user's window.
func (s *Scheduler) start(t *Turn, now time.Time) bool {
	f := t.flow
	if float64(f.load+t.cost) > s.window {
		return false
	}
	f.load += t.cost
	t.began, t.place = now, f.running.PushBack(t)
	return true
}

func (t *Turn) stop() {
	if f := t.flow; t.place != nil {
		f.running.Remove(t.place)
		f.load, f.demand, t.place = f.load-t.cost, f.demand-t.cost, nil
	}
}

func (f *flow) queued() int { return f.waiting[0].Len() + f.waiting[1].Len() }

func (s *Scheduler) dispatch(f *flow) {
	for ; f.queued() > 0; f.next ^= 1 {
		if queue := &f.waiting[f.next]; queue.Len() > 0 {
			if !s.start(queue.Front().Value.(*Turn), time.Now()) {
				return
			}
			close(queue.Remove(queue.Front()).(*Turn).granted)
		}
	}
}

// expire stops the turns that have outlasted turnLength.
func (f *flow) expire(now time.Time) {
	for e := f.running.Front(); e != nil && now.Sub(e.Value.(*Turn).began) >= turnLength; e = f.running.Front() {
		e.Value.(*Turn).stop()
	}
}

// sweep forgets old peaks and inactive users, once a second.
func (s *Scheduler) sweep(now time.Time) {
	if now.Sub(s.swept) < time.Second {
		return
	}
	s.swept = now
	for user, f := range s.flows {
		f.expire(now)
		f.lastPeak, f.peak = f.peak, f.demand
		if f.demand == 0 && now.Sub(f.last) >= activeFor {
			delete(s.flows, user)
		}
	}
	if len(s.flows) < 2 {
		s.window = math.Inf(1)
	}
}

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
	s.sweep(now)
	quietest, busiest := Cost(math.MaxInt), Cost(0)
	for _, f := range s.flows {
		f.expire(now)
		peak := max(f.peak, f.lastPeak)
		quietest, busiest = min(quietest, peak), max(busiest, peak)
	}
	if len(s.flows) > 1 {
		if delay > targetDelay {
			s.window = min(s.window, float64(busiest)) * min(shrink, float64(longDelay)/float64(delay))
		} else {
			s.window *= grow
		}
		// A window below the quietest user's demand would protect nobody.
		s.window = max(s.window, float64(max(s.minWindow, quietest)))
	}
	s.adapting = false
	for _, f := range s.flows {
		s.dispatch(f)
		s.adapting = s.adapting || f.queued() > 0
	}
	return s.adapting
}
