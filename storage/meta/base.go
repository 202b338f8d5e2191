package meta

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

// base is a version of the database that readers share.
type base struct {
	ranger
	counted *atomic.Int64 // of openViews
	refs    atomic.Int32
	recent  [32]atomic.Pointer[lookup] // by the hash of the key
}

// lookup is the result of reading a key. A base never changes, so it stays true.
type lookup struct {
	key, value []byte
	found      bool
}

// maxRecentValue bounds the values that a base remembers, in bytes.
const maxRecentValue = 1 << 10

var recentSeed = maphash.MakeSeed()

// get reads a key, which it keeps. Requests repeat a few keys, such as a bucket's or an open file's
// inode, and Badger searches all its levels for each.
func (b *base) get(key []byte) (value []byte, found bool, err error) {
	slot := &b.recent[maphash.Bytes(recentSeed, key)%uint64(len(b.recent))]
	if l := slot.Load(); l != nil && bytes.Equal(l.key, key) {
		return l.value, l.found, nil
	}
	if value, found, err = b.ranger.get(key); err == nil && len(value) <= maxRecentValue {
		value = slices.Clip(value)
		slot.Store(&lookup{key, value, found})
	}
	return value, found, err
}

func (b *base) release() {
	if b.refs.Add(-1) == 0 {
		b.discard()
		b.counted.Add(-1)
	}
}

// sharedBase keeps the newest base until the next commit. Opening and discarding a Badger
// transaction each wake another goroutine, which costs more than most reads.
type sharedBase struct {
	mu    sync.Mutex // guards the fields below
	base  *base      // may be nil
	epoch uint64     // counts calls of forget
}

// latestBase returns a base that has every commit that has returned. The caller must release it.
func (db *DB) latestBase() *base {
	s := &db.latest
	s.mu.Lock()
	b, epoch := s.base, s.epoch
	if b != nil {
		b.refs.Add(1)
	}
	s.mu.Unlock()
	if b != nil {
		return b
	}
	b = &base{counted: db.views.open(), ranger: db.newest()} // may wait for a commit
	b.refs.Store(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base == nil && s.epoch == epoch {
		b.refs.Add(1)
		s.base = b
	}
	return b
}

// forget makes later readers open a new base.
func (s *sharedBase) forget() {
	s.mu.Lock()
	b := s.base
	s.base = nil
	s.epoch++
	s.mu.Unlock()
	if b != nil {
		b.release()
	}
}
