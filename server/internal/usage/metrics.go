package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// maxLabels is how many users or buckets one metric has.
	maxLabels = 500
	// nearlyFull is the share of its quota from which a bucket has series before any larger one.
	nearlyFull = 0.8

	// readTimeout bounds a scrape's wait for the buckets' sizes.
	readTimeout = 2 * time.Second
	// The sizes are reused for restFactor times as long as they took to read.
	restFactor = 20
)

// Collector has the metrics by user and by bucket. It is safe for concurrent use.
type Collector struct {
	Node Node

	mu      wait.Mutex // guards the rest, and is held while the sizes are read
	buckets []api.UsageOfBucket
	omitted int
	err     error
	expires time.Time
}

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("bucketdb_"+name, help, labels, nil)
}

var omittedDesc = newDesc("series_omitted", "Users and buckets without series because of the limit of 500, by kind (user_traffic, bucket_traffic, bucket_size).", "kind")

// Describe implements prometheus.Collector. It describes nothing, because the series come and go.
func (*Collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. Sizes are the whole cluster's, so only one node has them.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	users, buckets := c.Node.TrafficTotals(maxLabels)
	emitTraffic(out, "user", users)
	emitTraffic(out, "bucket", buckets)
	if !c.Node.LeadsControlGroup() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if began := time.Now(); !began.Before(c.expires) {
		c.buckets, c.omitted, c.err = c.read()
		c.expires = time.Now().Add(restFactor * time.Since(began))
	}
	if c.err != nil {
		out <- prometheus.NewInvalidMetric(omittedDesc, c.err)
		return
	}
	out <- prometheus.MustNewConstMetric(omittedDesc, prometheus.GaugeValue, float64(c.omitted), "bucket_size")
	emitSizes(out, c.buckets)
}

func (c *Collector) read() (_ []api.UsageOfBucket, omitted int, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	buckets, err := c.Node.Buckets(ctx)
	if err != nil || len(buckets) == 0 {
		return nil, 0, err
	}
	stored, err := c.Node.StoredByBucket(ctx)
	if err != nil {
		return nil, 0, err
	}
	chosen := choose(buckets, stored)
	return describe(ctx, c.Node, chosen, stored), len(buckets) - len(chosen), nil
}

// choose returns the buckets that get series: the nearly full ones, and then the largest.
func choose(buckets []replication.Bucket, stored map[object.InodeID]replication.StoredInBucket) []replication.Bucket {
	slices.SortFunc(buckets, func(a, b replication.Bucket) int {
		x, y := figuresOf(a, stored[a.Root]), figuresOf(b, stored[b.Root])
		return cmp.Or(cmp.Compare(max(y.Fullness(), nearlyFull), max(x.Fullness(), nearlyFull)), cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(a.Name, b.Name))
	})
	return buckets[:min(len(buckets), maxLabels)]
}

func emitSizes(out chan<- prometheus.Metric, buckets []api.UsageOfBucket) {
	descs := map[string]*prometheus.Desc{}
	for _, b := range buckets {
		gauge := func(name string, value int64, help string) {
			if descs[name] == nil {
				descs[name] = newDesc(name, help, "bucket")
			}
			out <- prometheus.MustNewConstMetric(descs[name], prometheus.GaugeValue, float64(value), string(b.Bucket))
		}
		gauge("bucket_bytes", b.Bytes, "Bytes in a bucket, as its quota counts them.")
		gauge("bucket_files", b.Files, "Files and directories in a bucket, as its quota counts them.")
		if b.Versions != nil {
			gauge("bucket_versions", *b.Versions, "Noncurrent versions and delete markers in a bucket.")
		}
		gauge("bucket_snapshot_bytes", b.SnapshotBytes, "Bytes that only a bucket's snapshots retain.")
		gauge("bucket_upload_bytes", b.UploadBytes, "Bytes of a bucket's unfinished multipart uploads.")
		gauge("bucket_nameless_bytes", b.NamelessBytes, "Bytes of a bucket's removed files that may still be open.")
		gauge("bucket_quota_bytes", b.Quota.Bytes, "A bucket's quota of bytes; 0 if it has none.")
		gauge("bucket_quota_files", b.Quota.Files, "A bucket's quota of files and directories; 0 if it has none.")
		gauge("bucket_quota_snapshot_bytes", b.Quota.SnapshotBytes, "Bytes that a bucket's snapshots may retain; 0 if there is no limit.")
	}
}

func emitTraffic(out chan<- prometheus.Metric, kind string, totals replication.TrafficTotals) {
	requests := newDesc(kind+"_requests_total", "Requests that this node has served, by "+kind+".", kind)
	errors := newDesc(kind+"_errors_total", "Error responses of this node, by "+kind+" and status class (4xx, 5xx).", kind, "status")
	sent := newDesc(kind+"_sent_bytes_total", "Bytes of this node's response bodies, by "+kind+".", kind)
	received := newDesc(kind+"_received_bytes_total", "Bytes of the request bodies that this node has read, by "+kind+".", kind)
	counter := func(desc *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(value), labels...)
	}
	for name, t := range totals.ByName {
		counter(requests, t.Requests, name)
		counter(errors, t.Refused, name, "4xx")
		counter(errors, t.Failed, name, "5xx")
		counter(sent, t.Sent, name)
		counter(received, t.Received, name)
	}
	out <- prometheus.MustNewConstMetric(omittedDesc, prometheus.GaugeValue, float64(totals.Omitted), kind+"_traffic")
}
