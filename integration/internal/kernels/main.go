// Command kernels runs tests under Debian's kernels in qemu, for `make test-kernels`.
//
// A guest sees the host's /usr and the source tree, both read-only, so it has the host's programs.
// Its kernel's modules and the packages of guestPackages are laid over /usr. Its network reaches
// nothing but nodes that run on the host. This program is also the guest's first process.
//
// Tests are compiled with the build tag "guest", run as root, and get these variables:
//
//	BUCKETDB_TEST_BINARY  the path of bucketdb, which is also on the PATH
//	BUCKETDB_TEST_KERNEL  the kernel's series, such as 6.1
//	BUCKETDB_TEST_NODE    in package integration, the URL of a new node on the host
//	BUCKETDB_TEST_LOGS    a directory that outlives the guest
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// The first arguments that select this program's other roles.
const (
	roleRunner = "guest-runner"
	roleRelay  = "relay"
)

// Paths in the source tree, which is the working directory.
const (
	outputDir   = "bin/kernels"
	programsDir = outputDir + "/programs"
)

type options struct {
	kernels, selection, only string
	count, parallel, cpus    int
	deadline                 time.Duration
	kvm, verbose             bool
}

func main() {
	var err error
	switch args := append(os.Args[1:], "", ""); {
	case os.Args[0] == "/init" && os.Getpid() == 1:
		err = initGuest()
	case args[0] == roleRunner:
		err = runPlan()
	case args[0] == roleRelay:
		relay(args[1])
	default:
		var o options
		flag.StringVar(&o.kernels, "kernels", "5.10,6.1,6.12", "the kernels to boot, one after the other")
		flag.StringVar(&o.selection, "selection", "scripts/kernels.txt", "the `file` that lists the tests")
		flag.StringVar(&o.only, "only", "", "run instead the tests of the selection's packages that match this `pattern`, as go test -run does")
		flag.IntVar(&o.count, "count", 1, "how often to run each test")
		flag.IntVar(&o.parallel, "parallel", 2, "how many tests run at a time")
		flag.IntVar(&o.cpus, "cpus", 1, "the processors of a guest")
		flag.DurationVar(&o.deadline, "deadline", 15*time.Minute, "the time that one test may take")
		flag.BoolVar(&o.kvm, "kvm", false, "use KVM instead of software emulation")
		flag.BoolVar(&o.verbose, "v", false, "also print the output of tests that pass")
		flag.Parse()
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = testKernels(ctx, o)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "kernels:", err)
		os.Exit(1)
	}
}

func (o options) validate() error {
	switch {
	case runtime.GOARCH != "amd64":
		return errors.New("the guests run the host's programs, so the host must be amd64")
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case min(o.count, o.parallel, o.cpus) < 1 || o.deadline <= 0:
		return errors.New("-count, -parallel, -cpus and -deadline must be positive")
	}
	for series := range strings.SplitSeq(o.kernels, ",") {
		if suiteOf(series) == "" {
			return fmt.Errorf("unknown kernel %q: choose 5.10, 6.1 or 6.12", series)
		}
	}
	return nil
}

func testKernels(ctx context.Context, o options) error {
	if err := o.validate(); err != nil {
		return err
	}
	root, err := harness.Root()
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	selected, err := selectTests(os.DirFS("."), o.selection, o.only)
	if err != nil {
		return err
	}
	if err := compile(ctx, selected); err != nil {
		return err
	}
	var failures error
	for series := range strings.SplitSeq(o.kernels, ",") {
		if err := testKernel(ctx, o, o.plan(series, selected)); err != nil {
			failures = errors.Join(failures, fmt.Errorf("under Linux %s: %w", series, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return failures
}

// plan returns the work of one guest.
func (o options) plan(series string, selected []test) plan {
	p := plan{Kernel: series, Parallel: o.parallel, Deadline: o.deadline}
	for _, t := range slices.Repeat(selected, o.count) {
		if seed, ok := os.LookupEnv("BUCKETDB_SEED"); ok {
			t.Env = append(slices.Clip(t.Env), "BUCKETDB_SEED="+seed)
		}
		if t.Kernels == nil || slices.Contains(t.Kernels, series) {
			p.Tests = append(p.Tests, t)
		}
	}
	return p
}

// compile puts bucketdb and the tests' binaries into programsDir.
func compile(ctx context.Context, tests []test) error {
	fmt.Println("Compiling.")
	if _, err := harness.Build(ctx, programsDir, false); err != nil {
		return err
	}
	done := map[string]bool{}
	for _, t := range tests {
		if done[t.Package] {
			continue
		}
		done[t.Package] = true
		cmd := exec.CommandContext(ctx, "scripts/go", "test", "-c", "-vet=off", "-ldflags=-s -w",
			"-o", filepath.Join(programsDir, t.binary()), "./"+t.Package)
		cmd.Env = append(os.Environ(), "TAGS=guest")
		if _, err := output(cmd); err != nil {
			return err
		}
	}
	return nil
}

// output runs a command and returns its standard output. An error includes its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), nil
}

func run(ctx context.Context, name string, args ...string) error {
	_, err := output(exec.CommandContext(ctx, name, args...))
	return err
}
