// Package monitor serves the metrics and the diagnosis of a node, even while it starts.
package monitor

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/skshohagmiah/bucketdb/internal/diagnose"
	"github.com/skshohagmiah/bucketdb/internal/digest"
	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/cluster"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// Node is what the package uses of the node.
type Node interface {
	DelegationStats() replication.DelegationStats
	FailingWebhooks() map[string]bool
	LocalJobs() []api.Job
	Status(ctx context.Context) (replication.Status, error)
	Users(ctx context.Context) (*control.Users, error)
	View(ctx context.Context) (*replication.Overview, error)
}

// Monitor holds the server's metrics, and reads the node's when they are requested. It is safe for
// concurrent use.
type Monitor struct {
	Registry *prometheus.Registry
	Received prometheus.Counter
	InFlight prometheus.Gauge

	requests *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	sent     *prometheus.CounterVec
	attached func() Node
	log      *diagnose.Log
	settings string
}

// New returns a Monitor. attached returns nil while the node starts. The log, which may be nil, and
// the settings go into the diagnosis.
func New(attached func() Node, log *diagnose.Log, settings string) *Monitor {
	m := &Monitor{attached: attached, log: log, settings: settings,
		Registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_http_requests_total",
			Help: "Requests served, by method, route and status class."}, []string{"method", "route", "status"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "bucketdb_http_request_seconds",
			Help: "Time from the request's header to the end of the response.", Buckets: prometheus.ExponentialBuckets(0.0001, 4, 10)}, []string{"method", "route"}),
		sent: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_http_sent_bytes_total",
			Help: "Bytes of response bodies."}, []string{"method", "route"}),
		Received: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_http_received_bytes_total", Help: "Bytes of object and file data received."}),
		InFlight: prometheus.NewGauge(prometheus.GaugeOpts{Name: "bucketdb_http_requests_in_flight", Help: "Requests being served now."}),
	}
	build := prometheus.NewGauge(prometheus.GaugeOpts{Name: "bucketdb_build_info",
		Help: "Always 1; the label is the version that this node runs.", ConstLabels: prometheus.Labels{"version": formats.Release}})
	build.Set(1)
	for algorithm, hashed := range map[string]func() int64{"sha256": digest.SHA256Bytes, "md5": digest.MD5Bytes} {
		m.Registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_hashed_bytes_total",
			Help: "Bytes of content that this process has hashed, by algorithm (sha256, md5).", ConstLabels: prometheus.Labels{"algorithm": algorithm}},
			func() float64 { return float64(hashed()) }))
	}
	m.Registry.MustRegister(m.requests, m.seconds, m.sent, m.Received, m.InFlight, build, collector{m},
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Route are the figures of one route, looked up once.
type Route struct {
	classes [6]prometheus.Counter // by first digit of the status
	seconds prometheus.Observer
	sent    prometheus.Counter
}

// Route returns the metrics of a route.
func (m *Monitor) Route(method, route string) *Route {
	r := &Route{seconds: m.seconds.WithLabelValues(method, route), sent: m.sent.WithLabelValues(method, route)}
	for class := 1; class < len(r.classes); class++ {
		r.classes[class] = m.requests.WithLabelValues(method, route, strconv.Itoa(class)+"xx")
	}
	return r
}

// Observe counts a request that has ended.
func (r *Route) Observe(status int, took time.Duration, sent int) {
	if class := status / 100; class > 0 && class < len(r.classes) {
		r.classes[class].Inc()
	}
	r.seconds.Observe(took.Seconds())
	if sent > 0 {
		r.sent.Add(float64(sent))
	}
}

// Page returns the handler of GET /metrics.
func (m *Monitor) Page() rest.Handler {
	page := promhttp.HandlerFor(m.Registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
	return func(c *gin.Context) error {
		page.ServeHTTP(c.Writer, c.Request)
		return nil
	}
}

// collector reports the node's status.
type collector struct{ of *Monitor }

var (
	readyDesc   = newDesc("ready", "1 when the node is serving; 0 while it starts, is faulty, has damaged metadata or a stopped replica, or has lost contact with the majority.")
	faultDesc   = newDesc("fault", "1 if this node sees that a node half works or is down; with a peer, that the link between the two fails.", "node", "peer")
	recallsDesc = newDesc("delegation_recall_seconds", "Time for which changes waited for a recall on this node.")
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("bucketdb_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	send := func(m prometheus.Metric) { out <- m.Desc() }
	emitStatus(send, replication.Status{Stored: replication.Stored{ChunkBytes: 1}}) // so that none is omitted
	emitHealth(send, api.Cluster{Tolerance: new(api.Tolerance)})
	emitDelegations(send, replication.DelegationStats{})
	emitJobs(send, []api.Job{{}})
	emitFailingWebhooks(send, map[string]bool{"": false})
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	node := c.of.attached()
	if node == nil {
		out <- prometheus.MustNewConstMetric(readyDesc, prometheus.GaugeValue, 0)
		return
	}
	collect := func(m prometheus.Metric) { out <- m }
	emitDelegations(collect, node.DelegationStats())
	emitJobs(collect, node.LocalJobs())
	emitFailingWebhooks(collect, node.FailingWebhooks())
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if st, err := node.Status(ctx); err != nil {
		out <- prometheus.NewInvalidMetric(readyDesc, err)
	} else {
		emitStatus(collect, st)
		emitHealth(collect, cluster.Summarize(ctx, st, node.View))
		emitMirrors(collect, st.Mirrors)
		emitCoverage(collect, st)
	}
}

// emitter receives the metrics of one collection.
type emitter func(prometheus.Metric)

func (e emitter) gauge(name string, v int64, help string) {
	e(prometheus.MustNewConstMetric(newDesc(name, help), prometheus.GaugeValue, float64(v)))
}

func (e emitter) counter(name string, v int64, help string) {
	e(prometheus.MustNewConstMetric(newDesc(name, help), prometheus.CounterValue, float64(v)))
}

// gauges emits a gauge for each value of a label.
func (e emitter) gauges(name, label string, values map[string]uint64, help string) {
	desc := newDesc(name, help, label)
	for value, v := range values {
		e(prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(v), value))
	}
}

func emitDelegations(e emitter, stats replication.DelegationStats) {
	e(prometheus.MustNewConstSummary(recallsDesc, uint64(stats.Waits), stats.Waited.Seconds(), nil))
	e.counter("delegation_grants_total", int64(stats.Grants), "Directories that this node has delegated to mounts.")
	e.counter("delegation_recalls_total", int64(stats.Recalls), "Delegations that this node has recalled.")
	e.gauge("delegated_inodes", int64(stats.Inodes), "Directories and files that this node has delegated now.")
}

func emitFailingWebhooks(e emitter, buckets map[string]bool) {
	values := map[string]uint64{}
	for name, failing := range buckets {
		values[name] = uint64(oneIf(failing))
	}
	e.gauges("webhook_failing", "bucket", values, "1 if a bucket's receiver has failed to take an event from this node for five minutes.")
}

func emitMirrors(e emitter, mirrors []api.Mirror) {
	lag, success, failure := map[string]uint64{}, map[string]uint64{}, map[string]uint64{}
	var behind, failing int64
	for _, m := range mirrors {
		lag[m.Bucket], success[m.Bucket], failure[m.Bucket] = uint64(m.LagSeconds), uint64(max(0, m.LastSuccess.Unix())), uint64(max(0, m.LastErrorAt.Unix()))
		if m.Behind {
			behind++
		}
		if m.Failing {
			failing++
		}
	}
	e.gauge("mirrors_behind", behind, "Mirrors, from or to this cluster, whose lag exceeds two intervals and half a minute.")
	e.gauge("mirrors_failing", failing, "Mirrors whose latest attempt failed.")
	e.gauges("mirror_lag_seconds", "bucket", lag, "Seconds since a mirror's source was as its target shows it.")
	e.gauges("mirror_last_success_timestamp_seconds", "bucket", success, "Unix time of a mirror's last complete round; 0 if never.")
	e.gauges("mirror_last_error_timestamp_seconds", "bucket", failure, "Unix time of a mirror's last failure; 0 if never.")
}

func emitCoverage(e emitter, st replication.Status) {
	const maxSeries = 500
	names := map[string]uint64{}
	var count, failing int64
	for _, b := range st.Unmirrored {
		if !b.Excluded {
			if count++; count <= maxSeries {
				names[b.Name] = 1
			}
		}
	}
	if st.Outbound != nil && st.Outbound.Error != "" {
		failing = 1
	}
	e.gauge("buckets_unmirrored", count, "Buckets that have no mirror and are not excluded from one, if the cluster has a remote.")
	e.gauges("bucket_unmirrored", "bucket", names, "1 for each of the first 500 buckets that bucketdb_buckets_unmirrored counts.")
	e.gauge("site_mirror_failing", failing, "1 if the mirror of all buckets cannot send the configuration, or add a bucket.")
	budget := cmp.Or(st.Budget, new(api.SiteBudget))
	e.gauge("site_budget_bytes", budget.Bytes, "Space that the live and deleted buckets of the accepted site share; 0 if there is no such site.")
	e.gauge("site_budget_used_bytes", budget.Used, "The part of bucketdb_site_budget_bytes that they take.")
}

// emitFaults emits a gauge for each member, and for each link that is faulty.
func emitFaults(e emitter, st replication.Status) {
	faulty := map[[2]string]float64{{st.Node}: 0}
	for _, n := range st.Nodes {
		if n.State != "removed" {
			faulty[[2]string{n.ID}] = 0
		}
	}
	for _, f := range st.Faults {
		faulty[[2]string{f.Node, f.Peer}] = 1
	}
	for at, v := range faulty {
		e(prometheus.MustNewConstMetric(faultDesc, prometheus.GaugeValue, v, at[0], at[1]))
	}
}

func emitStatus(e emitter, st replication.Status) {
	applied := int64(0)
	for _, p := range st.Partitions {
		applied += int64(p.Applied)
	}
	disks := map[string]uint64{"ok": 0, "draining": 0, "failed": 0, "missing": 0, "unused": 0}
	for _, d := range st.Disks {
		disks[d.State]++
	}
	nodes := map[string]uint64{"joining": 0, "up": 0, "draining": 0, "gone": 0, "removed": 0}
	for _, n := range st.Nodes {
		nodes[n.State]++
	}
	upgrade := map[string]uint64{}
	for _, state := range replication.UpgradeStates() {
		upgrade[string(state)] = 0
	}
	if st.Upgrade != "" {
		upgrade[string(st.Upgrade)] = 1
	}
	e(prometheus.MustNewConstMetric(readyDesc, prometheus.GaugeValue, oneIf(st.Ready)))
	if st.Stored != (replication.Stored{}) {
		e.gauges("stored_bytes", "kind", map[string]uint64{"chunks": uint64(st.Stored.ChunkBytes), "metadata": uint64(st.Stored.MetadataBytes)},
			"Bytes of this node's own files, by kind (chunks, metadata).")
	}
	e.gauges("capacity_bytes", "state", map[string]uint64{"total": st.Usage.TotalBytes, "free": st.Usage.FreeBytes},
		"Bytes of the storage paths, by state (total, free).")
	e.gauges("capacity_inodes", "state", map[string]uint64{"total": st.Usage.TotalInodes, "free": st.Usage.FreeInodes},
		"Inodes of the storage paths, by state (total, free).")
	e.gauges("disks", "state", disks, "Data disks of this node, by state (ok, draining, failed, missing, unused).")
	e.gauges("nodes", "state", nodes, "Nodes in the cluster, by state (joining, up, draining, gone, removed).")
	e.gauges("upgrade_state", "state", upgrade, "1 for the state of the upgrade as this node sees it (mixed, pending, held, finishing, finished), and 0 for the others.")
	e.gauges("moves_left", "what", map[string]uint64{"partitions": uint64(st.Progress.PartitionsLeft), "chunk_groups": uint64(st.Progress.GroupsLeft)},
		"Items not in their planned location (partitions, chunk_groups), according to this node's map.")
	emitFaults(e, st)
	emitMetadata(e, st.Metadata)
	e.gauge("partitions", int64(len(st.Partitions)), "Raft groups on this node.")
	e.counter("applied_index_sum", applied, "Sum of the applied Raft indexes of all partitions; its rate is the rate of changes.")
	e.gauge("map_epoch", int64(st.Epoch), "Epoch of this node's cluster map.")
	e.gauge("under_replicated_chunks", st.Chunks.UnderReplicated, "Live chunks missing from this node at its last comparison, minus those fetched since.")
	e.counter("corrupt_chunks_total", st.Chunks.Corrupt, "Damaged copies and shards found on this node since it started.")
	e.gauge("lost_chunks", st.Chunks.Lost, "Live chunks for which this node found no intact copy on any node.")
	recounting := int64(0)
	if st.Progress.Recount != nil {
		recounting = 1
	}
	e.gauge("recounting", recounting, "1 from a recovery until all link counts and chunk references have been raised; no space is freed meanwhile.")
	e.counter("repaired_chunks_total", st.Chunks.Repaired, "Copies and shards that this node has fetched for repairs and moves since it started.")
	e.counter("repairs_failed_total", st.Chunks.Failed, "Repairs on this node that failed repeatedly since it started; later comparisons retry them.")
	e.counter("repaired_bytes_total", st.Chunks.RepairedBytes, "Bytes received over the network for repairs since this node started.")
	e.counter("moved_chunks_total", st.Chunks.Dropped, "Chunks that have moved off this node since it started.")
	e.gauge("last_scrub_timestamp_seconds", st.Chunks.Scrubbed, "Unix time at which this node last finished verifying all its chunks; 0 if never.")
	e.gauge("verified_since_timestamp_seconds", st.Chunks.VerifiedSince, "Unix time after which every chunk of this node was verified or written; 0 if unknown.")
	e.gauge("dead_chunk_bytes", st.DeadChunkBytes, "Estimated bytes of stored chunks that no file uses, before replication, in the partitions that this node leads.")
	e.counter("directory_splits_total", st.Splits, "Directories, and fragments of them, that this node has split since it started.")
	e.gauge("repair_rate_bytes", st.Chunks.Rate, "Bytes per second that this node may now fetch for repairs, and separately for moves.")
	e.gauge("chunk_bytes_to_go", st.Chunks.BytesToGo, "Bytes missing from this node, plus an estimate of those yet to move to it.")
	e.gauge("repairs_waiting", int64(st.Chunks.Waiting), "Copies known to be missing or damaged and not yet repaired.")
	e.gauge("lock_sessions", int64(st.Locks.Sessions), "Mounts and other clients that may hold file locks, as seen by this node.")
	e.gauge("lock_waits", int64(st.Locks.Waiting), "Requests waiting for a lock in the partitions that this node leads.")
	e.counter("locks_granted_total", st.Locks.Granted, "Locks granted through this node.")
	e.counter("lock_deadlocks_total", st.Locks.Deadlocks, "Lock waits that this node aborted because of a deadlock.")
	e.counter("lock_sessions_expired_total", st.Locks.Expired, "Silent sessions that this node ended because their locks were wanted, or after a day.")
	e.gauge("clock_skew_seconds", int64(st.Clock.Skew/time.Second), "How far this node's system clock is ahead of the other nodes, or on a lone node of the time that it has counted.")
	e.gauge("clock_distrusted", int64(oneIf(st.Clock.Doubt != "")), "1 while this node doubts the date, and so deletes nothing by age.")
	e.gauge("snapshot_schedules_failing", int64(st.FailingSchedules), "Buckets whose snapshot schedule failed at its latest attempt; only the leader of the control group counts them.")
	e.gauge("webhook_events_waiting", st.Webhooks.Waiting, "Undelivered webhook events in the partitions that this node leads.")
	e.counter("webhook_events_delivered_total", st.Webhooks.Delivered, "Webhook events delivered by this node.")
	e.counter("webhook_failures_total", st.Webhooks.Failed, "Failed webhook delivery attempts by this node; they are retried.")
	e.counter("webhook_events_dropped_total", st.Webhooks.Dropped, "Webhook events that this node dropped because they were too old or too many.")
}
