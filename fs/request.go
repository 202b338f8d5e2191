package fs

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// signalAfter is the age at which a wait starts checking for signals.
	signalAfter = 50 * time.Millisecond
	// interruptGrace is how long a request continues after a terminating signal. The response may
	// be in flight, and the outcome of an abandoned mkdir is unknown.
	interruptGrace = time.Second
	// signalPoll is how often an interrupted thread is inspected. The kernel reports only its first
	// signal.
	signalPoll = 200 * time.Millisecond
	// exitGap is the longest expected time between two closes of an exiting process.
	exitGap = time.Second
)

// request is the caller of one FUSE request: its identity, and a context that ends after a signal
// that should end the call. Most requests never wait, so it watches for signals only once something
// does.
type request struct {
	f           *filesystem
	unique      uint64
	caller      fuse.Caller
	interrupted <-chan struct{} // closed at the thread's first signal
	// closing says that the thread may be exiting. It then closes its files one by one, and no
	// signal can interrupt it any more.
	closing bool

	once  sync.Once
	watch atomic.Pointer[signalWatch]
}

type signalWatch struct {
	context.Context
	stop func()
}

// request returns the caller of a request. Call end afterwards.
func (f *filesystem) request(cancel <-chan struct{}, in *fuse.InHeader) *request {
	return &request{f: f, unique: in.Unique, caller: in.Caller, interrupted: cancel}
}

// CallID is for op.CallOf. Without a keeper no request is served again.
func (r *request) CallID() calls.ID {
	if r.f.journal == nil {
		return 0
	}
	return calls.ID(r.unique)
}

func (r *request) end() {
	r.once.Do(func() {})
	if w := r.watch.Load(); w != nil {
		w.stop()
	}
}

// context returns the context of the watch, or one that never ends if there is none.
func (r *request) context() context.Context {
	if w := r.watch.Load(); w != nil {
		return w
	}
	return context.Background()
}

func (r *request) Deadline() (time.Time, bool) { return time.Time{}, false }
func (r *request) Value(key any) any           { return r.context().Value(key) }

func (r *request) Done() <-chan struct{} {
	r.once.Do(r.beginWatch)
	return r.context().Done()
}

func (r *request) Err() error {
	select {
	case <-r.interrupted:
		r.once.Do(r.beginWatch)
	default:
	}
	return r.context().Err()
}

// beginWatch starts watching for signals. An exiting process is released once its flush stalls, and
// then does not wait for its other files.
func (r *request) beginWatch() {
	ctx, cancel := context.WithCancelCause(context.Background())
	f, thread := r.f, r.caller.Pid
	if r.closing && f.exits.has(thread) && procfs.Exiting(thread) {
		cancel(op.ErrInterrupted)
	}
	since, failures := time.Now(), f.client.Writer.Failures()
	timer := time.AfterFunc(signalAfter, func() {
		go r.awaitSignal(ctx, cancel)
		for r.closing && wait.Sleep(ctx, signalPoll) == nil {
			if f.client.Writer.Stalled(since) >= f.opts.exitTimeout && procfs.Exiting(thread) {
				cancel(op.ErrInterrupted)
			}
		}
	})
	r.watch.Store(&signalWatch{ctx, func() {
		timer.Stop()
		timedOut := f.client.Writer.Failures() != failures && f.client.Writer.Stalled(since) >= f.opts.OpTimeout
		if r.closing && (timedOut || ctx.Err() != nil) && procfs.Exiting(thread) {
			f.exits.add(thread)
		}
		cancel(nil)
	}})
}

// awaitSignal cancels ctx after a signal that should end the operation.
func (r *request) awaitSignal(ctx context.Context, stop context.CancelCauseFunc) {
	select {
	case <-ctx.Done():
		return
	case <-r.interrupted:
	}
	since, again := time.Now(), time.NewTimer(signalAfter)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-again.C:
		}
		if ends, killed := procfs.PendingSignals(r.caller.Pid); killed || ends && time.Since(since) >= interruptGrace {
			stop(op.ErrInterrupted)
			return
		}
		again.Reset(signalPoll)
	}
}

var errPausing = object.Errorf(object.KindCanceled, "the mount is being upgraded")

// untilSignal returns the context of a wait that the program requested, which any signal ends at
// once. So does a pause of the mount, with errPausing.
func (r *request) untilSignal() (context.Context, func()) {
	ctx, stop := context.WithCancelCause(context.Background())
	pausing := r.f.conn.Pausing()
	go func() {
		select {
		case <-r.interrupted:
			stop(op.ErrInterrupted)
		case <-pausing:
			stop(errPausing)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { stop(nil) }
}

// unknownID stands for the caller's IDs where a mount allows ID-mapped binds, in every request that
// creates no inode.
const unknownID = math.MaxUint32

// uid returns the caller's user ID, or unknownID if neither FUSE nor /proc has it.
func (r *request) uid() uint32 {
	if r.caller.Uid == unknownID {
		if ids, ok := procfs.IDsOf(r.caller.Pid); ok {
			return ids.UID
		}
	}
	return r.caller.Uid
}

// User is for op.UserOf.
func (r *request) User() op.User { return op.UserWithID(r.uid()) }

// IsRoot implements op.Caller. FUSE does not pass on capabilities.
func (r *request) IsRoot() bool { return r.uid() == 0 }

// Owns implements op.Caller.
func (r *request) Owns(n *object.Inode) bool { return r.uid() == r.f.opts.owner(n) }

// InGroupOf implements op.Caller. FUSE passes at most the primary group.
func (r *request) InGroupOf(n *object.Inode) bool {
	ids, _ := procfs.IDsOf(r.caller.Pid)
	gid := r.f.opts.group(n)
	return r.caller.Gid == gid || slices.Contains(ids.Groups, gid)
}

// SeesErrors implements op.Caller. The kernel discards the result of the FLUSH at exit, and an exit
// cannot be recognized in a thread that is not visible.
func (r *request) SeesErrors() bool {
	return procfs.Visible(r.caller.Pid) && !procfs.Exiting(r.caller.Pid)
}

// killsSuid returns a caller that modifies a file, if it may not keep setuid and setgid, or nil. flag
// is the kernel's verdict. The mount clears those bits itself (HANDLE_KILLPRIV_V2). Otherwise the
// kernel would send a GETATTR before each chown and a GETXATTR before each write.
//
// A kernel without that feature gives no verdict. It clears the bits by the mode that it has cached,
// and not at all for O_TRUNC, so the mount goes by the caller's ID.
func (r *request) killsSuid(flag uint32) op.Caller {
	if flag != 0 || r.f.kernel.Lacks(kernel.KillSuid) && !r.IsRoot() {
		return r
	}
	return nil
}

// exits tracks the exiting threads that have stopped waiting. It is safe for concurrent use.
type exits struct {
	mu   sync.Mutex
	last map[uint32]time.Time // when each thread's last wait ended
}

func (e *exits) add(thread uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.last == nil {
		e.last = map[uint32]time.Time{}
	}
	maps.DeleteFunc(e.last, func(_ uint32, at time.Time) bool { return time.Since(at) > exitGap })
	e.last[thread] = time.Now()
}

func (e *exits) has(thread uint32) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.last[thread]) <= exitGap
}
