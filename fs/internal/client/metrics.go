package client

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
)

// Metrics are the client's Prometheus metrics.
type Metrics struct {
	Registry      *prometheus.Registry
	took          prometheus.Histogram
	failed        *prometheus.CounterVec
	Read, written prometheus.Counter
	Crashes       prometheus.Counter
}

func newMetrics() *Metrics {
	m := &Metrics{
		Registry: prometheus.NewRegistry(),
		took: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "bucketdb_mount_operation_seconds",
			Help: "Duration of operations that the kernel could not serve from its caches.", Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10)}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_mount_operations_ended_total",
			Help: "Operations that ended without a response from the cluster: by a signal (interrupted) or at --op-timeout (timeout)."}, []string{"by"}),
		Read: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_read_bytes_total",
			Help: "Bytes that programs read, excluding page cache hits."}),
		written: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_written_bytes_total", Help: "Bytes that programs wrote."}),
		Crashes: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_crashes_total", Help: "Times that the mount's keeper has restarted its process."}),
	}
	m.failed.WithLabelValues("interrupted") // start at 0, so that the first failure is an increase
	m.failed.WithLabelValues("timeout")
	m.Registry.MustRegister(m.took, m.failed, m.Read, m.written, m.Crashes, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// registerGauges adds the metrics that the client's parts keep.
func (c *Client) registerGauges() {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_mount_" + name, Help: help}, value)
	}
	c.Metrics.Registry.MustRegister(
		gauge("unflushed_bytes", "Bytes that were written and are not in the cluster yet.", func() float64 {
			return float64(c.Files.Unsent(0, false))
		}),
		gauge("prefetched_bytes", "Bytes that were read ahead.", func() float64 { return float64(c.Prefetched()) }),
		gauge("memory_limit_bytes", "Limit on unflushed plus prefetched bytes: a share of --memory.", func() float64 { return float64(c.opts.MemoryBytes) }),
		gauge("known_inodes", "Inodes that the kernel may have cached.", func() float64 { return float64(c.Inodes.Len()) }),
		gauge("open_files", "Files that are open, or have bytes that are not in the cluster yet.", func() float64 { return float64(len(c.Files.All())) }),
		gauge("delegated_directories", "Directories that the mount has cached under a delegation.", func() float64 {
			return float64(c.Cache.Directories())
		}),
		gauge("events_live", "1 while the event stream is open.", func() float64 {
			if c.Cache.StreamOpen.Load() {
				return 1
			}
			return 0
		}),
		gauge("events_of_one_bucket", "1 while the event stream omits the changes in other buckets.", func() float64 {
			if c.Events.IsNarrow() {
				return 1
			}
			return 0
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_mount_hidden_names_total",
			Help: "Directory entries omitted because no path can name them."}, func() float64 { return float64(c.dirs.hidden.Load()) }))
	if disk := c.opts.Disk; disk != nil {
		c.Metrics.registerDisk(disk)
	}
}

// observe records an operation's duration, and whether its context ended it.
func (m *Metrics) observe(ctx context.Context, start time.Time) {
	m.took.Observe(time.Since(start).Seconds())
	switch err := context.Cause(ctx); {
	case errors.Is(err, op.ErrInterrupted):
		m.failed.WithLabelValues("interrupted").Inc()
	case errors.Is(err, context.DeadlineExceeded):
		m.failed.WithLabelValues("timeout").Inc()
	}
}

func (m *Metrics) registerDisk(c *diskcache.Cache) {
	count := func(name, help string, value func(diskcache.Stats) int64) {
		m.Registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_mount_cache_" + name + "_total", Help: help},
			func() float64 { return float64(value(c.Stats())) }))
	}
	count("hits", "Reads served entirely from the cache directory.", func(s diskcache.Stats) int64 { return s.Hits })
	count("misses", "Reads that the cache directory could not serve in full.", func(s diskcache.Stats) int64 { return s.Misses })
	count("hit_bytes", "Bytes that came from the cache directory.", func(s diskcache.Stats) int64 { return s.HitBytes })
	count("evicted_bytes", "Bytes evicted from the cache directory.", func(s diskcache.Stats) int64 { return s.Evicted })
	count("damaged", "Blocks of the cache directory that had a wrong checksum and were dropped.", func(s diskcache.Stats) int64 { return s.Damaged })
	count("failed_bytes", "Bytes that could not be written to the cache directory.", func(s diskcache.Stats) int64 { return s.Failed })
	m.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_mount_cache_bytes",
		Help: "Size of the cache directory, across all mounts that share it."}, func() float64 { return float64(c.Stats().Bytes) }))
}
