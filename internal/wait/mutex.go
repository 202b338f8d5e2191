package wait

import "sync"

// Mutex is a lock that may be held during a request, a disk sync or a sleep. The simulated clock
// of testing/synctest stops while a goroutine waits for a sync.Mutex, so the holder's wait would
// never end; it runs on while one waits for this lock. The zero value is unlocked.
type Mutex struct{ rw RWMutex }

// Lock waits until m is free, and takes it.
func (m *Mutex) Lock() { m.rw.Lock() }

// TryLock takes m if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.rw.mu.Lock()
	defer m.rw.mu.Unlock()
	return m.rw.admit(writer)
}

// Unlock releases m.
func (m *Mutex) Unlock() { m.rw.Unlock() }

// RWMutex is the reader/writer form of Mutex. It admits callers in the order of their arrival.
type RWMutex struct {
	mu      sync.Mutex // guards the fields below
	holders int        // the sum of their roles
	queue   []waiter
}

// The roles of a holder.
const (
	reader = 1
	writer = -1
)

type waiter struct {
	role     int
	admitted chan struct{}
}

// admit adds a holder if the present ones allow it. The caller holds mu.
func (m *RWMutex) admit(role int) bool {
	if m.holders == writer || role == writer && m.holders > 0 {
		return false
	}
	m.holders += role
	return true
}

func (m *RWMutex) acquire(role int) {
	m.mu.Lock()
	if len(m.queue) == 0 && m.admit(role) {
		m.mu.Unlock()
		return
	}
	admitted := make(chan struct{})
	m.queue = append(m.queue, waiter{role, admitted})
	m.mu.Unlock()
	<-admitted
}

func (m *RWMutex) release(role int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holders*role <= 0 {
		panic("wait: unlock of a lock that is not held")
	}
	for m.holders -= role; len(m.queue) > 0 && m.admit(m.queue[0].role); m.queue = m.queue[1:] {
		close(m.queue[0].admitted)
	}
}

// Lock takes m for writing.
func (m *RWMutex) Lock() { m.acquire(writer) }

// Unlock undoes Lock.
func (m *RWMutex) Unlock() { m.release(writer) }

// RLock takes m for reading.
func (m *RWMutex) RLock() { m.acquire(reader) }

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() { m.release(reader) }

// Once is sync.Once for a function that may wait. Concurrent callers wait on a Mutex.
type Once struct {
	mu   Mutex
	done bool
}

// Do calls f if no call of Do has, and returns when that call has ended.
func (o *Once) Do(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done {
		o.done = true
		f()
	}
}

// OnceValues is sync.OnceValues for a function that may wait.
func OnceValues[T, U any](f func() (T, U)) func() (T, U) {
	var (
		once Once
		t    T
		u    U
	)
	return func() (T, U) {
		once.Do(func() { t, u = f() })
		return t, u
	}
}
