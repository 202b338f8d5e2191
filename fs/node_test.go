package fs_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// hook runs around an operation of the cluster, and may fail it.
type hook = func(ctx context.Context, op string) error

// realNode is a node in the test's process, with the bucket "box" and the faults that its clients share.
type realNode struct {
	t      *testing.T
	addr   string
	direct *api.Client // passes no hooks
	*nodeEvents
	mounted, noDrafts atomic.Bool
	tokens, toldLease atomic.Int64

	mu            sync.Mutex // guards the fields below
	before, after hook
	calls         map[string]int
	held          map[object.InodeID]bool
	drafts        []object.InodeID
	failovers     int
	lastLock      object.Lock
	lastLocked    object.InodeID
}

// newCluster runs a node until the test ends, and returns its first client.
func newCluster(t *testing.T) nodeClient {
	return newClusterWithLease(t, replication.DefaultLeasePeriod)
}

// newClusterWithLease also sets how long sessions and open-file references last without a renewal.
func newClusterWithLease(t *testing.T, lease time.Duration) nodeClient {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(t, err)
	n := &realNode{t: t, addr: l.Addr().String(), calls: map[string]int{}, held: map[object.InodeID]bool{}}
	dir, log := need.MemoryDir(t), slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	node, err := replication.Open(t.Context(), replication.Config{NodeID: "n1", API: n.addr, Logger: log, Partitions: 2, Env: inject.Env{MemTable: 2 << 20},
		LeasePeriod: lease, MetadataPath: dir + "/meta", StoragePaths: []string{dir + "/data"}})
	ok(t, err)
	t.Cleanup(func() { ok(t, node.Close()) })
	s, err := server.New(node, server.Options{Logger: log})
	ok(t, err)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Shutdown(t.Context()) }) // that has ended, so it waits for no request
	n.direct, n.nodeEvents = n.connect(object.ClientID{}), newNodeEvents(node.Subscribe(nil))
	_, _, err = n.direct.Make(t.Context(), object.RootInode, "box", api.NewNode{Type: api.Type(object.TypeDirectory), Mode: 0o755})
	ok(t, err)
	return n.Another()
}

// connect returns a client with a session, or with a new one if that is zero.
func (n *realNode) connect(session object.ClientID) *api.Client {
	c, err := api.NewClient([]string{n.addr}, api.ClientOptions{Session: session})
	ok(n.t, err)
	n.t.Cleanup(c.Close)
	return c
}

// Another returns a client with a session of its own.
func (n *realNode) Another() nodeClient {
	return nodeClient{cluster.REST{Client: n.connect(object.ClientID{})}, n}
}

// forMount returns the Backend for a mount of b. Each further mount of a node gets a session of its own.
func forMount(b fs.Backend) fs.Backend {
	if c, ok := b.(nodeClient); ok && c.mounted.Swap(true) {
		return c.Another()
	}
	return b
}

// check fails the test, from any goroutine, unless err is nil.
func (n *realNode) check(err error) bool {
	if n.t.Helper(); err != nil {
		n.t.Error(err)
	}
	return err == nil
}

// PutRaw creates a file, or replaces it with a new inode as an S3 PUT does.
func (n *realNode) PutRaw(dir object.InodeID, name string, body []byte) object.InodeID {
	ctx, node := context.Background(), api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644}
	file, err := n.direct.CreateWith(ctx, dir, name, node, bytes.NewReader(body), api.WriteOptions{Size: int64(len(body))})
	if object.IsKind(err, object.KindExists) {
		if _, err = n.direct.Put(ctx, "box", path.Join(n.keyOf(dir), name), bytes.NewReader(body), api.PutOptions{}); err == nil {
			file, err = n.direct.Lookup(ctx, dir, name)
		}
		if cluster.IsMissing(err) { // a mount has removed it already
			return 0
		}
	}
	if !n.check(err) {
		return 0
	}
	return file.ID
}

