package apigate

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// refactored moves Status behind an alias under a new name, and renames an unexported JSON type.
func refactored(source string) string {
	return strings.NewReplacer(
		"-- engine/status.go --\npackage engine\n", `-- engine/status.go --
package engine

import "example.com/m/engine/internal/types"

type Status = types.NodeStatus
-- engine/internal/types/status.go --
package types
`,
		"type Status struct {", "type NodeStatus struct {\nAdded int",
		"func (Status)", "func (NodeStatus)",
		"usage", "diskUsage",
	).Replace(source)
}

func TestSourceGatesAcceptMovesAndRenames(t *testing.T) {
	t.Parallel()
	r := compareFixture(t, refactored)
	for _, breaks := range [][]string{r.api, r.consumers, r.json, r.environment} {
		expectBreaks(t, breaks)
	}
}

func TestSourceGatesReportBreaks(t *testing.T) {
	t.Parallel()
	r := compareFixture(t, func(source string) string {
		return strings.NewReplacer(
			"func Close() {}", "",
			"engine.Close()", "_ = engine.Open",
			"Open(path string)", "Open(path []byte)",
			"Get() Status", "Get() Status; Put()",
			"sealed()", "sealed(); Extra()",
			"func (NodeStatus) Healthy() bool { return true }", "",
			"Show(engine.Status)", "Show(engine.Store)",
			"Ready bool   `json:\"ready\"`", "",
			`"epoch"`, `"generation"`,
			`"term"`, `"term,string"`,
			`"node"`, `"node,omitempty"`,
			"Free, Total", "Available, Total",
			"ROOT_USER", "ADMIN",
			"extra", "other",
		).Replace(refactored(source))
	})
	expectBreaks(t, r.api, "engine.Close: removed", "engine.Open: changed", "Put: added", "engine.Sealed.Extra: added",
		"engine.Status.Healthy: removed", "engine.Status.Ready: removed", "server.Show: changed", "package example.com/m/extra is missing")
	expectBreaks(t, r.consumers, "undefined: engine.Close", "Healthy undefined", "in argument to engine.Open")
	expectBreaks(t, r.json, `"ready" is missing`, `"epoch" is missing`, `"term" changed from integer to string`,
		`"node" is now omitted`, `engine.usage (closest type now: engine.diskUsage): field "Free" is missing`)
	expectBreaks(t, r.environment, "BUCKETDB_ROOT_USER is missing")
}

// compareFixture runs the source gates on the fixture module and an edited copy of it.
func compareFixture(t *testing.T, edit func(string) string) sourceReport {
	source, err := os.ReadFile("testdata/release.txtar")
	check(t, err)
	public := []string{"engine", "server", "extra"}
	release, err := describeSource(extract(t, source), public)
	check(t, err)
	r, err := compareSources(extract(t, []byte(edit(string(source)))), public, release)
	check(t, err)
	return r
}

func extract(t *testing.T, archive []byte) (dir string) {
	files, err := txtar.FS(txtar.Parse(archive))
	check(t, err)
	dir = t.TempDir()
	check(t, os.CopyFS(dir, files))
	return dir
}
