// Package bubble starts the tests' testing/synctest bubbles, so that the race detector survives them.
//
// The runtime gives all timers of a bubble one context of the detector. A goroutine that receives
// from an expired timer fires it in that context, and two that do so at once corrupt it, which
// crashes the process. See https://go.dev/issue/78156.
package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Test is synctest.Test. With the race detector, the process has one processor while any bubble
// runs. The detector still reports unsynchronized accesses, but sees fewer interleavings.
func Test(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	if detectsRaces {
		processors.limit()
		defer processors.restore()
	}
	synctest.Test(t, test)
}

var processors processorLimit

// processorLimit keeps GOMAXPROCS at 1 until each limit has had its restore.
type processorLimit struct {
	mu      sync.Mutex
	holders int
	before  int
}

func (p *processorLimit) limit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.holders == 0 {
		p.before = runtime.GOMAXPROCS(1)
	}
	p.holders++
}

func (p *processorLimit) restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holders--
	if p.holders == 0 {
		runtime.GOMAXPROCS(p.before)
	}
}
