package main

import (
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
	Subtests string // a pattern for the levels below it; "": all
}

func (t test) String() string { return strings.TrimSuffix(t.Package+" "+t.Name+"/"+t.Subtests, "/") }

func (t test) binary() string { return strings.ReplaceAll(t.Package, "/", "-") + ".test" }

var testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)

// selectTests returns the tests that a selection lists, in its order. Each line has a glob of test
// files and, unless it means all their tests, a pattern as for go test -run. If only is not empty,
// it replaces the patterns, and applies to all files of the selection's packages.
func selectTests(tree fs.FS, selection, only string) ([]test, error) {
	text, err := fs.ReadFile(tree, selection)
	if err != nil {
		return nil, err
	}
	var tests []test
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		glob, pattern, _ := strings.Cut(strings.TrimSpace(line), " ")
		if glob == "" {
			continue
		}
		if only != "" {
			glob, pattern = path.Dir(glob)+"/*_test.go", only
		}
		found, err := findTests(tree, glob, strings.TrimSpace(pattern))
		if err != nil {
			return nil, err
		}
		if len(found) == 0 && only == "" {
			return nil, fmt.Errorf("%s: no test matches %q", selection, strings.TrimSpace(line))
		}
		for _, t := range found {
			if !slices.Contains(tests, t) {
				tests = append(tests, t)
			}
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test in the packages of %s matches %q", selection, only)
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
				tests = append(tests, test{path.Dir(file), string(match[1]), subtests})
			}
		}
	}
	return tests, nil
}
