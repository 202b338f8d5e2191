package wal

import (
	"cmp"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// stopwatch times the batches. It is safe for concurrent use.
type stopwatch struct {
	mu                sync.Mutex
	began             time.Time // of the batch in progress, or zero
	slowest, quickest time.Duration
}

func (s *stopwatch) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
}

func (s *stopwatch) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	took := time.Since(s.began)
	s.slowest, s.quickest, s.began = max(s.slowest, took), min(cmp.Or(s.quickest, took), took), time.Time{}
}

// SlowestSync returns the longest time that a batch has taken to write and sync since the previous
// call. The one in progress counts, so that a disk that hangs shows.
func (l *Log) SlowestSync() time.Duration {
	s := &l.stopwatch
	s.mu.Lock()
	defer s.mu.Unlock()
	slowest := s.slowest
	if s.slowest = 0; !s.began.IsZero() {
		return max(slowest, time.Since(s.began))
	}
	return slowest
}

// QuickestSync returns the shortest time that a batch has taken since the previous call, or 0 if none
// has ended.
func (l *Log) QuickestSync() (quickest time.Duration) {
	s := &l.stopwatch
	s.mu.Lock()
	defer s.mu.Unlock()
	quickest, s.quickest = s.quickest, 0
	return quickest
}

// Sync writes and syncs without adding a record, so that SlowestSync has something to measure.
func (l *Log) Sync() error {
	return l.enqueue(&request{wake: make(chan bool, 1), alone: func() error {
		if l.isClosed() {
			return errClosed()
		}
		err := l.writeMark()
		if err == nil || object.IsKind(err, object.KindNoSpace) {
			err = l.active.file.Sync(opMarkSync)
		}
		if err != nil {
			return l.stop(err)
		}
		return nil
	}})
}
