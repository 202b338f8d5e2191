package wait

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func TestSimulatedTimePassesWhileAMutexIsAwaited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var m Mutex
		var holders sync.WaitGroup
		start := time.Now()
		for range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Hour)
			})
		}
		if synctest.Wait(); m.TryLock() {
			t.Error("TryLock took a held lock")
		}
		holders.Wait()
		if took := time.Since(start); took != 3*time.Hour {
			t.Errorf("three holders of an hour each took %v", took)
		}
		if !m.TryLock() || m.TryLock() {
			t.Error("TryLock must take a free lock once")
		}
	})
}

func TestRWMutexAdmitsInOrderOfArrival(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var m RWMutex
		var holders sync.WaitGroup
		start, admitted := time.Now(), make([]time.Duration, 5)
		for i, kind := range "rrwrr" {
			lock, unlock := m.RLock, m.RUnlock
			if kind == 'w' {
				lock, unlock = m.Lock, m.Unlock
			}
			holders.Go(func() {
				lock()
				defer unlock()
				admitted[i] = time.Since(start) / time.Hour
				time.Sleep(time.Hour)
			})
			synctest.Wait()
		}
		holders.Wait()
		if want := []time.Duration{0, 0, 1, 2, 2}; !slices.Equal(admitted, want) {
			t.Errorf("admitted in hours %d, want %d", admitted, want)
		}
	})
}

func TestOnceValuesLetsTheClockRunWhileCallersWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		calls := 0
		get := OnceValues(func() (int, string) {
			time.Sleep(time.Hour)
			calls++
			return calls, "first"
		})
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(func() {
				if n, s := get(); n != 1 || s != "first" {
					t.Errorf("got %d and %q", n, s)
				}
			})
		}
		callers.Wait()
	})
}
