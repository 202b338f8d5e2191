package fs

import (
	"bytes"
	"context"
	"errors"
	"math"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// statsName is an unlisted file in the mount's root that holds its metrics. A real file of that
// name takes precedence.
const statsName = ".stats"

// statsNode is its node ID, which no partition uses. go-fuse reserves the next one for its poll
// hack.
const statsNode = math.MaxUint64 - 1

// metrics are the mount's Prometheus metrics.
type metrics struct {
	registry      *prometheus.Registry
	took          prometheus.Histogram
	failed        *prometheus.CounterVec
	read, written prometheus.Counter
}

func newMetrics(f *filesystem) *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		took: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "bucketdb_mount_operation_seconds",
			Help: "Duration of operations that the kernel could not serve from its caches.", Buckets: prometheus.ExponentialBuckets(100e-6, 4, 10)}),
		failed: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "bucketdb_mount_operations_ended_total",
			Help: "Operations that ended without a response from the cluster: by a signal (interrupted) or at --op-timeout (timeout)."}, []string{"by"}),
		read: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_read_bytes_total",
			Help: "Bytes that programs read, excluding page cache hits."}),
		written: prometheus.NewCounter(prometheus.CounterOpts{Name: "bucketdb_mount_written_bytes_total", Help: "Bytes that programs wrote."}),
	}
	m.failed.WithLabelValues("interrupted") // start at 0, so that the first failure is an increase
	m.failed.WithLabelValues("timeout")
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_mount_" + name, Help: help}, value)
	}
	m.registry.MustRegister(m.took, m.failed, m.read, m.written,
		gauge("unflushed_bytes", "Bytes that were written and are not in the cluster yet.", func() float64 {
			return float64(f.writeback.unsentBytes())
		}),
		gauge("prefetched_bytes", "Bytes that were read ahead.", func() float64 { used, _ := f.reader.budget.Stats(); return float64(used) }),
		gauge("memory_limit_bytes", "Limit on unflushed plus prefetched bytes: a share of --memory.", func() float64 { return float64(f.opts.MemoryBytes) }),
		gauge("known_inodes", "Inodes that the kernel may have cached.", func() float64 { return float64(f.nodes.Len()) }),
		gauge("open_files", "Files that are open, or have bytes that are not in the cluster yet.", func() float64 { return float64(len(f.files.all())) }),
		gauge("delegated_directories", "Directories that the mount has cached under a delegation.", func() float64 {
			if f.delegations == nil {
				return 0
			}
			return float64(f.delegations.Directories())
		}),
		gauge("events_live", "1 while the event stream is open.", func() float64 {
			if f.cache.StreamOpen.Load() {
				return 1
			}
			return 0
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_mount_hidden_names_total",
			Help: "Directory entries omitted because no path can name them."}, func() float64 { return float64(f.dirs.hidden.Load()) }),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// observe records an operation's duration, and whether its context ended it.
func (m *metrics) observe(ctx context.Context, start time.Time) {
	m.took.Observe(time.Since(start).Seconds())
	switch err := context.Cause(ctx); {
	case errors.Is(err, errInterrupted):
		m.failed.WithLabelValues("interrupted").Inc()
	case errors.Is(err, context.DeadlineExceeded):
		m.failed.WithLabelValues("timeout").Inc()
	}
}

// text renders the metrics in the Prometheus text format.
func (m *metrics) text() ([]byte, error) {
	families, err := m.registry.Gather()
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&b, family); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}

// Metrics returns the metrics of the mount and its process.
func (s *Server) Metrics() prometheus.Gatherer { return s.fs.metrics.registry }

// statsFile is an open .stats: a snapshot taken at open.
type statsFile []byte

// statsAttr fills in the attributes of .stats. Its size is unknown until it is read.
func (c *core) statsAttr(a *fuse.Attr) {
	now := time.Now()
	*a = fuse.Attr{Ino: statsNode, Mode: syscall.S_IFREG | 0o444, Nlink: 1, Blksize: blockSize}
	a.SetTimes(&now, &now, &now)
}

// isStats reports whether a name that the cluster lacks is .stats.
func isStats(nodeid uint64, name string) bool {
	return nodeid == fuse.FUSE_ROOT_ID && name == statsName
}

// openStats opens .stats with direct I/O, since its content differs on every open.
func (f *filesystem) openStats(in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0 {
		return fuse.EACCES
	}
	text, err := f.metrics.text()
	if err != nil {
		f.log.Warn("cannot collect the mount's metrics", "error", err)
		return fuse.EIO
	}
	out.Fh, out.OpenFlags = f.handles.add(statsFile(text)), fuse.FOPEN_DIRECT_IO|fuse.FOPEN_NOFLUSH
	return fuse.OK
}

// read serves one read(2).
func (s statsFile) read(in *fuse.ReadIn) (fuse.ReadResult, fuse.Status) {
	from := min(in.Offset, uint64(len(s)))
	return fuse.ReadResultData(s[from:min(from+uint64(in.Size), uint64(len(s)))]), fuse.OK
}
