package apigate

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

func TestReleasedExamplesAndExternalTestsCompile(t *testing.T) {
	t.Parallel()
	dirs := names{}
	for dir := range must(t, readDescription).Source.Consumers {
		dirs[dir] = true
	}
	dirs.require(t, ".", "examples/go", "fs")
	report(t, must(t, sources).consumers)
}

// describeConsumers type-checks a module's examples, and the external tests of its public packages.
//
// Some of those tests use internal packages, helpers from export_test.go, or libraries that only
// tests import. None of these is loaded, so it returns the positions of the errors by directory.
func describeConsumers(m *module) (map[string]names, error) {
	expected, imports := map[string]names{}, newImporter(m)
	for _, p := range m.packages {
		if !m.isPublic(p.PkgPath) && !strings.HasPrefix(m.relative(p.PkgPath), "examples/") {
			continue
		}
		dir, err := filepath.Rel(m.dir, p.Dir)
		if err != nil {
			return nil, err
		}
		fset := token.NewFileSet()
		files, err := parseConsumer(fset, m.dir, dir)
		if err != nil {
			return nil, err
		}
		if len(files) == 0 {
			continue
		}
		expected[dir] = names{}
		for _, e := range typeErrors(fset, files, imports) {
			expected[dir][positionOf(e)] = true
		}
	}
	return expected, nil
}

func positionOf(e types.Error) string { return filepath.Base(e.Fset.Position(e.Pos).String()) }

// consumerBreaks type-checks the release's examples and external tests against the current packages.
// An error counts only where the release's own packages do not produce one.
func consumerBreaks(release sourceDescription, current *module) (breaks []string, err error) {
	imports := newImporter(current)
	for dir, expected := range release.Consumers {
		fset := token.NewFileSet()
		files, err := parseConsumer(fset, release.dir, dir)
		if err != nil {
			return nil, err
		}
		for _, e := range typeErrors(fset, files, imports) {
			// Dropping a third-party dependency is not a break.
			dropped := strings.HasPrefix(e.Msg, "could not import ") && !current.owns(strings.Fields(e.Msg)[3])
			if !expected[positionOf(e)] && !dropped {
				breaks = append(breaks, strings.TrimPrefix(e.Error(), release.dir+"/"))
			}
		}
	}
	slices.Sort(breaks)
	return breaks, nil
}

// parseConsumer parses the example program or the external tests in a directory of the module.
func parseConsumer(fset *token.FileSet, root, dir string) (files []*ast.File, err error) {
	p, err := build.ImportDir(filepath.Join(root, dir), 0)
	if err != nil {
		return nil, err
	}
	list := p.XTestGoFiles
	if strings.HasPrefix(dir, "examples/") {
		list = p.GoFiles
	}
	for _, name := range list {
		f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func typeErrors(fset *token.FileSet, files []*ast.File, imports types.Importer) (errs []types.Error) {
	config := types.Config{Importer: imports, Error: func(err error) { errs = append(errs, err.(types.Error)) }}
	_, _ = config.Check("consumer", fset, files, nil) // Error has received every error
	return errs
}

// importer serves a module's public packages, and the libraries that it imports.
type importer map[string]*types.Package

func newImporter(m *module) importer {
	loaded := importer{}
	packages.Visit(m.packages, nil, func(p *packages.Package) {
		if p.Types != nil && p.Types.Complete() && (!m.owns(p.PkgPath) || m.isPublic(p.PkgPath)) {
			loaded[p.PkgPath] = p.Types
		}
	})
	return loaded
}

func (i importer) Import(path string) (*types.Package, error) {
	if p, ok := i[path]; ok {
		return p, nil
	}
	return nil, fmt.Errorf("the module neither contains nor imports %s", path)
}
