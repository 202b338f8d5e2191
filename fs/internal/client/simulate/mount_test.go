package simulate

import (
	"context"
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
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const opTimeout = 30 * time.Second

// periodic has the last segments of the routes that a mount calls on its own schedule, or to upgrade
// a connection.
var periodic = []string{"renew", "unclaim", "accessed", "room", "hold", "release", "healthz", "events", "reads"}

// mount is a client on a machine of its own, under a frontend that stands in for the kernel. That
// caches nothing, but looks names up.
type mount struct {
	name      string
	writeback bool
	host      *sim.Host
	process   *sim.Process
	api       *api.Client
	core      *client.Client

	changes  atomic.Int64 // requests that are not reads, or sent by the clock
	requests atomic.Int64 // those, and reads
	unheard  atomic.Bool  // the renewals of its session fail
	refusing atomic.Bool  // its requests for a file's content fail
	spoiling atomic.Bool  // logs are malformed, so that the cluster refuses them
	garbling atomic.Bool  // the same for changes of a file's content
	// losing, if set, selects further requests that fail.
	losing atomic.Pointer[func(*http.Request) bool]
	// forgotten gives it a session and a holder that the cluster does not know, as after a day without contact.
	forgotten atomic.Bool

	slept atomic.Int64 // the time.Duration that its clock has jumped

	deaf     atomic.Bool   // it can open no event stream
	streams  atomic.Int64  // that it has asked for
	heard    atomic.Int64  // events other than heartbeats
	reported atomic.Uint64 // the inode that an event has last invalidated

	mu    sync.Mutex // guards names
	names map[object.InodeID]object.Spot
}

func (s *scenario) mount(name string, writeback bool, user api.Credentials) *mount {
	m, connect, o := s.prepareMount(name, writeback, user)
	m.api = connect(m.process)
	target, err := client.Find(s.t.Context(), cluster.REST{Client: m.api}, bucket, "", opTimeout)
	must(s.t, err)
	m.core = client.New(target, o)
	m.core.Events.Observe = func(e api.Event, _ bool) {
		if e.Kind != api.EventHeartbeat {
			m.heard.Add(1)
		}
	}
	m.core.Start()
	return m
}

// prepareMount returns a mount without a client, and what one needs.
func (s *scenario) prepareMount(name string, writeback bool, user api.Credentials) (_ *mount, connect func(*sim.Process) *api.Client, _ client.Options) {
	m := &mount{name: name, writeback: writeback, host: sim.Net(s.t).NewHost(), names: map[object.InodeID]object.Spot{}}
	m.process = m.host.NewProcess()
	m.host.SetClockRate(0.97 + 0.06*s.rng.Float64())
	var endpoints []string
	for _, i := range s.rng.Perm(len(s.cluster.Nodes)) {
		endpoints = append(endpoints, s.cluster.Nodes[i].API)
	}
	if s.endpoint != "" {
		endpoints = []string{s.endpoint}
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
		if r.URL.Path == "/events" {
			if m.streams.Add(1); m.deaf.Load() {
				return object.Errorf(object.KindUnavailable, "the stream is lost")
			}
		}
		if m.spoiling.Load() && path.Base(r.URL.Path) == "log" {
			r.URL.RawQuery = "json=spoiled"
		}
		if m.garbling.Load() && r.Method != http.MethodGet && path.Base(r.URL.Path) == "content" {
			r.URL.RawQuery = "offset=garbled"
		}
		if loses := m.losing.Load(); m.refusing.Load() && path.Base(r.URL.Path) == "content" || loses != nil && (*loses)(r) {
			return object.Errorf(object.KindUnavailable, "the request is lost")
		}
		if m.forgotten.Load() && r.Header.Get(api.HeaderSession) != "" {
			r.Header.Set(api.HeaderSession, object.ClientID{1}.String())
		}
		if holder := r.Header.Get(api.HeaderHolder); m.forgotten.Load() && holder != "" {
			r.Header.Set(api.HeaderHolder, strings.Repeat("1", len(holder)))
		}
		return sign(r)
	}
	connect = func(p *sim.Process) *api.Client {
		c, err := api.NewClient(endpoints, api.ClientOptions{Env: p.Env(), Authorize: logAndSign, RetryFor: opTimeout, Retries: math.MaxInt})
		must(s.t, err)
		return c
	}
	return m, connect, client.Options{
		Frontend: m, Log: log, Clock: func() time.Duration { return m.host.BootClock() + time.Duration(m.slept.Load()) },
		Writeback: writeback, MemoryBytes: 64 << 20, CacheTTL: time.Second, OpTimeout: opTimeout, HoldRenew: 10 * time.Second,
		WritebackDelay: 5 * time.Second, OverwriteDelay: sim.MaxDuration, TokenLife: s.tokenLife,
	}
}

func (m *mount) unmount() {
	m.core.Stop()
	m.api.Close()
}

func (m *mount) InvalidateName(object.Spot, object.InodeID)      {}
func (m *mount) InvalidateAll()                                  {}
func (m *mount) Revalidate(context.Context, *object.Inode) error { return nil }

func (m *mount) InvalidateInode(ino object.InodeID, _ bool, index uint64) {
	if index != events.Always {
		m.reported.Store(uint64(ino))
	}
}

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
