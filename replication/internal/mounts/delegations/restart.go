package delegations

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const (
	// markerName is a file in the metadata directory that says that leases may be running.
	markerName = "DELEGATED"
	opMarker   = vfs.Op("delegations.marker")
	// restartHold is longer than any lease.
	restartHold = 900 * time.Millisecond
)

// restartGuard waits out the leases of the node's previous run. A sole voter needs it, because it
// leads again at once. It is safe for concurrent use.
type restartGuard struct {
	fs    vfs.FS
	path  string
	until time.Time // zero if the previous run left no marker

	mu       wait.Mutex // held while the marker changes
	recorded atomic.Bool
}

func newRestartGuard(f vfs.FS, dir string) *restartGuard {
	g := &restartGuard{fs: f, path: filepath.Join(dir, markerName)}
	if _, err := f.Stat(opMarker, g.path); !errors.Is(err, fs.ErrNotExist) {
		g.until = time.Now().Add(restartHold)
	}
	return g
}

// await returns once the previous run's leases have ended.
func (g *restartGuard) await(ctx context.Context) error {
	if g.until.IsZero() || !time.Now().Before(g.until) {
		return nil
	}
	return wait.Sleep(ctx, time.Until(g.until))
}

// record writes the marker before this run's first lease, and reports whether it exists.
func (g *restartGuard) record() bool {
	if g.recorded.Load() {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.recorded.Load() {
		g.recorded.Store(vfs.WriteBytes(g.fs, opMarker, g.path, 0o644, nil) == nil)
	}
	return g.recorded.Load()
}

// clear removes the previous run's marker, unless this run needs it. Call it after await.
func (g *restartGuard) clear() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.until.IsZero() || g.recorded.Load() {
		return nil
	}
	return g.fs.Remove(opMarker, g.path)
}
