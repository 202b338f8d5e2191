package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// metricsPage describes a node that has served n times 100 GETs: 50 within 1 ms, 40 within 4 ms
// and 10 within 16 ms, of which 5 failed. A long poll ended with each hundred.
func metricsPage(n int) string {
	const get = `method="GET",route="/objects"`
	return fmt.Sprintf(`# TYPE bucketdb_http_request_seconds histogram
bucketdb_http_request_seconds_bucket{`+get+`,le="0.001"} %d
bucketdb_http_request_seconds_bucket{`+get+`,le="0.004"} %d
bucketdb_http_request_seconds_bucket{`+get+`,le="0.016"} %d
bucketdb_http_request_seconds_bucket{`+get+`,le="+Inf"} %[3]d
bucketdb_http_request_seconds_count{`+get+`} %[3]d
bucketdb_http_request_seconds_sum{`+get+`} %g
bucketdb_http_request_seconds_count{method="GET",route="/events"} %d
bucketdb_http_request_seconds_sum{method="GET",route="/events"} %[3]d
bucketdb_http_requests_total{`+get+`,status="5xx"} %[6]d
bucketdb_http_requests_total{`+get+`,status="4xx"} %[3]d
bucketdb_http_requests_in_flight 3
process_cpu_seconds_total %[5]d
`, 50*n, 90*n, 100*n, 0.2*float64(n), n, 5*n)
}

func TestTopRates(t *testing.T) {
	t.Parallel()
	node := func(name string, before, after int) *topSource {
		var pages [2]samples
		for i, n := range []int{before, after} {
			var err error
			if pages[i], err = parseSamples(strings.NewReader(metricsPage(n))); err != nil {
				t.Fatal(err)
			}
		}
		return &topSource{name: name, rates: pages[1].ratesSince(pages[0], 2*time.Second)}
	}
	r := clusterReport([]*topSource{node("busy", 7, 9), node("restarted", 7, 4), node("idle", 7, 7), {name: "down", err: io.EOF}})
	for name, pair := range map[string][2]float64{
		"busy": {r.Nodes[0].Rate, 100}, "restarted": {r.Nodes[1].Rate, 200}, "idle": {r.Nodes[2].P99, 0},
		"rate": {r.Total.Rate, 300}, "errors": {r.Total.Errors, 15}, "active": {r.Total.Active, 6}, "CPU": {r.Total.CPU, 3},
		"mean": {r.Total.Mean, 0.002}, "p50": {r.Total.P50, 0.001}, "p99": {r.Total.P99, 0.0148},
	} {
		if !(math.Abs(pair[0]-pair[1]) < 1e-9) {
			t.Errorf("%s is %v, want %v", name, pair[0], pair[1])
		}
	}
	if r.Nodes[3].Error == "" || len(r.Operations) != 1 || r.Operations[0].Operation != "GET /objects" {
		t.Errorf("report: %+v", r)
	}
}

func TestTopSeesRequestsOfNode(t *testing.T) {
	s := newSession(t)
	a := &app{io: streams{err: io.Discard}, env: noEnv, endpoints: []string{s.node}, logLevel: "info", logFormat: "text"}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var puts, received bool // a node counts a request after its response, so perhaps in a later report
	err := a.top(ctx, nil, leastTopInterval, 0, func(r topReport) error {
		puts = puts || slices.ContainsFunc(r.Operations, func(op topOperation) bool { return op.Operation == "PUT /objects/:bucket/*key" && op.P99 > 0 })
		if received = received || r.Nodes[0].Received > 0; puts && received {
			return io.EOF
		}
		s.put("box", "key")
		return nil
	})
	if err != io.EOF {
		t.Errorf("saw a PUT: %v, its bytes: %v: %v", puts, received, err)
	}
	s.fails(exitUsage, "--interval is 0s", "top", "--interval", "0s")
	s.fails(exitUsage, "--count is -1", "top", "--count=-1")
	s.fails(exitFailure, "not the mount point", "top", t.TempDir())
}

func TestTopReachesAdvertisedNodes(t *testing.T) {
	t.Parallel()
	other := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, metricsPage(1)) }))
	defer other.Close()
	first := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/metrics" {
			fmt.Fprint(w, metricsPage(1))
			return
		}
		_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n1", Nodes: []api.ClusterNode{
			{ID: "n1"}, {ID: "n2", API: other.Listener.Addr().String()}, {ID: "n3"}, {ID: "n4", State: "removed"}}})
	}))
	defer first.Close()
	code, out, errs := command(t, first.URL, "top", "--interval", "10ms", "-n", "2")
	for text, times := range map[string]int{"\nn1 ": 2, "\nn2 ": 2, "\ntotal ": 2, "n3: it advertises no API address": 2, "n4": 0, "\x1b": 0} {
		if code != exitOK || strings.Count(out, text) != times {
			t.Errorf("exit code %d; want %q %d times in:\n%s%s", code, text, times, out, errs)
		}
	}
	var r topReport
	_, out, errs = command(t, first.URL, "top", "--interval", "10ms", "-n", "1", "--json")
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Nodes) != 3 || r.Total.Active != 4 {
		t.Errorf("%v: %s%s", err, out, errs)
	}
}

func TestAdvertisedURLKeepsTheScheme(t *testing.T) {
	t.Parallel()
	for via, want := range map[string]string{"a:1": "http://b:2", "https://a:1/": "https://b:2", "HTTPS://a:1": "HTTPS://b:2"} {
		if got := advertisedURL(api.ClusterNode{API: "b:2"}, via); got != want {
			t.Errorf("through %s: %s, want %s", via, got, want)
		}
	}
}

func TestTopFailsIfAReportHadNoNode(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	node := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != "/metrics":
			_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n1", Nodes: []api.ClusterNode{{ID: "n1"}}})
		case scrapes.Add(1) == 2:
			fmt.Fprint(w, "not metrics\n")
		default:
			fmt.Fprint(w, metricsPage(1))
		}
	}))
	defer node.Close()
	code, out, errs := command(t, node.URL, "top", "--interval", "10ms", "-n", "3")
	if code == exitOK || strings.Count(out, "NODE") != 3 || !strings.Contains(errs, "no node responded for report 1") {
		t.Errorf("exit code %d:\n%s%s", code, out, errs)
	}
}
