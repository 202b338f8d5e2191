package apigate

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/skshohagmiah/bucketdb/integration/harness"
)

const startTimeout = time.Minute

func TestRoutesAndMetricsAreKept(t *testing.T) {
	t.Parallel()
	before := must(t, readDescription).Served
	before.require(t, "route PUT /objects/{}/{}", "route POST /cluster/upgrade/finish", "node metric bucketdb_ready (gauge)",
		`node metric bucketdb_http_requests_total{route="PutObject"}`, "mount metric bucketdb_mount_cache_bytes (gauge)")
	report(t, before.missingFrom(scrapeNode(t, must(t, currentBinary), before)), droppedServed...)
}

// Some metrics appear only with a feature that scrapeNode does not use, such as a mirror, or cannot,
// such as --notify. TestMetricsCatalogue uses those, and keeps the catalogue equal to what it sees.
func TestCataloguedMetricsAreKept(t *testing.T) {
	t.Parallel()
	before := must(t, readDescription).Catalogued
	before.require(t, "label bucket of metric bucketdb_mirror_lag_seconds", "metric bucketdb_mount_notify_calls_total (counter)")
	report(t, before.missingFrom(cataloguedMetrics(t, must(t, harness.Root))))
}

var catalogueRow = regexp.MustCompile("(?m)^\\| `(bucketdb_\\w+)` \\| (\\w+) \\|([^|]*)")

// cataloguedMetrics returns the metrics in a module's docs/reference/metrics.md, with their types and labels.
func cataloguedMetrics(t *testing.T, module string) names {
	page, err := os.ReadFile(filepath.Join(module, "docs", "reference", "metrics.md"))
	check(t, err)
	found := names{}
	for _, row := range catalogueRow.FindAllStringSubmatch(string(page), -1) {
		found[fmt.Sprintf("metric %s (%s)", row[1], row[2])] = true
		for label := range strings.FieldsSeq(row[3]) {
			found[fmt.Sprintf("label %s of metric %s", strings.Trim(label, "`,"), row[1])] = true
		}
	}
	return found
}

func TestHTTPGateReportsBreaks(t *testing.T) {
	// Not parallel: closing an httptest.Server closes the default transport's connections.
	scrape := func(metrics string, routes ...string) names {
		mux := http.NewServeMux()
		for _, route := range routes {
			mux.HandleFunc(route, func(http.ResponseWriter, *http.Request) {})
		}
		mux.HandleFunc("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"paths": {"/a/{id}": {}, "/b": {}}}`)
		})
		mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, metrics) })
		server := httptest.NewServer(mux)
		defer server.Close()
		found := names{}
		addRoutes(t, found, server.URL)
		addMetrics(t, found, "node", server.URL)
		return found
	}
	before := scrape("bucketdb_a 1\n# TYPE bucketdb_b gauge\nbucketdb_b 1\nbucketdb_c{state=\"up\"} 1\n",
		"PUT /a/{id}", "DELETE /a/{id}", "POST /b")
	after := scrape("# TYPE bucketdb_b counter\nbucketdb_b 1\nbucketdb_c{status=\"up\"} 1\nbucketdb_new 1\n",
		"PUT /a/{name}", "PATCH /a/{name}")
	expectBreaks(t, before.missingFrom(after), "route DELETE /a/{}", "route POST /b",
		"bucketdb_a (untyped)", "bucketdb_b (gauge)", `bucketdb_c{state="up"}`)
}

// scrapeNode runs a node and a mount of it, and returns their routes and metrics. It waits for the
// expected ones, since some series appear only once a background job has started.
func scrapeNode(t *testing.T, binary string, expected names) names {
	node, err := harness.NewNode(binary, t.TempDir())
	check(t, err)
	s3 := must(t, harness.FreeAddress)
	node.Env = []string{"BUCKETDB_S3=" + s3, "BUCKETDB_ALLOW_ANONYMOUS=true"} // the mount may run as another user
	check(t, node.Launch())
	defer func() { check(t, node.Kill()) }()
	if err := node.Ready(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, node.Log(4<<10))
	}
	awaitLateMetrics(t, node.URL(), "http://"+s3)
	found := names{}
	addRoutes(t, found, node.URL())
	addMetrics(t, found, "node", node.URL())
	url, stop := startMount(t, binary, node.URL())
	defer stop()
	_ = harness.Poll(t.Context(), startTimeout, func() error { // the caller reports what is missing
		if addMetrics(t, found, "mount", url); len(expected.missingFrom(found)) == 0 {
			return nil
		}
		addMetrics(t, found, "node", node.URL())
		return errors.New("not all have appeared")
	})
	return found
}

// awaitLateMetrics waits for the S3 and lifecycle metrics, which a node registers after it becomes ready.
func awaitLateMetrics(t *testing.T, api, s3 string) {
	response, err := (&http.Client{Timeout: startTimeout}).Head(s3)
	if err != nil {
		t.Fatalf("the node does not serve S3 at the address in BUCKETDB_S3: %v", err)
	}
	response.Body.Close()
	const last = "bucketdb_lifecycle_failures_total"
	check(t, harness.Poll(t.Context(), startTimeout, func() error {
		page, err := get(api + "/metrics")
		if err == nil && !bytes.Contains(page, []byte(last)) {
			return errors.New("node metric " + last + " is missing")
		}
		return err
	}))
}

var pathParameter = regexp.MustCompile(`\{[^}]*\}`)

// addRoutes asks the router which methods it allows on each path of the OpenAPI document. A test of
// package server keeps that document complete.
func addRoutes(t *testing.T, found names, url string) {
	raw, err := get(url + "/openapi.json")
	check(t, err)
	var document struct{ Paths map[string]json.RawMessage }
	check(t, json.Unmarshal(raw, &document))
	for path := range document.Paths {
		request, err := http.NewRequestWithContext(t.Context(), "PROBE", url+pathParameter.ReplaceAllString(path, "1"), nil)
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		response.Body.Close()
		for method := range strings.FieldsSeq(strings.ReplaceAll(response.Header.Get("Allow"), ",", " ")) {
			found["route "+method+" "+pathParameter.ReplaceAllString(path, "{}")] = true
		}
	}
}

// addMetrics records each metric with its type, and each value of each of its labels.
func addMetrics(t *testing.T, found names, process, url string) {
	page, err := get(url + "/metrics")
	check(t, err)
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	check(t, err)
	for name, family := range families {
		if prefix, _, _ := strings.Cut(name, "_"); prefix != "bucketdb" { // a library decides which of these exist
			found[fmt.Sprintf("%s metric %s_*", process, prefix)] = true
			continue
		}
		found[fmt.Sprintf("%s metric %s (%s)", process, name, strings.ToLower(family.GetType().String()))] = true
		for _, metric := range family.GetMetric() {
			for _, label := range metric.GetLabel() {
				value := label.GetValue()
				if name == "bucketdb_build_info" { // each release has its own
					value = "*"
				}
				found[fmt.Sprintf("%s metric %s{%s=%q}", process, name, label.GetName(), value)] = true
			}
		}
	}
}

func get(url string) ([]byte, error) {
	response, err := (&http.Client{Timeout: startTimeout}).Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", url, response.Status)
	}
	return io.ReadAll(response.Body)
}
