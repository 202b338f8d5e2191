package pipeline

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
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

// beginUnqueued must precede a small change to a file that could not be queued. Call end afterwards.
func (p *Pipeline) beginUnqueued(ino object.InodeID) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.beginLate(p.view.File(ino)) {
		return func() {}
	}
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.endLate()
	}
}

// beginLate counts a call on a file if it is late, and reports that. e may be nil.
func (p *Pipeline) beginLate(e *metacache.Entry) bool {
	if e == nil || e.QueuedAt == 0 || p.now()-e.QueuedAt > lateAge {
		return false
	}
	if !p.late.continues(p.now()) && !p.queue.HasOnlyOtherBirths(e.ID) {
		return false
	}
	p.late.running++
	return true
}

func (p *Pipeline) endLate() { p.late.running, p.late.until = p.late.running-1, p.now()+latePause }

// awaitLateCalls waits briefly for late calls to cease, releasing mu meanwhile.
func (p *Pipeline) awaitLateCalls(ctx context.Context) {
	for limit := p.now() + maxLateWait; p.late.continues(p.now()) && p.now() < limit && ctx.Err() == nil; {
		p.mu.Unlock()
		_ = wait.Sleep(ctx, latePause/4) // the loop checks the context
		p.mu.Lock()
	}
}
