package simulate

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sim"
)

var (
	budget    = flag.Duration("budget", 0, "start scenarios for this `TIME`; 0 runs one")
	fixedSeed = flag.Uint64("seed", 0, "run only the scenario of this `SEED`, again and again")
	keepIn    = flag.String("keep", "../../bin/simulate", "save the history and the logs of a failure below this `DIR`")
)

// checkLimit bounds the real time that Porcupine may take for one group of keys.
const checkLimit = 2 * time.Minute

// TestSearch runs scenarios until one fails or the budget is spent.
func TestSearch(t *testing.T) {
	var scenarios, operations, grants, maySplit, hasSplit, mayShed, hasShed, hasRetired, simulated atomic.Int64
	var workers sync.WaitGroup
	start, count := time.Now(), 1
	if *budget > 0 {
		count = runtime.GOMAXPROCS(0)
	}
	for range count {
		workers.Go(func() {
			for first := true; first || time.Since(start) < *budget && !t.Failed(); first = false {
				s := &scenario{seed: *fixedSeed}
				if s.seed == 0 {
					s.seed = rand.Uint64N(1e12) + 1
				}
				t.Run(fmt.Sprint("seed=", s.seed), s.runAndCheck)
				scenarios.Add(1)
				operations.Add(int64(s.operations))
				grants.Add(s.grants.Load())
				for count, holds := range map[*atomic.Int64]bool{&maySplit: s.maySplit, &hasSplit: s.hasSplit, &mayShed: s.mayShed,
					&hasShed: s.hasShed, &hasRetired: s.hasRetired} {
					if holds {
						count.Add(1)
					}
				}
				simulated.Add(int64(s.length))
			}
		})
	}
	workers.Wait()
	// A scenario's writers may recall every directory too often, and a directory that stays delegated
	// is not split. So only a longer search must have reached both.
	const enough = 15
	if grants.Load() == 0 && scenarios.Load() >= enough {
		t.Error("no client was granted a delegation")
	}
	if hasSplit.Load() == 0 && maySplit.Load() >= enough {
		t.Error("no directory was split")
	}
	if (hasShed.Load() == 0 || hasRetired.Load() == 0) && mayShed.Load() >= 2*enough {
		t.Error("no node has shed data, or no width was retired")
	}
	fmt.Printf("%d scenarios split a directory, %d shed data, %d retired a width\n", hasSplit.Load(), hasShed.Load(), hasRetired.Load())
	length, cpu := time.Duration(simulated.Load()), cpuTime(t)
	fmt.Printf("%d scenarios, %d operations, %d delegations, %v of simulated time in %v of CPU time: %.1f simulated minutes for each CPU minute\n",
		scenarios.Load(), operations.Load(), grants.Load(), length.Round(time.Second), cpu.Round(time.Second), float64(length)/float64(cpu))
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// runAndCheck checks the history outside the simulation, where Porcupine's time limit can expire.
func (s *scenario) runAndCheck(t *testing.T) {
	dir, err := filepath.Abs(filepath.Join(*keepIn, fmt.Sprint(s.seed, "-", time.Now().Unix())))
	must(t, err)
	defer func() { // also when the simulation has ended the test
		if s.run == nil {
			return
		}
		s.operations, _ = s.run.History.Counts()
		if err := s.run.History.Check(dir, checkLimit); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			must(t, s.save(dir))
			t.Logf("%s\n%s\nThe history and the logs are in %s. Try again with: make simulate SEARCH=integration/simulate SEED=%d",
				s.description, s.run.Summary(), dir, s.seed)
		}
	}()
	sim.RunSerial(t, s.simulate)
}

func (s *scenario) save(dir string) error {
	var history bytes.Buffer
	return errors.Join(os.MkdirAll(dir, 0o755), s.run.History.Write(&history),
		os.WriteFile(filepath.Join(dir, "history.ndjson"), history.Bytes(), 0o644),
		os.WriteFile(filepath.Join(dir, "nodes.log"), s.log.Bytes(), 0o644))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
