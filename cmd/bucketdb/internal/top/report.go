package top

import (
	"cmp"
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
)

// Report covers one interval. It has either Mount or the other fields.
type Report struct {
	Time       time.Time   `json:"time"`
	Mount      *Mount      `json:"mount,omitempty"`
	Nodes      []Node      `json:"nodes,omitempty"`
	Total      *Node       `json:"total,omitempty"`      // of the nodes that responded
	Operations []Operation `json:"operations,omitempty"` // the busiest first
	Users      []Tenant    `json:"users,omitempty"`      // likewise
	Buckets    []Tenant    `json:"buckets,omitempty"`    // likewise
}

// series identifies a sample by the labels that top uses.
type series struct {
	name      string
	operation string // method and route
	label     string // the value of le, status, by or kind
	tenant    string // the value of user or bucket
}

func (s series) isCounter() bool {
	return slices.Contains([]string{"total", "bucket", "sum", "count"}, s.name[strings.LastIndexByte(s.name, '_')+1:])
}

// samples are the values of a metrics page, or rates that were derived from two.
type samples map[series]float64

// idleRoutes wait by design, or are top's own; their latencies would hide all others.
var idleRoutes = []string{"/events", "/fs/inodes/:inode/locks/wait", "/fs/sessions/:session/recalls", "/fs/delegations/renew", "/metrics"}

func parseSamples(page io.Reader) (samples, error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(page)
	if err != nil {
		return nil, err
	}
	if families["bucketdb_http_requests_in_flight"] == nil && families["bucketdb_mount_operation_seconds"] == nil {
		return nil, errors.New("they are not those of BucketDB")
	}
	vector, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, slices.Collect(maps.Values(families))...)
	all := samples{}
	for _, s := range vector {
		m, value := s.Metric, float64(s.Value)
		if !slices.Contains(idleRoutes, string(m["route"])) && !math.IsNaN(value) && !math.IsInf(value, 0) {
			operation := strings.TrimSpace(string(m["method"] + " " + m["route"]))
			label, tenant := cmp.Or(m["le"], m["status"], m["by"], m["kind"]), cmp.Or(m["user"], m["bucket"])
			all[series{string(m[model.MetricNameLabel]), operation, string(label), string(tenant)}] += value
		}
	}
	return all, err
}

// ratesSince returns the counters as increases per second, and the gauges as they are.
func (s samples) ratesSince(previous samples, elapsed time.Duration) samples {
	if cpu := (series{name: "process_cpu_seconds_total"}); s[cpu] < previous[cpu] {
		previous = nil // the process has restarted, and all its counters with it
	}
	rates := make(samples, len(s))
	for key, value := range s {
		if previous.mayOmit(key) {
			continue // its whole count would look like one interval's
		}
		if key.isCounter() {
			value = max(0, value-previous[key]) / elapsed.Seconds()
		}
		rates[key] = value
	}
	return rates
}

// byLabel sums a metric over all operations, for each value of its label.
func (s samples) byLabel(name string) map[string]float64 {
	sums := map[string]float64{}
	for key, value := range s {
		if key.name == name {
			sums[key.label] += value
		}
	}
	return sums
}

// sum is for a metric that has no label besides the operation.
func (s samples) sum(name string) float64 { return s.byLabel(name)[""] }

// Requests describes the requests that ended in an interval. Without any, it has no latencies.
type Requests struct {
	Rate   float64 `json:"ops_per_second"`
	Errors float64 `json:"errors_per_second"`
	Mean   float64 `json:"mean_seconds,omitempty"`
	P50    float64 `json:"p50_seconds,omitempty"`
	P99    float64 `json:"p99_seconds,omitempty"`
}

func (s samples) requests(histogram string, errors float64) Requests {
	r := Requests{Rate: s.sum(histogram + "_count"), Errors: errors}
	if r.Rate > 0 {
		buckets := map[float64]float64{}
		for le, n := range s.byLabel(histogram + "_bucket") {
			if bound, err := strconv.ParseFloat(le, 64); err == nil && !math.IsInf(bound, 0) {
				buckets[bound] = n
			}
		}
		r.Mean, r.P50, r.P99 = s.sum(histogram+"_sum")/r.Rate, valueAtRank(buckets, 0.5*r.Rate), valueAtRank(buckets, 0.99*r.Rate)
	}
	return r
}

