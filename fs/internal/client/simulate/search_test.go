package simulate

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
)

var (
	budget    = flag.Duration("budget", 0, "start scenarios for this `TIME`; 0 runs those of a few fixed seeds")
	fixedSeed = flag.Uint64("seed", 0, "run only the scenario of this `SEED`, again and again")
	keepIn    = flag.String("keep", "../../../../bin/simulate", "save the histories and the logs of a failure below this `DIR`")
)

// totals count what the scenarios have shown.
type totals struct{ scenarios, calls, losses, simulated atomic.Int64 }

// TestClientsMatchTheModel runs scenarios until one fails or the budget is spent.
func TestClientsMatchTheModel(t *testing.T) {
	var sum totals
	var workers sync.WaitGroup
	run := func(seed uint64) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { (&scenario{seed: seed}).runAndCheck(t, &sum) })
	}
	switch start := time.Now(); {
	case *budget > 0:
		for range runtime.GOMAXPROCS(0) {
			workers.Go(func() {
				for time.Since(start) < *budget && !t.Failed() {
					run(cmp.Or(*fixedSeed, rand.Uint64N(1e12)+1))
				}
			})
		}
	case *fixedSeed != 0:
		run(*fixedSeed)
	default:
		run(2)
		run(3) // with split directories
	}
	workers.Wait()
	if sum.scenarios.Load() >= 10 && *fixedSeed == 0 && sum.losses.Load() == 0 { // most scenarios have some
		t.Error("no queued call was refused, so the search has shown little")
	}
	fmt.Printf("%d scenarios, %d calls, %d lost calls, %v of simulated time\n",
		sum.scenarios.Load(), sum.calls.Load(), sum.losses.Load(), time.Duration(sum.simulated.Load()).Round(time.Second))
}

// runAndCheck checks the histories outside the simulation, where Porcupine's time limit can expire.
func (s *scenario) runAndCheck(t *testing.T, sum *totals) {
	defer func() { // also when the simulation has ended the test
		if t.Failed() {
			dir, err := s.save()
			must(t, err)
			t.Logf("The histories and the logs are in %s. Try again with: make simulate SEARCH=fs/internal/client/simulate SEED=%d", dir, s.seed)
		}
	}()
	sim.RunSerial(t, s.simulate)
	sum.scenarios.Add(1)
	sum.simulated.Add(int64(s.length))
	for i, h := range s.histories {
		if err := h.check(); err != nil {
			t.Errorf("round %d, in which %s: %v", i+1, h.fault.name, err)
		}
		sum.calls.Add(int64(len(h.calls)))
		sum.losses.Add(int64(len(h.losses)))
	}
}

func (s *scenario) save() (dir string, err error) {
	dir, err = filepath.Abs(filepath.Join(*keepIn, fmt.Sprint("client-", s.seed, "-", time.Now().Unix())))
	err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "all.log"), s.log.Bytes(), 0o644))
	for i, h := range s.histories {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, fmt.Sprint("round-", i+1, ".txt")), []byte(h.String()), 0o644))
	}
	return dir, err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
