// Package progress lets long work show that it moves, so that its runner can tell it from work that hangs.
package progress

import (
	"context"
	"sync/atomic"
	"time"
)

// Watch measures the time since some work last made progress. It is safe for concurrent use.
type Watch struct {
	start time.Time
	last  atomic.Int64 // a time.Duration after start
}

type watchKey struct{}

// Start returns a Watch, and the context for its work.
func Start(ctx context.Context) (context.Context, *Watch) {
	w := &Watch{start: time.Now()}
	return context.WithValue(ctx, watchKey{}, w), w
}

// Last returns the time of the last progress, or of the start. It is in the future during a planned wait.
func (w *Watch) Last() time.Time { return w.start.Add(time.Duration(w.last.Load())) }

// Note records a step of the work that ctx belongs to, if that has a Watch.
func Note(ctx context.Context) { NoteWait(ctx, 0) }

// NoteWait is Note before a planned wait, which does not count as a lack of progress.
func NoteWait(ctx context.Context, d time.Duration) {
	if w, ok := ctx.Value(watchKey{}).(*Watch); ok {
		w.last.Store(int64(time.Since(w.start) + d))
	}
}
