// Command soak is `make full`: it runs tests at their full sizes until a time budget is spent.
//
// The nemesis and the exercisers fit their length to their share of the budget. The other tests
// have fixed sizes and run in an order that the seed decides. The exit code is 1 if a test failed,
// or if the budget was too small for a part to finish any test. The tests of older releases all run,
// after the budget.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
)

func main() {
	budget := flag.Duration("budget", 45*time.Minute, "end after this `TIME`, builds included")
	seed := flag.Uint64("seed", rand.Uint64(), "repeat the run that printed this `SEED`")
	only := flag.String("part", "", "spend the budget on one `PART`: releases, nemesis, exercise or rest")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *budget, *seed, *only)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "make full:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, budget time.Duration, seed uint64, only string) error {
	chosen := slices.DeleteFunc(parts(), func(p part) bool { return only != "" && p.name != only })
	switch {
	case len(chosen) == 0:
		return fmt.Errorf("there is no part %q: give releases, nemesis, exercise or rest", only)
	case budget < time.Minute:
		return fmt.Errorf("a budget of %s is too small: give at least 1m", budget)
	}
	end := time.Now().Add(budget)
	fmt.Printf("budget %s, SEED=%d\n", budget, seed)

	cleanUp, err := prepare(ctx, seed)
	defer cleanUp()
	if err != nil {
		return err
	}
	for _, p := range chosen {
		if err := released.Prepare(ctx, os.Stderr, p.releases...); err != nil {
			return err
		}
	}
	tests, err := buildTests(ctx, os.TempDir())
	if err != nil {
		return err
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(tests), func(i, j int) { tests[i], tests[j] = tests[j], tests[i] })

	var errs []error
	for i, p := range chosen {
		share := p.share(time.Until(end), chosen[i+1:])
		fmt.Printf("\n%s, for up to %s\n", p.name, share.Round(time.Second))
		result := p.run(ctx, os.Stdout, tests, share)
		fmt.Printf("%s: %s\n", p.name, result)
		if len(result.failed) > 0 {
			errs = append(errs, fmt.Errorf("failed: %s", strings.Join(result.failed, ", ")))
		} else if p.weight == 0 && len(result.stopped)+result.notStarted > 0 {
			errs = append(errs, fmt.Errorf("the part %s did not finish all its tests", p.name))
		} else if result.passed == 0 && ctx.Err() == nil {
			errs = append(errs, fmt.Errorf("the part %s finished no test: give a larger BUDGET", p.name))
		}
	}
	fmt.Printf("\nrepeat this run with BUDGET=%s SEED=%d\n", budget, seed)
	return errors.Join(append(errs, ctx.Err())...)
}

// prepare sets the environment of all tests. They get temporary directories of this run's own,
// because a test that is stopped does not remove its files.
func prepare(ctx context.Context, seed uint64) (cleanUp func(), err error) {
	var dirs []string
	cleanUp = func() {
		for _, dir := range dirs {
			removeAllButFailures(dir)
		}
	}
	for name, parent := range map[string]string{"TMPDIR": os.TempDir(), "BUCKETDB_TEST_TMPFS": "/dev/shm"} {
		dir, err := os.MkdirTemp(parent, "bucketdb-full-")
		if err != nil {
			return cleanUp, err
		}
		dirs = append(dirs, dir)
		if err := errors.Join(os.Chmod(dir, os.ModeSticky|0o777), os.Setenv(name, dir)); err != nil { // tests act as other users
			return cleanUp, err
		}
	}
	if slices.Contains(strings.Fields(os.Getenv("GOFLAGS")), "-race") { // the tests then allow for its memory
		if err := os.Setenv("BUCKETDB_RACE_BINARY", "1"); err != nil {
			return cleanUp, err
		}
	}
	binary, err := harness.Build(ctx, os.TempDir(), os.Getenv("BUCKETDB_RACE_BINARY") == "1")
	return cleanUp, errors.Join(err, os.Setenv("BUCKETDB_TEST_BINARY", binary), os.Setenv(testrand.Env, fmt.Sprint(seed)),
		os.Setenv("BUCKETDB_FULL", "1"), os.Setenv("BUCKETDB_REQUIRE_ALL", "1"))
}

// removeAllButFailures removes dir, except for the logs that failed tests have kept there.
func removeAllButFailures(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "bucketdb-failed-") {
			_ = os.RemoveAll(dir + "/" + e.Name()) // a temporary file that stays does no harm
		}
	}
	_ = os.Remove(dir)
}
