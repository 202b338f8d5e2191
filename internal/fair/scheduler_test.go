package fair

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// machine is a scheduler on two simulated processors, which serve turns in the order of their arrival.
type machine struct {
	*Scheduler
	ctx        context.Context
	processors chan struct{}
	runnable   atomic.Int64
	clients    sync.WaitGroup
}

func onMachine(t *testing.T, run func(*testing.T, *machine)) {
	bubble.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		m := &machine{ctx: ctx, processors: make(chan struct{}, 2)}
		m.Scheduler = newScheduler(cap(m.processors), func() time.Duration {
			delay := time.Duration(m.runnable.Load()) * time.Millisecond / 2
			time.Sleep(probeInterval + delay)
			return delay
		})
		defer func() { stop(); m.clients.Wait(); time.Sleep(time.Second) }()
		run(t, m)
	})
}

func (m *machine) compute() {
	m.runnable.Add(1)
	m.processors <- struct{}{}
	m.runnable.Add(-1)
	time.Sleep(time.Millisecond)
	<-m.processors
}

func (m *machine) request(user string, work func()) time.Duration {
	start := time.Now()
	defer m.Take(m.ctx, user, Compute, time.Minute).End()
	work()
	return time.Since(start)
}

// flood starts clients, and returns the count of their requests.
func (m *machine) flood(user string, clients int, work func()) *atomic.Int64 {
	done := new(atomic.Int64)
	for range clients {
		m.clients.Go(func() {
			for ; m.ctx.Err() == nil; done.Add(1) {
				m.request(user, work)
			}
		})
	}
	return done
}

func TestQuietUserDoesNotWaitBehindAFlood(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		done := m.flood("flood", 256, m.compute)
		if time.Sleep(time.Second); done.Load() < 1990 {
			t.Errorf("a lone user made %d of 2,000 possible requests", done.Load())
		}
		if took := m.request("quiet", m.compute); took > 2*loneDelay {
			t.Errorf("the first request took %v", took)
		}
		time.Sleep(time.Second)
		done.Store(0)
		for range 10 {
			if took := m.request("quiet", m.compute); took > 4*time.Millisecond {
				t.Errorf("a request took %v", took)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if took := m.request(Lane("flood", "mount"), m.compute); took > 6*time.Millisecond {
			t.Errorf("a request in another lane of the flooding user took %v", took)
		}
		if done.Load() < 1800 {
			t.Errorf("the flood made %d of 2,000 possible requests", done.Load())
		}
		time.Sleep(activeFor + time.Second)
		if running := 256 - m.Waiting(); running < 2*loneTurns {
			t.Errorf("only %d turns run after the other user has left", running)
		}
	})
}

// report passes the users of another node to the machine, as the nodes' probes do.
func (m *machine) report(users ...string) {
	other := newScheduler(2, m.probe)
	m.clients.Go(func() {
		for ; m.ctx.Err() == nil; time.Sleep(600 * time.Millisecond) {
			for _, user := range users {
				other.Take(m.ctx, user, Commit, time.Minute).End()
			}
			m.SetPeer("other", other.Report())
		}
	})
}

func TestFloodYieldsToAUserOfAnotherNode(t *testing.T) {
	for name, c := range map[string]struct {
		elsewhere []string
		yields    bool
	}{
		"nobody":         {nil, false},
		"the same user":  {[]string{"flood"}, false},
		"another user":   {[]string{"quiet"}, true},
		"both":           {[]string{"flood", "quiet"}, true},
		"more than fits": {[]string{"flood", "quiet", "second", "third"}, true},
	} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.flood("flood", 256, m.compute)
			m.report(c.elsewhere...)
			time.Sleep(2 * time.Second)
			start := time.Now()
			m.compute() // work that the other node has passed on takes no turn
			if took := time.Since(start); (took <= 4*time.Millisecond) != c.yields {
				t.Errorf("with %s at the other node, its work took %v", name, took)
			}
		})
	}
}

func TestBurstAfterAFloodDoesNotQueue(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.report("quiet")
		var flood sync.WaitGroup
		for range 1000 {
			flood.Go(func() { m.request("flood", m.compute) })
		}
		flood.Wait()
		time.Sleep(2 * time.Second)
		for i := range 2 * loneTurns {
			if m.Take(m.ctx, "flood", Compute, 0) == nil {
				t.Fatalf("request %d must wait", i)
			}
		}
	})
}

func TestSilentNodeStopsCounting(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.flood("flood", 256, m.compute)
		m.SetPeer("other", []Demand{{[]byte("quiet"), Commit}})
		time.Sleep(activeFor + 2*time.Second)
		if running := 256 - m.Waiting(); running < 2*loneTurns {
			t.Errorf("only %d turns run", running)
		}
	})
}

