package heal

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// This file decides whether a damaged store gets a successor.

const (
	// A disk gets at most maxRebuilds new stores within rebuildWindow, unless an operator forces one.
	maxRebuilds   = 3
	rebuildWindow = 7 * 24 * time.Hour

	// rebuildsName is the file with the times of the recent rebuilds, one in each line.
	rebuildsName = "REBUILDS"
	opRebuilds   = vfs.Op("heal.rebuilds")
)

// ReplaceStore makes sure that the current store is intact, or returns what an operator must do first.
func (h *Healer) ReplaceStore() error {
	h.replacing.Lock()
	defer h.replacing.Unlock()
	if h.Stores.Current().Damage() == nil {
		return nil
	}
	if err := h.checkReplace(); err != nil {
		return err
	}
	if err := h.Stores.Replace(); err != nil {
		return fmt.Errorf("the disk takes no new store, so replace it and run 'bucketdb cluster rejoin': %w", err)
	}
	h.mayExceedLimit.Store(false)
	h.Log.Warn("the other nodes are rebuilding this node's replicas in a new metadata store")
	h.recordRebuild()
	return nil
}

// checkReplace returns why the current store must not be replaced now, if it is damaged.
func (h *Healer) checkReplace() error {
	if h.Stores.Current().Damage() == nil {
		return nil
	}
	if n := len(h.recentRebuilds()); n >= maxRebuilds && !h.mayExceedLimit.Load() {
		return fmt.Errorf("it was rebuilt %d times within a week, so replace the disk and run 'bucketdb cluster rejoin', "+
			"or rebuild it once more with %s", n, forceCommand)
	}
	if _, err := h.Dir.FS.Stat(opRebuilds, h.Dir.WALPath()); err != nil { // no new store in an empty mount point
		return fmt.Errorf("its log is gone too, so mount the disk again, or replace it and run 'bucketdb cluster rejoin': %w", err)
	}
	usage, err := h.Dir.FS.Usage(opRebuilds, h.Dir.MetadataPath)
	if err != nil {
		return err
	}
	if missing := h.Stores.ReplacementBytes() + max(h.MetadataReserve, 0) - int64(usage.FreeBytes); missing > 0 {
		return fmt.Errorf("the damaged store is kept until its replacement is complete, so free %d MiB on the disk of %s",
			missing>>20+1, h.Dir.MetadataPath)
	}
	return nil
}

func (h *Healer) rebuildsPath() string { return filepath.Join(h.Dir.MetadataPath, rebuildsName) }

// Load reads what earlier processes have recorded. Damage to that only allows more rebuilds.
func (h *Healer) Load() {
	text, err := datadir.ReadPrefix(h.Dir.FS, opRebuilds, h.rebuildsPath(), 64<<10)
	h.Background.LogFailure("reading the times of earlier rebuilds", err)
	h.mu.Lock()
	defer h.mu.Unlock()
	for field := range strings.FieldsSeq(string(text)) {
		if at, err := time.Parse(time.RFC3339, field); err == nil {
			h.rebuilds = append(h.rebuilds, at)
		}
	}
}

func (h *Healer) recentRebuilds() []time.Time {
	now := h.Cluster.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.rebuilds), func(at time.Time) bool { return now.Sub(at).Abs() > rebuildWindow })
}

func (h *Healer) recordRebuild() {
	recent := append(h.recentRebuilds(), h.Cluster.Now())
	h.mu.Lock()
	h.rebuilds = recent
	h.mu.Unlock()
	var text []byte
	for _, at := range recent {
		text = fmt.Appendln(text, at.UTC().Format(time.RFC3339))
	}
	h.Background.LogFailure("recording the rebuild", vfs.WriteBytes(h.Dir.FS, opRebuilds, h.rebuildsPath(), 0o644, text))
}
