package background

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
)

// A request that outlives its node may start work while the node stops.
func TestGoDuringStop(t *testing.T) {
	for range 20000 {
		bg := New(slog.New(slog.DiscardHandler))
		var ended atomic.Bool
		bg.Go(func() {
			<-bg.Context().Done()
			ended.Store(true)
		})
		var late sync.WaitGroup
		late.Add(4)
		go func() {
			<-bg.Context().Done()
			for range 4 {
				bg.Go(late.Done)
			}
		}()
		if bg.Stop(); !ended.Load() {
			t.Fatal("Stop did not wait for a goroutine")
		}
		late.Wait()
	}
}
