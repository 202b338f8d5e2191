package op

import (
	"context"
	"sync"
)

// Monitor is a mutex, and the background work of the components that share it.
type Monitor struct {
	sync.Mutex
	// Context ends with Cancel or Close.
	Context context.Context
	Cancel  context.CancelFunc

	begin  func() (context.Context, func())
	wg     sync.WaitGroup
	closed bool
}

// NewMonitor returns a Monitor whose requests get their contexts from begin.
func NewMonitor(begin func() (context.Context, func())) *Monitor {
	ctx, cancel := context.WithCancel(context.Background())
	return &Monitor{Context: ctx, Cancel: cancel, begin: begin}
}

// Go runs work in a goroutine, unless the monitor is closed. The caller holds the lock.
func (m *Monitor) Go(work func()) bool {
	if !m.closed {
		m.wg.Go(work)
	}
	return !m.closed
}

// IsClosed reports whether Close was called. The caller holds the lock.
func (m *Monitor) IsClosed() bool { return m.closed }

// Begin returns the context of a request that no program waits for, and that ends with Context.
func (m *Monitor) Begin() (context.Context, func()) {
	ctx, done := m.begin()
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(m.Context, cancel)
	return ctx, func() { stop(); cancel(); done() }
}

// Await releases the lock until event is closed or ctx ends, and reports whether the former happened.
func (m *Monitor) Await(ctx context.Context, event <-chan struct{}) bool {
	m.Unlock()
	defer m.Lock()
	select {
	case <-event:
		return true
	case <-ctx.Done():
		return false
	}
}

// Close calls last under the lock, starts no work after that, and waits for the work that is running.
func (m *Monitor) Close(last func()) {
	m.Lock()
	last()
	m.closed = true
	m.Unlock()
	m.wg.Wait()
	m.Cancel()
}
