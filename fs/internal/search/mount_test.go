package search

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/client/clienttest"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

var errCrashed = errors.New("the mount has crashed")

// mount is a client on a machine of its own, under a frontend that stands in for the kernel. That
// caches nothing, but looks names up, counts references and locks inodes.
type mount struct {
	*model.Client
	site             *site
	writeback, syncs bool
	host             *sim.Host
	os               atomic.Pointer[sim.Process] // of its worker
	core             *clienttest.Kept

	arena   atomic.Pointer[arena]
	crashed atomic.Bool
	// alive ends at a crash. The kernel then aborts the calls that wait without a timeout.
	alive context.Context
	abort context.CancelFunc

	// moving is held by a call that flushes the file at a name, and from an O_TRUNC until the write. The
	// model takes those two for one change.
	moving wait.Mutex

	mu    sync.Mutex // guards the maps
	locks map[model.Number]*wait.Mutex
	names map[object.InodeID]object.Spot
	// changes has the call that is changing each name, or each inode as a spot without a name. There is only one,
	// since it holds the lock. One that has failed stays, because the mount may still deliver its data.
	changes map[model.Spot]*model.Call
}

// mount starts a mount, or returns nil if faults prevent that.
func (s *site) mount(mode feature, rng *rand.Rand) *mount {
	return s.mountWith(mode, rng, s.has(workerKills) || s.has(workerKillsInAnOutage))
}

// mountWith is mount with or without a keeper.
func (s *site) mountWith(mode feature, rng *rand.Rand, hasKeeper bool) *mount {
	name, user := s.retryingUser(rng)
	return s.mountAs(name, user, mode, rng, hasKeeper)
}

// mountAs is mountWith for a given user.
func (s *site) mountAs(name string, user api.Credentials, mode feature, rng *rand.Rand, hasKeeper bool) *mount {
	m := &mount{Client: &model.Client{Name: fmt.Sprint(s.unique(name), "-", strings.TrimSuffix(string(mode), "-mounts"))}, site: s,
		writeback: mode == writebackMounts, syncs: mode == syncMounts, host: s.newClientHost(),
		locks: map[model.Number]*wait.Mutex{}, names: map[object.InodeID]object.Spot{}, changes: map[model.Spot]*model.Call{}}
	m.alive, m.abort = context.WithCancel(s.ctx)
	m.host.SetClockRate(0.97 + 0.06*rng.Float64())
	log, sign := slog.New(slog.NewTextHandler(&s.log, nil)).With("at", m.Name), user.Authorize()
	logAndSign := func(r *http.Request) error {
		log.Info(r.Method, "url", r.URL)
		return sign(r)
	}
	endpoints := s.endpoints(rng)
	connect := func() (*sim.Process, *api.Client) {
		process := m.host.NewProcess()
		c, err := api.NewClient(endpoints, api.ClientOptions{Env: process.Env(), Authorize: logAndSign, RetryFor: opTimeout, Retries: math.MaxInt})
		if err != nil {
			panic(err)
		}
		return process, c
	}
	process, rest := connect()
	target, err := client.Find(s.ctx, cluster.REST{Client: rest}, bucket, "", opTimeout)
	isHidden := object.IsKind(err, object.KindBucketNotFound) && user != s.root && s.shutsOut.Load() // as is every unreadable bucket
	if isHidden || !s.vet("mounting", err) {
		rest.Close()
		return nil
	}
	o := client.Options{
		Frontend: m, Log: log, Clock: m.host.BootClock, Writeback: m.writeback, NoDelegations: mode == noDelegations,
		MemoryBytes: 64 << 20, CacheTTL: time.Second, OpTimeout: opTimeout, HoldRenew: 10 * time.Second,
		WritebackDelay: 5 * time.Second, OverwriteDelay: sim.MaxDuration, // see moving
	}
	if s.has(shortLeases) {
		o.HoldRenew = 600 * time.Millisecond
	}
	if s.adopts(mode); !hasKeeper && oneIn(rng, 2) && s.adopts(cacheDirs) { // a killed worker would not release it
		if o.Disk, err = diskcache.Open(s.t.TempDir(), 64<<20, log); err != nil {
			panic(err)
		}
	}
	m.core = clienttest.Start(func(j *journal.Journal, onLoss func(error), isDead func() bool) clienttest.Process {
		if m.os.Load() != nil {
			process, rest = connect()
		}
		if m.os.Store(process); m.crashed.Load() {
			process.Kill()
		}
		target.Backend, o.Journal, o.OnLoss = cluster.REST{Client: rest}, j, onLoss
		return clienttest.Process{Client: m.observe(client.New(target, o), isDead), Kill: process.Kill, Close: rest.Close}
	}, hasKeeper)
	return m
}

