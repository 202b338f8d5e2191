package notify

import (
	"context"
	"maps"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A change that cannot be reported is counted, and raises IN_ATTRIB on the directories that it may
// concern, so that their watchers scan them again.

// rescanGap is the least time between two rounds of those events.
const rescanGap = time.Second

// rescans has the directories that are due for IN_ATTRIB. The Replayer's lock guards it.
type rescans struct {
	all     bool
	partial bool // those of index.partial
	dirs    map[object.InodeID]bool
	next    time.Time // no round begins before this
}

func (s *rescans) pending() bool { return s.all || s.partial || len(s.dirs) > 0 }

// miss records a change that was not reported. Without directories it may concern any. The caller
// holds the lock.
func (r *Replayer) miss(reason string, dirs ...object.InodeID) {
	r.missed.WithLabelValues(reason).Inc()
	if r.rescans.all = r.rescans.all || len(dirs) == 0; r.rescans.dirs == nil {
		r.rescans.dirs = map[object.InodeID]bool{}
	}
	for _, dir := range dirs {
		r.rescans.dirs[dir] = true
	}
}

// missUnnamed records the change of an inode without a known name, if it may be in a directory that
// the index has only in part. The caller holds the lock.
func (r *Replayer) missUnnamed() {
	if len(r.index.partial) > 0 {
		r.missed.WithLabelValues("unnamed").Inc()
		r.rescans.partial = true
	}
}

// parentOf returns the directory above another, or the root if that is unknown. The caller holds the
// lock.
func (r *Replayer) parentOf(dir object.InodeID) object.InodeID {
	if names := r.namesOf(dir); len(names) > 0 {
		return names[len(names)-1].Dir
	}
	return r.Root
}

// rescan runs a round if one is due, and returns how long the next may be put off. Rounds get at most
// a tenth of the time.
func (r *Replayer) rescan() time.Duration {
	r.mu.Lock()
	due, left := r.rescans, time.Until(r.rescans.next)
	switch {
	case !due.pending():
		r.mu.Unlock()
		return time.Hour
	case left > 0:
		r.mu.Unlock()
		return left
	}
	dirs := map[object.InodeID]bool{}
	if maps.Copy(dirs, due.dirs); due.partial {
		maps.Copy(dirs, r.index.partial)
	}
	r.rescans = rescans{}
	r.mu.Unlock()
	start := time.Now()
	if due.all {
		for _, dir := range r.Mount.Dirs() {
			dirs[dir] = true
		}
	}
	for dir := range dirs {
		if r.Mount.Has(dir) { // if it is gone, the removal of its name is reported or missed in turn
			_ = r.attempt(func(ctx context.Context) error { return r.touchDir(ctx, dir) }) // the loss is counted
		}
	}
	r.locked(func() { r.rescans.next = time.Now().Add(max(rescanGap, 9*time.Since(start))) })
	return 0
}
