package namespace

import (
	"cmp"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// The store has its chunk records in the order of their random IDs. So each replica remembers those
// that entries have lately created, and a node that was away need not read all the others to find
// what it has missed. No result of an entry depends on that.

// maxRecentChunks bounds them. Each takes 32 bytes.
const maxRecentChunks = 1 << 15

// createdChunk is a chunk whose record an entry has created.
type createdChunk struct {
	index uint64
	id    object.ChunkID
}

// recentChunks is safe for concurrent use.
type recentChunks struct {
	mu sync.Mutex // guards what follows
	// list has the chunks of all entries in (after, through], in their order.
	list           []createdChunk
	after, through uint64
}

// loadChunkToStore loads the record of a chunk, which the caller must then store.
func (s *state) loadChunkToStore(id object.ChunkID, rec *chunkRec) {
	if !s.load(chunkTail(keyChunk, id), rec) {
		s.created = append(s.created, createdChunk{s.index, id})
	}
}

// reset records that the store has got the entries up to an index in another way.
func (r *recentChunks) reset(applied uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list, r.after, r.through = nil, applied, applied
}

// note takes in a committed batch, which ends at an index.
func (r *recentChunks) note(created []createdChunk, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list, r.through = append(r.list, created...), last
	if len(r.list) > maxRecentChunks {
		r.after = r.list[len(r.list)-maxRecentChunks*3/4].index
		r.list = slices.Delete(r.list, 0, r.firstAfter(r.after))
	}
}

func (r *recentChunks) firstAfter(index uint64) int {
	i, _ := slices.BinarySearchFunc(r.list, index+1, func(c createdChunk, index uint64) int { return cmp.Compare(c.index, index) })
	return i
}

// RecentChunks is the chunks whose records the entries after some index have created. Some may have
// been deleted since.
type RecentChunks struct {
	IDs []object.ChunkID
	// Through is the last entry that IDs covers, and More means that later ones have been applied.
	Through uint64
	More    bool
	// Forgotten means that the replica cannot tell. Through is then its last applied entry.
	Forgotten bool
}

// ChunksAfter returns about limit chunks, which must be positive. It never divides an entry's chunks.
func (m *Machine) ChunksAfter(index uint64, limit int) RecentChunks {
	r := &m.created
	r.mu.Lock()
	defer r.mu.Unlock()
	out := RecentChunks{Through: r.through, Forgotten: index < r.after || index > r.through}
	if out.Forgotten {
		return out
	}
	first, end := r.firstAfter(index), len(r.list)
	if end-first > limit {
		out.Through = r.list[first+limit-1].index
		end, out.More = r.firstAfter(out.Through), out.Through < r.through
	}
	for _, c := range r.list[first:end] {
		out.IDs = append(out.IDs, c.id)
	}
	return out
}