// Fill creates empty files whose names are a format of their numbers, and returns the names.
func (n *realNode) Fill(dir object.InodeID, format string, files int) []string {
	names := make([]string, files)
	for i := range names {
		names[i] = fmt.Sprintf(format, i)
	}
	n.forEach(names, func(name string) error {
		_, _, err := n.direct.Make(n.t.Context(), dir, name, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o644})
		return err
	})
	return names
}

// forEach changes many names at a time, so that they share commits.
func (n *realNode) forEach(names []string, change func(name string) error) {
	n.t.Helper()
	var g errgroup.Group
	g.SetLimit(32)
	for _, name := range names {
		g.Go(func() error { return change(name) })
	}
	ok(n.t, g.Wait())
}

// keyOf returns the path of a directory in its bucket.
func (n *realNode) keyOf(dir object.InodeID) string {
	d, err := n.direct.GetAttr(context.Background(), dir)
	if !n.check(err) || d.Parent == object.RootInode {
		return ""
	}
	siblings, _, err := n.direct.ReadDir(context.Background(), d.Parent, "", 1000, false)
	for _, e := range siblings {
		if e.Inode == dir {
			return path.Join(n.keyOf(d.Parent), e.Name)
		}
	}
	n.t.Errorf("directory %s has no name: %v", dir, err)
	return ""
}

// Content returns a file's bytes.
func (n *realNode) Content(ino object.InodeID) []byte {
	file, err := n.direct.GetAttr(context.Background(), ino)
	if !n.check(err) || file.Size == 0 {
		return nil
	}
	data := make([]byte, file.Size)
	if _, err = n.direct.ReadRange(context.Background(), ino, 0, data, file.Version); object.IsKind(err, object.KindPrecondition) {
		return n.Content(ino)
	}
	n.check(err)
	return data
}

// EndSession returns once the session has lost the latest lock, which follows its partition's fence.
func (n *realNode) EndSession(id object.ClientID) {
	ok(n.t, n.connect(id).CloseLease(n.t.Context()))
	var ino object.InodeID
	var l object.Lock
	n.locked(func() { ino, l = n.lastLocked, n.lastLock })
	eventually(n.t, "the session's lock is released", func() bool {
		held, err := n.direct.TestLock(n.t.Context(), ino, l)
		return err == nil && held == nil
	})
}

// WithoutDrafts refuses every draft for lack of space.
func (n *realNode) WithoutDrafts() { n.noDrafts.Store(true) }

// Drafts counts the drafts that exist.
func (n *realNode) Drafts() (left int) {
	var made []object.InodeID
	n.locked(func() { made = n.drafts })
	for _, ino := range made {
		if _, err := n.direct.GetAttr(context.Background(), ino); !object.IsKind(err, object.KindStale) && n.check(err) {
			left++
		}
	}
	return left
}

// ShortenLease tells the clients of a shorter lease than the node keeps their sessions for.
func (n *realNode) ShortenLease(d time.Duration) { n.toldLease.Store(int64(d)) }

// FailOver makes the clients name another node as their endpoint, and resets Held.
func (n *realNode) FailOver() { n.locked(func() { n.failovers++; clear(n.held) }) }

// Tokens counts the idempotency tokens that nobody is done with.
func (n *realNode) Tokens() int { return int(n.tokens.Load()) }

// SetBefore sets the hook that runs before each call, or nil. Its error is the call's.
func (n *realNode) SetBefore(h hook) { n.locked(func() { n.before = h }) }

// SetAfter sets the hook that runs after each successful SetAttr, write, Publish and attempt to lock, or nil.
// Its error is the call's, as if the response had been lost.
func (n *realNode) SetAfter(h hook) { n.locked(func() { n.after = h }) }

// Calls returns how often each operation was called, and resets the counts.
func (n *realNode) Calls() (calls map[string]int) {
	n.locked(func() { calls, n.calls = n.calls, map[string]int{} })
	return calls
}

// Held counts the open-file references that the node has confirmed.
func (n *realNode) Held() (files int) {
	n.locked(func() { files = len(n.held) })
	return files
}

func (n *realNode) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}
