package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	prometheus "github.com/prometheus/common/model"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestMetricsCatalogue: docs/reference/metrics.md has a line for every metric that a node or a mount shows, with its type, its labels and
// what the page of the metrics itself says of it, and none for others. Those of Prometheus' client library are left out.
func TestMetricsCatalogue(t *testing.T) {
	need.Command(t, "curl")
	n := startNode(t)
	address, err := harness.FreeAddress()
	check(t, err)
	m := mount(t, n, "", "--cache-dir", t.TempDir(), "--notify", "--metrics", address)
	sh(t, m.Dir, `mkdir box && echo hello > box/f`)
	cli(t, n, "mb", "copy")
	cli(t, n, "mb", "unmirrored")
	cli(t, n, "bucket", "webhook", "unmirrored", n.URL())
	cli(t, n, "remote", "add", "here", "--endpoint", n.URL())
	cli(t, n, "mirror", "add", "box", "here/copy")
	shown := metricLines(t, sh(t, m.Dir, `curl -sS --fail-with-body "$1/metrics"`, n.URL()))
	ofMount := metricLines(t, sh(t, m.Dir, `cat .stats`))
	if scraped := metricLines(t, sh(t, m.Dir, `curl -sS --fail-with-body "http://$1/metrics"`, address)); !slices.Equal(slices.Sorted(slices.Values(scraped)), slices.Sorted(slices.Values(ofMount))) {
		t.Errorf("the mount serves other metrics than .stats has:\n%s", strings.Join(scraped, "\n"))
	}
	shown = append(shown, ofMount...)

	root, err := harness.Root()
	check(t, err)
	catalogue, err := os.ReadFile(filepath.Join(root, "docs", "reference", "metrics.md"))
	check(t, err)
	listed := regexp.MustCompile("(?m)^\\| `\\w+` \\|.*$").FindAllString(string(catalogue), -1)
	for _, line := range shown {
		if !slices.Contains(listed, line) {
			t.Errorf("docs/reference/metrics.md lacks this line:\n%s", line)
		}
	}
	for _, line := range listed {
		if !slices.Contains(shown, line) {
			t.Errorf("docs/reference/metrics.md has a line that is of no metric, or not as the metric is:\n%s", line)
		}
	}
}

// metricLines are the lines of the catalogue for a page of metrics.
func metricLines(t *testing.T, page string) (lines []string) {
	t.Helper()
	parser := expfmt.NewTextParser(prometheus.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(page))
	check(t, err)
	for name, f := range families {
		if strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_") {
			continue
		}
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, "`"+l.GetName()+"`")
		}
		slices.Sort(labels)
		line := fmt.Sprintf("| `%s` | %s | %s | %s |", name, strings.ToLower(f.GetType().String()), strings.Join(labels, ", "), f.GetHelp())
		lines = append(lines, strings.Replace(line, "|  |", "| |", 1))
	}
	if len(lines) < 10 {
		t.Fatalf("only %d metrics are in:\n%s", len(lines), page)
	}
	return lines
}
