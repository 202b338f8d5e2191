package server

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"regexp"
	"sort"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// loadContract reads and validates the document that is served.
func loadContract(t *testing.T) *openapi3.T {
	t.Helper()
	doc, err := parsedContract()
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// parsedContract is shared, because parsing costs more than most tests do. Do not modify it.
var parsedContract = sync.OnceValues(func() (*openapi3.T, error) {
	raw, err := openapiJSON()
	if err != nil {
		return nil, err
	}
	doc, err := openapi3.NewLoader().LoadFromData(raw)
	if err != nil {
		return nil, err
	}
	return doc, doc.Validate(context.Background())
})

var ginParameter = regexp.MustCompile(`[:*]([a-z]+)`)

// documentPath is gin's path in the form of the document.
func documentPath(ginPath string) string {
	return ginParameter.ReplaceAllString(ginPath, "{$1}")
}

func TestEveryRouteIsDocumentedAndTheOtherWayRound(t *testing.T) {
	t.Parallel()
	doc := loadContract(t)
	s, err := New(nil, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var routes, documented []string
	for _, r := range s.engine.Routes() {
		routes = append(routes, r.Method+" "+documentPath(r.Path))
	}
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			documented = append(documented, method+" "+path)
		}
	}
	for route := range privateRoutes { // one that the document has too is listed twice
		documented = append(documented, documentPath(route))
	}
	sort.Strings(routes)
	sort.Strings(documented)
	if a, b := strings.Join(routes, "\n"), strings.Join(documented, "\n"); a != b {
		t.Errorf("routes:\n%s\n\ndocumented:\n%s", a, b)
	}
}

func TestReferenceOfQueryParameters(t *testing.T) {
	t.Parallel()
	paths, components := map[string]any{}, map[string]parameter{}
	inQuery := func(all openapi3.Parameters) (list []parameter) {
		for _, p := range all {
			if p.Value.In != openapi3.ParameterInQuery {
				continue
			}
			entry := parameter{Name: p.Value.Name, In: p.Value.In, Flag: p.Value.AllowEmptyValue}
			if p.Ref != "" {
				components[strings.TrimPrefix(p.Ref, "#/components/parameters/")] = entry
				entry = parameter{Ref: p.Ref}
			}
			list = append(list, entry)
		}
		return list
	}
	for path, item := range loadContract(t).Paths.Map() {
		excerpt, shared := map[string]any{}, inQuery(item.Parameters)
		if shared != nil {
			excerpt["parameters"] = shared
		}
		for method, op := range item.Operations() {
			if own := inQuery(op.Parameters); own != nil || shared != nil {
				excerpt[strings.ToLower(method)] = map[string]any{"parameters": own}
			}
		}
		if len(excerpt) > 0 {
			paths[path] = excerpt
		}
	}
	want, err := json.Marshal(map[string]any{"paths": paths, "components": map[string]any{"parameters": components}})
	check(t, err)
	want = append(bytes.ReplaceAll(want, []byte(`"/`), []byte("\n\"/")), '\n') // a line for each path
	if os.Getenv("BUCKETDB_WRITE_DOCS") == "1" {
		check(t, os.WriteFile("openapi_queries.json", want, 0o644))
	} else if !bytes.Equal(openapiQueries, want) {
		t.Error("openapi_queries.json does not match openapi.yaml. Regenerate it: BUCKETDB_WRITE_DOCS=1 scripts/go test -run TestReference ./server")
	}
}
