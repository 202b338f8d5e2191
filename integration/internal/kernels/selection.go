package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// test is a top-level test, which gets a process of its own.
type test struct {
	Package  string // its directory in the source tree
	Name     string
	Subtests string   // a pattern for the levels below it; "": all
	Env      []string // added to its environment
	Kernels  []string // the series that it runs under; none: all
}

func (t test) String() string { return strings.TrimSuffix(t.Package+" "+t.Name+"/"+t.Subtests, "/") }

func (t test) binary() string { return strings.ReplaceAll(t.Package, "/", "-") + ".test" }

var testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)

// selectTests returns the tests that a selection lists, in its order. scripts/kernels.txt explains the
// format. If only is not empty, the result has instead the tests of the selection's packages that
// match it. Those that the selection lists keep their settings.
func selectTests(tree fs.FS, selection, only string) ([]test, error) {
	text, err := fs.ReadFile(tree, selection)
	if err != nil {
		return nil, err
	}
	var tests []test
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		found, err := parseLine(tree, strings.Fields(line))
		if err == nil && len(found) == 0 {
			err = errors.New("no test matches")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %q: %w", selection, line, err)
		}
		for _, t := range found {
			if indexOf(tests, t) < 0 {
				tests = append(tests, t)
			}
		}
	}
	if only != "" {
		if tests, err = selectOnly(tree, tests, only); err == nil && len(tests) == 0 {
			err = fmt.Errorf("no test in the packages of %s matches %q", selection, only)
		}
	}
	return tests, err
}

func indexOf(tests []test, t test) int {
	return slices.IndexFunc(tests, func(u test) bool { return u.Package == t.Package && u.Name == t.Name })
}

func parseLine(tree fs.FS, words []string) ([]test, error) {
	var pattern string
	var env, kernels, except []string
	for _, word := range words[1:] {
		switch name, value, isSetting := strings.Cut(word, "="); {
		case name == "linux" && suiteOf(value) != "":
			kernels = append(kernels, value)
		case name == "except":
			except = append(except, strings.Split(value, ",")...)
		case isSetting && strings.HasPrefix(name, "BUCKETDB_"):
			env = append(env, word)
		case !isSetting && pattern == "":
			pattern = word
		default:
			return nil, fmt.Errorf("unexpected %q", word)
		}
	}
	tests, err := findTests(tree, words[0], pattern)
	for i := range tests {
		tests[i].Env, tests[i].Kernels = env, kernels
	}
	return slices.DeleteFunc(tests, func(t test) bool { return slices.Contains(except, t.Name) }), err
}

func selectOnly(tree fs.FS, listed []test, only string) (tests []test, err error) {
	searched := map[string]bool{}
	for _, l := range listed {
		if searched[l.Package] {
			continue
		}
		searched[l.Package] = true
		found, err := findTests(tree, l.Package+"/*_test.go", only)
		if err != nil {
			return nil, err
		}
		for _, t := range found {
			if i := indexOf(listed, t); i >= 0 {
				t.Env, t.Kernels = listed[i].Env, listed[i].Kernels
			}
			tests = append(tests, t)
		}
	}
	return tests, nil
}

func findTests(tree fs.FS, glob, pattern string) ([]test, error) {
	top, subtests, _ := strings.Cut(pattern, "/")
	wanted, err := regexp.Compile(top)
	if err != nil {
		return nil, err
	}
	files, err := fs.Glob(tree, glob)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", glob, err)
	}
	var tests []test
	for _, file := range files {
		source, err := fs.ReadFile(tree, file)
		if err != nil {
			return nil, err
		}
		for _, match := range testFunction.FindAllSubmatch(source, -1) {
			if wanted.Match(match[1]) {
				tests = append(tests, test{Package: path.Dir(file), Name: string(match[1]), Subtests: subtests})
			}
		}
	}
	return tests, nil
}
