package chunks

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// watermarksName is the file under MetadataPath.
	watermarksName = "COMPARED.json"
	// restPerChunk is about 20 times what a full comparison takes for each chunk of a node.
	restPerChunk = 100 * time.Microsecond
	// minRest is the rest below which a full comparison is not worth putting off.
	minRest = 5 * time.Second
)

// comparedState is the content of watermarksName. Losing it costs one full comparison.
type comparedState struct {
	// Through has the watermarks: the node has its part of every chunk that an owner has recorded up
	// to that log index.
	Through map[object.PartitionID]uint64 `json:"through,omitempty"`
	// Began is when the watermarks were last discarded. Ended is when a pass has first read all owners
	// since, or zero.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended,omitzero"`
	// Disks has the disks on which those chunks are, by their IDs, with their chunk.Store.PackEnds.
	Disks map[string]uint64 `json:"disks"`
}

// watermarks is safe for concurrent use.
type watermarks struct {
	saving wait.Mutex // orders the writes of the file; taken before mu

	mu    sync.Mutex // guards what follows
	state comparedState
	// generation counts the discards and the losses, so that a pass raises no watermark over a loss.
	generation int
	// suspect means that a report of a missing chunk below the watermarks may have been lost.
	suspect bool
	unsaved bool
}

func (w *watermarks) get(owner object.PartitionID) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if through, ok := w.state.Through[owner]; ok {
		return through
	}
	return noWatermark
}

// currentGeneration must precede the reads from which a caller concludes that the node has chunks.
func (w *watermarks) currentGeneration() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.generation
}

func (w *watermarks) raise(generation int, owner object.PartitionID, through uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if old, ok := w.state.Through[owner]; generation != w.generation || through == noWatermark || ok && through <= old {
		return
	}
	if w.state.Through == nil {
		w.state.Through = map[object.PartitionID]uint64{}
	}
	w.state.Through[owner], w.unsaved = through, true
}

// discard makes the next comparison a full one.
func (w *watermarks) discard() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.discardLocked()
}

func (w *watermarks) discardLocked() {
	w.generation++
	w.state = comparedState{Began: time.Now(), Disks: w.state.Disks}
	w.suspect, w.unsaved = false, true
}

// distrust is drop for an owner of which this node has lost a chunk, perhaps during a pass.
func (w *watermarks) distrust(owner object.PartitionID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.generation++
	delete(w.state.Through, owner)
	w.unsaved = true
}

// drop makes the next comparison of an owner a whole one.
func (w *watermarks) drop(owner object.PartitionID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.state.Through[owner]; ok {
		delete(w.state.Through, owner)
		w.unsaved = true
	}
}

func (w *watermarks) exist() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.state.Through) > 0
}

func (w *watermarks) markSuspect() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.suspect = true
}

func (w *watermarks) markUnsaved() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsaved = true
}

// endPass records that a pass has read every owner. It returns when the last full comparison ended.
func (w *watermarks) endPass(generation int) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state.Ended.IsZero() && generation == w.generation {
		w.state.Ended, w.unsaved = time.Now(), true
	}
	return cmp.Or(w.state.Ended, time.Now())
}

// untilFull returns the time until the next full comparison: a period after the last, but at least
// the rest, and no more than that if the watermarks are suspect.
func (w *watermarks) untilFull(period, rest time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.suspect || period < rest {
		period = rest
	}
	last := cmp.Or(w.state.Ended, w.state.Began)
	if time.Now().Before(last) { // the clock was wrong
		return 0
	}
	return time.Until(last.Add(period))
}

// fullRest returns the least time between two full comparisons without a known loss. It keeps the
// restarts of a large cluster's nodes from costing each of them a scan of all metadata.
func (mgr *Manager) fullRest() time.Duration {
	rest := min(time.Duration(mgr.Store.EstimateCount())*restPerChunk, maxCompareInterval)
	if rest < minRest {
		rest = 0
	}
	return simhook.Size(simhook.CompareRest, cmp.Or(mgr.CompareRest, rest))
}

// disksInUse returns the disks whose chunks count as stored, as comparedState has them.
func (mgr *Manager) disksInUse() map[string]uint64 {
	disks := map[string]uint64{}
	for dir, end := range mgr.Store.PackEnds() {
		if mgr.Store.Failure(dir) == nil {
			disks[mgr.DiskID(dir)] = end
		}
	}
	return disks
}

// loadWatermarks keeps the stored ones only if the disks seem to be as the last process left them.
// Otherwise it removes them, because the next start may no longer see the difference.
func (mgr *Manager) loadWatermarks() {
	w := &mgr.watermarks
	w.state = readProgress[comparedState](mgr, watermarksName)
	disks := mgr.disksInUse()
	if mgr.Store.Reindexed() || !maps.EqualFunc(w.state.Disks, disks, func(stored, now uint64) bool { return stored <= now }) {
		if w.exist() {
			removeProgress(mgr, watermarksName)
		}
		w.state.Disks = disks
		w.discard()
	}
	w.markSuspect()
}

// followDisks records the state of the disks, and discards the watermarks if they were made with
// others. It returns a copy of the result, and whether that differs from the one returned last.
func (mgr *Manager) followDisks() (state comparedState, changed bool) {
	w := &mgr.watermarks
	w.mu.Lock()
	defer w.mu.Unlock()
	disks := mgr.disksInUse() // under the lock, so that the packs' ends cover every watermark
	if !maps.EqualFunc(w.state.Disks, disks, func(_, _ uint64) bool { return true }) {
		w.discardLocked()
	}
	changed = w.unsaved || !maps.Equal(w.state.Disks, disks)
	w.state.Disks, w.unsaved = disks, false
	state = w.state
	state.Through = maps.Clone(state.Through)
	return state, changed
}

// SaveWatermarks runs followDisks, and stores the result.
func (mgr *Manager) SaveWatermarks() {
	mgr.watermarks.saving.Lock()
	defer mgr.watermarks.saving.Unlock()
	state, changed := mgr.followDisks()
	if !changed || !mgr.Cluster.Uses(formats.Baseline) {
		return
	}
	if !writeProgress(mgr, watermarksName, state) {
		// The stored watermarks could hide a loss from the next process. A full disk allows a removal.
		removeProgress(mgr, watermarksName)
		mgr.watermarks.markUnsaved()
	}
}
