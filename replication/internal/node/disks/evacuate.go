package disks

import (
	"context"
	"fmt"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// An incomplete evacuation is repeated after retryFactor times its duration, or after minRetry.
	retryFactor = 20
	minRetry    = 10 * time.Second
	// A failed disk is copied only while another has 1/spareDivisor of its space free.
	spareDivisor = 20

	stalled = "the copying has stalled: "
)

// evacuation is one attempt to copy a disk's chunks to the others. Its methods accept nil.
type evacuation struct {
	drain  bool // the operator asked for it
	cancel context.CancelFunc
	done   chan struct{}

	// These are valid once done is closed.
	err     error
	retryAt time.Time
}

func (e *evacuation) ended() bool {
	if e == nil {
		return false
	}
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

func (e *evacuation) complete() bool { return e.ended() && e.err == nil }

// stop cancels the attempt and waits for it, unless its disk hangs.
func (e *evacuation) stop() {
	if e == nil {
		return
	}
	e.cancel()
	select {
	case <-e.done:
	case <-time.After(datadir.ResponseTimeout):
	}
}

// evacuate starts, repeats or cancels the evacuation of a disk, and describes its outcome, if any.
func (set *Set) evacuate(ctx context.Context, a *attachment, drain bool) string {
	if a.evacuation != nil && a.evacuation.drain != drain {
		set.resetEvacuation(a)
	}
	switch e := a.evacuation; {
	case !drain && (set.store.Failure(a.dir) == nil || len(set.attached) == 1):
	case e == nil || e.ended() && e.err != nil && time.Now().After(e.retryAt):
		a.evacuation = set.startEvacuation(ctx, a.dir, drain)
	case e.complete():
		return "its chunks have been copied to the other disks"
	case e.ended():
		return stalled + e.err.Error()
	}
	return ""
}

// resetEvacuation cancels a disk's evacuation, or forgets that it was complete.
func (set *Set) resetEvacuation(a *attachment) {
	a.evacuation.stop()
	set.store.Resume(a.dir)
	a.evacuation = nil
}

func (set *Set) startEvacuation(ctx context.Context, dir string, drain bool) *evacuation {
	ctx, cancel := context.WithCancel(ctx)
	e := &evacuation{drain: drain, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(e.done)
		defer cancel()
		began := time.Now()
		unreadable, err := set.store.Evacuate(ctx, dir, func() error {
			if drain {
				return nil
			}
			return set.checkSpare()
		})
		if err == nil && unreadable > 0 {
			err = fmt.Errorf("%d chunks or directories cannot be read", unreadable)
		}
		e.err, e.retryAt = err, time.Now().Add(max(minRetry, retryFactor*time.Since(began)))
	}()
	return e
}

// checkSpare keeps copies that nobody asked for from using up the space for new data.
func (set *Set) checkSpare() error {
	list, _ := set.store.Usage()
	for _, u := range list {
		if !u.Bypassed && u.FreeBytes >= u.TotalBytes/spareDivisor {
			return nil
		}
	}
	return object.Errorf(object.KindNoSpace, "the other disks are nearly full")
}
