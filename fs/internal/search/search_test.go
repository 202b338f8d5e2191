package search

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

var (
	budget    = flag.Duration("budget", 0, "start worlds for this `TIME`")
	fixedSeed = flag.Uint64("seed", 0, "run only the world of this `SEED`, again and again")
	inOrder   = flag.Bool("in-order", false, "run the seeds from 1 on, and not random ones")
	only      = flag.String("only", "", "give each world these `FEATURES`, separated by commas, and no others")
	shrinkFor = flag.Duration("shrink", 5*time.Minute, "look for fewer features that show a finding for this `TIME`")
	keepGoing = flag.Bool("keep-going", false, "spend the budget whatever is found, and shrink nothing")
	keepIn    = flag.String("keep", "../../../bin/findings", "save the histories and the log of each finding below this `DIR`")
	worldDir  = flag.String("world", "", "run one world in this process, and write its report to this `DIR`")
)

// checkLimit bounds the real time that Porcupine may take for one history.
const checkLimit = 3 * time.Second

// calmWorld is all that a build without the hooks runs. It keeps the search itself working.
const calmWorld = "default-mounts,writeback-mounts,rest,s3,tenants,versioning,webhooks,snapshots,lone-node," +
	"create,overwrite,read,remove,rename,put,get,delete,list-objects,snapshot-through-s3,restore"

// report is what came of a world.
type report struct {
	Seed     uint64
	Features []feature
	Findings []finding

	Pairs                       []pair
	Reached                     []string
	Calls, Histories, Undecided int
	Simulated                   time.Duration
}

// TestSearch runs worlds until one has a finding or the budget is spent. Each has a process of its own,
// to which the hooks belong, and whose crash is a finding too.
func TestSearch(t *testing.T) {
	if *worldDir != "" {
		runWorld(t)
		return
	}
	if !simhook.Enabled && *only == "" {
		*fixedSeed, *only = 1, calmWorld
	}
	start, sum := time.Now(), newSummary()
	var mu sync.Mutex
	var found []report
	var started atomic.Uint64
	var workers sync.WaitGroup
	for range min(runtime.GOMAXPROCS(0), 1+int(*budget)) {
		workers.Go(func() {
			for more := true; more; {
				seed, features := cmp.Or(*fixedSeed, rand.Uint64N(1e12)+1), parseFeatures(*only)
				if *inOrder {
					seed = started.Add(1)
				}
				if *fixedSeed == 0 && features == nil {
					features = sum.aim(seed)
				}
				r := spawn(t, seed, features, sum)
				mu.Lock()
				if len(r.Findings) > 0 {
					found = append(found, r)
				}
				more = time.Since(start) < *budget && (found == nil || *keepGoing)
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if fmt.Print(sum); found == nil {
		return
	}
	if r := found[0]; !*keepGoing {
		fmt.Printf("Repeat it with: make search SEED=%d ONLY=%s\n", r.Seed, joinFeatures(shrink(t, r)))
	}
	t.Errorf("%d worlds have a finding", len(found))
}

func parseFeatures(list string) (features []feature) {
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		features = append(features, feature(name))
	}
	return features
}

func joinFeatures(features []feature) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(features), "[]"), " ", ",")
}

