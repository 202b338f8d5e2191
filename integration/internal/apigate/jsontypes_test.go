package apigate

import (
	"fmt"
	"go/ast"
	"go/types"
	"path/filepath"
	"reflect"

	"golang.org/x/tools/go/types/typeutil"
)

// declaredTypes returns the package-level types and aliases by qualified name.
func declaredTypes(m *module) map[string]types.Type {
	declared := map[string]types.Type{}
	for _, p := range m.product() {
		for _, name := range p.Types.Scope().Names() {
			if obj, ok := p.Types.Scope().Lookup(name).(*types.TypeName); ok {
				declared[m.qualified(obj)] = obj.Type()
			}
		}
	}
	return declared
}

// jsonShapes returns the shapes of the structs that have a json tag or are passed to encoding/json.
// Local and anonymous structs are named by their position.
func jsonShapes(m *module, wanted func(path string) bool) map[string]jsonShape {
	shapes := map[string]jsonShape{}
	for _, t := range append(taggedTypes(m), encodedTypes(m)...) {
		t = element(t)
		st, ok := t.Underlying().(*types.Struct)
		if !ok || st.NumFields() == 0 || !m.owns(st.Field(0).Pkg().Path()) || !wanted(st.Field(0).Pkg().Path()) {
			continue
		}
		at := m.packages[0].Fset.Position(st.Field(0).Pos())
		name := fmt.Sprintf("the struct at %s/%s:%d", st.Field(0).Pkg().Name(), filepath.Base(at.Filename), at.Line)
		if named, ok := t.(*types.Named); ok && named.Obj().Parent() == named.Obj().Pkg().Scope() {
			name = m.qualified(named.Obj())
		}
		shapes[name] = shapeOf(t)
	}
	return shapes
}

// element strips pointers, slices, arrays and maps from t.
func element(t types.Type) types.Type {
	if container, ok := t.Underlying().(interface{ Elem() types.Type }); ok {
		return element(container.Elem())
	}
	return types.Unalias(t)
}

func taggedTypes(m *module) (tagged []types.Type) {
	for _, p := range m.product() {
		for _, obj := range p.TypesInfo.Defs {
			if obj != nil && hasJSONTag(element(obj.Type())) {
				tagged = append(tagged, obj.Type())
			}
		}
	}
	return tagged
}

func hasJSONTag(t types.Type) bool {
	st, ok := t.Underlying().(*types.Struct)
	for i := 0; ok && i < st.NumFields(); i++ {
		if _, tagged := reflect.StructTag(st.Tag(i)).Lookup("json"); tagged {
			return true
		}
	}
	return false
}

// call is a static call, with the types that the callee sees only as "any" or as a type parameter.
type call struct {
	caller, callee *types.Func
	erased         []types.Type
}

// encodedTypes returns the types that reach encoding/json, directly or through wrappers. A wrapper is
// a function that passes a value of unknown type to encoding/json or to another wrapper.
func encodedTypes(m *module) (encoded []types.Type) {
	calls, wrappers := staticCalls(m), map[*types.Func]bool{}
	for known := -1; known < len(wrappers); {
		known, encoded = len(wrappers), nil
		for _, c := range calls {
			if c.callee.Pkg().Path() != "encoding/json" && !wrappers[c.callee] {
				continue
			}
			encoded = append(encoded, c.erased...)
			for _, t := range c.erased {
				if types.IsInterface(element(t)) {
					wrappers[c.caller] = true
				}
			}
		}
	}
	return encoded
}

func staticCalls(m *module) (calls []call) {
	for _, p := range m.product() {
		for _, file := range p.Syntax {
			var caller *types.Func
			for node := range ast.Preorder(file) {
				switch node := node.(type) {
				case *ast.FuncDecl:
					caller, _ = p.TypesInfo.Defs[node.Name].(*types.Func)
				case *ast.CallExpr:
					if callee := typeutil.StaticCallee(p.TypesInfo, node); callee != nil {
						calls = append(calls, call{caller, callee.Origin(), erasedTypes(p.TypesInfo, node, callee)})
					}
				}
			}
		}
	}
	return calls
}

func erasedTypes(info *types.Info, expr *ast.CallExpr, callee *types.Func) (erased []types.Type) {
	params := callee.Signature().Params()
	for i := range min(params.Len(), len(expr.Args)) {
		if iface, ok := params.At(i).Type().Underlying().(*types.Interface); ok && iface.Empty() {
			erased = append(erased, info.TypeOf(expr.Args[i]))
		}
	}
	for node := range ast.Preorder(expr.Fun) {
		if id, ok := node.(*ast.Ident); ok && id.Name == callee.Name() {
			for t := range info.Instances[id].TypeArgs.Types() {
				erased = append(erased, t)
			}
		}
	}
	return erased
}
