package chunk

import (
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// A watchdog counts its own ticks and never reads the clock, so a pause of the process counts as one
// tick however long it lasts. storage/DESIGN.md has the states and invariants.
const (
	watchTick = 500 * time.Millisecond
	// After suspectTicks without progress, the disks are tested.
	suspectTicks = 6
	// graceTicks is how much longer a disk may take once another has passed the test.
	graceTicks = 6
	// overdueTicks is how long one call may take even on a disk that makes progress.
	overdueTicks = 60

	opWitness vfs.Op = "chunk.witness"
)

// ErrHung is the error of every call on a disk that was abandoned because it did not respond.
var ErrHung = fmt.Errorf("the disk does not respond: %w", syscall.ETIMEDOUT)

// watchdog follows the filesystem calls of one disk, and abandons the disk if they hang.
type watchdog struct {
	store *Store
	disk  *disk
	hung  chan struct{} // closed when the disk is abandoned
	// changes counts the calls in progress that change the disk. Other writes may be queued behind them.
	changes   atomic.Int32
	attaching atomic.Bool

	mu       sync.Mutex  // guards what follows
	now      int         // in ticks, which pass only while calls are in progress
	ticking  bool        // a timer is set
	calls    map[int]int // how many are in progress, by the tick at which they began
	progress int         // when the device last completed some work
	stall    *stall      // nil unless the disk is suspect
	fault    error       // see Hang.Fault
	ended    chan struct{}
}

// stall is one period in which a disk is suspect.
type stall struct {
	witnessed bool // another disk has completed a write that began in this period
	ticks     int  // since then
}

func newWatchdog(s *Store, d *disk) *watchdog {
	return &watchdog{store: s, disk: d, hung: make(chan struct{}), ended: make(chan struct{}), calls: map[int]int{}}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// mayAbandon reports whether another disk could take over. If none could, waiting is all there is.
func (w *watchdog) mayAbandon() bool { return w.store.hasWritableBesides(w.disk) }

// mayLeave reports whether a caller must be able to leave a call that begins now. A disk that is being
// attached may get company during the call.
func (w *watchdog) mayLeave() bool { return w.attaching.Load() || w.mayAbandon() }

// begin registers a call, unless the disk is abandoned.
func (w *watchdog) begin() (began int, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isClosed(w.hung) {
		return 0, false
	}
	w.calls[w.now]++
	if !w.ticking {
		w.ticking = true
		time.AfterFunc(watchTick, w.tick)
	}
	return w.now, true
}

func (w *watchdog) end(began int, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls[began]--
	if w.calls[began] == 0 {
		delete(w.calls, began)
	}
	if w.now-began > 1 { // a quick call may have been served from the kernel's caches
		w.progress = w.now
	}
	if !isClosed(w.hung) {
		return
	}
	if w.fault == nil && IsDiskFault(err) {
		w.fault = err
	}
	if len(w.calls) == 0 {
		close(w.ended)
	}
}

// noteSync records that the device has made a file durable.
func (w *watchdog) noteSync() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress = w.now
}

// longest returns the age of the oldest call in progress. The caller holds w.mu.
func (w *watchdog) longest() (ticks int) {
	for began := range w.calls {
		ticks = max(ticks, w.now-began)
	}
	return ticks
}

func (w *watchdog) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now++
	switch age := w.longest(); {
	case min(age, w.now-w.progress) < suspectTicks && age < overdueTicks:
		w.stall = nil
	case w.stall == nil:
		w.stall = &stall{}
		fallthrough
	case !w.stall.witnessed:
		w.testDisks(w.stall)
	case w.stall.ticks+1 < graceTicks:
		w.stall.ticks++
	case w.mayAbandon():
		w.abandon()
		return
	}
	w.ticking = len(w.calls) > 0
	if w.ticking {
		time.AfterFunc(watchTick, w.tick)
	}
}

