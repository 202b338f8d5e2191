package metacache

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A late call is one on a new file that has missed the batch of its create. It is sent by itself,
// after the queue, and so makes the calls on other programs' new files late too. That would never
// end while several programs create files, so their next creates wait for the late calls to cease.

const (
	// lateAge is how long after its queued create a file counts as new.
	lateAge = time.Second
	// Late calls have ceased after latePause without one. A create waits at most maxLateWait for
	// that.
	latePause, maxLateWait = 5 * time.Millisecond, 100 * time.Millisecond
)

// lateCalls are those that have ended the batch of another file, and those that have followed them.
type lateCalls struct {
	running int
	until   time.Duration // latePause after the last one
}

func (l *lateCalls) continues(now time.Duration) bool { return l.running > 0 || now < l.until }

// BeginUnqueued must precede a small change to a file that could not be queued. Call end afterwards.
func (c *Cache) BeginUnqueued(ino object.InodeID) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.beginLate(c.files[ino]) {
		return func() {}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endLate()
	}
}

// beginLate counts a call on a file if it is late, and reports that. e may be nil.
func (c *Cache) beginLate(e *entry) bool {
	if e == nil || e.queuedAt == 0 || c.Now()-e.queuedAt > lateAge {
		return false
	}
	if !c.late.continues(c.Now()) && !c.queue.HasOnlyOtherBirths(e.id) {
		return false
	}
	c.late.running++
	return true
}

func (c *Cache) endLate() { c.late.running, c.late.until = c.late.running-1, c.Now()+latePause }

// awaitLateCalls waits briefly for late calls to cease, releasing mu meanwhile.
func (c *Cache) awaitLateCalls(ctx context.Context) {
	for limit := c.Now() + maxLateWait; c.late.continues(c.Now()) && c.Now() < limit && ctx.Err() == nil; {
		c.mu.Unlock()
		_ = wait.Sleep(ctx, latePause/4) // the loop checks the context
		c.mu.Lock()
	}
}
