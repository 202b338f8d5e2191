package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// knownCases reads the list of the suite's cases that fail here (names) and that are not run (a regular expression). Names are indented,
// below their reason; one with a * stands for many, which are not run.
func knownCases(t *testing.T) (failing map[string]bool, skipped string) {
	raw, err := os.ReadFile("testdata/versity.txt")
	check(t, err)
	failing = map[string]bool{}
	var patterns []string
	for line := range strings.Lines(string(raw)) {
		switch name, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), "\t"); {
		case !ok:
		case strings.Contains(name, "*"):
			patterns = append(patterns, strings.ReplaceAll(name, "*", ".*"))
		case failing[name]:
			t.Errorf("%s is twice on the list", name)
		default:
			failing[name] = true
		}
	}
	return failing, "^(" + strings.Join(patterns, "|") + ")$"
}

// TestEcosystemVersity: the public suite of S3 cases that ships with versitygw finds nothing wrong but what testdata/versity.txt lists, with the reasons.
func TestEcosystemVersity(t *testing.T) {
	failing, skipped := knownCases(t)
	suite := filepath.Join(t.TempDir(), "versity")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w", "-o", suite, ".")
	build.Dir, build.Env = "versity", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	address := addresses(t, 1)[0]
	n := newNode(t, "-s3", address)
	n.Env = []string{"BUCKETDB_ROOT_USER=root", "BUCKETDB_ROOT_PASSWORD=of-the-suite-alone"} // it takes the access key for the owner's name
	check(t, n.Start(t.Context()))

	wrong := runSuite(t, suite, address, "-skip", skipped)
	if len(wrong) < 500 {
		t.Fatalf("only %d cases ran", len(wrong))
	}
	var again []string
	for name, trouble := range wrong {
		if trouble != "" && !failing[name] {
			again = append(again, regexp.QuoteMeta(name))
		}
		if trouble == "" && failing[name] {
			t.Errorf("%s passes: take it off testdata/versity.txt", name)
		}
	}
	for name := range failing {
		if _, ran := wrong[name]; !ran {
			t.Errorf("%s is on testdata/versity.txt, and no case that ran", name)
		}
	}
	if len(again) == 0 {
		return
	}
	// The suite gives up on an answer after 30 s. What a busy machine made late does well alone.
	for name, trouble := range runSuite(t, suite, address, "-parallel", "1", "-only", "^("+strings.Join(again, "|")+")$") {
		if trouble != "" {
			t.Errorf("%s: %s", name, trouble)
		}
	}
}

// runSuite runs cases, and returns what was wrong with each; "": nothing.
func runSuite(t *testing.T, suite, address string, args ...string) map[string]string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, suite, append([]string{"-endpoint", "http://" + address, "-access", "root"}, args...)...)
	cmd.Env = []string{"AWS_SECRET_ACCESS_KEY=of-the-suite-alone"} // and nothing else that Amazon's client would read
	said, err := cmd.Output()
	if err != nil {
		t.Fatalf("the suite: %v", err)
	}
	wrong := map[string]string{}
	for line := range strings.Lines(string(said)) {
		name, trouble, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		wrong[name] = trouble
	}
	return wrong
}
