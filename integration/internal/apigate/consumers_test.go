package apigate

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

func TestReleasedExamplesAndExternalTestsCompile(t *testing.T) {
	eachRelease(t, func(t *testing.T, release released.Release) {
		r := must(t, sources)[release]
		r.consumerDirs.require(t, ".", "examples/go", "fs", "replication/steward")
		report(t, r.consumers)
	})
}

// consumerBreaks type-checks the release's examples and external tests against the current packages.
//
// Some of those tests use helpers from export_test.go, or libraries that only tests import. Neither
// is loaded, so an error counts only where the release's own packages do not produce one.
func consumerBreaks(release, current *module) (dirs names, breaks []string, err error) {
	dirs = names{}
	before, after := newImporter(release), newImporter(current)
	followInternalMoves(release, before, after)
	for _, p := range release.packages {
		dir, err := filepath.Rel(release.dir, p.Dir)
		if err != nil {
			return nil, nil, err
		}
		fset := token.NewFileSet()
		files, err := parseConsumer(fset, release.dir, dir)
		if err != nil {
			return nil, nil, err
		}
		if len(files) == 0 {
			continue
		}
		dirs[dir] = true
		expected := map[token.Pos]bool{}
		for _, e := range typeErrors(fset, files, before) {
			expected[e.Pos] = true
		}
		for _, e := range typeErrors(fset, files, after) {
			// Dropping a third-party dependency is not a break.
			dropped := strings.HasPrefix(e.Msg, "could not import ") && !release.owns(strings.Fields(e.Msg)[3])
			if !expected[e.Pos] && !dropped {
				breaks = append(breaks, strings.TrimPrefix(e.Error(), release.dir+"/"))
			}
		}
	}
	return dirs, breaks, nil
}

// followInternalMoves lets the release's tests import internal packages whose paths are gone, since
// no other module can depend on those. A new package of the same name stands in, if there is exactly
// one. Otherwise neither side has the package, so its uses are not compared.
func followInternalMoves(release *module, before, after importer) {
	added := map[string][]*types.Package{}
	for path, p := range after {
		if release.owns(path) && before[path] == nil {
			added[p.Name()] = append(added[p.Name()], p)
		}
	}
	for _, p := range release.packages {
		if importable(p) || after[p.PkgPath] != nil {
			continue
		}
		if moved := added[p.Name]; len(moved) == 1 {
			after[p.PkgPath] = moved[0]
		} else {
			delete(before, p.PkgPath)
		}
	}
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

// importer serves a module's packages and those that they import.
type importer map[string]*types.Package

func newImporter(m *module) importer {
	loaded := importer{}
	packages.Visit(m.packages, nil, func(p *packages.Package) {
		if p.Types != nil && p.Types.Complete() {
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