// observe tells the model of a worker's steps. A mount that fails is one that has crashed, after those losses.
func (m *mount) observe(c *client.Client, isDead func() bool) *client.Client {
	c.Pipeline.OnQueued = func(s *queue.Step, number uint64) {
		if !isDead() {
			m.noteQueued(s, number)
		}
	}
	c.Files.OnDrop = func(file object.InodeID, at object.Spot, cause error, unreported bool) {
		if a := m.arena.Load(); a != nil && !m.crashed.Load() && !isDead() {
			a.NoteLoss(model.Loss{Client: m.Client, Inode: model.Number(file), At: model.Spot{Dir: model.Number(at.Dir), Name: at.Name}, Content: true, Known: !unreported,
				Withheld: errors.Is(cause, queue.ErrAfterRefusal), Cause: cause})
		}
	}
	c.Pipeline.Losses.OnReplaced = func(file object.InodeID) {
		if a := m.arena.Load(); a != nil {
			a.NoteReplaced(m.Client, model.Number(file))
		}
	}
	logLoss := c.Pipeline.OnFailed
	c.Pipeline.OnFailed = func(f queue.Failed) {
		if !m.crashed.Load() && !isDead() {
			m.arena.Load().NoteLoss(m.lossOf(f))
		}
		if logLoss(f); f.IsInherited() && !isDead() {
			m.crash()
		}
	}
	return c
}

// beginChange makes a call the cause of the steps for its name or its inode.
func (m *mount) beginChange(c *model.Call) (end func()) {
	at := c.At
	if c.Op == model.Open || at.Name == "" {
		at = model.Spot{Dir: c.Inode}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes[at] = c
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if c.Err == nil || c.Op == model.Open {
			delete(m.changes, at)
		}
	}
}

// noteQueued tells the model which call a step belongs to.
func (m *mount) noteQueued(s *queue.Step, number uint64) {
	at := model.Spot{Dir: model.Number(s.Inode)}
	if s.ChangesNames() {
		at = model.Spot{Dir: model.Number(s.Dir), Name: string(s.Name)}
	}
	m.mu.Lock()
	c := m.changes[at]
	m.mu.Unlock()
	if c != nil && (s.Op == api.StepRevise) != (c.Op == model.Open) { // the model leaves out the version that a truncate saves
		c = nil
	}
	if !m.crashed.Load() {
		m.arena.Load().NoteQueued(model.Queued{Client: m.Client, Number: number, Call: c, Truncates: s.Op == api.StepSetAttr && s.Attr.Size != nil})
	}
}

func (m *mount) lossOf(f queue.Failed) model.Loss {
	l := model.Loss{Client: m.Client, Number: f.Number(), At: model.Spot{Dir: model.Number(f.Dir)}, Inode: model.Number(f.Inode),
		To: model.Spot{Dir: model.Number(f.NewDir), Name: string(f.NewName)}, Creates: f.Op == api.StepCreate, Withheld: f.Withheld, Cause: f.Cause}
	if l.Content = l.Creates || f.Version != 0; f.ChangesNames() {
		l.At.Name = string(f.Name)
	}
	if !f.Withheld {
		l.Conflict, l.Discarded = f.Op == api.StepWrite && object.IsKind(f.Cause, object.KindConflict), hasLostLocks(f.Cause)
		l.Uncertain = l.Discarded && f.IsInherited() || object.IsKind(f.Cause, object.KindIncomplete)
	}
	return l
}

