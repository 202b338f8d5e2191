package chunk

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
)

// syncGroup shares syncs: while one sync of a path runs, all who ask for another share the next. It
// adds no delay.
type syncGroup struct {
	disk        *disk
	asked, made atomic.Int64

	mu    sync.Mutex // guards paths and the states in it
	paths map[string]*syncState
}

func newSyncGroup(d *disk) *syncGroup { return &syncGroup{disk: d, paths: map[string]*syncState{}} }

type syncState struct {
	do      func() error
	running bool
	next    *syncRound
}

type syncRound struct {
	done chan struct{}
	err  error // set before done is closed
}

// sync returns after a call of do, which syncs path, that began after this call. When ctx ends
// first, its error is returned and whether the sync happened is unknown.
func (g *syncGroup) sync(ctx context.Context, path string, do func() error) error {
	g.mu.Lock()
	g.asked.Add(1)
	s := g.paths[path]
	if s == nil {
		s = &syncState{do: do}
		g.paths[path] = s
	}
	if s.next == nil {
		s.next = &syncRound{done: make(chan struct{})}
	}
	round := s.next
	if s.running {
		g.mu.Unlock()
		select {
		case <-round.done:
			return round.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.running = true
	g.mu.Unlock()
	if g.step(path, s) { // the others must not wait for this caller to be scheduled again
		go func() {
			for g.step(path, s) {
			}
		}()
	}
	return round.err
}

// step runs one round and reports whether another waits.
func (g *syncGroup) step(path string, s *syncState) bool {
	g.mu.Lock()
	round := s.next
	s.next = nil
	g.mu.Unlock()

	// A failed round may have dropped the writes of those who wait for this one.
	if round.err = g.disk.failure(); round.err == nil {
		g.made.Add(1)
		round.err = s.do()
	}
	if round.err != nil && !errors.Is(round.err, fs.ErrNotExist) {
		g.disk.fail(round.err)
	}
	close(round.done)

	g.mu.Lock()
	defer g.mu.Unlock()
	if s.next != nil {
		return true
	}
	s.running = false
	delete(g.paths, path)
	return false
}
