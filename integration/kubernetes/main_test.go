//go:build kubernetes

package kubernetes

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

// deadline bounds every wait.
const deadline = 6 * time.Minute

func TestMain(m *testing.M) {
	// The tests change the cluster of KUBECONFIG and kill processes by their command lines.
	if first, _ := os.ReadFile("/proc/1/cmdline"); !bytes.Contains(first, []byte("kubernetes/machine.sh")) {
		fmt.Fprintln(os.Stderr, "these tests need a machine of their own; run 'make test-kubernetes'")
		os.Exit(2)
	}
	if err := importImages(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "cannot make the images:", err)
		os.Exit(2)
	}
	code := m.Run()
	if _, err := os.Stat(disks); code == 0 && err != nil { // every test installs the chart
		fmt.Fprintln(os.Stderr, "RUN matches no test")
		code = 2
	}
	os.Exit(code)
}

// built is the path of a program that run.sh has built.
func built(name string) string { return filepath.Join(os.Getenv("STATE"), "bin", name) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, holds func() error) {
	t.Helper()
	check(t, harness.Poll(context.Background(), deadline, holds))
}

// try runs a program with the given input, and returns its output. An error includes its complaints.
func try(input string, program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	var complaints bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &complaints)
	}
	return strings.TrimSpace(string(out)), err
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := try("", program, args...)
	check(t, err)
	return out
}

func kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return run(t, "kubectl", args...)
}

// create creates the object that the format describes in YAML.
func create(t *testing.T, format string, args ...any) {
	t.Helper()
	_, err := try(fmt.Sprintf(format, args...), "kubectl", "create", "--filename=-")
	check(t, err)
}

// await waits for a condition of objects, as "kubectl wait --for" spells it.
func await(t *testing.T, condition string, objects ...string) {
	t.Helper()
	kubectl(t, append([]string{"wait", "--for=" + condition, "--timeout=" + deadline.String()}, objects...)...)
}

// explainFailure logs the state of the cluster if the test has failed.
func explainFailure(t *testing.T) {
	if t.Failed() {
		pods, _ := try("", "kubectl", "get", "pods", "--all-namespaces")
		events, _ := try("", "kubectl", "events", "--all-namespaces", "--types=Warning")
		t.Logf("%s\n%s", pods, events[max(0, len(events)-3000):])
	}
}
