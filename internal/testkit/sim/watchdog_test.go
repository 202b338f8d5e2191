package sim

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

func TestWatchdogNamesTheGoroutineThatStopsTheClock(t *testing.T) {
	var mu sync.Mutex
	w, done := newWatchdog(), make(chan struct{})
	w.interval = time.Millisecond
	mu.Lock()
	go func() {
		defer close(done)
		bubble.Test(t, func(*testing.T) {
			defer w.start()()
			mu.Lock()
			defer mu.Unlock()
		})
	}()
	report := fmt.Sprint(w.await(done))
	mu.Unlock()
	<-done
	if !strings.Contains(report, "wait.Mutex") || !strings.Contains(report, t.Name()) {
		t.Errorf("the watchdog reports: %s", report)
	}
}
