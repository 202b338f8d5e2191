package fs

import (
	"maps"
	"slices"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
)

// Synthetic nodes are those inside .versions and .snapshots. Each kind has a range of node IDs
// above all inode IDs.
const (
	firstVersionNode  = 1 << 63
	firstSnapshotNode = 3 << 62
)

func isSynthetic(id uint64) bool { return id >= firstVersionNode && id < statsNode }

// nodeTable assigns node IDs to paths, and keeps each path's node for as long as the kernel
// references it. It is safe for concurrent use.
type nodeTable[P comparable, N any] struct {
	first, end uint64 // its range of IDs
	// generation is random, so that a file handle from an earlier mount matches no node.
	generation uint64
	// root, if set before the mount starts, is the node of the mount's root.
	root    *N
	journal *journal.Journal
	saved   func(P, N) journal.Synthetic

	mu   sync.Mutex // guards the fields below
	last uint64
	byID map[uint64]*tableEntry[P, N]
	ids  map[P]uint64
}

type tableEntry[P comparable, N any] struct {
	path    P
	node    N
	lookups uint64 // the kernel's reference count
	record  journal.Record
}

func newNodeTable[P comparable, N any](first, end, generation uint64, j *journal.Journal, saved func(P, N) journal.Synthetic) *nodeTable[P, N] {
	return &nodeTable[P, N]{first: first, end: end, generation: generation, last: first + j.Base(), journal: j, saved: saved,
		byID: map[uint64]*tableEntry[P, N]{}, ids: map[P]uint64{}}
}

// save records a node for a successor. The caller holds the lock.
func (t *nodeTable[P, N]) save(id uint64) {
	if e := t.byID[id]; t.journal != nil {
		v := t.saved(e.path, e.node)
		v.ID, v.Lookups, v.Detached = id, e.lookups, t.ids[e.path] != id
		t.journal.Put(&e.record, &v)
	}
}

// restore is the inverse of save, before the first request.
func (t *nodeTable[P, N]) restore(record journal.Record, v journal.Synthetic, p P, n N) {
	if t.byID[v.ID] = (&tableEntry[P, N]{p, n, v.Lookups, record}); !v.Detached {
		t.ids[p] = v.ID
	}
}

func (t *nodeTable[P, N]) covers(id uint64) bool {
	return id >= t.first && id < t.end || id == fuse.FUSE_ROOT_ID && t.root != nil
}

// get returns the node of an ID, and whether the ID lies in the table's range.
func (t *nodeTable[P, N]) get(id uint64) (n N, ok bool) {
	if !t.covers(id) {
		return n, false
	} else if id == fuse.FUSE_ROOT_ID {
		return *t.root, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil {
		n = e.node
	}
	return n, true
}

// idOf returns a path's node ID, or 0.
func (t *nodeTable[P, N]) idOf(p P) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ids[p]
}

// remember sets a path's node, counts one more kernel reference, and returns its ID.
func (t *nodeTable[P, N]) remember(p P, n N) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	id := t.ids[p]
	if id == 0 {
		t.last++
		id = t.last
		t.ids[p], t.byID[id] = id, &tableEntry[P, N]{path: p}
	}
	t.byID[id].node = n
	t.byID[id].lookups++
	t.save(id)
	return id
}

// detach makes a path lead to no node. Its node stays until the kernel forgets it.
func (t *nodeTable[P, N]) detach(p P) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id := t.ids[p]; id != 0 {
		delete(t.ids, p)
		t.save(id)
	}
}

// forget drops kernel references, and reports whether the ID lies in the table's range.
func (t *nodeTable[P, N]) forget(id, nlookup uint64) bool {
	if !t.covers(id) {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.byID[id]; e != nil {
		if e.lookups -= min(nlookup, e.lookups); e.lookups > 0 {
			t.save(id)
		} else {
			t.journal.Remove(&e.record)
			delete(t.byID, id)
			if t.ids[e.path] == id {
				delete(t.ids, e.path)
			}
		}
	}
	return true
}

func (t *nodeTable[P, N]) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byID)
}

// excess returns as many IDs as the table has beyond most, but no more than limit.
func (t *nodeTable[P, N]) excess(most, limit int) (some []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.byID {
		if len(some) >= min(limit, len(t.byID)-most) {
			break
		}
		some = append(some, id)
	}
	return some
}

// all returns the IDs of the nodes that the kernel references.
func (t *nodeTable[P, N]) all() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.byID))
}
