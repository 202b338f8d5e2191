package nodetest

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/inject"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

// memTable is a quarter of the default, because clearing that is the largest cost of opening a node.
// The limit of an entry shrinks with it, and logs are trimmed sooner. A test that depends on either
// sets Env.MemTable to 0.
const memTable = 4 << 20

// NewConfig returns the configuration of a single node with new directories and small chunks.
func NewConfig(t testing.TB) Config {
	dir := t.TempDir()
	level := slog.LevelWarn
	cfg := Config{Config: replication.Config{
		MetadataPath: filepath.Join(dir, "meta"),
		StoragePaths: []string{filepath.Join(dir, "data")},
		Partitions:   8,
		ChunkSize:    64 << 10,
		LeasePeriod:  50 * time.Millisecond,
		Env:          NewEnv(t),
		FS:           UnsyncedOn(t, HalfFreeDisk{vfs.OS()}),
		Logger:       slog.New(slog.NewTextHandler(testWriter{t}, &slog.HandlerOptions{Level: level})),
	}}
	cfg.ReclaimEvery = time.Hour // tests that count chunks or commits want no rewriting
	return cfg
}

// NewEnv is a new host of t's simulation. Benchmarks get the real network and clocks.
func NewEnv(t testing.TB) inject.Env {
	if sim.Active(t) {
		env := sim.Net(t).NewHost().Env()
		env.MemTable = memTable
		return env
	}
	return inject.Env{WALSegment: 1 << 20, ChunkGroups: testGroups}
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(b []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(b)))
	return len(b), nil
}

// OpenNode opens a node until the test ends, when it must close without an error.
func OpenNode(t testing.TB, cfg Config) *Node {
	t.Helper()
	n, err := Open(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// NewNode is a node with the bucket "box".
func NewNode(t testing.TB) (*Node, context.Context) {
	t.Helper()
	n := OpenNode(t, NewConfig(t))
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return n, t.Context()
}

// NodeOf is a node of few partitions, so that what meets in one partition does. Its entries
// can be as large as in production.
func NodeOf(t *testing.T, parts int) (*Node, context.Context) {
	cfg := NewConfig(t)
	cfg.Partitions, cfg.Env.MemTable = parts, 0
	return NodeWith(t, cfg)
}

// NodeWith is a node with the bucket "box".
func NodeWith(t *testing.T, cfg Config) (*Node, context.Context) {
	t.Helper()
	n := OpenNode(t, cfg)
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return n, t.Context()
}

// LockNode is a node with client leases of the default length.
func LockNode(t testing.TB, configure ...func(*Config)) *Node {
	t.Helper()
	cfg := NewConfig(t)
	cfg.LeasePeriod = replication.DefaultLeasePeriod
	for _, change := range configure {
		change(&cfg)
	}
	n := OpenNode(t, cfg)
	if _, err := n.CreateBucket(t.Context(), "box", "me"); err != nil {
		t.Fatal(err)
	}
	return n
}

// CloseAll closes nodes in order.
func CloseAll(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// testGroups are the chunk groups of a cluster in tests: enough for every node to get some.
const testGroups = 16

// Warnings collects what is logged as WARN or worse.
type Warnings struct {
	slog.Handler
	mu   sync.Mutex
	list []string
}

func (w *Warnings) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

func (w *Warnings) WithAttrs([]slog.Attr) slog.Handler { return w }

func (w *Warnings) WithGroup(string) slog.Handler { return w }

func (w *Warnings) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = append(w.list, text)
	return nil
}

// All returns the messages with their attributes.
func (w *Warnings) All() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.list)
}

// Forget drops the messages so far.
func (w *Warnings) Forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = nil
}
