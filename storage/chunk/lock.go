package chunk

import (
	"context"
	"slices"
	"sync"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// idLocks gives one lock to each chunk id in use: puts, deletes and the
// quarantine of one id exclude each other. Only lockAll takes several, in ID order.
type idLocks struct {
	mu sync.Mutex // guards m and the refs in it
	m  map[object.ChunkID]*idLock
}

type idLock struct {
	slot chan struct{} // holds a token while locked
	refs int
}

// lock waits for the id's lock, or until ctx ends.
func (l *idLocks) lock(ctx context.Context, id object.ChunkID) (unlock func(), err error) {
	l.mu.Lock()
	if l.m == nil {
		l.m = map[object.ChunkID]*idLock{}
	}
	k := l.m[id]
	if k == nil {
		k = &idLock{slot: make(chan struct{}, 1)}
		l.m[id] = k
	}
	k.refs++
	l.mu.Unlock()

	select {
	case k.slot <- struct{}{}:
		return func() { <-k.slot; l.drop(id, k) }, nil
	case <-ctx.Done():
		l.drop(id, k)
		return nil, ctx.Err()
	}
}

// maxLocked bounds the chunks that one deletion or compaction step locks at a time.
const maxLocked = 64

// lockAll is lock for several IDs.
func (l *idLocks) lockAll(ctx context.Context, ids []object.ChunkID) (unlock func(), err error) {
	var held []func()
	unlock = func() {
		for _, release := range held {
			release()
		}
	}
	for _, id := range sortedIDs(ids) {
		release, err := l.lock(ctx, id)
		if err != nil {
			unlock()
			return nil, err
		}
		held = append(held, release)
	}
	return unlock, nil
}

// sortedIDs returns a sorted copy without repetitions.
func sortedIDs(ids []object.ChunkID) []object.ChunkID {
	return slices.Compact(slices.SortedFunc(slices.Values(ids), object.ChunkID.Compare))
}

func (l *idLocks) drop(id object.ChunkID, k *idLock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.refs--; k.refs == 0 {
		delete(l.m, id)
	}
}
