package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/isolate"
)

// script is a test whose binary is a shell script.
func script(t *testing.T, name, body string) isolate.Test {
	t.Helper()
	path := filepath.Join(t.TempDir(), "test")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return isolate.Test{Binary: path, Name: name}
}

func TestPartReportsEachOutcome(t *testing.T) {
	exercise := parts()[1]
	tests := []isolate.Test{
		script(t, "TestExercisePasses", `test -n "$BUCKETDB_EXERCISE"`),
		script(t, "TestExerciseFails", "echo the reason; exit 1"),
		script(t, "TestOfAnotherPart", "exit 1"),
	}
	var out strings.Builder
	r := exercise.run(t.Context(), &out, tests, time.Hour)
	if r.String() != "1 passed, 1 failed, 0 stopped by the budget, 0 not started" || !strings.Contains(out.String(), "the reason") {
		t.Errorf("%s:\n%s", r, &out)
	}
}

func TestPartEndsAtItsLimit(t *testing.T) {
	var tests []isolate.Test
	for range runtime.NumCPU() + 1 {
		tests = append(tests, script(t, "TestEndless", "ulimit -c 0; exec tail -f /dev/null"))
	}
	var out strings.Builder
	r := parts()[2].run(t.Context(), &out, tests, time.Second)
	if r.passed+len(r.failed) > 0 || r.notStarted == 0 || len(r.stopped)+r.notStarted != len(tests) {
		t.Errorf("%s:\n%s", r, &out)
	}
}

func TestOverrunOfASelfSizedTestFails(t *testing.T) {
	tests := []isolate.Test{script(t, "TestExerciseHangs", "ulimit -c 0; exec tail -f /dev/null")}
	var out strings.Builder
	if r := parts()[1].run(t.Context(), &out, tests, 2*time.Second); len(r.failed) != 1 {
		t.Errorf("%s:\n%s", r, &out)
	}
}

func TestSharesDivideWhatIsLeft(t *testing.T) {
	all, left := parts(), 45*time.Minute
	for i, want := range []time.Duration{15 * time.Minute, 10 * time.Minute, 20 * time.Minute} {
		if got := all[i].share(left, all[i+1:]); got != want {
			t.Errorf("%s gets %s, want %s", all[i].name, got, want)
		}
		left -= want
	}
}
