package meta

import (
	"sync"
	"sync/atomic"
)

// base is a version of the database that readers share.
type base struct {
	ranger
	counted *atomic.Int64 // of openViews
	refs    atomic.Int32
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
