package docs

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// mountOnly marks the operations and types whose details the reference leaves out.
const mountOnly = "x-mount-only"

// TestReference checks that reference/rest-api.md matches the OpenAPI document that nodes serve.
// BUCKETDB_WRITE_DOCS=1 regenerates it.
func TestReference(t *testing.T) {
	const path = "reference/rest-api.md"
	want := reference(loadOpenAPI(t))
	if os.Getenv("BUCKETDB_WRITE_DOCS") == "1" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("docs/reference/rest-api.md does not match openapi.yaml (%v). Regenerate it: BUCKETDB_WRITE_DOCS=1 go test ./docs", err)
	}
}

func TestEveryOperationIsDescribed(t *testing.T) {
	for path, item := range loadOpenAPI(t).Paths.Map() {
		for method, op := range item.Operations() {
			if op.Summary == "" || op.Description == "" {
				t.Errorf("%s %s needs a summary and a description in openapi.yaml", method, path)
			}
		}
	}
}

func loadOpenAPI(t *testing.T) *openapi3.T {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromFile("../server/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func reference(doc *openapi3.T) string {
	var b strings.Builder
	b.WriteString("# REST reference\n\nGenerated from the OpenAPI document that every node serves at " +
		"`/openapi.json`. [REST](../use/rest.md) is the guide. Only that document " +
		"has the parameters of the routes for locks, drafts and delegations, and of others that only mounts use.\n\n" +
		"## Common parameters\n\n")
	body := routesAndTypes(doc)
	for _, name := range slices.Sorted(maps.Keys(doc.Components.Parameters)) {
		if p := doc.Components.Parameters[name].Value; p.Description != "" && strings.Contains(body, "`"+p.Name+"`") {
			listItem(&b, "`"+p.Name+"`", p.Description)
		}
	}
	return wrap(b.String() + body)
}

// routesAndTypes returns the sections that follow the common parameters.
func routesAndTypes(doc *openapi3.T) string {
	var b strings.Builder
	paths := doc.Paths.Map()
	for _, tag := range doc.Tags {
		fmt.Fprintf(&b, "\n## %s\n", tag.Description)
		for _, path := range slices.Sorted(maps.Keys(paths)) {
			for _, method := range []string{"GET", "HEAD", "PUT", "POST", "PATCH", "DELETE"} {
				if op := paths[path].GetOperation(method); op != nil && slices.Contains(op.Tags, tag.Name) {
					fmt.Fprintf(&b, "\n### %s %s\n\n%s", method, path, operationText(op))
				}
			}
		}
	}
	b.WriteString("\n## Types\n")
	firstWith := map[string]string{} // by the list of its fields
	for _, name := range slices.Sorted(maps.Keys(doc.Components.Schemas)) {
		s := doc.Components.Schemas[name].Value
		if !hasSection(s) || s.Extensions[mountOnly] == true {
			continue
		}
		fmt.Fprintf(&b, "\n### %s\n\n", name)
		if len(s.Properties) == 0 {
			fmt.Fprintf(&b, "%s: %s\n", typeName(&openapi3.SchemaRef{Value: s}), s.Description)
			continue
		}
		if s.Description != "" {
			fmt.Fprintf(&b, "%s\n\n", s.Description)
		}
		fields := listFields(s.Properties)
		if first := firstWith[fields]; first != "" && len(s.Properties) > 3 {
			fields = fmt.Sprintf("The fields of [%s](#%s).\n", first, strings.ToLower(first))
		} else {
			firstWith[fields] = name
		}
		b.WriteString(fields)
	}
	return b.String()
}

// listFields lists the fields of a type. Those without a description of their own come first, one
// line for each type.
func listFields(fields openapi3.Schemas) string {
	var b, described strings.Builder
	plain := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if field := fields[name]; field.Value.Description == "" || isLinked(field) {
			plain[typeName(field)] = append(plain[typeName(field)], "`"+name+"`")
		} else {
			listItem(&described, "`"+name+"` "+typeName(field), field.Value.Description)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(plain)) {
		listItem(&b, strings.Join(plain[kind], ", ")+" "+kind, "")
	}
	return b.String() + described.String()
}

// isLinked reports whether a type has a section of its own.
func isLinked(s *openapi3.SchemaRef) bool { return s.Ref != "" && hasSection(s.Value) }

func hasSection(s *openapi3.Schema) bool { return len(s.Properties) > 0 || s.Description != "" }

// wrap breaks the lines of a page at maxColumns, and indents the continuations of list items.
func wrap(page string) string {
	var b strings.Builder
	for line := range strings.Lines(page) {
		indent := ""
		if strings.HasPrefix(line, "* ") {
			indent = "  "
		}
		for len(line) > maxColumns+1 {
			cut := strings.LastIndex(line[:maxColumns+1], " ")
			if cut <= len(indent) {
				break
			}
			b.WriteString(line[:cut] + "\n")
			line = indent + line[cut+1:]
		}
		b.WriteString(line)
	}
	return b.String()
}

// operationText describes an operation, its parameters and its responses. Common parameters and
// those without a description are only named.
func operationText(op *openapi3.Operation) string {
	text := op.Summary + ". " + strings.Join(strings.Fields(op.Description), " ") + "\n"
	if op.Extensions[mountOnly] == true {
		return text
	}
	var b strings.Builder
	b.WriteString(text + "\n")
	names := map[string][]string{}
	for _, p := range op.Parameters {
		if name := "`" + p.Value.Name + "`"; p.Ref != "" || p.Value.Description == "" {
			names[p.Value.In] = append(names[p.Value.In], name)
		} else {
			listItem(&b, p.Value.In+" "+name, p.Value.Description)
		}
	}
	for _, in := range slices.Sorted(maps.Keys(names)) {
		listItem(&b, in, strings.Join(names[in], ", "))
	}
	if op.RequestBody != nil {
		listItem(&b, "body", bodyTypes(op.RequestBody.Value.Content))
	}
	responses := op.Responses.Map()
	for _, status := range slices.Sorted(maps.Keys(responses)) {
		switch r := responses[status].Value; {
		case status == "default": // a Problem
		case len(responses) == 2 && strings.HasPrefix(bodyTypes(r.Content), "[") && len(strings.Fields(*r.Description)) <= 3:
			listItem(&b, status, bodyTypes(r.Content)) // the description only names the type
		default:
			listItem(&b, status, strings.TrimSuffix(*r.Description+": "+bodyTypes(r.Content), ": "))
		}
	}
	return b.String()
}

func listItem(b *strings.Builder, name, text string) {
	fmt.Fprintf(b, "* %s\n", strings.TrimSuffix(name+": "+text, ": "))
}

// bodyTypes names the types of a body.
func bodyTypes(c openapi3.Content) string {
	var types []string
	for _, media := range slices.Sorted(maps.Keys(c)) {
		types = append(types, typeName(c[media].Schema))
	}
	return strings.Join(types, " or ")
}

// typeName names a type, with a link where it is described.
func typeName(s *openapi3.SchemaRef) string {
	if s == nil {
		return "bytes"
	}
	var several []string
	for _, one := range slices.Concat(s.Value.OneOf, s.Value.AnyOf) {
		several = append(several, typeName(one))
	}
	name := s.Ref[strings.LastIndex(s.Ref, "/")+1:]
	switch {
	case isLinked(s):
		return "[" + name + "](#" + strings.ToLower(name) + ")"
	case len(several) > 0:
		return strings.Join(several, " or ")
	case s.Value.Type.Is("array"):
		return "list of " + typeName(s.Value.Items)
	case s.Value.Format == "binary":
		return "bytes"
	case len(s.Value.Enum) > 0:
		return fmt.Sprintf("one of %v", s.Value.Enum)
	case s.Value.Type == nil:
		return "any"
	}
	return s.Value.Type.Slice()[0]
}
