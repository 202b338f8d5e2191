// Package isolate runs the tests of a package in parallel, each in a process of its own.
//
// Tests that use FUSE mounts cannot share a process. A program that one test starts inherits the
// open files of all others and closes them at exec, which flushes those files and blocks on a
// paused mount. A page fault on a stalled mount stops the garbage collector, and so every test.
//
// Under root each process also gets a private mount namespace. No test then sees or pins the mounts
// of another, and the mounts of a killed test disappear with it.
//
// Each test has a deadline, which the parent process enforces: -test.timeout cannot end a process
// whose runtime is stopped.
package isolate

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// deadlineEnv overrides the time that one test may take.
const deadlineEnv = "BUCKETDB_TEST_DEADLINE"

// testDeadline returns the time that one test may take.
func testDeadline() (time.Duration, error) {
	if given := os.Getenv(deadlineEnv); given != "" {
		return time.ParseDuration(given)
	}
	limit := 5 * time.Minute
	if os.Getenv("BUCKETDB_FULL") == "1" {
		limit = 3 * time.Hour
	}
	for _, name := range []string{"BUCKETDB_NEMESIS", "BUCKETDB_EXERCISE"} {
		if length, err := time.ParseDuration(os.Getenv(name)); err == nil {
			limit += length + 30*time.Minute // to heal the cluster and check the history
		}
	}
	return limit, nil
}

// Order names the tests that do not simply take their turn.
type Order struct {
	// First start before the rest. The slowest belong here, or they end the run by themselves.
	First []string
	// Alone run one at a time after the rest. A long chain of steps under its own load belongs here:
	// beside other tests it would get too little of the processors to meet its deadline.
	Alone []string
}

// rank is a test's place in the order.
func (o Order) rank(name string) int {
	if i := slices.Index(o.First, name); i >= 0 {
		return i
	}
	return len(o.First) + 1 + slices.Index(o.Alone, name)
}

// Run replaces m.Run in a TestMain and returns the exit code. It runs -test.parallel tests at a time.
//
// The tests run in this process, one after the other, when only one is selected, and for
// benchmarks, fuzzing, coverage and profiles.
func Run(m *testing.M, order Order) int {
	flag.Parse()
	isChild, err := enter()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	if isChild || needsOneProcess() {
		return m.Run()
	}
	binary, err := os.Executable()
	if err != nil {
		fmt.Println(err)
		return 1
	}
	names, err := selected(binary)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	if len(names) < 2 {
		return m.Run()
	}
	limit, err := testDeadline()
	if err != nil {
		fmt.Printf("%s: %v\n", deadlineEnv, err)
		return 1
	}
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(order.rank(a), order.rank(b)) })
	if !runAll(binary, names, order.Alone, limit) {
		fmt.Println(framing() + "FAIL")
		return 1
	}
	fmt.Println(framing() + "PASS")
	return 0
}

func testFlag(name string) flag.Getter { return flag.Lookup("test." + name).Value.(flag.Getter) }

func needsOneProcess() bool {
	isSet := func(name string) bool { return testFlag(name).String() != "" }
	run := testFlag("run").String()
	mixed := strings.Contains(run, "|") && strings.Contains(run, "/") // each alternative has levels of its own
	return mixed || testing.CoverMode() != "" ||
		slices.ContainsFunc([]string{"list", "bench", "fuzz", "cpuprofile", "memprofile", "trace"}, isSet)
}

// framing is the byte by which `go test -json` tells status lines from a test's own output.
func framing() string {
	if v := flag.Lookup("test.v"); v != nil && v.Value.String() == "test2json" { // only a test binary has the flag
		return "\x16"
	}
	return ""
}

// selected lists the top-level tests that -test.run and -test.skip choose.
func selected(binary string) ([]string, error) {
	pattern, _, _ := strings.Cut(testFlag("run").String(), "/")
	names, err := List(context.Background(), binary, "", cmp.Or(pattern, "."))
	skip := testFlag("skip").String()
	if err != nil || skip == "" || strings.Contains(skip, "/") { // a child skips subtests itself
		return names, err
	}
	skipped, err := regexp.Compile(skip)
	if err != nil {
		return nil, fmt.Errorf("-test.skip: %w", err)
	}
	return slices.DeleteFunc(names, skipped.MatchString), nil
}

// runAll prints the output of each test when it ends, and reports whether all passed.
func runAll(binary string, names, alone []string, limit time.Duration) (passed bool) {
	timeout, start := testFlag("timeout").Get().(time.Duration), time.Now()
	_, subtests, _ := strings.Cut(testFlag("run").String(), "/")
	// The children would overwrite each other's log of opened files. Without it nothing is cached.
	args := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(a string) bool { return strings.HasPrefix(a, "-test.testlogfile=") })
	var printing sync.Mutex
	var group errgroup.Group
	group.SetLimit(testFlag("parallel").Get().(int))
	for _, name := range names {
		if slices.Contains(alone, name) {
			_ = group.Wait() // the last Wait returns the first error again
		}
		group.Go(func() error {
			left := limit
			if timeout > 0 {
				left = max(min(limit, timeout-time.Since(start)), time.Millisecond)
			}
			// The child's own timeout comes first, because it prints the stacks.
			test := Test{Binary: binary, Name: name, Subtests: subtests, Args: append(slices.Clip(args), fmt.Sprint("-test.timeout=", left))}
			late := fmt.Errorf("it did not end within %s", left.Round(time.Second))
			ctx, cancel := context.WithTimeoutCause(context.Background(), left+stopGrace, late)
			defer cancel()
			out, err := test.Run(ctx)
			printing.Lock()
			defer printing.Unlock()
			fmt.Print(report(name, out, err))
			return err
		})
	}
	return group.Wait() == nil
}

// report is a child's output without its verdict on the package. A child that died, or that the
// race detector failed after its test, has not reported the test as failed: report adds that line.
func report(name string, out []byte, err error) string {
	var text strings.Builder
	for line := range bytes.Lines(out) {
		if status := strings.TrimPrefix(string(line), framing()); status != "PASS\n" && status != "FAIL\n" {
			text.Write(line)
		}
	}
	if failed := "--- FAIL: " + name + " "; err != nil && !strings.Contains(text.String(), failed) {
		if started := "=== RUN   " + name + "\n"; framing() != "" && !strings.Contains(text.String(), started) {
			text.WriteString(framing() + started) // or the reason would belong to the previous test
		}
		fmt.Fprintf(&text, "\nthe process of %s: %v\n%s%s(0.00s)\n", name, err, framing(), failed)
	}
	return text.String()
}
