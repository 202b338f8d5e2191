package upgrade

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/object"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	runtimeFile = "UPGRADE.json"
	opRuntime   = vfs.Op("upgrade.runtime")
	// saveInterval bounds the running time that a crash loses.
	saveInterval = 10 * time.Minute
	// maxRuntimeFile bounds the size of the file.
	maxRuntimeFile = 4 << 10
)

// runtimeRecord is the content of runtimeFile.
type runtimeRecord struct {
	Protocol    uint64               `json:"protocol"`
	Revision    uint64               `json:"revision"`
	Incarnation object.IncarnationID `json:"incarnation"` // that wrote it
	Seconds     int64                `json:"seconds"`
}

// runtime counts for how long a node has run this build.
type runtime struct {
	// zero is when the count would have begun had the node never stopped; nil until it is loaded.
	zero  atomic.Pointer[time.Time]
	saved time.Time // used by one goroutine at a time
}

func (r *runtime) total() time.Duration {
	if zero := r.zero.Load(); zero != nil {
		return time.Since(*zero)
	}
	return 0
}

func (svc *Service) runtimePath() string { return filepath.Join(svc.Dir.MetadataPath, runtimeFile) }

// countRuntime starts the count if need be, and stores it every saveInterval.
func (svc *Service) countRuntime() error {
	if svc.runtime.zero.Load() == nil {
		s, err := svc.Coord.Control(svc.Background.Context()) // the adopted state may lack this start
		if err != nil {
			return err
		}
		svc.runtime.zero.Store(new(time.Now().Add(-svc.earlierRuntime(s.Node(control.NodeID(svc.Cluster.NodeID))))))
	}
	if time.Since(svc.runtime.saved) >= saveInterval {
		return svc.saveRuntime()
	}
	return nil
}

// earlierRuntime returns the stored count, if the process before this one wrote it with this build.
// Anything else starts the count again, which only delays the finish.
func (svc *Service) earlierRuntime(self *control.Node) time.Duration {
	var rec runtimeRecord
	b, err := datadir.ReadPrefix(svc.Dir.FS, opRuntime, svc.runtimePath(), maxRuntimeFile)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &rec)
	}
	if err != nil {
		svc.Log.Warn("cannot read how long this build has run, so the count starts again", "file", svc.runtimePath(), "err", err)
		return 0
	}
	if self == nil || len(self.Past) == 0 || self.Past[0] != control.Incarnation(rec.Incarnation) ||
		rec.Protocol != formats.Protocol || rec.Revision != formats.Revision {
		return 0
	}
	return time.Duration(max(0, rec.Seconds)) * time.Second
}

func (svc *Service) saveRuntime() error {
	if svc.runtime.zero.Load() == nil {
		return nil
	}
	b, err := json.Marshal(runtimeRecord{formats.Protocol, formats.Revision, svc.Cluster.Incarnation, int64(svc.runtime.total() / time.Second)})
	if err == nil {
		err = vfs.WriteBytes(svc.Dir.FS, opRuntime, svc.runtimePath(), 0o644, append(b, '\n'))
	}
	if err == nil {
		svc.runtime.saved = time.Now()
	}
	return err
}

func (svc *Service) removeRuntime() error {
	_, err := svc.Dir.FS.Stat(opRuntime, svc.runtimePath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return svc.Dir.FS.Remove(opRuntime, svc.runtimePath())
}
