package main

import (
	"encoding/json"
	"strings"
	"testing"
)

// events encodes lines of the form "action test output" as one package's events.
func events(t *testing.T, lines ...string) string {
	var text strings.Builder
	for _, line := range lines {
		fields := strings.SplitN(line+"  ", " ", 3)
		e := event{Action: fields[0], Package: "pkg", Test: fields[1], Output: strings.TrimRight(fields[2], " ")}
		if err := json.NewEncoder(&text).Encode(e); err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}

func TestReportNamesTheCause(t *testing.T) {
	// TestA runs, TestB waits for its turn, and TestC has ended.
	begun := events(t, "run TestA", "pause TestA", "run TestB", "pause TestB", "run TestC", "pass TestC", "cont TestA")
	failed, summary := events(t, "output  FAIL\tpkg\n", "fail"), "Failed: pkg \nFAIL\tpkg\n"
	const stack = "goroutine 7 [select]:\nf()\n\t/x/group/apply.go:3\ng()\n\t/x/pkg/a_test.go:9\ncreated by h\n\t/x/testing/testing.go:1\n\n"
	for name, c := range map[string]struct{ events, want string }{
		"success": {begun + events(t, "output TestA panic: only a word\n", "pass TestA", "pass"), ""},
		"failure": {
			begun + events(t, "output TestA got 1,", "output TestA  want 2\n", "output TestA level=WARN msg=late\n", "fail TestA") + failed,
			"Failed: pkg TestA\ngot 1, want 2\n" + summary,
		},
		"panic": {
			begun + events(t, "output TestC earlier\n", "output TestC panic: nil map\n"+strings.Repeat("frame\n", 99)) + failed,
			summary + "Crashed: pkg\npanic: nil map\n" + strings.Repeat("frame\n", crashLines-1) + "Running then: TestA\n",
		},
		"kill": {
			begun + events(t, "output TestA signal: killed\n") + failed,
			summary + "Crashed: pkg\nsignal: killed\nFAIL\tpkg\nRunning then: TestA\n",
		},
		"exit": {
			begun + events(t, "output TestA last words\n") + failed,
			summary + "Exited early: pkg\nlast words\nFAIL\tpkg\nRunning then: TestA\n",
		},
		"timeout": {
			begun + events(t, "output TestA panic: test timed out after 1m\n\n"+stack+stack) + failed,
			summary + "Timed out: pkg\n    2 x group/apply.go:3 < pkg/a_test.go:9\nRunning then: TestA\n",
		},
		"an earlier tier": {begun + events(t, "output TestA panic: only a word\n", "pass") + failed, summary},
	} {
		var got strings.Builder
		if err := report(&got, strings.NewReader(c.events)); err != nil || got.String() != c.want {
			t.Errorf("%s: got %v and\n%swant\n%s", name, err, &got, c.want)
		}
	}
}
