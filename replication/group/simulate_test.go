package group

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// Simulate runs a test in parallel with others, on a simulated clock. The disks are real,
// but the clock advances only when every goroutine waits for it. A slow fsync or a busy machine
// therefore never expires a deadline or deposes a leader, and an election costs no real time.
func Simulate(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	// synctest panics if goroutines outlive the test, and some do: hashicorp/raft never resolves the
	// futures that were pending at its shutdown.
	defer func() {
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
			panic(p)
		}
	}()
	synctest.Test(t, test)
}
