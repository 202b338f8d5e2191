package chunks

import (
	"cmp"
	"maps"
	"slices"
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
	// Disks has the IDs of the disks on which those chunks are, in order.
	Disks []string `json:"disks"`
}

// watermarks is safe for concurrent use.
type watermarks struct {
	saving wait.Mutex // orders the writes of the file; taken before mu

	mu    sync.Mutex // guards what follows
	state comparedState
	// generation counts the discards, so that a pass raises no watermark over a loss.
	generation int
	// suspect means that a process has ended, with its reports of chunks below the watermarks.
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
	w.generation++
	w.state = comparedState{Began: time.Now(), Disks: w.state.Disks}
	w.suspect, w.unsaved = false, true
}

// drop is discard for one owner.
func (w *watermarks) drop(owner object.PartitionID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, ok := w.state.Through[owner]; ok {
		delete(w.state.Through, owner)
		w.unsaved = true
	}
}

func (w *watermarks) any() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.state.Through) > 0
}

func (w *watermarks) markSuspect() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.suspect = true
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

// disksInUse returns the IDs of the disks whose chunks count as stored, in order.
func (mgr *Manager) disksInUse() (ids []string) {
	for dir := range mgr.Store.DiskSizes() {
		if mgr.Store.Failure(dir) == nil {
			ids = append(ids, mgr.DiskID(dir))
		}
	}
	slices.Sort(ids)
	return ids
}

// loadWatermarks keeps the stored ones only if the disks seem to be as the last process left them.
func (mgr *Manager) loadWatermarks() {
	if !mgr.Store.Reindexed() {
		mgr.watermarks.state = readProgress[comparedState](mgr, watermarksName)
	}
	mgr.watermarks.markSuspect()
	mgr.followDisks()
}

// followDisks discards the watermarks if other disks are in use than they were made with.
func (mgr *Manager) followDisks() {
	w, disks := &mgr.watermarks, mgr.disksInUse()
	w.mu.Lock()
	same := slices.Equal(w.state.Disks, disks)
	w.mu.Unlock()
	if same {
		return
	}
	w.discard()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.Disks, w.unsaved = disks, true
}

func (mgr *Manager) saveWatermarks() {
	if !mgr.Cluster.Uses(formats.ManyDisks) {
		return
	}
	mgr.followDisks()
	w := &mgr.watermarks
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	state, unsaved := w.state, w.unsaved
	state.Through, w.unsaved = maps.Clone(state.Through), false
	w.mu.Unlock()
	if unsaved {
		writeProgress(mgr, watermarksName, state)
	}
}
