// Command failures reads the events of `go test -json`, and says briefly why tests failed.
//
// The log of a cluster buries the one line that says why its test failed, so log records are left
// out. A process that dies fails no test, and its last words are filed under whichever test wrote
// last; so those are looked for in the whole package.
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	// failureLines is how many lines are shown of a failed test, and how many stacks of a timeout.
	failureLines = 12
	// crashLines is enough for the message of a crash and the stack that caused it.
	crashLines = 50
	lineBytes  = 600
)

var (
	noise     = regexp.MustCompile(`^=== |^\s*--- |\blevel=(DEBUG|INFO|WARN|ERROR)\b`)
	crash     = regexp.MustCompile(`(?m)^(panic: |fatal error: |runtime: |unexpected fault address |SIG[A-Z]+: |signal: )`)
	testFrame = regexp.MustCompile(`\b\w+_test\.go:\d+`)
	frame     = regexp.MustCompile(`\b\w+/\w+\.go:\d+`)
)

type event struct{ Action, Package, Test, Output string }

// run is what one package's process has done so far.
type run struct {
	output  []byte            // a long line arrives in pieces
	byTest  map[string][]byte // "" has the package's own output
	running map[string]bool
}

func main() {
	if err := report(os.Stdout, bufio.NewReader(os.Stdin)); err != nil {
		fmt.Fprintln(os.Stderr, "failures: read the events of go test:", err)
		os.Exit(1)
	}
}

func report(w io.Writer, events io.Reader) error {
	runs := map[string]*run{}
	for decoder := json.NewDecoder(events); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		r := runs[e.Package]
		if r == nil {
			r = &run{byTest: map[string][]byte{}, running: map[string]bool{}}
			runs[e.Package] = r
		}
		r.output = append(r.output, e.Output...)
		r.byTest[e.Test] = append(r.byTest[e.Test], e.Output...)
		switch e.Action {
		case "run", "cont":
			r.running[e.Test] = true
		case "pause", "pass", "skip", "fail":
			delete(r.running, e.Test)
			if e.Action == "fail" {
				printLines(w, "Failed: "+e.Package+" "+e.Test, lastLines(string(r.byTest[e.Test])))
			}
			if e.Test == "" {
				if e.Action == "fail" {
					r.explainEnd(w, e.Package)
				}
				delete(runs, e.Package) // another tier may run it again
			}
		}
	}
}

// explainEnd says why the process ended, unless it ran all of its tests.
func (r *run) explainEnd(w io.Writer, pkg string) {
	output := string(r.output)
	if _, dump, found := strings.Cut(output, "panic: test timed out"); found {
		printLines(w, "Timed out: "+pkg, waits(dump))
	} else if at := crash.FindStringIndex(output); at != nil {
		lines := withoutNoise(output[at[0]:])
		printLines(w, "Crashed: "+pkg, lines[:min(len(lines), crashLines)])
	} else if len(r.running) > 0 {
		printLines(w, "Exited early: "+pkg, lastLines(output))
	}
	if len(r.running) > 0 {
		printLines(w, "Running then: "+strings.Join(slices.Sorted(maps.Keys(r.running)), " "), nil)
	}
}

// waits returns the distinct stacks of a goroutine dump that run test code, each as one line.
func waits(dump string) (lines []string) {
	counts := map[string]int{}
	for stack := range strings.SplitSeq(dump, "\n\n") {
		stack, _, _ = strings.Cut(stack, "\ncreated by ")
		if testFrame.MatchString(stack) && !strings.Contains(stack, "testing.(*T).Parallel") {
			frames := strings.Join(frame.FindAllString(stack, -1), " < ")
			if counts[frames]++; counts[frames] == 1 && len(lines) < failureLines {
				lines = append(lines, frames)
			}
		}
	}
	for i, frames := range lines {
		lines[i] = fmt.Sprintf("    %d x %s", counts[frames], frames)
	}
	return lines
}

func withoutNoise(output string) []string {
	return slices.DeleteFunc(strings.Split(strings.TrimSuffix(output, "\n"), "\n"), noise.MatchString)
}

func lastLines(output string) []string {
	lines := withoutNoise(output)
	return lines[max(0, len(lines)-failureLines):]
}

func printLines(w io.Writer, title string, lines []string) {
	for _, line := range append([]string{title}, lines...) {
		fmt.Fprintln(w, line[:min(len(line), lineBytes)])
	}
}
