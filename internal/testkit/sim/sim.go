// Package sim runs the product's own code on a simulated clock, network and disk.
//
// Run puts a test into a testing/synctest bubble. The clock there advances only when every
// goroutine waits for it, so a busy or stopped machine never expires a deadline or deposes a
// leader, and a timeout costs no real time. DESIGN.md says what is simulated and what is not.
package sim

import (
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/bubble"
)

// start is the date at which a simulation begins. The certificates of nodes are not valid in 2000,
// where synctest's clock starts.
var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// networks maps the *testing.T of each running simulation to its *Network.
var networks sync.Map

// Run runs test in a simulation of its own, in parallel with other tests. Inside, t.Run and
// t.Parallel are not available: give each subtest its own Run.
func Run(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	RunSerial(t, test)
}

// RunSerial is Run without t.Parallel. A test may call it several times.
func RunSerial(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	w := newWatchdog()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer toleratePendingGoroutines()
		bubble.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(start))
			networks.Store(t, newNetwork())
			t.Cleanup(func() { networks.Delete(t) })
			t.Cleanup(w.start())
			defer failOnPanic(t)
			test(t)
		})
	}()
	if err := w.await(done); err != nil {
		t.Fatal(err)
	}
}

// failOnPanic turns a panic of the test's own goroutine into its failure. In a bubble, package
// testing would end the process without naming the test.
func failOnPanic(t testing.TB) {
	if p := recover(); p != nil {
		t.Errorf("%s\nthe test panicked: %v", debug.Stack(), p)
	}
}

// toleratePendingGoroutines ends the panic with which synctest reports goroutines that outlive
// their test. Some do: hashicorp/raft never resolves the futures that were pending at its shutdown.
func toleratePendingGoroutines() {
	if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "main bubble goroutine has exited") {
		panic(p)
	}
}

// Active reports whether t is the test that Run passed to its function.
func Active(t testing.TB) bool {
	_, ok := networks.Load(t)
	return ok
}

// Net returns the network of t's simulation.
func Net(t testing.TB) *Network {
	t.Helper()
	n, ok := networks.Load(t)
	if !ok {
		t.Fatal("this test must run inside sim.Run")
	}
	return n.(*Network)
}
