package top

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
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
	node := func(name string, before, after int) *source {
		var pages [2]samples
		for i, n := range []int{before, after} {
			var err error
			if pages[i], err = parseSamples(strings.NewReader(metricsPage(n))); err != nil {
				t.Fatal(err)
			}
		}
		return &source{name: name, rates: pages[1].ratesSince(pages[0], 2*time.Second)}
	}
	r := clusterReport([]*source{node("busy", 7, 9), node("restarted", 7, 4), node("idle", 7, 7), {name: "down", err: io.EOF}})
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
	s := testnode.New(t)
	dial := func(endpoint string, _ time.Duration) (*api.Client, error) { return s.At(endpoint).Client, nil }
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var puts, received bool // a node counts a request after its response, so perhaps in a later report
	err := SampleCluster(ctx, []string{s.Addr}, dial, Options{Interval: 10 * time.Millisecond}, func(r Report) error {
		puts = puts || slices.ContainsFunc(r.Operations, func(op Operation) bool { return op.Operation == "PUT /objects/:bucket/*key" && op.P99 > 0 })
		if received = received || r.Nodes[0].Received > 0; puts && received {
			return io.EOF
		}
		s.Put("box", "key")
		return nil
	})
	if err != io.EOF {
		t.Errorf("saw a PUT: %v, its bytes: %v: %v", puts, received, err)
	}
}
