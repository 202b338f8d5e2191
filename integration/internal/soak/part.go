package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
)

const (
	// nemesisOverhead is what the nemesis needs besides its faults: to form the cluster, to heal it
	// and to check the history.
	nemesisOverhead = 4 * time.Minute
	// wholeLimit bounds a part that runs whole, outside the budget.
	wholeLimit = 2 * time.Hour
	// shownOutput is how much of the end of a failed test's output is printed, in bytes.
	shownOutput = 64 << 10
)

// part is a group of tests with a share of the budget.
type part struct {
	name     string
	weight   time.Duration      // of its share, beside those of the other parts; 0 if it runs whole
	releases []released.Release // that its tests run
	has      func(test string) bool
	// env tells the tests how long to run, given the time that each of them can have; a test that
	// overruns the part then fails. It is nil for tests of fixed sizes.
	env func(each time.Duration) string
}

func parts() []part {
	isNemesis := func(test string) bool { return strings.HasPrefix(test, "TestLinearizable") }
	isExercise := func(test string) bool { return strings.HasPrefix(test, "TestExercise") }
	isOlder := func(test string) bool { return strings.HasPrefix(test, "TestOlderRelease") }
	return []part{
		{"nemesis", 3, nil, isNemesis, func(each time.Duration) string {
			return fmt.Sprint("BUCKETDB_NEMESIS=", max(each-nemesisOverhead, each/4))
		}},
		{"exercise", 2, nil, isExercise, func(each time.Duration) string { return fmt.Sprint("BUCKETDB_EXERCISE=", each*2/3) }},
		{"rest", 4, []released.Release{released.Latest}, func(test string) bool { return !isOlder(test) && !isNemesis(test) && !isExercise(test) }, nil},
		{"releases", 0, released.All(), isOlder, nil}, // no other target runs these
	}
}

// share is the part's share of the time that is left for it and the later parts.
func (p part) share(left time.Duration, later []part) time.Duration {
	total := p.weight
	if total == 0 {
		return wholeLimit
	}
	for _, other := range later {
		total += other.weight
	}
	return max(left, 0) / total * p.weight
}

// result says what became of the tests of a part.
type result struct {
	passed, notStarted int
	failed, stopped    []string
}

func (r result) String() string {
	return fmt.Sprintf("%d passed, %d failed, %d stopped by the budget, %d not started", r.passed, len(r.failed), len(r.stopped), r.notStarted)
}

// run runs those of the tests that belong to the part, one for each processor, until limit.
func (p part) run(ctx context.Context, out io.Writer, tests []isolate.Test, limit time.Duration) (r result) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tests = slices.DeleteFunc(slices.Clone(tests), func(t isolate.Test) bool { return !p.has(t.Name) })
	workers := runtime.NumCPU()
	rounds := (len(tests) + workers - 1) / workers
	var mu sync.Mutex // guards r and out
	var group errgroup.Group
	group.SetLimit(workers)
	for _, test := range tests {
		test.Args = []string{"-test.v"} // or a test that is stopped has printed nothing
		if p.env != nil {
			test.Env = []string{p.env(limit / time.Duration(rounds))}
		}
		group.Go(func() error {
			start, late := time.Now(), ctx.Err() != nil
			output, err := test.Run(ctx)
			name := filepath.Base(test.Dir) + "." + test.Name
			mu.Lock()
			defer mu.Unlock()
			verdict := "ok"
			switch {
			case err == nil:
				r.passed++
			case late:
				r.notStarted++
				return nil
			case ctx.Err() != nil && p.env == nil && !strings.Contains(string(output), "--- FAIL"):
				verdict, r.stopped = "stopped", append(r.stopped, name)
				logged, _, _ := strings.Cut(string(output), "SIGQUIT") // without the stacks
				fmt.Fprint(out, logged[max(0, len(logged)-shownOutput/16):])
			case ctx.Err() != nil && p.env != nil:
				err = fmt.Errorf("it did not end within the part's share of the budget: %w", err)
				fallthrough
			default:
				verdict, r.failed = "FAIL", append(r.failed, name)
				fmt.Fprintf(out, "%s%v\n", output[max(0, len(output)-shownOutput):], err)
			}
			fmt.Fprintf(out, "%-7s %7.1fs  %s\n", verdict, time.Since(start).Seconds(), name)
			return nil
		})
	}
	_ = group.Wait() // the workers report through r
	return r
}
