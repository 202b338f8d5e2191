package content

import (
	"sync"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A small write travels in its log entry and stays in the metadata until it is compacted. See
// DESIGN.md, "Small writes".

const (
	// compactAfter is the number of small writes to a file that triggers a compaction.
	compactAfter = 256
	// minChunkBytes is the least data that is worth a chunk.
	minChunkBytes = 2 << 10
	// extentsPerWrite is how many extents of a diverted file a compaction scans for each write.
	extentsPerWrite = 2
)

// smallWrites is what a node remembers of a file's small writes. Losing it does no harm.
type smallWrites struct {
	count    int  // since the last compaction began
	due      int  // the count that triggers the next, if that is more than compactAfter
	diverted bool // they go to chunks
}

// fragmentation counts the small writes to each file and tracks the files being compacted.
type fragmentation struct {
	mu    sync.Mutex
	files cache.LRU[object.InodeID, smallWrites]
	busy  map[object.InodeID]bool
}

// record counts one small write and reports whether a compaction is due.
func (s *fragmentation) record(ino object.InodeID) (due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, _ := s.files.Get(ino)
	if w.count++; w.count >= max(w.due, simhook.Size(simhook.SmallWrites, compactAfter)) {
		w.count, due = 0, true
	}
	s.files.Add(ino, w)
	return due
}

// compacted records what a compaction has left of a file. More than limit bytes in the metadata
// divert its small writes.
func (s *fragmentation) compacted(ino object.InodeID, left leftover, limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, _ := s.files.Get(ino)
	if w.due, w.diverted = 0, int64(left.inline) > limit; w.diverted {
		w.due = left.extents / extentsPerWrite
	}
	s.files.Add(ino, w)
}

// reset clears a file's count of small writes and returns it.
func (s *fragmentation) reset(ino object.InodeID) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	w, _ := s.files.Peek(ino)
	s.files.Remove(ino)
	return w.count
}

// tryLock claims a file for compaction. It fails if the file is already claimed.
func (s *fragmentation) tryLock(ino object.InodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy == nil {
		s.busy = map[object.InodeID]bool{}
	}
	if s.busy[ino] {
		return false
	}
	s.busy[ino] = true
	return true
}

func (s *fragmentation) unlock(ino object.InodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.busy, ino)
}

// TryLockFile claims a file, so that this node runs one compaction or rewrite of it at a time.
func (store *Store) TryLockFile(ino object.InodeID) bool { return store.fragmentation.tryLock(ino) }

// UnlockFile releases the claim of TryLockFile.
func (store *Store) UnlockFile(ino object.InodeID) { store.fragmentation.unlock(ino) }

// diverts reports whether a write of size bytes to a file goes to a chunk, however small it is.
func (store *Store) diverts(ino object.InodeID, size int64) bool {
	w, _ := store.fragmentation.files.Peek(ino)
	return w.diverted && size >= minChunkBytes
}

// RecordSmallWrite counts a write that is small enough for its log entry, and starts a background
// compaction when one is due.
func (store *Store) RecordSmallWrite(ino *object.Inode) {
	if ino == nil || ino.Content.IsZero() || !store.fragmentation.record(ino.ID) || !store.fragmentation.tryLock(ino.ID) {
		return
	}
	store.Background.Go(func() {
		defer store.fragmentation.unlock(ino.ID)
		left, err := store.compact(store.Background.Context(), ino.ID, store.paidRuns)
		if err == nil {
			store.fragmentation.compacted(ino.ID, left, store.ChunkSize/4)
		} else if !object.IsKind(err, object.KindPrecondition) && !object.IsKind(err, object.KindStale) {
			store.Background.LogFailure("compacting a file", err)
		}
	})
}

// MoveSmallWrites transfers a draft's count of small writes to the file it was published to.
func (store *Store) MoveSmallWrites(draft object.InodeID, file *object.Inode) {
	for range min(store.fragmentation.reset(draft), compactAfter) {
		store.RecordSmallWrite(file)
	}
}
