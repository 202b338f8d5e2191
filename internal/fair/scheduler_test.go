package fair

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		m := &machine{Scheduler: NewScheduler(), ctx: ctx, processors: make(chan struct{}, 2)}
		m.minWindow, m.probe = Compute, func() time.Duration {
			delay := time.Duration(m.runnable.Load()) * time.Millisecond / 2
			time.Sleep(probeInterval + delay)
			return delay
		}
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
		if time.Sleep(time.Second); m.Waiting() > 0 {
			t.Errorf("%d turns of a lone user wait", m.Waiting())
		}
		first := m.request("quiet", m.compute)
		time.Sleep(time.Second)
		done.Store(0)
		for range 10 {
			if took := m.request("quiet", m.compute); took > 4*time.Millisecond {
				t.Errorf("a request took %v; the first one %v", took, first)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if took := m.request(Lane("flood", "mount"), m.compute); took > 6*time.Millisecond {
			t.Errorf("a request in another lane of the flooding user took %v", took)
		}
		if done.Load() < 1800 {
			t.Errorf("the flood made %d of 2,000 possible requests", done.Load())
		}
		if time.Sleep(activeFor + time.Second); m.Waiting() > 0 {
			t.Errorf("%d turns wait for a user who has left", m.Waiting())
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
