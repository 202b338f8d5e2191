package protect_test

import (
	"bytes"
	"cmp"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/sse"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	bucket = "work"
	every  = 2 * time.Second
)

func wantError(t testing.TB, err error, says string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		t.Fatalf("got %v, want an error with %q", err, says)
	}
}

// site is a cluster with a bucket under a quota, and a user who has the mirror role in it.
type site struct {
	*simcluster.Cluster
	t       *testing.T
	admin   *api.Client
	mirrors api.Credentials
	link    *link // through which the other site reaches it
	// noHistory makes the site add mirrors without history, as those of earlier releases are.
	noHistory bool
}

func newSite(t *testing.T, o simcluster.Options) *site {
	keys := filepath.Join(t.TempDir(), "keys")
	Must(t, os.WriteFile(keys, []byte(sse.NewKey(time.Now())), 0o600))
	configure := o.Configure
	o.Server, o.Configure = server.Options{RequireAuth: true, Env: sim.Net(t).Local.Env()}, func(c *replication.Config) {
		if c.EncryptionKeyFile = keys; configure != nil {
			configure(c)
		}
	}
	s := &site{Cluster: simcluster.Start(t, o), t: t, mirrors: api.NewCredentials()}
	s.admin = s.clientAs(s.RootCredentials())
	ctx, n := t.Context(), s.node()
	_, err := n.CreateBucket(ctx, bucket, "")
	Must(t, err)
	_, err = n.SetQuota(ctx, bucket, replication.Quota{Bytes: 1 << 40})
	Must(t, errors.Join(err, n.AddUser(ctx, "far"), n.AddKey(ctx, "far", s.mirrors.AccessKey, s.mirrors.SecretKey, ""),
		s.admin.Grant(ctx, "far", api.Grant{Bucket: bucket, Role: "mirror"})))
	s.link = newLink(s)
	return s
}

// newPair returns two sites, each of which has the other as its remote "other".
func newPair(t *testing.T, o simcluster.Options) (source, target *site) {
	source, target = newSite(t, o), newSite(t, o)
	Must(t, errors.Join(source.admin.SetRemote(t.Context(), "other", target.remote()), target.admin.SetRemote(t.Context(), "other", source.remote())))
	return source, target
}

func (s *site) clientAs(user api.Credentials) *api.Client {
	return s.Client(sim.Net(s.t).Local, api.ClientOptions{Authorize: user.Authorize()})
}

func (s *site) remote() api.NewRemote {
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.link.server.Certificate().Raw})
	return api.NewRemote{Endpoints: []string{s.link.server.URL}, AccessKey: s.mirrors.AccessKey, SecretKey: s.mirrors.SecretKey, CA: string(ca)}
}

// node returns a node that serves.
func (s *site) node() *replication.Node {
	s.t.Helper()
	for _, n := range s.Nodes {
		if store := n.Store(); store != nil {
			return store
		}
	}
	s.t.Fatal("no node is running")
	return nil
}

func settings() api.MirrorSettings {
	return api.MirrorSettings{Remote: "other", RemoteBucket: bucket, EverySeconds: every.Seconds()}
}

func (s *site) addMirror() {
	s.t.Helper()
	with := settings()
	with.NoHistory = s.noHistory
	_, err := s.admin.SetMirror(s.t.Context(), bucket, with)
	Must(s.t, err)
}

func (s *site) await(what string, reached func(api.Mirror) bool) (m api.Mirror) {
	s.t.Helper()
	simcluster.Eventually(s.t, what, func() (err error) {
		if m, err = s.node().Mirror(s.t.Context(), bucket); err == nil && !reached(m) {
			err = fmt.Errorf("the mirror is %+v", m)
		}
		return err
	})
	return m
}

func (s *site) awaitState(state api.MirrorState) api.Mirror {
	s.t.Helper()
	return s.await(string(state), func(m api.Mirror) bool { return m.State == state })
}

func (s *site) awaitFailure(says string) api.Mirror {
	s.t.Helper()
	return s.await("a failure with "+says, func(m api.Mirror) bool { return m.Failing && strings.Contains(m.LastError, says) })
}

// awaitSent waits until a source has sent all that it has now.
func (s *site) awaitSent() api.Mirror {
	s.t.Helper()
	start := time.Now()
	return s.await("a new point", func(m api.Mirror) bool {
		return m.Snapshot != "" && !m.Transferring && m.LagSeconds < (time.Since(start)-50*time.Millisecond).Seconds()
	})
}

func (s *site) promote() api.Mirror {
	s.t.Helper()
	_, err := s.admin.PromoteMirror(s.t.Context(), bucket)
	Must(s.t, err)
	return s.awaitState(api.MirrorPromoted)
}

func (s *site) demote() api.Mirror {
	s.t.Helper()
	_, err := s.admin.DemoteMirror(s.t.Context(), bucket)
	Must(s.t, err)
	return s.awaitState(api.MirrorReceiving)
}

// crash cuts the power of some nodes, or else of all, and returns when they serve again.
func (s *site) crash(nodes ...*simcluster.Node) {
	s.t.Helper()
	if len(nodes) == 0 {
		nodes = s.Nodes
	}
	s.CutPower(rand.New(rand.NewSource(time.Now().UnixNano())), nodes...)
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		Must(s.t, n.AwaitStart())
	}
}

