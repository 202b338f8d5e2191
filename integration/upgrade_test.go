package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// upgradeTimeout bounds each wait of the upgrade tests.
const upgradeTimeout = 2 * time.Minute

// TestUpgrade replaces three released nodes by this build, one at a time, while REST clients and
// mounts of both builds keep writing. No operation fails, every client makes progress with every
// mix of builds, and no acknowledged write is lost.
func TestUpgrade(t *testing.T) {
	need.FUSE(t)
	seed := testrand.Seed(t)
	oldBinary, newBinary := previousBinary(t), bin(t)

	// Tracing is on, so requests between nodes carry trace context. Every export fails.
	collector := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(collector.Close)
	c := newCluster(t, harness.ClusterOptions{
		Nodes:  3,
		Binary: oldBinary,
		Args:   []string{"-partitions", "4"},
		Env:    []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL},
	})
	for _, bucket := range []string{"box", mountLoadBucket} {
		_, err := anywhere(t, c, 0, api.ClientOptions{}).CreateBucket(t.Context(), bucket, "")
		check(t, err)
	}
	oldMount := startMountLoad(t, "old", mountWithBinary(t, oldBinary, c.Endpoints(0), mountLoadBucket))
	newMount := startMountLoad(t, "new", mountWithBinary(t, newBinary, c.Endpoints(1), mountLoadBucket))
	mounts := []*mountLoad{oldMount, newMount,
		startMountLoad(t, "old-writeback", mountWithBinary(t, oldBinary, c.Endpoints(2), mountLoadBucket, "--writeback")),
		startMountLoad(t, "new-writeback", mountWithBinary(t, newBinary, c.Endpoints(0), mountLoadBucket, "--writeback"))}
	l := startLoad(t, c, 3, seed)
	defer l.end()

	exercise := func() {
		awaitEveryWriter(t, l)
		awaitProgress(t, mounts)
		for i, m := range mounts {
			m.verifyVisibleTo(t, mounts[i^1]) // of the other build
		}
	}
	exercise()
	for _, n := range c.Nodes {
		l.resume()
		check(t, n.Stop())
		n.Binary = newBinary
		check(t, n.Start(t.Context()))
		check(t, c.Settled(t.Context(), n, 3, settleTime))
		if t.Failed() {
			t.FailNow()
		}
		exercise()
	}

	ops, slowest := l.end()
	for _, m := range mounts {
		m.stop()
	}
	t.Logf("%d REST changes, the slowest took %s; %d files by the old mount, %d by the new one",
		ops, slowest.Round(time.Millisecond), oldMount.files.Load(), newMount.files.Load())
	for _, n := range c.Nodes {
		verifyAll(t, n, l.writers)
	}
	for i, m := range mounts {
		m.verifyStored(t, c.Nodes[(i+1)%len(c.Nodes)])
	}
	verifyInvariants(t, c.Nodes)
}

// awaitEveryWriter returns, with the load stopped, when each writer has completed several more
// operations. Writer i sends to node i after a resume, so every node serves some of them.
func awaitEveryWriter(t *testing.T, l *load) {
	t.Helper()
	const operations = 5
	l.end()
	l.resume()
	for _, w := range l.writers {
		goal := w.acknowledged.Load() + operations
		eventually(t, "changes by writer "+w.prefix, func() bool { return w.acknowledged.Load() >= goal || t.Failed() })
	}
	if l.end(); t.Failed() {
		t.FailNow()
	}
}

// verifyInvariants runs the consistency check on each node. A check may report an operation that
// is still in flight, so it is repeated until it is clean.
func verifyInvariants(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		c := client(t, n, api.ClientOptions{AnswerTimeout: upgradeTimeout})
		check(t, harness.Poll(t.Context(), upgradeTimeout, func() error {
			result, err := c.Check(t.Context())
			if err == nil && (!result.OK || result.Inodes == 0) {
				return fmt.Errorf("check of node %s: %+v", n.ID, result)
			}
			return err
		}))
	}
}

// mountWithBinary mounts target ("" is all buckets) with the given build until the test ends.
func mountWithBinary(t *testing.T, binary string, endpoints []string, target string, args ...string) *harness.Mount {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mnt")
	m, err := harness.StartMount(t.Context(), binary, strings.Join(endpoints, ","), target, dir, args...)
	check(t, err)
	t.Cleanup(func() {
		if err := m.Detach(); err != nil && !t.Failed() {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("log of the mount by %s:\n%s", binary, m.Log(8<<10))
		}
	})
	return m
}
