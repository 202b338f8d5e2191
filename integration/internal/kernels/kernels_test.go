package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestEveryLineOfTheSelectionsMatches(t *testing.T) {
	for _, selection := range []string{"scripts/kernels.txt", "scripts/kernels-smoke.txt"} {
		if _, err := selectTests(os.DirFS("../../.."), selection, ""); err != nil {
			t.Error(err)
		}
	}
}

func TestSelectionChoosesByFileAndPattern(t *testing.T) {
	for _, c := range []struct{ selection, only, want string }{
		{"# all\na/x_test.go # of one file\n", "", "[a TestOne a TestTwo]"},
		{"a/*_test.go  Three|Two\na/x_test.go\n", "", "[a TestTwo a TestThree a TestOne]"},
		{"a/x_test.go One/sub", "", "[a TestOne/sub]"},
		{"a/x_test.go One", "Three", "[a TestThree]"},
		{"a/x_test.go\na/y_test.go One", "", `list: "a/y_test.go One": no test matches`},
		{"a/*_test.go except=TestOne,TestThree", "", "[a TestTwo]"},
		{"a/x_test.go One linux=5.10\na/x_test.go", "", "[a TestTwo]"},
		{"a/x_test.go linux=6.2", "", `list: "a/x_test.go linux=6.2": unexpected "linux=6.2"`},
		{"a/x_test.go", "Main", `no test in the packages of list matches "Main"`},
	} {
		tests, err := selectTests(fstest.MapFS{
			"list":        {Data: []byte(c.selection)},
			"a/x_test.go": {Data: []byte("func TestOne(t *testing.T) {}\nfunc TestTwo(t *testing.T) {}\nfunc TestMain(m *testing.M) {}\n")},
			"a/y_test.go": {Data: []byte("func TestThree(t *testing.T) {}\n")},
		}, "list", c.only)
		got := fmt.Sprint(options{count: 1}.plan("6.1", tests).Tests)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%q with -only=%q gives %s, want %s", c.selection, c.only, got, c.want)
		}
	}
}

func TestEveryResultReachesTheHost(t *testing.T) {
	p, logs := plan{Parallel: 4, Tests: slices.Repeat([]test{{Name: "TestA"}}, 20)}, t.TempDir()
	var port strings.Builder
	err := p.runAll(&port, func(i int) (result, error) {
		res := result{Index: i, Log: fmt.Sprint(i), Error: strings.Repeat("killed", i%2)}
		return res, os.WriteFile(filepath.Join(logs, res.Log), []byte("--- PASS: TestA (0.1s)\n"), 0o644)
	})
	if err != nil {
		t.Fatal(err)
	}
	r := report{out: io.Discard, logs: logs, tests: p.Tests}
	if err := r.follow(strings.NewReader(port.String()), func(int) error { return nil }); err != nil || r.passed != 10 || len(r.failed) != 10 {
		t.Errorf("%d passed and %d failed: %v", r.passed, len(r.failed), err)
	}
}

func TestGuestPassesOnlyIfAllRanAndTheKernelIsQuiet(t *testing.T) {
	const pass, boot = "--- PASS: TestA (0.1s)\n", "[    0.5] acpi: fail to add MMCONFIG information\n"
	for name, c := range map[string]struct{ subtests, log, exit, console, want string }{
		"a pass":       {log: pass, console: boot},
		"a subtest":    {subtests: "b", log: pass + "    --- PASS: TestA/b (0.1s)\n"},
		"a failure":    {log: pass, exit: "exit status 1", want: "tests failed"},
		"a skip":       {log: pass + "    --- SKIP: TestA/b (0.1s)\n", want: "tests failed"},
		"no such test": {log: "testing: warning: no tests to run\nPASS\n", want: "tests failed"},
		"no subtest":   {subtests: "b", log: pass, want: "tests failed"},
		"no result":    {want: "1 tests have no result"},
		"a warning":    {log: pass, console: boot + "[   12.3] WARNING: CPU: 0 PID: 9 at fs/fuse/file.c:1\r\n", want: "fs/fuse/file.c"},
		"a hung task":  {log: pass, console: "[  242.0] INFO: task cat:9 blocked for more than 120 seconds.\r\n", want: "task cat:9"},
	} {
		t.Run(name, func(t *testing.T) {
			r := report{out: io.Discard, logs: t.TempDir(), tests: []test{{Name: "TestA", Subtests: c.subtests}}}
			for file, text := range map[string]string{"a.log": c.log, consoleLog: c.console} {
				if err := os.WriteFile(filepath.Join(r.logs, file), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			var results []byte
			if c.log != "" {
				results, _ = json.Marshal(result{Log: "a.log", Error: c.exit})
			}
			if err := r.follow(strings.NewReader(string(results)), func(int) error { return nil }); err != nil {
				t.Fatal(err)
			}
			if err := r.verdict(); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("the verdict is %v, want %q", err, c.want)
			}
		})
	}
}
