package apigate

import (
	"bytes"
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
)

func TestExportedGoAPIIsCompatible(t *testing.T) {
	eachRelease(t, func(t *testing.T, release released.Release) {
		exported := describedRelease(t, release).Source.Exported
		exported.require(t, "server/api.Client")
		if !release.Before(released.Third) {
			exported.require(t, "server/api.Mirror", "server/api.ProviderSettings", "server/api.WithGrant")
		}
		report(t, must(t, sources)[release].api)
	})
}

// Prefixes that make a qualified name an exported or an unexported identifier.
const (
	exportedMark = "X·"
	hiddenMark   = "x·"
)

// flatPath is the import path of a flattened module.
const flatPath = "flat"

// exportAPI encodes the importable declarations, and the types in them. It leaves m's types unusable.
func exportAPI(m *module) ([]byte, error) {
	var data bytes.Buffer
	err := gcexportdata.Write(&data, token.NewFileSet(), flatten(m))
	return data.Bytes(), err
}

func importAPI(data []byte) (*types.Package, error) {
	return gcexportdata.Read(bytes.NewReader(data), token.NewFileSet(), map[string]*types.Package{}, flatPath)
}

// apiBreaks returns the incompatible changes between two results of exportAPI.
func apiBreaks(release, current []byte) (breaks []string, err error) {
	before, errBefore := importAPI(release)
	after, errAfter := importAPI(current)
	if err := errors.Join(errBefore, errAfter); err != nil {
		return nil, err
	}
	for _, c := range apidiff.Changes(before, after).Changes {
		if !c.Compatible {
			breaks = append(breaks, c.Message)
		}
	}
	breaks = append(breaks, addedInterfaceMethods(before, after)...)
	unmark := strings.NewReplacer(exportedMark, "", hiddenMark, "")
	for i, b := range breaks {
		breaks[i] = unmark.Replace(b)
	}
	breaks = slices.DeleteFunc(breaks, func(change string) bool { return isNewProtocol(change) || isImplementationDetail(change) })
	slices.Sort(breaks)
	return slices.Compact(breaks), nil
}

// isNewProtocol reports whether a change is a rise of the newest protocol version, which is how a
// format is added.
func isNewProtocol(change string) bool {
	var from, to int
	_, err := fmt.Sscanf(change, "replication/transport.MaxVersion: value changed from %d to %d", &from, &to)
	return err == nil && to > from
}

// isImplementationDetail reports whether a change is to a package that is importable, but that no
// documented program uses.
func isImplementationDetail(change string) bool {
	name := strings.TrimLeft(change, "(*")
	return strings.HasPrefix(name, "storage/meta.") || strings.HasPrefix(name, "replication/internal/access.")
}

// exportedNames returns the package-level names that other modules can use.
func exportedNames(m *module) names {
	found := names{}
	for _, p := range m.packages {
		for _, name := range p.Types.Scope().Names() {
			if obj := p.Types.Scope().Lookup(name); obj.Exported() && importable(p) {
				found[m.qualified(obj)] = true
			}
		}
	}
	return found
}

func importPaths(m *module) names {
	paths := names{}
	for _, p := range m.packages {
		if importable(p) {
			paths["package "+p.PkgPath] = true
		}
	}
	return paths
}

// flatten moves all declarations of a module into one package, under qualified names.
//
// apidiff follows an alias only within a package. It reports a type that moved to another package as
// changed wherever it is used, and does not compare its members. Within one package the move is a
// rename, which apidiff accepts while it still compares fields and methods.
func flatten(m *module) *types.Package {
	flat := types.NewPackage(flatPath, flatPath)
	for _, p := range m.packages {
		scope := p.Types.Scope()
		for _, name := range scope.Names() {
			obj, mark := scope.Lookup(name), hiddenMark
			if obj.Exported() && importable(p) {
				mark = exportedMark
			}
			flat.Scope().Insert(relocate(obj, flat, mark+m.qualified(obj)))
		}
	}
	return flat
}

// relocate returns obj as a member of pkg with a new name.
func relocate(obj types.Object, pkg *types.Package, name string) types.Object {
	switch obj := obj.(type) {
	case *types.TypeName: // in place, because every use of the type points to this object
		*obj = *types.NewTypeName(token.NoPos, pkg, name, obj.Type())
		return obj
	case *types.Const:
		return types.NewConst(token.NoPos, pkg, name, obj.Type(), obj.Val())
	case *types.Func:
		return types.NewFunc(token.NoPos, pkg, name, obj.Signature())
	default:
		return types.NewVar(token.NoPos, pkg, name, obj.Type())
	}
}

// addedInterfaceMethods is stricter than apidiff, which lets an interface with an unexported method grow.
func addedInterfaceMethods(before, after *types.Package) (breaks []string) {
	for _, name := range before.Scope().Names() {
		old, current := exportedInterface(before, name), exportedInterface(after, name)
		if old == nil || current == nil {
			continue
		}
		for method := range current.Methods() {
			if found, _, _ := types.LookupFieldOrMethod(old, false, nil, method.Name()); found == nil && method.Exported() {
				breaks = append(breaks, name+"."+method.Name()+": added")
			}
		}
	}
	return breaks
}

func exportedInterface(pkg *types.Package, name string) *types.Interface {
	obj, ok := pkg.Scope().Lookup(name).(*types.TypeName)
	if !ok || !obj.Exported() {
		return nil
	}
	iface, _ := obj.Type().Underlying().(*types.Interface)
	return iface
}
