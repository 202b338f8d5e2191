package fs

import (
	"bytes"
	"math"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// statsName is an unlisted file in the mount's root that holds its metrics. A real file of that
// name takes precedence.
const statsName = ".stats"

// statsNode is its node ID, which no partition uses. go-fuse reserves the next one for its poll
// hack.
const statsNode = math.MaxUint64 - 1

// renderMetrics renders metrics in the Prometheus text format.
func renderMetrics(g prometheus.Gatherer) ([]byte, error) {
	families, err := g.Gather()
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
func (s *Server) Metrics() prometheus.Gatherer { return s.fs.client.Metrics.Registry }

// statsFile is an open .stats: a snapshot taken at open.
type statsFile []byte

// statsAttr fills in the attributes of .stats. Its size is unknown until it is read.
func statsAttr(a *fuse.Attr) {
	now := time.Now()
	*a = fuse.Attr{Ino: statsNode, Mode: syscall.S_IFREG | 0o444, Nlink: 1, Blksize: blockSize}
	a.SetTimes(&now, &now, &now)
}

// isStats reports whether a name that the cluster lacks is .stats.
func isStats(nodeid uint64, name string) bool {
	return nodeid == fuse.FUSE_ROOT_ID && name == statsName
}

// lookupStats replies with .stats.
func lookupStats(out *fuse.EntryOut) fuse.Status {
	*out = fuse.EntryOut{NodeId: statsNode, Generation: 1}
	statsAttr(&out.Attr)
	return fuse.OK
}

// openStats opens .stats with direct I/O, since its content differs on every open.
func (f *filesystem) openStats(in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if in.Flags&syscall.O_ACCMODE != syscall.O_RDONLY || in.Flags&syscall.O_TRUNC != 0 {
		return fuse.EACCES
	}
	text, err := renderMetrics(f.client.Metrics.Registry)
	if err != nil {
		f.kernel.Log.Warn("cannot collect the mount's metrics", "error", err)
		return fuse.EIO
	}
	out.Fh, out.OpenFlags = f.handles.add(&in.InHeader, statsFile(text), journal.Opened{}), fuse.FOPEN_DIRECT_IO|fuse.FOPEN_NOFLUSH
	return fuse.OK
}

// read serves one read(2).
func (s statsFile) read(in *fuse.ReadIn) (fuse.ReadResult, fuse.Status) {
	from := min(in.Offset, uint64(len(s)))
	return fuse.ReadResultData(s[from:min(from+uint64(in.Size), uint64(len(s)))]), fuse.OK
}
