package fair

import (
	"container/list"
	"context"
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
	Compute Cost = 8 // a whole processor
)

// Store returns the cost of storing a chunk, which is hashed and copied, and then waits for disks.
func Store(bytes int64) Cost { return min(Commit+Cost(bytes>>17), Compute) }

const (
	// activeFor is how long after its last turn a user is still protected from the others.
	activeFor = 5 * time.Second
	// turnLength is how long a turn counts. A longer one waits for something, perhaps for a request
	// that is queued behind it. clientTurn takes its place while the turn may be waiting for a client.
	turnLength, clientTurn = 200 * time.Millisecond, 20 * time.Millisecond
	// starvedTurn replaces both while the processors are overloaded, which then explains a long turn.
	starvedTurn = time.Second
	// maxRest bounds the pause after a turn that was larger than the window. A user with no more than
	// shortQueue waiting turns, such as those of one transfer, does not pause.
	maxRest, shortQueue = 50 * time.Millisecond, 4
	// overdueAfter is how long a turn waits before its user gets all spare processors. It is below the
	// five seconds after which a client tries another node.
	overdueAfter = 4 * time.Second
)

// Scheduler lets each user run as many turns at a time as fit a common window. The window shrinks
// while goroutines wait for processors, so that a flood waits in its own queue and not in Go's, where
// everybody would. It is safe for concurrent use.
type Scheduler struct {
	processors int
	probe      func() (delay time.Duration) // takes probeInterval

	mu       sync.Mutex // guards the fields below, the flows and the turns
	flows    map[string]*flow
	peers    map[string]peer // by node
	shared   bool            // several users are active, here or at other nodes
	window   float64
	starved  bool // the last probe waited for more than loneDelay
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
	rested         time.Time    // no turn of the main lane starts before then
}

// Turn is the permission to run one step of a request.
type Turn struct {
	s       *Scheduler
	flow    *flow
	cost    Cost
	inLane  bool          // it is not in the main lane
	awaits  bool          // it may be waiting for its client
	began   time.Time     // to run, or before that to wait
	place   *list.Element // in flow.running; nil before and after
	granted chan struct{} // nil unless it has waited
}

// NewScheduler returns a scheduler for the processors of this process.
func NewScheduler() *Scheduler {
	return newScheduler(runtime.GOMAXPROCS(0), probe)
}

func newScheduler(processors int, probe func() time.Duration) *Scheduler {
	s := &Scheduler{processors: processors, probe: probe, flows: map[string]*flow{}, peers: map[string]peer{}}
	s.window = s.initialWindow()
	return s
}

// Take waits for a turn. It returns nil after timeout, or when ctx ends.
func (s *Scheduler) Take(ctx context.Context, user string, cost Cost, timeout time.Duration) *Turn {
	now := time.Now()
	user, lane, _ := strings.Cut(user, laneSeparator)
	t := &Turn{s: s, cost: cost, inLane: lane != "", began: now}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(now)
	f := s.flows[user]
	if f == nil {
		f = new(flow)
		s.flows[user] = f
		s.countUsers()
	}
	f.demand += cost
	t.flow, f.last, f.peak = f, now, max(f.peak, f.demand)
	started := f.queued() == 0 && s.start(t, now)
	if (!started || s.shared && float64(f.demand) > s.floor()) && !s.adapting {
		s.adapting = true
		go s.adapt()
	}
	if started {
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
	if excess := float64(t.cost)/t.s.window - 1; excess > 0 && t.place != nil && t.flow.queued() > shortQueue {
		now := time.Now()
		t.flow.rested = now.Add(min(time.Duration(excess*float64(now.Sub(t.began))), maxRest))
	}
	t.stop()
	t.s.dispatch(t.flow)
}

// AwaitClient marks a turn, which may be nil, as one that depends on its client until Resume. It ends by
// itself if the client is slow.
func (t *Turn) AwaitClient() { t.setAwaits(true) }

// Resume undoes AwaitClient, and reports whether the turn is still running.
func (t *Turn) Resume() bool { return t.setAwaits(false) }

func (t *Turn) setAwaits(awaits bool) (running bool) {
	if t == nil {
		return false
	}
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.awaits = awaits
	return t.place != nil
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

// start runs a turn if it fits its user's window. One that is larger than the window runs alone, and
// its user then rests for the difference.
func (s *Scheduler) start(t *Turn, now time.Time) bool {
	f, window := t.flow, s.window
	if now.Sub(t.began) >= overdueAfter {
		window = max(window, s.spare())
	} else if !t.inLane && now.Before(f.rested) {
		return false
	}
	if f.load > 0 && float64(f.load+t.cost) > window {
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

// dispatch starts a user's waiting turns until one does not fit.
func (s *Scheduler) dispatch(f *flow) {
	for ; f.queued() > 0; f.next ^= 1 {
		queue, now := &f.waiting[f.next], time.Now()
		switch {
		case queue.Len() == 0:
		case s.start(queue.Front().Value.(*Turn), now):
			close(queue.Remove(queue.Front()).(*Turn).granted)
		case f.next == 1 || f.waiting[1].Len() == 0 || !now.Before(f.rested): // the other lanes pass a rest
			return
		}
	}
}

// expire stops the turns that have outlasted their length.
func (f *flow) expire(now time.Time, starved bool) {
	for e := f.running.Front(); e != nil; {
		t := e.Value.(*Turn)
		e = e.Next()
		if age := now.Sub(t.began); age >= starvedTurn || !starved && (age >= turnLength || t.awaits && age >= clientTurn) {
			t.stop()
		}
	}
}
