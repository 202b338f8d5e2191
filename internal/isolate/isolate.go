// Package isolate runs the tests of a package in parallel, each in a process of its own.
//
// Tests that use FUSE mounts cannot share a process. A program that one test starts inherits the
// open files of all others and closes them at exec, which flushes those files and blocks on a
// paused mount. A page fault on a stalled mount stops the garbage collector, and so every test.
//
// Under root each process also gets a private mount namespace. No test then sees or pins the mounts
// of another, and the mounts of a killed test disappear with it.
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

// Order names the tests that do not simply take their turn.
type Order struct {
	// Alone run before all others, one at a time. A cluster inside one process belongs here: the
	// kernel shares the processors among threads, so tests of many processes would starve it.
	Alone []string
	// First start before the rest. The slowest belong here, or they end the run by themselves.
	First []string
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
	rank := func(name string) uint { return uint(slices.Index(slices.Concat(order.Alone, order.First), name)) } // -1 sorts last
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	if !runAll(binary, names, order.Alone) {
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
	if testFlag("v").String() == "test2json" {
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
func runAll(binary string, names, alone []string) (passed bool) {
	timeout, start := testFlag("timeout").Get().(time.Duration), time.Now()
	_, subtests, _ := strings.Cut(testFlag("run").String(), "/")
	// The children would overwrite each other's log of opened files. Without it nothing is cached.
	args := slices.DeleteFunc(slices.Clone(os.Args[1:]), func(a string) bool { return strings.HasPrefix(a, "-test.testlogfile=") })
	var printing sync.Mutex
	var group errgroup.Group
	group.SetLimit(testFlag("parallel").Get().(int))
	for _, name := range names {
		group.Go(func() error {
			test := Test{Binary: binary, Name: name, Subtests: subtests, Args: args}
			if timeout > 0 {
				test.Args = append(slices.Clip(args), fmt.Sprint("-test.timeout=", max(timeout-time.Since(start), time.Millisecond)))
			}
			out, err := test.Run(context.Background())
			printing.Lock()
			defer printing.Unlock()
			fmt.Print(report(name, out, err))
			return err
		})
		if slices.Contains(alone, name) {
			_ = group.Wait() // the last Wait returns the error again
		}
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
		fmt.Fprintf(&text, "\nthe process of %s: %v\n%s%s(0.00s)\n", name, err, framing(), failed)
	}
	return text.String()
}