// spawn runs a world in a new process. It keeps the files of one that has a finding, and prints that.
func spawn(t *testing.T, seed uint64, features []feature, sum *summary) report {
	dir, err := filepath.Abs(filepath.Join(*keepIn, fmt.Sprint(seed, "-", time.Now().UnixNano())))
	if err = errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		t.Error(err)
	}
	profile := filepath.Join(dir, "coverage")
	child := exec.Command(os.Args[0], "-test.run=^TestSearch$", "-test.timeout=5m", "-world", dir, "-seed", fmt.Sprint(seed), "-only", joinFeatures(features))
	scratch := need.MemoryDir(t) // Badger's syncs are real
	defer os.RemoveAll(scratch)
	if child.Env = append(os.Environ(), "GOMAXPROCS=1", "GOGC=400", "TMPDIR="+scratch); testing.CoverMode() != "" {
		child.Args = append(child.Args, "-test.coverprofile", profile)
	}
	output, failure := child.CombinedOutput()
	r := report{Seed: seed, Features: newSwarm(seed, features).enabled}
	if text, err := os.ReadFile(filepath.Join(dir, "report.json")); err != nil || json.Unmarshal(text, &r) != nil || failure != nil && len(r.Findings) == 0 {
		r.Findings = []finding{{"the world has crashed or hangs", fmt.Sprintf("%v\n%.3000s", failure, withoutWaiting(string(output)))}}
	}
	sum.add(r, profile, child.ProcessState.UserTime()+child.ProcessState.SystemTime())
	if len(r.Findings) == 0 {
		_ = os.RemoveAll(dir)
		return r
	}
	_ = os.Remove(profile)
	_ = os.WriteFile(filepath.Join(dir, "output.txt"), output, 0o644)
	fmt.Printf("FINDING in seed %d: %s: %.2000s\nIts histories and its log are in %s\n\n", seed, r.Findings[0].Rule, r.Findings[0].Detail, dir)
	return r
}

var waitingGoroutine = regexp.MustCompile(`(?m)^goroutine \d+ \[(chan |select|sleep|sync)(.+\n)+\n?`)

// withoutWaiting leaves the goroutines of a dump that have crashed or spin, which a short excerpt would lack.
func withoutWaiting(output string) string { return waitingGoroutine.ReplaceAllString(output, "") }

// shrink returns fewer features with which a finding of the same rule recurs. It turns off ever smaller
// runs of them. A run that does not show the finding may only have had another schedule.
func shrink(t *testing.T, r report) []feature {
	features, deadline := r.Features, time.Now().Add(*shrinkFor)
	for size := len(features) / 2; size > 0; size /= 2 {
		for from := 0; from < len(features) && size < len(features) && time.Now().Before(deadline); {
			fewer := slices.Delete(slices.Clone(features), from, min(from+size, len(features)))
			if found := spawn(t, r.Seed, fewer, newSummary()).Findings; len(found) > 0 && found[0].Rule == r.Findings[0].Rule {
				features = fewer
			} else {
				from += size
			}
		}
	}
	return features
}

// runWorld checks the histories outside the simulation, where Porcupine's time limit can expire.
func runWorld(t *testing.T) {
	w := &world{swarm: newSwarm(*fixedSeed, parseFeatures(*only))}
	for _, f := range w.enabled {
		if !slices.Contains(allFeatures(), f) {
			t.Fatalf("there is no feature %q", f)
		}
	}
	r := report{Seed: w.seed, Features: w.enabled}
	defer func() { // also when the simulation has ended the test
		var violations []finding
		for _, a := range w.arenas.list() {
			r.Calls, r.Histories = r.Calls+a.Len(), r.Histories+1
			if err := a.Check(checkLimit); err == model.ErrUndecided {
				r.Undecided++
			} else if v, ok := errors.AsType[*model.Violation](err); ok && !t.Failed() {
				violations = append(violations, finding{v.Rule, "in " + a.prefix + " " + v.Detail})
			}
		}
		r.Findings, r.Pairs, r.Reached = append(w.findings.list, violations...), w.pairs(), simhook.Reached()
		must(t, w.save(r, len(r.Findings) > 0 || t.Failed() || testing.Verbose()))
	}()
	sim.RunSerial(t, func(t *testing.T) {
		defer func(start time.Time) { r.Simulated = time.Since(start) }(time.Now())
		w.simulate(t)
	})
}

func (w *world) save(r report, evidence bool) error {
	write := func(name string, data []byte) error { return os.WriteFile(filepath.Join(*worldDir, name), data, 0o644) }
	text, err := json.Marshal(r)
	if err = errors.Join(err, write("report.json", text)); !evidence {
		return err
	}
	for _, a := range w.arenas.list() {
		err = errors.Join(err, write(strings.TrimSuffix(a.prefix, "/")+".txt", []byte(a.String())))
	}
	return errors.Join(err, write("all.log", w.log.Bytes()))
}
