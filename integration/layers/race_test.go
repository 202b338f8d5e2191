package layers

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// notRaced starts goroutines, but only in measurements that no test runs.
const notRaced = "integration/bench"

// TestRaceSelection checks that scripts/race.txt names existing tests, and each package that starts
// goroutines in the row of a test that links it.
func TestRaceSelection(t *testing.T) {
	packages := map[string]pkg{}
	for _, p := range list(t) {
		packages[cmp.Or(relative(p.ImportPath), ".")] = p
	}
	text, err := os.ReadFile("../../scripts/race.txt")
	if err != nil {
		t.Fatal(err)
	}
	entered := map[string]bool{notRaced: true}
	for _, row := range regexp.MustCompile(`(?m)^[^#\s].*(\n[ \t]+.*)*`).FindAllString(string(text), -1) {
		fields := strings.Fields(row)
		if len(fields) < 2 || !declares(t, packages[fields[0]], fields[1]) {
			t.Errorf("this row names no test: %s", row)
			continue
		}
		linked := linkedByTests(packages, fields[0])
		for _, name := range fields[2:] {
			if entered[name] = true; !slices.Contains(linked, packages[name].ImportPath) {
				t.Errorf("%s cannot enter %s", fields[1], name)
			}
		}
	}
	for name, p := range packages {
		if !entered[name] && startsGoroutines(t, p) {
			t.Errorf("%s starts goroutines: name a test that runs them in scripts/race.txt", name)
		}
	}
	if !startsGoroutines(t, packages["replication/internal/group"]) || startsGoroutines(t, packages["storage/object"]) {
		t.Error("the search for goroutines is broken")
	}
}

// linkedByTests lists the packages whose code the tests of a package can run.
func linkedByTests(packages map[string]pkg, name string) (linked []string) {
	p := packages[name]
	roots := slices.Concat([]string{p.ImportPath}, p.TestImports, p.XTestImports)
	if name == "integration" {
		roots = append(roots, module+"/cmd/bucketdb")
	}
	for _, root := range roots {
		linked = append(append(linked, root), packages[cmp.Or(relative(root), ".")].Deps...)
	}
	return linked
}

func declares(t *testing.T, p pkg, test string) bool {
	return slices.ContainsFunc(slices.Concat(p.TestGoFiles, p.XTestGoFiles), func(name string) bool {
		source, err := os.ReadFile(filepath.Join(p.Dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(source), "\nfunc "+test+"(t *testing.T)")
	})
}

func startsGoroutines(t *testing.T, p pkg) bool {
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.GoStmt:
				return true
			case *ast.SelectorExpr:
				if slices.Contains([]string{"Go", "TryGo", "AfterFunc"}, node.Sel.Name) {
					return true
				}
			}
		}
	}
	return false
}
