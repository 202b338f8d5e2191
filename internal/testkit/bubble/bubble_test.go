package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// With the race detector and several processors, this crashes a plain synctest.Test.
func TestGoroutinesReceiveFromExpiredTimers(t *testing.T) {
	Test(t, func(t *testing.T) {
		var receivers sync.WaitGroup
		for range 8 {
			receivers.Go(func() {
				for range 20_000 {
					timer := time.NewTimer(time.Millisecond)
					time.Sleep(2 * time.Millisecond)
					if late := time.Since(<-timer.C); late != time.Millisecond {
						t.Errorf("the timer expired %v ago, want 1ms", late)
						return
					}
				}
			})
		}
		receivers.Wait()
	})
}

func TestLimitLastsUntilTheLastBubbleEnds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var p processorLimit
	p.limit()
	p.limit()
	for _, want := range []int{1, 3} {
		p.restore()
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("with %d bubbles left, GOMAXPROCS is %d, want %d", p.holders, got, want)
		}
	}
}
