package kernel

import (
	"maps"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// repeatWait is how long a request counts as part of a second walk that may have ended unseen.
	// maxRepeatWait is the same for one that has certainly not.
	repeatWait    = 250 * time.Millisecond
	maxRepeatWait = time.Minute
	// blindWait is repeatWait for threads that cannot be told apart.
	blindWait = time.Second
	// maxWalks is the size at which a walkTable drops what has ended.
	maxWalks = 1 << 10
)

// walkTable tracks the path walks of threads. After ESTALE the kernel walks a path once more,
// without its cache, and a second ESTALE would reach the program. It is safe for concurrent use.
type walkTable struct {
	mu      sync.Mutex // guards the fields below
	repeats map[uint32]repeatedWalk
	checked map[uint32]object.InodeID // the directory of each thread's last lookup of a missing name
	blindAt time.Time                 // when a thread in another PID namespace last got ESTALE
}

// repeatedWalk describes the requests that can be part of a second walk. It reaches a file by a
// lookup, unless it starts there. It may start in any directory.
type repeatedWalk struct {
	call           procfs.Call // a request during another call is no part of it
	until          time.Time
	refused, found object.InodeID // of the request that got ESTALE, and of the last lookup
	ended          bool           // at a missing name in found; only its create may follow
}

// expectRepeat records that a thread's request for an inode has got ESTALE. opening says that an
// open will end the walk.
func (w *walkTable) expectRepeat(thread uint32, ino object.InodeID, opening bool) {
	r, now := repeatedWalk{call: procfs.CurrentCall(thread), refused: ino}, time.Now()
	if r.until = now.Add(repeatWait); opening || r.call != "" {
		r.until = now.Add(maxRepeatWait)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if thread == 0 { // it stands for every thread in another PID namespace
		w.blindAt = now
		return
	}
	if w.repeats == nil {
		w.repeats = map[uint32]repeatedWalk{}
	}
	if len(w.repeats) >= maxWalks {
		maps.DeleteFunc(w.repeats, func(_ uint32, r repeatedWalk) bool { return r.until.Before(now.Add(maxRepeatWait / 2)) })
	}
	w.repeats[thread] = r
}

// isRepeat reports whether a thread's request for an inode is part of its second walk.
func (w *walkTable) isRepeat(thread uint32, ino object.InodeID, isDir bool) bool {
	w.mu.Lock()
	r := w.repeats[thread]
	w.mu.Unlock()
	if time.Now().After(r.until) || ino != r.found && (r.ended || !isDir && ino != r.refused) {
		return false
	}
	call := procfs.CurrentCall(thread)
	return call == r.call || call == "" || r.call == ""
}

// noteFound records a successful lookup. It reports whether that may be part of a second walk that
// isRepeat cannot recognize.
func (w *walkTable) noteFound(thread uint32, ino, dir object.InodeID) (blind bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch r, ok := w.repeats[thread]; {
	case !ok:
	case !r.ended:
		r.found = ino
		w.repeats[thread] = r
	// An open with O_CREAT looks a missing name up once more, and another client may have made it by then.
	case r.found == dir && r.call.Creates() && time.Since(r.until) < blindWait:
		w.repeats[thread] = repeatedWalk{call: r.call, until: time.Now().Add(blindWait), found: ino}
	default:
		delete(w.repeats, thread)
	}
	return thread == 0 && time.Since(w.blindAt) < blindWait
}

// noteMissing records the lookup of a missing name, which ends a walk unless a create follows.
// checked says that the path to its directory needs no further check.
func (w *walkTable) noteMissing(thread uint32, dir object.InodeID, checked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r, ok := w.repeats[thread]; ok && !r.ended && time.Now().Before(r.until) {
		w.repeats[thread] = repeatedWalk{call: r.call, until: time.Now().Add(repeatWait), found: dir, ended: true}
	}
	if w.checked == nil || len(w.checked) >= maxWalks {
		w.checked = map[uint32]object.InodeID{}
	}
	if delete(w.checked, thread); checked && thread != 0 {
		w.checked[thread] = dir
	}
}

// wasChecked reports whether the thread's last lookup has checked the path to a directory.
func (w *walkTable) wasChecked(thread uint32, dir object.InodeID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.checked[thread] == dir
}

// end records that a thread's open has ended.
func (w *walkTable) end(thread uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.repeats, thread)
	delete(w.checked, thread)
}
