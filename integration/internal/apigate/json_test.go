package apigate

import (
	"cmp"
	"fmt"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestJSONFieldsAreKept(t *testing.T) {
	t.Parallel()
	fields := names{}
	for name, shape := range must(t, readDescription).Source.JSON {
		for path := range shape {
			fields[name+" "+path] = true
		}
	}
	fields.require(t, "server/api.Problem kind", "server/api.Mirror lag_seconds")
	report(t, must(t, sources).json, droppedJSON...)
}

// jsonField is what a reader of JSON relies on.
type jsonField struct {
	Kind     string // string, integer, number, boolean, array, object or any
	Optional bool   `json:",omitempty"` // omitted when empty
}

// jsonShape holds the fields of a type by path, such as "nodes[].id".
type jsonShape map[string]jsonField

// jsonBreaks compares each JSON type of the release with its successor. That is the type of the same
// name, through aliases. If the name is gone, it is the JSON type that lacks the fewest of its fields,
// so unexported types may be renamed and moved.
func jsonBreaks(release, candidates map[string]jsonShape, declared map[string]types.Type) (breaks []string) {
	for name, want := range release {
		var lost []string
		if successor, ok := declared[name]; ok {
			lost = want.lostIn(shapeOf(successor))
		} else {
			var closest string
			closest, lost = want.closest(candidates)
			name = fmt.Sprintf("%s (closest type now: %s)", name, cmp.Or(closest, "none"))
		}
		for _, l := range lost {
			breaks = append(breaks, "JSON of "+name+": "+l)
		}
	}
	slices.Sort(breaks)
	return breaks
}

func (s jsonShape) closest(candidates map[string]jsonShape) (name string, lost []string) {
	lost = s.lostIn(nil)
	for _, candidate := range slices.Sorted(maps.Keys(candidates)) {
		if l := s.lostIn(candidates[candidate]); len(l) < len(lost) {
			name, lost = candidate, l
		}
	}
	return name, lost
}

func (s jsonShape) lostIn(current jsonShape) (lost []string) {
	for path, want := range s {
		switch got, ok := current[path]; {
		case !ok:
			lost = append(lost, fmt.Sprintf("field %q is missing", path))
		case got.Kind != want.Kind:
			lost = append(lost, fmt.Sprintf("field %q changed from %s to %s", path, want.Kind, got.Kind))
		case got.Optional && !want.Optional:
			lost = append(lost, fmt.Sprintf("field %q is now omitted when empty", path))
		}
	}
	return lost
}

// shapeOf returns the fields that encoding/json writes for t.
func shapeOf(t types.Type) jsonShape {
	s := jsonShape{}
	s.add("", t, false, nil)
	delete(s, "")
	return s
}

// add records a value at path, and everything below it. Recursive types end at the first repetition.
func (s jsonShape) add(path string, t types.Type, optional bool, parents []*types.Struct) {
	t = dereference(t)
	kind := jsonKind(t)
	s[path] = jsonField{kind, optional}
	if kind != "array" && kind != "object" {
		return
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		s.addFields(path, u, parents)
	case interface{ Elem() types.Type }:
		s.add(path+"[]", u.Elem(), false, parents)
	}
}

func (s jsonShape) addFields(path string, st *types.Struct, parents []*types.Struct) {
	if slices.Contains(parents, st) {
		return
	}
	parents, own := append(parents, st), jsonShape{}
	for i := range st.NumFields() {
		field, tag := st.Field(i), reflect.StructTag(st.Tag(i)).Get("json")
		name, options, _ := strings.Cut(tag, ",")
		inner, isStruct := dereference(field.Type()).Underlying().(*types.Struct)
		switch {
		case tag == "-":
		case field.Embedded() && isStruct && name == "":
			s.addFields(path, inner, parents)
		case field.Exported():
			t := field.Type()
			if slices.Contains(strings.Split(options, ","), "string") {
				t = types.Typ[types.String]
			}
			own.add(strings.TrimPrefix(path+"."+cmp.Or(name, field.Name()), "."), t, strings.Contains(options, "omit"), parents)
		}
	}
	maps.Copy(s, own) // a struct's own fields hide embedded ones
}

func jsonKind(t types.Type) string {
	switch {
	case hasMethod(t, "MarshalJSON"):
		return "any"
	case hasMethod(t, "MarshalText"), types.Identical(t.Underlying(), types.NewSlice(types.Typ[types.Byte])):
		return "string"
	}
	switch u := t.Underlying().(type) {
	case *types.Struct, *types.Map:
		return "object"
	case *types.Slice, *types.Array:
		return "array"
	case *types.Basic:
		switch {
		case u.Info()&types.IsBoolean != 0:
			return "boolean"
		case u.Info()&types.IsInteger != 0:
			return "integer"
		case u.Info()&types.IsString != 0:
			return "string"
		}
		return "number"
	}
	return "any"
}

func hasMethod(t types.Type, name string) bool {
	obj, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
	_, ok := obj.(*types.Func)
	return ok
}

func dereference(t types.Type) types.Type {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		return dereference(p.Elem())
	}
	return types.Unalias(t)
}
