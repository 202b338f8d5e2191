package session

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	// maxMarkers bounds the files whose locks a client caches.
	maxMarkers = 256
	// pollWait is how long a poll waits for a recall. pollTimeout bounds it, and is less than a node
	// waits for a session that does not poll.
	pollWait    = 500 * time.Millisecond
	pollTimeout = 1500 * time.Millisecond
	// pollRetry is the delay after a failed poll.
	pollRetry = 100 * time.Millisecond
)

// RecallBackend is the part of api.Client that Recalls uses.
type RecallBackend interface {
	LockRecalls(ctx context.Context, wait time.Duration) ([]uint32, error)
}

// Recalls numbers the markers of cached locks, and polls for their recalls while there are any. It
// is safe for concurrent use.
type Recalls struct {
	backend RecallBackend
	added   wait.Signal

	mu      sync.Mutex // guards the fields below
	last    uint32
	markers map[uint32]func()
}

// NewRecalls returns a Recalls without markers. Call Run.
func NewRecalls(b RecallBackend) *Recalls {
	// Mounts that share a client share its session, so their numbers must differ.
	return &Recalls{backend: b, last: rand.Uint32(), added: wait.NewSignal(), markers: map[uint32]func(){}}
}

// Add returns the number of a new marker, unless there are too many. Until Remove, recall is called
// whenever the marker is recalled or a poll fails. It must not block.
func (r *Recalls) Add(recall func()) (marker uint32, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.markers) == maxMarkers {
		return 0, false
	}
	r.last++
	r.markers[r.last] = recall
	r.added.Notify()
	return r.last, true
}

// Remove forgets a marker.
func (r *Recalls) Remove(marker uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.markers, marker)
}

// Run polls until ctx ends.
func (r *Recalls) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.added:
		}
		for r.hasMarkers() && ctx.Err() == nil {
			if r.poll(ctx) != nil {
				_ = wait.Sleep(ctx, pollRetry) // the loop checks ctx
			}
		}
	}
}

func (r *Recalls) hasMarkers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.markers) > 0
}

func (r *Recalls) poll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	recalled, err := r.backend.LockRecalls(ctx, pollWait)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, marker := range recalled {
		if recall := r.markers[marker]; recall != nil {
			recall()
		}
	}
	if err != nil { // a recall may be missed
		for _, recall := range r.markers {
			recall()
		}
	}
	return err
}
