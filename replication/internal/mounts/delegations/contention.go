package delegations

import (
	"time"

	"github.com/skshohagmiah/bucketdb/internal/cache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// A directory that changes recall twice within contentionMemory is not delegated for contentionPause.
	contentionMemory = time.Minute
	contentionPause  = 5 * time.Second
	// A directory whose claim is ended again within claimMemory of its last pause is not claimed for twice as
	// long, from firstClaimPause up to contentionPause.
	claimMemory     = 2 * time.Second
	firstClaimPause = 500 * time.Millisecond
	maxContended    = 1 << 14
)

// contention has the latest recalls of directories.
type contention struct {
	byChanges, byReads cache.LRU[object.InodeID, pause]
}

// pause follows a recall, and may be 0 long.
type pause struct {
	from   time.Time
	length time.Duration
}

func (p pause) left(now time.Time) time.Duration { return max(0, p.from.Add(p.length).Sub(now)) }

func newContention() contention {
	return contention{cache.NewLRU[object.InodeID, pause](maxContended), cache.NewLRU[object.InodeID, pause](maxContended)}
}

// noteChange records a recall for another client's change.
func (c *contention) noteChange(dir object.InodeID, now time.Time) {
	next := pause{from: now}
	if before, ok := c.byChanges.Peek(dir); ok && now.Sub(before.from) < contentionMemory {
		next.length = contentionPause
	}
	c.byChanges.Add(dir, next)
}

// noteRead records a recall for a read that ends a claim.
func (c *contention) noteRead(dir object.InodeID, now time.Time) {
	next := pause{from: now}
	if before, ok := c.byReads.Peek(dir); ok && now.Sub(before.from) < before.length+claimMemory {
		next.length = min(max(2*before.length, firstClaimPause), contentionPause)
	}
	c.byReads.Add(dir, next)
}

// mayDelegate reports whether a directory may be delegated, and claimPause for how long it must not be claimed.
func (c *contention) mayDelegate(dir object.InodeID, now time.Time) bool {
	p, _ := c.byChanges.Peek(dir)
	return p.left(now) == 0
}

func (c *contention) claimPause(dir object.InodeID, now time.Time) time.Duration {
	p, _ := c.byReads.Peek(dir)
	return p.left(now)
}