// testDisks has every disk write and sync a small file. If no other disk completes that, the whole
// machine is slow, and this one is not to blame. If this one does, that is progress: a slow read holds
// up only its own caller. A slow change gets no such excuse. The caller holds w.mu.
func (w *watchdog) testDisks(current *stall) {
	if !w.mayAbandon() {
		return
	}
	for _, d := range w.store.disks() {
		if !d.takesWrites() || d == w.disk && w.changes.Load() > 0 {
			continue
		}
		if _, busy := d.witnessing.LoadOrStore(w, true); busy {
			continue
		}
		go func() {
			defer d.witnessing.Delete(w)
			path := filepath.Join(d.tmp(), fmt.Sprint("witness.", w.store.temps.Add(1)))
			err := writeSynced(d.fs, opWitness, opWitness, path, []byte{0})
			_ = d.fs.Remove(opWitness, path) // or else Open does
			w.mu.Lock()
			defer w.mu.Unlock()
			current.witnessed = current.witnessed || d != w.disk && !IsDiskFault(err) // a full disk has responded too
		}()
	}
}

// abandon fails the disk, and then releases the callers, who therefore find it bypassed. The caller
// holds w.mu, and some call is in progress.
func (w *watchdog) abandon() {
	w.fault = w.disk.failure()
	w.disk.fail(ErrHung)
	close(w.hung)
	w.store.hangs.Store(w.disk.dir, &Hang{w})
}

// watch runs a call on the disk, and fails with ErrHung if the disk is abandoned meanwhile. The call
// then continues in the background, so it must not write to its caller's memory. discard, if not nil,
// releases a successful result that came too late.
func watch[T any](w *watchdog, call func() (T, error), discard func(T)) (none T, _ error) {
	if !w.mayLeave() {
		return watchInPlace(w, call)
	}
	began, ok := w.begin()
	if !ok {
		return none, ErrHung
	}
	type result struct {
		value T
		err   error
	}
	done := make(chan result)
	go func() {
		value, err := call()
		select {
		case done <- result{value, err}:
		case <-w.hung:
			if err == nil && discard != nil {
				discard(value)
			}
		}
		w.end(began, err)
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-w.hung:
		return none, ErrHung
	}
}

// watchInPlace is watch for a caller that waits for the call in any case.
func watchInPlace[T any](w *watchdog, call func() (T, error)) (value T, err error) {
	began, ok := w.begin()
	if !ok {
		return value, ErrHung
	}
	defer func() { w.end(began, err) }()
	return call()
}

// change is watch for a call that changes the disk.
func change[T any](w *watchdog, call func() (T, error), discard func(T)) (T, error) {
	w.changes.Add(1)
	defer w.changes.Add(-1)
	return watch(w, call, discard)
}

// run is change for a call without a result.
func (w *watchdog) run(call func() error) error {
	_, err := change(w, func() (struct{}, error) { return struct{}{}, call() }, nil)
	return err
}

// Hang is the calls that were in progress when a disk was abandoned.
type Hang struct{ w *watchdog }

// Ended is closed when all of them have returned. Until then they may still change the disk, and
// Attach refuses it.
func (h *Hang) Ended() <-chan struct{} { return h.w.ended }

// Fault returns why the disk must stay closed for writes, or nil: it had failed before, or one of
// the calls ended with an I/O error.
func (h *Hang) Fault() error {
	h.w.mu.Lock()
	defer h.w.mu.Unlock()
	return h.w.fault
}

// Hang returns nil unless the disk at dir was abandoned during or after its last Attach.
func (s *Store) Hang(dir string) *Hang {
	found, _ := s.hangs.Load(filepath.Clean(dir))
	h, _ := found.(*Hang)
	return h
}

// Overdue reports whether a call has been waiting for a disk for 30 seconds.
func (s *Store) Overdue(dir string) bool {
	d := s.diskAt(dir)
	if d == nil {
		return false
	}
	d.watchdog.mu.Lock()
	defer d.watchdog.mu.Unlock()
	return d.watchdog.longest() >= overdueTicks
}

// FS returns the filesystem for other files on an attached disk. Its calls count as the store's own
// if they hang.
func (s *Store) FS(dir string) vfs.FS {
	if d := s.diskAt(dir); d != nil {
		return d.fs
	}
	return s.opts.FS
}
