package chunks

import (
	"hash/crc32"
	"maps"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// Both files are under MetadataPath. 0.4.0 reads and writes the first, and ignores the second.
	scrubName, scrubDetailName = "SCRUB.json", "SCRUB-DISKS.json"

	// scrubSaveInterval is how much of a scrub a crash can cost.
	scrubSaveInterval = time.Minute
)

// scrubSummary is the content of scrubName. Times are in Unix seconds.
type scrubSummary struct {
	Ended int64 `json:"ended"` // of the last complete scrub; 0 if none
	// Next is 1 while a scrub is running. 0.4.0 stores the partition at which it goes on.
	Next object.PartitionID `json:"next"`
}

// scrubProgress is the persistent position of the scrub, in scrubDetailName. A scrub takes days, so
// without it a node that restarts weekly would never read its last chunks. Losing it costs only time.
type scrubProgress struct {
	scrubSummary
	Began    int64                   `json:"began,omitempty"`    // of the running scrub, or else the last
	Verified int64                   `json:"verified,omitempty"` // when the last scrub began that has covered all disks
	Disks    map[string]diskProgress `json:"disks,omitempty"`    // of the running scrub, by the disk's ID
}

// diskProgress is a chunk.ScrubCursor, and what else a scrub needs to go on.
type diskProgress struct {
	File  string `json:"file,omitempty"`
	Pack  uint32 `json:"pack,omitempty"`
	Bytes int64  `json:"bytes,omitempty"` // that were read
	Done  bool   `json:"done,omitempty"`
}

func scrubEvery() time.Duration { return simhook.Size(simhook.ScrubEvery, scrubInterval) }

// untilDue returns the time until the next scrub. The first starts at a time of the week derived
// from the store's ID, which differs between nodes and survives restarts.
func (m scrubProgress) untilDue(store string) time.Duration {
	last := m.Began
	switch {
	case m.Next != 0:
		return 0
	case m.Ended == 0:
		phase := time.Duration(crc32.ChecksumIEEE([]byte(store))) * time.Second
		return scrubEvery() - (time.Duration(time.Now().UnixNano())+phase)%scrubEvery()
	case last == 0:
		last = m.Ended
	}
	return min(time.Until(time.Unix(last, 0).Add(scrubEvery())), scrubEvery()) // the clock may have been wrong
}

// scrubState is the progress in memory. It is safe for concurrent use.
type scrubState struct {
	running wait.Mutex // held by a scrub
	saving  wait.Mutex // orders the writes of the file; taken before mu

	mu       sync.Mutex // guards what follows
	progress scrubProgress
	savedAt  time.Time
}

// change edits the progress, and returns a copy.
func (s *scrubState) change(edit func(*scrubProgress)) scrubProgress {
	s.mu.Lock()
	defer s.mu.Unlock()
	edit(&s.progress)
	m := s.progress
	m.Disks = maps.Clone(m.Disks)
	return m
}

func (s *scrubState) get() scrubProgress { return s.change(func(*scrubProgress) {}) }

// setDisk records a disk's progress, and reports whether the caller should save it.
func (s *scrubState) setDisk(disk string, at diskProgress) (due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Disks[disk] = at
	if due = time.Since(s.savedAt) >= scrubSaveInterval; due {
		s.savedAt = time.Now()
	}
	return due
}

func (mgr *Manager) loadScrubProgress() scrubProgress {
	summary, m := readProgress[scrubSummary](mgr, scrubName), readProgress[scrubProgress](mgr, scrubDetailName)
	if m.scrubSummary != summary { // 0.4.0 has scrubbed meanwhile
		m = scrubProgress{scrubSummary: summary, Verified: m.Verified}
	}
	mgr.scrubState.change(func(now *scrubProgress) { *now = m })
	mgr.showScrubProgress(m)
	return m
}

func (mgr *Manager) saveScrubProgress() {
	mgr.scrubState.saving.Lock()
	defer mgr.scrubState.saving.Unlock()
	m := mgr.scrubState.get()
	writeProgress(mgr, scrubDetailName, m)
	writeProgress(mgr, scrubName, m.scrubSummary)
	mgr.showScrubProgress(m)
}

func (mgr *Manager) showScrubProgress(m scrubProgress) {
	mgr.Moves.counts.scrubbed.Store(m.Ended)
	mgr.Moves.counts.verifiedSince.Store(m.Verified)
}