func TestFloodLeavesProcessorsToTheWorkOfOtherNodes(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.runnable.Add(4) // the processors stay busy, whatever the window
		m.report("quiet")
		work := func() { time.Sleep(10 * time.Millisecond) }
		done := m.flood("flood", 256, work)
		time.Sleep(time.Second)
		done.Store(0)
		if time.Sleep(time.Second); done.Load() < 20 || done.Load() > 26 {
			t.Errorf("the flood ran for %d %% of the time, want a quarter", done.Load())
		}
		for range 10 {
			if took := m.request(Lane("flood", "mount"), work); took > 25*time.Millisecond {
				t.Errorf("a request of the user's mount took %v", took)
			}
		}
		time.Sleep(10 * time.Second)
		if took := m.request("flood", work); took > overdueAfter+time.Second/2 {
			t.Errorf("a request of the flood took %v", took)
		}
	})
}

func TestPausingUserDoesNotShrinkTheWindowOfAQuietOne(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.runnable.Add(4)
		m.report()
		m.flood("flood", 256, m.compute)
		m.Take(m.ctx, "pausing", Commit, time.Minute).End()
		for i := range 40 { // it wants two turns at a time
			first, second := m.Take(m.ctx, "quiet", Compute, time.Second), m.Take(m.ctx, "quiet", Compute, 0)
			if second == nil && i >= 30 {
				t.Fatalf("the quiet user's turn waits in round %d", i)
			}
			first.End()
			second.End()
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func TestStepsKeepTheirTurnsInALongQueue(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		const clients, chunk = 256, 50 // the queue takes over six seconds
		for range clients {
			m.clients.Go(func() {
				r := &Request{Context: m.ctx}
				r.SetUser("flood")
				r.Schedule(m.Scheduler, Commit, time.Minute)
				for Yield(r); m.ctx.Err() == nil; {
					turn := Step(r, Store(4<<20))
					for i := 0; i < chunk && m.ctx.Err() == nil; i++ {
						m.compute()
					}
					turn.End()
				}
			})
		}
		for i := range 100 {
			if took := m.request("quiet", m.compute); took > 4*time.Millisecond && i > 20 {
				t.Fatalf("request %d took %v", i, took)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func TestBusyUsersGetEqualShares(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		many, few := m.flood("many", 256, m.compute), m.flood("few", 16, m.compute)
		time.Sleep(time.Second)
		many.Store(0)
		few.Store(0)
		if time.Sleep(time.Second); few.Load() < 900 || many.Load() < 900 {
			t.Errorf("256 clients made %d requests, and 16 made %d", many.Load(), few.Load())
		}
	})
}

func TestWindowOpensWhileProcessorsAreIdle(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.request("quiet", m.compute)
		m.window = float64(Compute)
		m.flood("slow disk", 256, func() { time.Sleep(50 * time.Millisecond) })
		if time.Sleep(10 * time.Millisecond); m.Waiting() == 0 {
			t.Fatal("the window was open from the start")
		}
		if time.Sleep(300 * time.Millisecond); m.Waiting() > 0 {
			t.Errorf("%d turns still wait", m.Waiting())
		}
	})
}

func TestBlockedTurnDoesNotStopItsUser(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.runnable.Add(4)
		m.request("quiet", m.compute)
		m.window = float64(Compute)
		defer m.Take(m.ctx, "user", Compute, 0).End()
		if took := m.request("user", func() {}); took != turnLength {
			t.Errorf("the next request waited %v", took)
		}
	})
}

func TestTurnsKeepCountingWhileProcessorsAreOverloaded(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.runnable.Add(40)
		m.flood("flood", 256, func() { time.Sleep(2 * starvedTurn) })
		for _, want := range []int{2 * loneTurns, 4 * loneTurns} {
			time.Sleep(starvedTurn * 9 / 10)
			if begun := 256 - m.Waiting(); begun != want {
				t.Errorf("%d requests have begun, want %d", begun, want)
			}
		}
	})
}

func TestTurnEndsEarlyOnlyIfItsClientIsSlow(t *testing.T) {
	for arrival, wantWait := range map[time.Duration]time.Duration{clientTurn / 2: turnLength, 2 * clientTurn: clientTurn} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.runnable.Add(4)
			m.request("quiet", m.compute)
			m.window = float64(Compute)
			turn := m.Take(m.ctx, "user", Compute, 0)
			turn.AwaitClient()
			m.clients.Go(func() {
				if time.Sleep(arrival); turn.Resume() != (arrival < clientTurn) {
					t.Errorf("Resume is wrong after %v", arrival)
				}
			})
			if took := m.request("user", func() {}); took != wantWait {
				t.Errorf("beside a client that took %v, the next request waited %v", arrival, took)
			}
		})
	}
}
