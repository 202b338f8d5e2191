package server

import (
	"context"
	"regexp"
	"slices"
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
	sort.Strings(routes)
	sort.Strings(documented)
	if a, b := strings.Join(routes, "\n"), strings.Join(documented, "\n"); a != b {
		t.Errorf("routes:\n%s\n\ndocumented:\n%s", a, b)
	}
}

func TestQueryParametersMatchTheContract(t *testing.T) {
	t.Parallel()
	doc := loadContract(t)
	s, err := New(nil, Options{})
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for _, r := range s.engine.Routes() {
		item := doc.Paths.Value(documentPath(r.Path))
		if item == nil || item.GetOperation(r.Method) == nil {
			t.Fatalf("%s %s is not documented", r.Method, r.Path)
		}
		key, want := r.Method+" "+r.Path, documentedQuery(slices.Concat(item.Parameters, item.GetOperation(r.Method).Parameters))
		got, listed := queryParameters[key]
		if got != want {
			t.Errorf("queryParameters needs the row %q: {values: %q, flags: %q}", key, want.values, want.flags)
		}
		if listed {
			rows++
		}
	}
	if rows != len(queryParameters) {
		t.Errorf("%d rows of queryParameters belong to no route", len(queryParameters)-rows)
	}
}

func documentedQuery(parameters openapi3.Parameters) queryNames {
	var values, flags []string
	for _, p := range parameters {
		switch {
		case p.Value.In != openapi3.ParameterInQuery:
		case p.Value.AllowEmptyValue:
			flags = append(flags, p.Value.Name)
		default:
			values = append(values, p.Value.Name)
		}
	}
	slices.Sort(values)
	slices.Sort(flags)
	return queryNames{strings.Join(values, " "), strings.Join(flags, " ")}
}
