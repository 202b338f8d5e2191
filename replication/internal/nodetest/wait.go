package nodetest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

// Eventually polls until ok returns nil. The pause grows with the time waited, because frequent
// polling costs more than the work that it waits for.
func Eventually(t testing.TB, what string, ok func() error) {
	t.Helper()
	for start := time.Now(); ; time.Sleep(min(5*time.Millisecond+time.Since(start)/8, 500*time.Millisecond)) {
		err := ok()
		if err == nil {
			return
		}
		if time.Since(start) > 4*time.Minute {
			t.Fatalf("gave up waiting for %s: %v", what, err)
		}
	}
}

// WaitFor is eventually for a condition that has no reason to report.
func WaitFor(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !ok() {
			return errors.New("the condition does not hold")
		}
		return nil
	})
}

// Must ends the test at an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// SimulateCase runs a subtest in a simulation of its own.
func SimulateCase[T int | int64 | string](t *testing.T, name T, test func(*testing.T)) {
	t.Run(fmt.Sprint(name), func(t *testing.T) { sim.Run(t, test) })
}
