package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// consoleLog has the messages of a guest's kernel and of its first process.
const consoleLog = "console.log"

// kernelFault matches the first line of a kernel's report of a bug or a hung task.
var kernelFault = regexp.MustCompile(`(?m)^\[[ \d.]+\] (BUG:|kernel BUG|WARNING:|Oops|general protection|Kernel panic|INFO: task .* blocked).*`)

// report judges and prints the results of one guest.
type report struct {
	out     io.Writer
	logs    string
	tests   []test
	verbose bool

	passed int
	failed []string
}

// follow reads results until the guest ends, and calls ended for each.
func (r *report) follow(results io.Reader, ended func(index int) error) error {
	for decoder := json.NewDecoder(results); ; {
		var res result
		if err := decoder.Decode(&res); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read the guest's results: %w", err)
		}
		t, path := r.tests[res.Index], filepath.Join(r.logs, res.Log)
		log, err := os.ReadFile(path)
		if err := errors.Join(err, ended(res.Index)); err != nil {
			return err
		}
		if why := failure(t, res, string(log)); why != "" {
			r.failed = append(r.failed, t.String())
			fmt.Fprintf(r.out, "FAIL %6.1fs  %s: %s\n%s     The whole log is %s.\n", res.Took.Seconds(), t, why, excerpt(string(log)), path)
			continue
		}
		r.passed++
		fmt.Fprintf(r.out, "ok   %6.1fs  %s\n", res.Took.Seconds(), t)
		if r.verbose {
			fmt.Fprintf(r.out, "%s", log)
		}
	}
}

// failure says why a test does not count as passed, or returns "".
func failure(t test, res result, log string) string {
	switch {
	case res.Error != "":
		return res.Error
	case strings.Contains(log, "--- SKIP: "):
		return "it was skipped, in whole or in part"
	case !strings.Contains(log, "--- PASS: "+t.Name+" "):
		return "it did not run"
	case t.Subtests != "" && !strings.Contains(log, "--- PASS: "+t.Name+"/"):
		return "no subtest matches"
	}
	return ""
}

// excerpt returns the start of a test's output, without the lines on subtests that start or pass.
func excerpt(log string) string {
	const lines, width = 40, 300
	var kept []string
	for line := range strings.Lines(log) {
		if text := strings.TrimSpace(line); len(kept) < lines && !strings.HasPrefix(text, "=== ") && !strings.HasPrefix(text, "--- PASS") {
			kept = append(kept, fmt.Sprintf("     %.*s\n", width, strings.TrimRight(line, "\r\n")))
		}
	}
	return strings.Join(kept, "")
}

// verdict returns nil if every test has passed and the kernel has reported no fault.
func (r *report) verdict() error {
	path := filepath.Join(r.logs, consoleLog)
	console, err := os.ReadFile(path)
	if len(r.failed) > 0 {
		err = errors.Join(err, fmt.Errorf("these tests failed:\n  %s", strings.Join(r.failed, "\n  ")))
	}
	if missing := len(r.tests) - r.passed - len(r.failed); missing > 0 {
		err = errors.Join(err, fmt.Errorf("%d tests have no result; %s ends with:\n%s", missing, path, console[max(0, len(console)-2000):]))
	}
	if at := kernelFault.FindIndex(console); at != nil {
		err = errors.Join(err, fmt.Errorf("the kernel reported a fault in %s:\n%s", path, excerpt(string(console[at[0]:]))))
	}
	return err
}