func hasLostLocks(err error) bool {
	return object.IsKind(err, object.KindSessionEnded) || strings.Contains(fmt.Sprint(err), "has lost its locks")
}

// crash ends the mount's process. Its goroutines run on until unmount, but nothing hears of them.
func (m *mount) crash() {
	m.crashed.Store(true)
	m.os.Load().Kill()
	m.abort()
}

// hasReverted reports whether some files fail until the next mount.
func (m *mount) hasReverted() bool { return !m.core.Worker().Files.Reverted.Empty() }

func (m *mount) unmount() { m.core.Stop() }

// killWorker replaces the worker. The mount fails only if that was discarding changes after a loss of its locks.
func (m *mount) killWorker() {
	if m.core.Kill(); m.core.Loss() != nil {
		m.crash()
	}
}

func (m *mount) InvalidateName(object.Spot, object.InodeID)      {}
func (m *mount) InvalidateInode(object.InodeID, bool, uint64)    {}
func (m *mount) InvalidateAll()                                  {}
func (m *mount) Revalidate(context.Context, *object.Inode) error { return nil }

func (m *mount) NamesOf(ino object.InodeID) []object.Spot {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at, ok := m.names[ino]; ok {
		return []object.Spot{at}
	}
	return nil
}

func (m *mount) noteName(ino object.InodeID, at object.Spot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.names[ino] = at
}

// lock locks inodes: a directory during a call on one of its names, and a file while it is open,
// because the model has no unflushed data that programs could share.
func (m *mount) lock(inos ...model.Number) (unlock func()) {
	var locks []*wait.Mutex
	m.mu.Lock()
	for _, ino := range slices.Compact(slices.Sorted(slices.Values(inos))) {
		m.locks[ino] = cmp.Or(m.locks[ino], new(wait.Mutex))
		locks = append(locks, m.locks[ino])
	}
	m.mu.Unlock()
	for _, l := range locks {
		l.Lock()
	}
	return func() {
		for _, l := range locks {
			l.Unlock()
		}
	}
}

// resultOf classifies the error of a call.
func (m *mount) resultOf(op model.Op, err error) model.Result {
	switch {
	case err == nil:
		return model.Succeeded
	case err == errCrashed:
		return model.Crashed
	case strings.Contains(err.Error(), "an earlier call could not be committed"):
		return model.Reported
	case errors.Is(err, queue.ErrAfterRefusal):
		return model.Blocked
	case hasLostLocks(err):
		return model.LostLocks
	case errors.Is(err, content.ErrReverted):
		return model.Reverted
	case op.IsSync() && !cluster.IsGone(err), errors.As(err, new(flushError)) && !cluster.IsGone(err):
		return model.Failed
	}
	return m.site.resultOf(err)
}

// flushError is an error after the mount had accepted data, which it may still deliver.
type flushError struct{ error }

func (e flushError) Unwrap() error { return e.error }

// resultOf classifies the error of a request.
func (s *site) resultOf(err error) model.Result {
	switch {
	case err == nil:
		return model.Succeeded
	case object.IsKind(err, object.KindExists):
		return model.Exists
	case s.isShutOut(err):
		return model.Failed
	case cluster.IsGone(err):
		return model.Gone
	case object.IsKind(err, object.KindNotEmpty):
		return model.NotEmpty
	case s.isRefusal(err), object.IsKind(err, object.KindPrecondition):
		return model.Refused
	}
	return model.Failed
}
