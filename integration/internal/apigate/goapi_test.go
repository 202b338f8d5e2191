package apigate

import (
	"bytes"
	"errors"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
)

func TestExportedGoAPIIsCompatible(t *testing.T) {
	t.Parallel()
	must(t, readDescription).Source.Exported.require(t, "bucketdb.Open", "server/api.Client", "storage/object.Kind", "fs.Mount", "backup.Forget")
	report(t, must(t, sources).api, droppedGo...)
}

// Prefixes that make a qualified name an exported or an unexported identifier.
const (
	exportedMark = "X·"
	hiddenMark   = "x·"
)

// flatPath is the import path of a flattened module.
const flatPath = "flat"

// exportAPI encodes the public declarations, and the types in them. It leaves m's types unusable.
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
	slices.Sort(breaks)
	return slices.Compact(breaks), nil
}

// exportedNames returns the package-level names that other modules can use.
func exportedNames(m *module) names {
	found := names{}
	for _, p := range m.packages {
		for _, name := range p.Types.Scope().Names() {
			if obj := p.Types.Scope().Lookup(name); obj.Exported() && m.isPublic(p.PkgPath) {
				found[m.qualified(obj)] = true
			}
		}
	}
	return found
}

func importPaths(m *module) names {
	paths := names{}
	for _, p := range m.packages {
		if m.isPublic(p.PkgPath) {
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
			if obj.Exported() && m.isPublic(p.PkgPath) {
				mark = exportedMark
			}
			if m.qualified(obj) == "replication.Node" {
				hideMethods(obj.Type().(*types.Named), "Status")
			}
			flat.Scope().Insert(relocate(obj, flat, mark+m.qualified(obj)))
		}
	}
	return flat
}

// hideMethods makes all methods of a type unexported, except one.
func hideMethods(named *types.Named, except string) {
	for method := range named.Methods() {
		if method.Name() != except {
			*method = *types.NewFunc(token.NoPos, method.Pkg(), hiddenMark+method.Name(), method.Signature())
		}
	}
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
