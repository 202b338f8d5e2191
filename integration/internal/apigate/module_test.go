package apigate

import (
	"context"
	"errors"
	"fmt"
	"go/types"
	"slices"
	"strings"
	"sync"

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
	return p.Name != "main" && len(p.Syntax) > 0 && !isInternal(p.PkgPath)
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// sourceDescription is what the gates need to know of a release's source.
type sourceDescription struct {
	Packages, Exported, Variables names
	JSON                          map[string]jsonShape // by type
	// Consumers has the directories with examples or external tests, and for each the positions of the
	// errors that those have even with the release's own packages.
	Consumers map[string]names

	goAPI []byte // the export data of the flattened module
	dir   string // has the source
}

func describeSource(dir string) (d sourceDescription, err error) {
	m, err := loadModule(dir)
	if err != nil {
		return d, err
	}
	d = sourceDescription{dir: dir, Packages: importPaths(m), Exported: exportedNames(m), Variables: environmentVariables(m), JSON: jsonShapes(m)}
	if d.Consumers, err = describeConsumers(m); err != nil {
		return d, err
	}
	d.goAPI, err = exportAPI(m)
	return d, err
}

// sourceReport has the breaks that the gates find in the source.
type sourceReport struct{ api, consumers, json, environment []string }

// compareSources runs all source gates on one load of a module, since loading is their main cost.
func compareSources(dir string, releases ...sourceDescription) ([]sourceReport, error) {
	current, err := loadModule(dir)
	if err != nil {
		return nil, err
	}
	reports := make([]sourceReport, len(releases))
	variables, declared, shapes := environmentVariables(current), declaredTypes(current), jsonShapes(current)
	for i, release := range releases {
		reports[i] = sourceReport{json: jsonBreaks(release.JSON, shapes, declared), environment: release.Variables.missingFrom(variables)}
		if reports[i].consumers, err = consumerBreaks(release, current); err != nil {
			return nil, err
		}
	}
	goAPI, err := exportAPI(current) // last: it modifies the types
	if err != nil {
		return nil, err
	}
	for i, release := range releases {
		breaks, err := apiBreaks(release.goAPI, goAPI)
		if err != nil {
			return nil, err
		}
		reports[i].api = append(breaks, release.Packages.missingFrom(importPaths(current))...)
	}
	return reports, nil
}

// sources compares each release with the working tree.
var sources = sync.OnceValues(func() (map[released.Release]sourceReport, error) {
	current, err := harness.Root()
	if err != nil {
		return nil, err
	}
	var releases []sourceDescription
	for _, release := range released.All() {
		d, err := readDescription(release)
		if err == nil {
			d.Source.dir, err = release.Source(context.Background())
		}
		if err != nil {
			return nil, err
		}
		releases = append(releases, d.Source)
	}
	list, err := compareSources(current, releases...)
	reports := map[released.Release]sourceReport{}
	for i, r := range list {
		reports[released.All()[i]] = r
	}
	return reports, err
})
