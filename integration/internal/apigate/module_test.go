package apigate

import (
	"context"
	"errors"
	"fmt"
	"go/types"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/tools/go/packages"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

// module is one version of a Go module, type-checked without its tests.
type module struct {
	dir, path string
	packages  []*packages.Package
}

func loadModule(dir string) (*module, error) {
	pkgs, err := packages.Load(&packages.Config{Dir: dir, BuildFlags: []string{"-trimpath", "-buildvcs=false"},
		Mode: packages.LoadSyntax | packages.NeedModule}, "./...")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	if len(pkgs) == 0 {
		return nil, fmt.Errorf("load %s: no packages", dir)
	}
	for _, p := range pkgs {
		for _, e := range p.Errors {
			err = errors.Join(err, e)
		}
	}
	if err != nil {
		return nil, err
	}
	return &module{dir: dir, path: pkgs[0].Module.Path, packages: pkgs}, nil
}

// qualified names a package-level object relative to the module, such as "server/api.Client".
func (m *module) qualified(obj types.Object) string {
	path, below := strings.CutPrefix(obj.Pkg().Path(), m.path+"/")
	if !below {
		path = obj.Pkg().Name()
	}
	return path + "." + obj.Name()
}

// owns reports whether an import path lies in the module.
func (m *module) owns(path string) bool { return strings.HasPrefix(path+"/", m.path+"/") }

// product returns the packages other than the examples and the test tools.
func (m *module) product() []*packages.Package {
	return slices.DeleteFunc(slices.Clone(m.packages), func(p *packages.Package) bool {
		return strings.HasPrefix(p.PkgPath, m.path+"/integration") || strings.HasPrefix(p.PkgPath, m.path+"/examples") ||
			strings.HasSuffix(p.Name, "test")
	})
}

// importable reports whether other modules can import p.
func importable(p *packages.Package) bool {
	return p.Name != "main" && len(p.Syntax) > 0 && !strings.Contains(p.PkgPath+"/", "/internal/")
}

// sourceReport is the result of the gates that read source code.
type sourceReport struct {
	api, consumers, json, environment []string // breaks

	// The references, for tests to confirm that they are not empty.
	exported, consumerDirs, jsonFields, variables names
}

// compareSources runs all source gates on one load of each version, since loading is their main cost.
func compareSources(releaseDir, currentDir string) (r sourceReport, err error) {
	var release, current *module
	var g errgroup.Group
	g.Go(func() (err error) { release, err = loadModule(releaseDir); return err })
	g.Go(func() (err error) { current, err = loadModule(currentDir); return err })
	if err := g.Wait(); err != nil {
		return r, err
	}
	if r.consumerDirs, r.consumers, err = consumerBreaks(release, current); err != nil {
		return r, err
	}
	r.jsonFields, r.json = jsonBreaks(release, current)
	r.variables = environmentVariables(release)
	r.environment = r.variables.missingFrom(environmentVariables(current))
	r.exported = exportedNames(release)
	r.api = apiBreaks(release, current) // last: it modifies the types
	return r, nil
}

// sources compares each release with the working tree.
var sources = sync.OnceValues(func() (map[released.Release]sourceReport, error) {
	current, err := harness.Root()
	if err != nil {
		return nil, err
	}
	reports := map[released.Release]sourceReport{}
	for _, release := range released.All() {
		dir, err := release.Source(context.Background())
		if err == nil {
			reports[release], err = compareSources(dir, current)
		}
		if err != nil {
			return nil, err
		}
	}
	return reports, nil
})
