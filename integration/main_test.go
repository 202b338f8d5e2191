package integration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// binaryEnv passes the path of bucketdb, which is built once, to the process of each test.
const binaryEnv = "BUCKETDB_TEST_BINARY"

func TestMain(m *testing.M) { os.Exit(runTests(m)) }

func runTests(m *testing.M) int {
	if err := flag.Set("rapid.checks", need.Size("20", "100")); err != nil {
		panic(err)
	}
	if os.Getenv(binaryEnv) == "" {
		dir, err := os.MkdirTemp("", "bucketdb-integration-")
		if err != nil {
			panic(err)
		}
		defer os.RemoveAll(dir)
		path, err := harness.Build(context.Background(), dir, os.Getenv("BUCKETDB_RACE_BINARY") == "1")
		if err == nil {
			err = os.Setenv(binaryEnv, path)
		}
		// A selection of tests may need no release, so there the first that does builds it.
		if flag.Parse(); err == nil && !testing.Short() && flag.Lookup("test.run").Value.String() == "" {
			err = released.Prepare(context.Background(), os.Stderr, released.Latest)
		}
		if err != nil {
			panic(err)
		}
	}
	return isolate.Run(m, isolate.Order{First: []string{
		"TestReleasedSplitDirectoryOpensWhole", "TestMirrorsWorkWithPreviousRelease", "TestSingleNodeUpgradesAndReturns",
		"TestFailover", "TestNodesComeAndGo", "TestOpenFileOfAnotherMount", "TestLinearizable",
		"TestLinearizableDelegations", "TestLinearizableCompetition", "TestUpgrade",
		"TestReleasedDataOpensWhole", "TestKilledClusterOfEachReleaseOpensWhole", "TestKilledNodeOfEachReleaseOpensWhole",
		"TestArchivedStoreOpensWhole", "TestShardsOnProcesses",
		"TestWebhookOfEveryDoor", "TestEcosystemRelease", "TestEcosystemVersity", "TestEcosystemS3Clients",
	}, Alone: []string{"TestUpgradeAndReturn", "TestSiteIsLostAndRebuilt", "TestMachineSurvivesDeadDisks"}})
}

// dataDir is a directory for nodes. Only the full sizes use the disk: tests would spend most of
// their time in fsync, which a busy disk delays beyond a client's deadline.
func dataDir(t testing.TB) string {
	if need.Full() {
		return t.TempDir()
	}
	return need.MemoryDir(t)
}

func bin(testing.TB) string { return os.Getenv(binaryEnv) }