// valueAtRank interpolates linearly in cumulative buckets, as Prometheus does. Beyond the last
// bucket it returns that one's bound.
func valueAtRank(buckets map[float64]float64, rank float64) float64 {
	var lower, below float64
	for _, bound := range slices.Sorted(maps.Keys(buckets)) {
		if n := buckets[bound]; n >= rank {
			return lower + (bound-lower)*(rank-below)/(n-below)
		}
		lower, below = bound, buckets[bound]
	}
	return lower
}

func (s samples) httpRequests() Requests {
	return s.requests("bucketdb_http_request_seconds", s.byLabel("bucketdb_http_requests_total")["5xx"])
}

// Process is the resource use of a node or a mount.
type Process struct {
	CPU    float64 `json:"cpu_cores"`
	Memory float64 `json:"memory_bytes"`
}

func (s samples) process() Process {
	return Process{s.sum("process_cpu_seconds_total"), s.sum("process_resident_memory_bytes")}
}

// Node describes one node, or the sum of all.
type Node struct {
	Node  string `json:"node,omitempty"`
	Error string `json:"error,omitempty"` // why the figures are all 0
	Requests
	Received float64 `json:"received_bytes_per_second"`
	Sent     float64 `json:"sent_bytes_per_second"`
	Active   float64 `json:"active_requests"`
	Process
}

func (s samples) node(id string) Node {
	return Node{Node: id, Requests: s.httpRequests(), Process: s.process(), Active: s.sum("bucketdb_http_requests_in_flight"),
		Received: s.sum("bucketdb_http_received_bytes_total"), Sent: s.sum("bucketdb_http_sent_bytes_total")}
}

// Operation describes the requests of one method and route.
type Operation struct {
	Operation string `json:"operation"`
	Requests
}

func clusterReport(nodes []*source) Report {
	r, total, operations := Report{Time: time.Now()}, samples{}, map[string]samples{}
	for _, n := range nodes {
		if n.err != nil {
			r.Nodes = append(r.Nodes, Node{Node: n.name, Error: cli.Message(n.err)})
			continue
		}
		if own := (series{name: "bucketdb_http_requests_in_flight"}); n.rates[own] > 0 {
			n.rates[own]-- // the request for the metrics
		}
		r.Nodes = append(r.Nodes, n.rates.node(n.name))
		for key, value := range n.rates {
			total[key] += value
		}
	}
	r.Total, r.Users, r.Buckets = new(total.node("")), total.tenants("user"), total.tenants("bucket")
	for key, value := range total {
		if operations[key.operation] == nil {
			operations[key.operation] = samples{}
		}
		operations[key.operation][key] = value
	}
	for name, s := range operations {
		if requests := s.httpRequests(); requests.Rate > 0 {
			r.Operations = append(r.Operations, Operation{name, requests})
		}
	}
	slices.SortFunc(r.Operations, func(a, b Operation) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Operation, b.Operation))
	})
	return r
}

// Mount describes a mount.
type Mount struct {
	Requests
	Read        float64 `json:"read_bytes_per_second"`
	Written     float64 `json:"written_bytes_per_second"`
	Unflushed   float64 `json:"unflushed_bytes"`
	OpenFiles   float64 `json:"open_files"`
	CacheHits   float64 `json:"cache_hits_per_second"`
	CacheMisses float64 `json:"cache_misses_per_second"`
	Process
}

func mountReport(s samples) Report {
	const prefix = "bucketdb_mount_"
	return Report{Time: time.Now(), Mount: &Mount{
		Requests:    s.requests(prefix+"operation_seconds", s.byLabel(prefix + "operations_ended_total")["timeout"]),
		Read:        s.sum(prefix + "read_bytes_total"),
		Written:     s.sum(prefix + "written_bytes_total"),
		Unflushed:   s.sum(prefix + "unflushed_bytes"),
		OpenFiles:   s.sum(prefix + "open_files"),
		CacheHits:   s.sum(prefix + "cache_hits_total"),
		CacheMisses: s.sum(prefix + "cache_misses_total"),
		Process:     s.process(),
	}}
}
