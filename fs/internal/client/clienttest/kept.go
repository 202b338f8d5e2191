// Package clienttest stands in for the keeper and the kernel, so that a simulation can kill a mount's worker.
package clienttest

import (
	"context"
	"log/slog"
	"maps"
	"regexp"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs/internal/calls"
	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Process is a client that is not started, in a process of its own.
type Process struct {
	*client.Client
	// Kill ends the process's connections at once. Close follows the end of its client.
	Kill, Close func()
}

// NewProcess returns a client with these options. isDead reports whether nothing may hear of it any more.
type NewProcess func(j *journal.Journal, onLoss func(error), isDead func() bool) Process

// Kept is a client with successors. A call that a kill cuts short is made again, as the kernel's request is
// served again. It is safe for concurrent use.
type Kept struct {
	// Tamper, if not nil, gets the journal's file after a kill.
	Tamper func(file int)

	newProcess NewProcess
	ending     sync.WaitGroup
	kills      atomic.Int64
	countdown  atomic.Int64 // the commits until the next kill; not positive if none is due

	mu         sync.Mutex // guards the fields below, and the workers' maps; taken after the journal's
	worker     *worker
	lastCall   calls.ID
	unanswered map[calls.ID]bool // whether each opens a file
	reopened   chan struct{}     // closed once reopening is empty
	reopening  map[calls.ID]bool
	references map[object.InodeID]uint64
	loss       error
}

type worker struct {
	Process
	file     int
	journal  *journal.Journal
	life     context.Context // ends with the kill
	die      context.CancelFunc
	replaced chan struct{}
	handles  map[uint64]*client.Handle
	ended    sync.Once // the descriptor's number may be another test's afterwards
}

// Start starts a client. Without hasKeeper it has no journal, and cannot be replaced.
func Start(newProcess NewProcess, hasKeeper bool) *Kept {
	k, file := &Kept{newProcess: newProcess, unanswered: map[calls.ID]bool{}, references: map[object.InodeID]uint64{}}, shm.NoFile
	if hasKeeper {
		file = must(shm.Create("journal"))
	}
	k.succeed(&worker{replaced: make(chan struct{})}, file)
	return k
}

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

// succeed starts the successor of a worker that no call reaches any more.
func (k *Kept) succeed(old *worker, file int) {
	defer close(old.replaced)
	w := &worker{file: file, replaced: make(chan struct{}), handles: map[uint64]*client.Handle{}}
	if w.life, w.die = context.WithCancel(context.Background()); file != shm.NoFile {
		w.journal = must(journal.Open(file, slog.New(slog.DiscardHandler)))
		w.journal.AfterCommit = func() { k.afterCommit(w) }
	}
	process := k.newProcess(w.journal, func(loss error) { k.fail(w, loss) }, func() bool { return w.life.Err() != nil })
	k.mu.Lock()
	unanswered, references, reopened := maps.Clone(k.unanswered), maps.Clone(k.references), k.expectOpens()
	k.mu.Unlock()
	if w.Process = process; w.journal != nil {
		for ino, count := range references {
			w.Inodes.Adopt(ino, count)
		}
		from := w.Inherit(func(id calls.ID) bool { _, ok := unanswered[id]; return ok })
		from.Reopened = reopened
		for id := range old.handles {
			w.handles[id] = from.ClaimHandle(id)
		}
	}
	if loss := w.Loss(); loss != nil {
		k.fail(w, loss)
	} else {
		w.Start()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.worker = w
}

// expectOpens returns a channel that is closed once the opens in progress have ended. The caller holds mu.
func (k *Kept) expectOpens() <-chan struct{} {
	k.reopening, k.reopened = maps.Clone(k.unanswered), make(chan struct{})
	maps.DeleteFunc(k.reopening, func(_ calls.ID, opens bool) bool { return !opens })
	if len(k.reopening) == 0 {
		close(k.reopened)
	}
	return k.reopened
}

func (k *Kept) fail(w *worker, loss error) {
	if w.life.Err() != nil {
		return
	}
	k.mu.Lock()
	k.loss = loss
	k.mu.Unlock()
	k.ending.Go(w.WindDown)
}

// Loss returns why the mount has failed, or nil.
func (k *Kept) Loss() error {
	k.current()
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.loss
}

// current returns the worker, once that is alive.
func (k *Kept) current() *worker {
	for {
		k.mu.Lock()
		w := k.worker
		if k.mu.Unlock(); w.life.Err() == nil {
			return w
		}
		<-w.replaced
	}
}

// Worker returns the client of the moment, for work that no kill meets.
func (k *Kept) Worker() *client.Client { return k.current().Client }

// Kills counts the kills so far.
func (k *Kept) Kills() int { return int(k.kills.Load()) }

// KillAfter kills a worker as soon as the journal has changed so often. 0 cancels that.
func (k *Kept) KillAfter(commits int) { k.countdown.Store(int64(commits)) }

// Kill kills the worker, unless the mount has failed, and waits for its successor.
func (k *Kept) Kill() {
	w := k.current()
	k.KillAfter(1)
	w.journal.Put(new(journal.Record), &journal.StaleName{}) // which only the kernel's part reads
	k.current()
}

// afterCommit leaves a copy of the journal to a successor, since the killed worker's goroutines run on.
func (k *Kept) afterCommit(w *worker) {
	k.mu.Lock()
	if k.worker != w || w.life.Err() != nil || k.loss != nil || k.countdown.Add(-1) != 0 {
		k.mu.Unlock()
		return
	}
	w.die()
	k.mu.Unlock()
	w.Kill()
	k.kills.Add(1)
	file := copyOf(w.file)
	if k.Tamper != nil {
		k.Tamper(file)
	}
	k.ending.Go(func() { k.succeed(w, file) })
	k.ending.Go(func() {
		w.Stop()
		w.end()
	})
}

func (w *worker) end() {
	w.ended.Do(func() {
		if w.Close(); w.file != shm.NoFile {
			w.journal.Seal()
			unix.Close(w.file)
		}
	})
}

// copyOf copies a file of package shm, without its holes.
func copyOf(file int) int {
	to := must(shm.Create("journal"))
	must(0, unix.Ftruncate(to, must(unix.Seek(file, 0, unix.SEEK_END))))
	for at, err := unix.Seek(file, 0, unix.SEEK_DATA); err == nil; at, err = unix.Seek(file, at, unix.SEEK_DATA) {
		data := make([]byte, must(unix.Seek(file, at, unix.SEEK_HOLE))-at)
		must(unix.Pread(file, data, at))
		at += int64(must(unix.Pwrite(to, data, at)))
	}
	return to
}

// Damage is a Tamper that changes the sum of the journal's records, as if one were missing.
func Damage(file int) {
	const digestOffset = 24
	sum := make([]byte, 1)
	must(unix.Pread(file, sum, digestOffset))
	must(unix.Pwrite(file, []byte{^sum[0]}, digestOffset))
}

// Overwriting returns a Tamper that changes each occurrence of a text, unless that follows a space.
func Overwriting(text string) func(file int) {
	return func(file int) {
		data := make([]byte, must(unix.Seek(file, 0, unix.SEEK_END)))
		must(unix.Pread(file, data, 0))
		for _, at := range regexp.MustCompile(`[^ ]`+regexp.QuoteMeta(text)).FindAllIndex(data, -1) {
			must(unix.Pwrite(file, []byte{'#'}, int64(at[1]-1)))
		}
	}
}

// Upgrade has the worker retire. No call may be in progress.
func (k *Kept) Upgrade(ctx context.Context, unsent client.Unsent) error {
	k.KillAfter(0)
	w := k.current()
	if err := w.PrepareToRetire(ctx, unsent); err != nil {
		return err
	}
	if err := w.Retire(ctx, unsent); err != nil {
		return err
	}
	w.die()
	w.Close()
	k.succeed(w, w.file)
	return nil
}

// Stop ends the mount.
func (k *Kept) Stop() {
	k.KillAfter(0)
	failed, w := k.Loss() != nil, k.current()
	if failed {
		w.Kill() // its wind-down may be waiting for the cluster
	}
	w.Stop()
	k.ending.Wait()
	w.end()
}
