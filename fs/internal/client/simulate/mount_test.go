package simulate

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/queue"
	"github.com/skshohagmiah/bucketdb/internal/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const opTimeout = 30 * time.Second

// periodic has the last segments of the routes that a mount calls on its own schedule.
var periodic = []string{"renew", "unclaim", "accessed", "room", "hold", "release", "healthz", "events"}

var errCrashed = errors.New("the mount has crashed")

// mount is a client on a machine of its own, under a frontend that stands in for the kernel. That
// caches nothing, but looks names up, counts references and locks inodes. It records each call.
type mount struct {
	name      string
	writeback bool
	host      *sim.Host
	process   *sim.Process
	api       *api.Client
	core      *client.Client

	history  atomic.Pointer[history]
	crashed  atomic.Bool
	changes  atomic.Int64 // requests that are not reads, or sent by the clock
	requests atomic.Int64 // those, and reads
	unheard  atomic.Bool  // the renewals of its session fail
	refusing atomic.Bool  // its requests for a file's content fail
	spoiling atomic.Bool  // batches are malformed, so that the cluster refuses them

	// moving is held by a rename, which flushes its file, and from an O_TRUNC until the write. The
	// model takes those two for one change.
	moving wait.Mutex

	mu    sync.Mutex // guards the maps
	locks map[object.InodeID]*wait.Mutex
	names map[object.InodeID]object.Spot
}

func (s *scenario) mount(name string, writeback bool, user api.Credentials) *mount {
	m := &mount{name: name, writeback: writeback, host: sim.Net(s.t).NewHost(),
		locks: map[object.InodeID]*wait.Mutex{}, names: map[object.InodeID]object.Spot{}}
	m.process = m.host.NewProcess()
	m.host.SetClockRate(0.97 + 0.06*s.rng.Float64())
	var endpoints []string
	for _, i := range s.rng.Perm(len(s.cluster.Nodes)) {
		endpoints = append(endpoints, s.cluster.Nodes[i].API)
	}
	log, sign := slog.New(slog.NewTextHandler(&s.log, nil)).With("at", name), user.Authorize()
	logAndSign := func(r *http.Request) error {
		if m.unheard.Load() && r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/fs/sessions/") {
			return object.Errorf(object.KindUnavailable, "the renewal is lost")
		}
		if log.Info(r.Method, "url", r.URL); !slices.Contains(periodic, path.Base(r.URL.Path)) {
			if m.requests.Add(1); r.Method != http.MethodGet {
				m.changes.Add(1)
			}
		}
		if m.spoiling.Load() && path.Base(r.URL.Path) == "batch" {
			r.URL.RawQuery = "json=spoiled"
		}
		if m.refusing.Load() && path.Base(r.URL.Path) == "content" {
			return object.Errorf(object.KindUnavailable, "the request is lost")
		}
		return sign(r)
	}
	var err error
	m.api, err = api.NewClient(endpoints, api.ClientOptions{Env: m.process.Env(), Authorize: logAndSign, RetryFor: opTimeout, Retries: math.MaxInt})
	must(s.t, err)
	target, err := client.Find(s.t.Context(), cluster.REST{Client: m.api}, bucket, "", opTimeout)
	must(s.t, err)
	m.core = client.New(target, client.Options{
		Frontend: m, Log: log, Clock: m.host.BootClock,
		Writeback: writeback, MemoryBytes: 64 << 20, CacheTTL: time.Second, OpTimeout: opTimeout, HoldRenew: 10 * time.Second,
		WritebackDelay: 5 * time.Second, OverwriteDelay: sim.MaxDuration, // see moving
	})
	logLoss := m.core.Cache.OnFailed
	m.core.Cache.OnFailed = func(f queue.Failed) {
		if !m.crashed.Load() {
			m.history.Load().noteLoss(m, f)
		}
		logLoss(f)
	}
	m.core.Start()
	return m
}

// crash ends the mount's process. Its goroutines run on until unmount, but nothing hears of them.
func (m *mount) crash() {
	m.crashed.Store(true)
	m.process.Kill()
}