// envDuration is the value of an environment variable, or fallback if it is not set.
func envDuration(t testing.TB, name string, fallback time.Duration) time.Duration {
	t.Helper()
	given := os.Getenv(name)
	if given == "" {
		return fallback
	}
	d, err := time.ParseDuration(given)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return d
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newNode is a node with a directory of its own that is not started; it is
// killed in the end, and its log is shown when the test failed.
func newNode(t testing.TB, args ...string) *harness.Node {
	t.Helper()
	return nodeIn(t, dataDir(t), args...)
}

func nodeIn(t testing.TB, dir string, args ...string) *harness.Node {
	t.Helper()
	n, err := harness.NewNode(bin(t), dir, append([]string{"-partitions", need.Size("4", "16")}, args...)...)
	check(t, err)
	t.Cleanup(func() {
		if n.Running() {
			if err := n.Kill(); err != nil {
				t.Error(err)
			}
		}
		if t.Failed() {
			t.Logf("the node's log:\n%s", n.Log(16<<10))
		}
	})
	return n
}

func startNode(t testing.TB, args ...string) *harness.Node {
	t.Helper()
	if len(args) == 0 && usesHostNode() {
		return hostNode(t)
	}
	n := newNode(t, args...)
	check(t, n.Start(t.Context()))
	return n
}

// usesHostNode reports whether scripts/kernels.txt has this test take hostNode for its own.
func usesHostNode() bool { return os.Getenv("BUCKETDB_TEST_ON_HOST") == "1" }

// hostNode is the new node that `make test-kernels` runs for this test outside the guest, and so at
// full speed. The test cannot stop it.
func hostNode(t testing.TB) *harness.Node {
	t.Helper()
	address, ok := strings.CutPrefix(os.Getenv("BUCKETDB_TEST_NODE"), "http://")
	if !ok {
		t.Fatal("this test runs only in a guest of `make test-kernels`")
	}
	n := &harness.Node{Binary: bin(t), API: address}
	c := client(t, n, api.ClientOptions{Retries: -1})
	check(t, harness.Poll(t.Context(), 2*time.Minute, func() error { return c.Health(t.Context(), 0) }))
	return n
}

// client gives up at once (no retries) unless o says otherwise.
func client(t testing.TB, n *harness.Node, o api.ClientOptions) *api.Client {
	t.Helper()
	c, err := n.Client(o)
	check(t, err)
	t.Cleanup(c.Close)
	return c
}

// mount mounts target on a directory of its own.
func mount(t testing.TB, n *harness.Node, target string, args ...string) *harness.Mount {
	t.Helper()
	return mountBy(t, harness.StartMount, n, target, args...)
}

// mountBy is mount with another way to start one.
func mountBy(t testing.TB, start func(context.Context, string, string, string, string, ...string) (*harness.Mount, error), n *harness.Node, target string, args ...string) *harness.Mount {
	t.Helper()
	need.FUSE(t)
	dir := filepath.Join(t.TempDir(), "mnt")
	m, err := start(t.Context(), n.Binary, n.URL(), target, dir, args...)
	check(t, err)
	t.Cleanup(func() {
		if err := m.Detach(); err != nil && !t.Failed() {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the mount's log:\n%s", m.Log(16<<10))
		}
	})
	return m
}

// cli runs bucketdb with arguments and returns what it printed; it must succeed.
func cli(t testing.TB, n *harness.Node, args ...string) string {
	t.Helper()
	out, err := tryCLI(t, n, args...)
	if err != nil {
		t.Fatalf("bucketdb %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func tryCLI(t testing.TB, n *harness.Node, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), bin(t), args...)
	cmd.Env = append(os.Environ(), "BUCKETDB_ENDPOINT="+n.URL())
	if n.Root.AccessKey != "" {
		cmd.Env = append(cmd.Env, "BUCKETDB_ACCESS_KEY="+n.Root.AccessKey, "BUCKETDB_SECRET_KEY="+n.Root.SecretKey)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// exitCode is tryCLI for a command whose exit code is looked at.
func exitCode(t testing.TB, n *harness.Node, args ...string) (int, string) {
	t.Helper()
	out, err := tryCLI(t, n, args...)
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	if exit != nil {
		return exit.ExitCode(), out
	}
	return 0, out
}

// shell is the command that runs a script in dir. It does not use cmd.Dir: the garbage collector
// waits for a child's chdir, which may need a mount that waits for a proxy or a node in this process.
func shell(ctx context.Context, dir, script string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "env", append([]string{"-C", dir, "bash", "-euo", "pipefail", "-c", script, "sh"}, args...)...)
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_CONFIG_SYSTEM=/dev/null", "LC_ALL=C",
		"GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@t", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@t",
		// As bucketdb was built, so that Go programs find their packages compiled.
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod -trimpath -race=false", "CGO_ENABLED=0")
	return cmd
}

// sh runs a shell script that must succeed, in dir, and returns its output.
func sh(t testing.TB, dir, script string, args ...string) string {
	t.Helper()
	start := time.Now()
	out, err := shell(t.Context(), dir, script, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, tail(string(out), 4<<10))
	}
	t.Logf("%6.2fs  %s", time.Since(start).Seconds(), firstLine(script))
	return string(out)
}

func tail(s string, n int) string { return s[max(0, len(s)-n):] }

func firstLine(s string) string {
	line, rest, more := strings.Cut(strings.TrimSpace(s), "\n")
	if more && rest != "" {
		line += fmt.Sprintf(" … (%d lines)", strings.Count(rest, "\n")+1)
	}
	return line
}
