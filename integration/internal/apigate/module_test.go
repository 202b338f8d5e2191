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
	public    []string // the packages that users may import, relative to path
	packages  []*packages.Package
}

func loadModule(dir string, public []string) (*module, error) {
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
	return &module{dir: dir, path: pkgs[0].Module.Path, public: public, packages: pkgs}, nil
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

func (m *module) relative(path string) string {
	return strings.TrimPrefix(strings.TrimPrefix(path, m.path), "/")
}

// isPublic reports whether users may import a package of the module.
func (m *module) isPublic(path string) bool { return slices.Contains(m.public, m.relative(path)) }

// showsJSON reports whether users see the JSON of a package's types: in the API, in the output of
// commands, or in the events of webhooks.
func (m *module) showsJSON(path string) bool {
	return m.isPublic(path) || m.relative(path) == "cmd/bucketdb" || strings.HasSuffix(path, "/webhook")
}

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

func describeSource(dir string, public []string) (d sourceDescription, err error) {
	m, err := loadModule(dir, public)
	if err != nil {
		return d, err
	}
	d = sourceDescription{dir: dir, Packages: importPaths(m), Exported: exportedNames(m), Variables: environmentVariables(m), JSON: jsonShapes(m, m.showsJSON)}
	if d.Consumers, err = describeConsumers(m); err != nil {
		return d, err
	}
	d.goAPI, err = exportAPI(m)
	return d, err
}

// sourceReport has the breaks that the gates find in the source.
type sourceReport struct{ api, consumers, json, environment []string }

// compareSources runs all source gates on one load of a module, since loading is their main cost.
func compareSources(dir string, public []string, release sourceDescription) (r sourceReport, err error) {
	current, err := loadModule(dir, public)
	if err != nil {
		return r, err
	}
	r.json = jsonBreaks(release.JSON, jsonShapes(current, current.owns), declaredTypes(current))
	r.environment = release.Variables.missingFrom(environmentVariables(current))
	if r.consumers, err = consumerBreaks(release, current); err != nil {
		return r, err
	}
	goAPI, err := exportAPI(current) // last: it modifies the types
	if err != nil {
		return r, err
	}
	r.api, err = apiBreaks(release.goAPI, goAPI)
	r.api = append(r.api, release.Packages.missingFrom(importPaths(current))...)
	return r, err
}

// sources compares the release with the working tree.
var sources = sync.OnceValues(func() (sourceReport, error) {
	current, rootErr := harness.Root()
	d, err := readDescription()
	if err = errors.Join(rootErr, err); err == nil {
		d.Source.dir, err = released.Latest.Source(context.Background())
	}
	if err != nil {
		return sourceReport{}, err
	}
	return compareSources(current, released.PublicPackages(), d.Source)
})