func (m *mount) unmount() {
	m.core.Stop()
	m.api.Close()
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
func (m *mount) lock(inos ...object.InodeID) (unlock func()) {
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

// process makes calls on a mount, as root.
type process struct {
	*mount
	ctx        context.Context
	references []object.InodeID
	failures   int
	// changed, if not nil, is called after each change.
	changed func()
}

func (*process) IsRoot() bool                 { return true }
func (*process) Owns(*object.Inode) bool      { return true }
func (*process) InGroupOf(*object.Inode) bool { return true }
func (*process) SeesErrors() bool             { return true }

// do runs and records a call, and reports whether it has succeeded.
func (p *process) do(c *call, run func() error) bool {
	if p.crashed.Load() {
		return false
	}
	c.mount = p.mount
	err := p.history.Load().record(c, func() error {
		if err := run(); !p.crashed.Load() {
			return err
		}
		return errCrashed
	})
	if c.result() == failed {
		p.failures++
	}
	if c.op.isChange() && p.changed != nil {
		p.changed()
	}
	return err == nil
}

func (p *process) reference(e client.Entry) object.InodeID {
	p.references = append(p.references, e.Inode.ID)
	p.noteName(e.Inode.ID, e.At)
	return e.Inode.ID
}

// forget drops the references of the calls so far.
func (p *process) forget() {
	for _, ino := range p.references {
		p.core.Forget(ino, 1)
	}
	p.references = nil
}

// find returns the inode of a name, or 0. That may be outdated, so the model does not see it.
func (p *process) find(at object.Spot) object.InodeID {
	if p.crashed.Load() {
		return 0
	}
	defer p.lock(at.Dir)()
	e, err := p.core.Lookup(p.ctx, at)
	if err != nil {
		return 0
	}
	return p.reference(e)
}

// lookup is find for an open, which verifies the name, and starts again if that has changed.
func (p *process) lookup(at object.Spot) object.InodeID {
	defer p.lock(at.Dir)()
	c := &call{op: opLookup, at: at}
	ok := p.do(c, func() error {
		for {
			e, err := p.core.Lookup(p.ctx, at)
			if err != nil {
				return err
			}
			found, delegated := p.reference(e), false
			if c.ino, delegated = p.core.Cache.Resolve(p.ctx, at); !delegated {
				c.ino, err = p.core.Resolve(p.ctx, at)
			}
			if err != nil || c.ino == found {
				return err
			}
			p.core.Cache.Invalidate(metacache.Listings)
		}
	})
	if !ok {
		return 0
	}
	return c.ino
}

func (p *process) list(dir object.InodeID) map[string]object.InodeID {
	defer p.lock(dir)()
	c := &call{op: opList, ino: dir, entries: map[string]object.InodeID{}}
	p.do(c, func() error {
		d := p.core.OpenDir(dir)
		defer p.core.ReleaseDir(d)
		return p.core.ReadDir(p.ctx, d, client.Listing{Attrs: true}, func(l client.Listed) bool {
			if l.Name != "." && l.Name != ".." {
				c.entries[l.Name] = l.Inode
			}
			return true
		})
	})
	return c.entries
}

func (p *process) mkdir(at object.Spot) {
	p.make(opMkdir, at, api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
}

func (p *process) make(o op, at object.Spot, node api.NewNode) {
	p.find(at)
	defer p.lock(at.Dir)()
	c := &call{op: o, at: at}
	p.do(c, func() error {
		e, err := p.core.Make(p.ctx, at, node)
		if err == nil {
			c.ino = p.reference(e)
		}
		return err
	})
}

func (p *process) unlink(at object.Spot) {
	if p.find(at) != 0 {
		defer p.lock(at.Dir)()
		p.do(&call{op: opUnlink, at: at, destroys: true}, func() error { return p.core.Unlink(p.ctx, at) })
	}
}

func (p *process) rmdir(at object.Spot) {
	if p.find(at) != 0 {
		defer p.lock(at.Dir)()
		p.do(&call{op: opRmdir, at: at}, func() error { return p.core.Rmdir(p.ctx, at) })
	}
}

func (p *process) rename(from, to object.Spot) {
	ino := p.find(from)
	if ino == 0 || from == to {
		return
	}
	p.moving.Lock()
	defer p.moving.Unlock()
	defer p.lock(from.Dir, to.Dir)()
	p.do(&call{op: opRename, at: from, to: to, ino: ino}, func() error { return p.core.Rename(p.ctx, from, to, api.RenameFlags{}) })
}

func (p *process) truncate(at object.Spot) {
	if ino := p.lookup(at); ino != 0 {
		defer p.lock(ino)()
		p.do(&call{op: opTruncate, ino: ino, destroys: true}, func() error {
			_, err := p.core.SetAttr(p.ctx, p, ino, client.AttrChange{SetAttr: api.SetAttr{Size: new(int64(0))}})
			return err
		})
	}
}

func (p *process) syncDir(dir object.InodeID) {
	p.do(&call{op: opSyncDir, ino: dir}, func() error {
		d := p.core.OpenDir(dir)
		defer p.core.ReleaseDir(d)
		return p.core.SyncDir(p.ctx, d)
	})
}

func (p *process) syncAll() bool {
	return p.do(&call{op: opSyncAll}, func() error { return p.core.SyncAll(p.ctx) })
}