// verify fails unless a source's verification, and the checks of both clusters, find nothing.
func (s *site) verify(target *site) {
	s.t.Helper()
	_, err := s.admin.VerifyMirror(s.t.Context(), bucket, func(line api.MirrorCheck) error {
		if line.Difference != nil {
			s.t.Errorf("the sites differ: %+v", *line.Difference)
		}
		return nil
	})
	Must(s.t, err)
	for _, side := range []*site{s, target} {
		simcluster.Eventually(s.t, "a clean check", func() error {
			r, err := side.node().Check(s.t.Context())
			if err == nil && len(r.Problems) > 0 {
				err = fmt.Errorf("%v", r.Problems)
			}
			return err
		})
	}
}

// link carries a site's incoming requests over TLS, counts them, and can interrupt them.
type link struct {
	server   *httptest.Server
	proxy    httputil.ReverseProxy
	closed   atomic.Bool
	messages atomic.Int64
	bytes    atomic.Int64
	senders  sync.Map // the addresses from which a mirror's messages came
	trap     atomic.Pointer[trap]
	avoided  atomic.Pointer[simcluster.Node] // it gets no requests, as behind a load balancer
}

// trap stops at a message, whose answer is then lost.
type trap struct {
	at                         int64
	arrived, answered, release chan struct{}
}

func newLink(s *site) *link {
	l, quiet := &link{}, log.New(io.Discard, "", 0)
	var mu sync.Mutex
	next := 0
	l.proxy = httputil.ReverseProxy{Transport: sim.Transport(s.t), ErrorLog: quiet,
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
		Rewrite: func(r *httputil.ProxyRequest) {
			mu.Lock()
			defer mu.Unlock()
			next++
			if s.Nodes[next%len(s.Nodes)] == l.avoided.Load() {
				next++
			}
			r.Out.URL.Scheme, r.Out.URL.Host = "http", s.Nodes[next%len(s.Nodes)].API
		}}
	l.server = &httptest.Server{Listener: sim.Listen(s.t), Config: &http.Server{Handler: l, ErrorLog: quiet}}
	l.server.StartTLS()
	s.t.Cleanup(func() { _ = l.server.Config.Close() })
	return l
}

func (l *link) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || l.closed.Load() {
		panic(http.ErrAbortHandler)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if host, _, _ := strings.Cut(r.RemoteAddr, ":"); strings.HasSuffix(r.URL.Path, "/messages") {
		l.senders.Store(host, true)
	}
	l.bytes.Add(int64(len(body)))
	if n, t := l.messages.Add(1), l.trap.Load(); t != nil && t.at == n {
		close(t.arrived)
		w = httptest.NewRecorder()
		defer func() {
			close(t.answered)
			<-t.release
			panic(http.ErrAbortHandler)
		}()
	}
	l.proxy.ServeHTTP(w, r)
}

// whileClosed runs fn while no round can take a snapshot.
func (l *link) whileClosed(fn func()) {
	l.closed.Store(true)
	defer l.closed.Store(false)
	time.Sleep(200 * time.Millisecond) // for a round that has begun
	fn()
}

// stopAt sets a trap for the nth message from now on.
func (l *link) stopAt(n int64) *trap {
	t := &trap{at: l.messages.Load() + n, arrived: make(chan struct{}), answered: make(chan struct{}), release: make(chan struct{})}
	l.trap.Store(t)
	return t
}

// await waits for the message, and then for its answer, but at most for a time.
func (tr *trap) await(t *testing.T, answer time.Duration) {
	t.Helper()
	select {
	case <-tr.arrived:
	case <-time.After(simcluster.Patience):
		t.Fatal("the message has not arrived")
	}
	select {
	case <-tr.answered:
	case <-time.After(answer):
	}
}

func (s *site) put(key string, data []byte) *object.Inode {
	s.t.Helper()
	o, err := s.node().Put(s.t.Context(), bucket, key, bytes.NewReader(data), replication.PutOptions{Size: int64(len(data))})
	Must(s.t, err)
	return o.Inode
}

func (s *site) inode(key string) object.InodeID {
	s.t.Helper()
	n, err := s.node().Resolve(s.t.Context(), bucket, key)
	Must(s.t, err)
	return n.ID
}

func (s *site) write(key string, off int64, data []byte) {
	s.t.Helper()
	_, _, err := s.node().Write(s.t.Context(), s.inode(key), off, bytes.NewReader(data), replication.WriteOptions{Size: int64(len(data))})
	Must(s.t, err)
}

func (s *site) rename(key, to string) {
	s.t.Helper()
	Must(s.t, s.node().RenameObject(s.t.Context(), bucket, key, bucket, to, replication.RenameFlags{}))
}

func (s *site) remove(keys ...string) {
	s.t.Helper()
	for _, key := range keys {
		Must(s.t, s.node().Delete(s.t.Context(), bucket, key, replication.Conditions{}))
	}
}

func (s *site) snapshots() (names []string) {
	s.t.Helper()
	list, err := s.node().Snapshots(s.t.Context(), bucket)
	Must(s.t, err)
	for _, snap := range list {
		names = append(names, cmp.Or(map[bool]string{true: "mirror"}[snap.Mirror], snap.Name))
	}
	return names
}
