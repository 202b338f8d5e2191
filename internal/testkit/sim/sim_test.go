package sim

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestPanicFailsOnlyItsTest(t *testing.T) {
	const childEnv = "BUCKETDB_TEST_PANIC"
	if os.Getenv(childEnv) != "" {
		t.Run("first", func(t *testing.T) { RunSerial(t, func(*testing.T) { panic("planted") }) })
		t.Run("second", func(t *testing.T) { RunSerial(t, func(*testing.T) {}) })
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), childEnv+"=1")
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Error("the process succeeded")
	}
	for _, want := range []string{"--- FAIL: " + t.Name() + "/first", "planted", "sim_test.go", "--- PASS: " + t.Name() + "/second"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output lacks %q:\n%q", want, out)
		}
	}
}
